//! Measures renewals per second and their CPU time, with one or many renewals in a request. They
//! are sent to the member that leads the group, and to a follower.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::ETCD;
use super::group::{ElectionLease, Group, MEMBERS, acquire, call};
use crate::address::Address;
use crate::comparison::Case;
use crate::figures::{Subject, measure_in_turn};
use crate::http::{Work, request};
use crate::load::{self, Outcome};
use crate::{Bench, Report};

/// Number of connections. Each has its own elections, or leases of etcd.
const CONNECTIONS: usize = 16;
/// Number of renewals in a request that has many.
const MANY: usize = 16;
/// Time to live that is long enough for a whole run without other renewals.
const TTL: Duration = Duration::from_secs(600);
/// Number of rounds for each kind of request.
const ROUNDS: usize = 5;
/// Goal for the CPU time of single renewals at the Raft leader, as a multiple of etcd's.
const CPU_RATIO_MAX: f64 = 0.5;
/// Goal for the throughput of single renewals at the Raft leader, as a multiple of etcd's.
const RATE_RATIO_MIN: f64 = 1.2;

/// Path of etcd's requests that renew leases.
const ETCD_RENEW: &str = "/v3/lease/keepalive";

/// How the clients of one case send their renewals.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Load {
    label: &'static str,
    connections: usize,
    per_request: usize,
    at_leader: bool,
}

const CONCURRENT: Load = Load {
    label: "one lease per request",
    connections: CONNECTIONS,
    per_request: 1,
    at_leader: true,
};
const LOADS: [Load; 4] = [
    CONCURRENT,
    Load {
        label: "one lease per request to a follower",
        at_leader: false,
        ..CONCURRENT
    },
    Load {
        label: "batches of 16, sent to the Raft leader",
        per_request: MANY,
        ..CONCURRENT
    },
    // Concurrent renewals share a round of replication, so a single client is the worst case.
    Load {
        label: "a single client",
        connections: 1,
        ..CONCURRENT
    },
];

/// A lease that can be renewed.
enum Lease {
    Ours(ElectionLease),
    Etcd(Value),
}

/// A running group with the leases of all connections.
struct GroupWithLeases {
    group: Group,
    leases: Vec<Lease>,
}

impl Subject for GroupWithLeases {
    fn name(&self) -> &'static str {
        self.group.name()
    }
}

/// Measures all cases, with both groups in turn.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "Renewals arrive on {CONNECTIONS} connections; the single client has one, to the Raft \
         leader. CPU time is that of all three members, \
         which share all cores with the clients. For {MANY} renewals in a request, leader-elector \
         gets `POST /v1/renew`, and etcd gets {MANY} messages in one keep-alive request to its \
         HTTP gateway."
    ));
    let mut subjects = Vec::new();
    for group in Group::start_each(bench, &bench.programs)? {
        let leases = acquire_leases(&group, CONNECTIONS * MANY)?;
        subjects.push(GroupWithLeases { group, leases });
    }

    for load in LOADS {
        let label = load.label;
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut subjects, |subject, _, figures| {
            let group = &subject.group;
            let outcome = renew(bench, group, load, &subject.leases)
                .with_context(|| format!("renewals failed ({label}); {}", group.log_tail()))?;
            figures.add("rate", outcome.rate());
            figures.add("cpu", outcome.cpu_us());
            Ok(())
        })?;

        let mut cpu = Case::cost(format!("CPU time per renewal: {label}"), "µs");
        let mut rate = Case::rate(format!("Throughput: {label}"), "renewals/s");
        if load == CONCURRENT {
            cpu = cpu.ratio_goal(ETCD, CPU_RATIO_MAX).featured_as("busy");
            rate = rate.ratio_goal(ETCD, RATE_RATIO_MIN);
        }
        report.record(cpu, &results, "cpu");
        report.record(rate, &results, "rate");
    }
    Ok(())
}

/// Renews leases for one round, at the leader or at a follower. Each connection has its own
/// leases, and renews all of them in each request.
fn renew(bench: &Bench, group: &Group, load: Load, leases: &[Lease]) -> Result<Outcome> {
    let leader = group.leader()?;
    let member = if load.at_leader {
        leader
    } else {
        (leader + 1) % MEMBERS
    };

    let work: Vec<Work> = leases
        .chunks(load.per_request)
        .take(load.connections)
        .map(work)
        .collect();
    let connections: Vec<&[Work]> = work.iter().map(std::slice::from_ref).collect();
    let address = Address::Port(group.api(member));
    load::closed(&address, &connections, bench.window(), || group.cpu())
}

/// Loads a group's leader with single renewals for one round.
pub(super) fn load_leader(bench: &Bench, group: &Group) -> Result<()> {
    let leases = acquire_leases(group, CONNECTIONS)?;
    renew(bench, group, CONCURRENT, &leases).map(drop)
}

/// Acquires elections of leader-elector, or leases of etcd.
fn acquire_leases(group: &Group, count: usize) -> Result<Vec<Lease>> {
    let mut leases = Vec::new();
    for number in 0..count {
        let port = group.api(group.leader()?);
        if group.is_image {
            let lease = acquire(port, &format!("bench-{number}"), TTL, Duration::ZERO)?;
            leases.push(Lease::Ours(lease));
        } else {
            let (_, lease) = call(port, "/v3/lease/grant", &json!({ "TTL": TTL.as_secs() }))?;
            ensure!(
                lease["ID"].is_string(),
                "etcd at port {port} has not granted a lease: {lease}"
            );
            leases.push(Lease::Etcd(json!({ "ID": lease["ID"] })));
        }
    }
    Ok(leases)
}

/// Builds the request with which one connection renews its leases.
fn work(leases: &[Lease]) -> Work {
    // Text of a successful renewal. The reply for an expired lease does not have it.
    let marker = match leases[0] {
        Lease::Ours(_) => "\"valid_for_ms\":",
        Lease::Etcd(_) => "\"TTL\":\"600\"",
    };
    let request = match leases {
        [lease] => renewal(lease),
        _ => batch_renewal(leases),
    };
    Work {
        request,
        marker,
        operations: leases.len(),
    }
}

/// Builds the request that renews one lease.
fn renewal(lease: &Lease) -> Vec<u8> {
    match lease {
        Lease::Ours(lease) => lease.renew_request(),
        Lease::Etcd(message) => request("POST", ETCD_RENEW, &message.to_string()),
    }
}

/// Builds one request that renews several leases of the same group.
fn batch_renewal(leases: &[Lease]) -> Vec<u8> {
    let mut items = Vec::new();
    let mut messages = String::new();
    for lease in leases {
        match lease {
            Lease::Ours(lease) => items.push(lease.item()),
            Lease::Etcd(message) => messages.push_str(&message.to_string()),
        }
    }

    if items.is_empty() {
        return request("POST", ETCD_RENEW, &messages);
    }
    let body = json!({ "renewals": items });
    request("POST", "/v1/renew", &body.to_string())
}
