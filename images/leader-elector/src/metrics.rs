//! The metrics of the sidecar.
//!
//! Elections are labels only if `--election` names them, or if they have a scheduled job. An application can use any
//! number of other elections, which would create too many series.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use management::{Families, Metric, Traffic, TrafficKind, TrafficSource};
use raft_leases::{Boottime, FencingToken, MemberId};

use crate::agent::{Agent, AgentConfig, HeldLease, JobReport};
use crate::api::{Api, ApiConfig};
use crate::backend::single::Single;
use crate::driver::Shared;
use crate::transport::{Counters, Refused};

/// Data of a member of the group of sidecars.
pub(crate) struct GroupParts {
    /// State of the driver.
    pub shared: Arc<Shared>,
    /// Counters of the peer port.
    pub counters: Arc<Counters>,
    /// Address of the peer port, if there is one.
    pub listen: Option<String>,
}

/// The parts of a sidecar that have metrics.
pub(crate) struct Parts {
    /// The leases of this sidecar.
    pub agent: Arc<Agent>,
    /// The HTTP API.
    pub api: Arc<Api>,
    /// Address of the HTTP API.
    pub http: String,
    /// Present with `--backend raft`.
    pub group: Option<GroupParts>,
}

/// Describes all metrics, for the reference page.
#[must_use]
pub(crate) fn declared() -> Vec<Metric> {
    let mut all = Families::default();
    read(&parts_without_values(), &mut all);
    all.declared()
}

/// Reads the current values of all metrics.
pub(crate) fn read(parts: &Parts, families: &mut Families) {
    parts.leases(families);
    parts.jobs(families);
    parts.requests(families);
    if let Some(group) = &parts.group {
        group.read(families);
    }
}

/// The parts of a sidecar that has just started, to list all metrics.
fn parts_without_values() -> Parts {
    let config = AgentConfig {
        elections: vec!["default".into()],
        ..AgentConfig::default()
    };
    let agent = Agent::new(Single::new("".into(), FencingToken::UNSET), config);
    let report = JobReport {
        last_success_unix_s: Some(0),
        ..JobReport::default()
    };
    // An empty report is within all limits.
    let _ = agent.jobs().note(report, Boottime::default());
    let api = Api::new(Arc::clone(&agent), ApiConfig::default());
    let shared = Arc::new(Shared::new("".into(), MemberId::NONE));
    let group = Some(GroupParts {
        shared,
        counters: Arc::default(),
        listen: Some(String::new()),
    });
    Parts {
        agent,
        api,
        http: String::new(),
        group,
    }
}

// === impl Parts ===

impl Parts {
    fn leases(&self, all: &mut Families) {
        let held_leases: Vec<_> = self
            .agent
            .config()
            .elections
            .iter()
            .map(|name| (&**name, self.agent.held_lease(name)))
            .collect();
        // An election that this sidecar does not lead has the value 0.
        let samples = |value: fn(&HeldLease) -> f64| {
            held_leases
                .iter()
                .map(move |(name, held)| ([*name], held.as_ref().map_or(0.0, value)))
        };
        all.gauges(
            "leader_elector_is_leader",
            &["election"],
            "1 while this sidecar's application leads the election, otherwise 0",
            samples(|_| 1.0),
        );
        all.gauges(
            "leader_elector_token",
            &["election"],
            "Fencing token of this sidecar's lease; 0 while not leading",
            samples(|held| held.lease.token.0 as f64),
        );
        all.gauges(
            "leader_elector_valid_seconds",
            &["election"],
            "Time until this sidecar's lease expires; 0 while not leading",
            samples(|held| held.valid_for(Boottime::now()).as_secs_f64()),
        );
        let agent = self.agent.counters();
        all.gauge(
            "leader_elector_leases_held",
            "Leases that this sidecar currently holds",
            self.agent.held(),
        );
        all.gauge(
            "leader_elector_ready",
            "1 while the backend can grant and renew leases, otherwise 0",
            self.agent.backend().ready().is_ok(),
        );
        all.counter(
            "leader_elector_acquisitions_total",
            "Leases acquired",
            &agent.gained,
        );
        all.counter(
            "leader_elector_losses_total",
            "Leases lost without resigning, for example by expiry",
            &agent.lost,
        );
        all.counter(
            "leader_elector_resignations_total",
            "Leases released before they expired",
            &agent.resigned,
        );
        all.counters(
            "leader_elector_renewals_total",
            &["result"],
            "Lease renewals, by result: `confirmed` or `failed`",
            [
                (["confirmed"], &agent.renewed),
                (["failed"], &agent.not_renewed),
            ],
        );
        all.histogram(
            "leader_elector_renewal_duration_seconds",
            "Latency of lease renewals, including failed ones",
            &agent.renewal_latency,
        );
    }

    fn jobs(&self, all: &mut Families) {
        let jobs = self.agent.jobs().all();
        all.counters(
            "leader_elector_job_runs_total",
            &["election", "result"],
            "Due times of `exec --schedule`, by result: `succeeded`, `failed` or `skipped`",
            jobs.iter().flat_map(|(name, job)| {
                [
                    ([&**name, "succeeded"], job.runs.succeeded),
                    ([&**name, "failed"], job.runs.failed),
                    ([&**name, "skipped"], job.runs.skipped),
                ]
            }),
        );
        all.gauges(
            "leader_elector_job_last_success_timestamp_seconds",
            &["election"],
            "Unix time at which the last successful run of a scheduled job ended; missing until one has",
            jobs.iter()
                .filter_map(|(name, job)| Some(([&**name], job.last_success_unix_s? as f64))),
        );
        all.gauges(
            "leader_elector_job_failing",
            &["election"],
            "1 while the last run of a scheduled job has failed or outlasts its next due time, otherwise 0. After its instance has stopped leading, a failure counts for five minutes",
            jobs.iter().map(|(name, job)| {
                let held_token = self.agent.held_token(name);
                ([&**name], job.is_failing(held_token, Boottime::now()))
            }),
        );
    }

    fn requests(&self, all: &mut Families) {
        let api = self.api.counters();
        all.counters(
            "leader_elector_api_requests_total",
            &["result"],
            "API requests, by result: `ok`, `refused` (4xx) or `failed` (5xx)",
            [
                (["ok"], &api.succeeded),
                (["refused"], &api.refused),
                (["failed"], &api.failed),
            ],
        );
        all.counter(
            "leader_elector_store_rewinds_total",
            "Times that etcd or Kubernetes reverted to an older state, such as a restored backup",
            self.agent.backend().rewinds(),
        );
        all.gauge(
            "leader_elector_api_watchers",
            "Open watches and connection-held leases",
            self.api.watchers(),
        );
        all.counter(
            "leader_elector_api_watchers_refused_total",
            "Watches and connection-held leases rejected at the limit of 3000",
            &api.watchers_refused,
        );
    }
}

impl GroupParts {
    fn read(&self, all: &mut Families) {
        let status = self.shared.status();
        let counters = &self.counters;
        let (writes, write_time) = self.shared.writes();
        all.gauge(
            "leader_elector_group_leader",
            "1 while this sidecar is the Raft leader, which is unrelated to application leadership",
            status.leads,
        );
        all.gauge(
            "leader_elector_group_conflict",
            "1 if a second Raft group was seen in the last 2 minutes (split brain), otherwise 0",
            self.shared.has_conflict(Boottime::now()),
        );
        all.gauge(
            "leader_elector_group_term",
            "Current Raft term",
            status.term,
        );
        all.gauge(
            "leader_elector_group_applied",
            "Index of the last applied Raft log entry",
            status.applied,
        );
        all.gauge(
            "leader_elector_group_log_entries",
            "Raft log entries that this member retains",
            status.log_entries,
        );
        all.gauges(
            "leader_elector_group_members",
            &["role"],
            "Raft members, by role: `voter` or `learner`",
            [
                (["voter"], status.voters.len()),
                (["learner"], status.learners.len()),
            ],
        );
        let (reached, voters) = self.shared.reached_voters();
        all.gauge(
            "leader_elector_group_voters_unreachable",
            "Raft voters that are disconnected from this member, or connected but silent",
            voters - reached,
        );
        all.gauge(
            "leader_elector_group_elections",
            "Elections known to the Raft group, with or without a leader",
            self.shared.views().len(),
        );
        all.counter(
            "leader_elector_store_writes_total",
            "Writes to this member's Raft storage",
            writes,
        );
        all.counter(
            "leader_elector_store_write_seconds_total",
            "Total time spent writing to Raft storage",
            write_time.as_secs_f64(),
        );
        all.counters(
            "leader_elector_peer_frames_total",
            &["direction"],
            "Messages exchanged with other members, by direction: `in` or `out`",
            [
                (["in"], &counters.frames_in),
                (["out"], &counters.frames_out),
            ],
        );
        all.counters(
            "leader_elector_peer_bytes_total",
            &["direction"],
            "Bytes exchanged with the other members, by direction: `in` or `out`",
            [(["in"], &counters.bytes_in), (["out"], &counters.bytes_out)],
        );
        all.gauges(
            "leader_elector_peer_connections",
            &["direction"],
            "Open peer connections, by direction: `in` (accepted) or `out` (dialed)",
            [(["in"], &counters.open_in), (["out"], &counters.open_out)],
        );
        all.counter(
            "leader_elector_peer_dropped_total",
            "Outgoing peer messages dropped because the connection was down or too slow",
            &counters.dropped,
        );
        all.counters(
            "leader_elector_peer_refused_total",
            &["reason"],
            "Peer connections and messages rejected in either direction, by reason",
            Refused::ALL.map(|reason| ([reason.label()], counters.refused(reason))),
        );
    }
}

impl TrafficSource for Parts {
    fn snapshot(&self) -> Vec<Traffic> {
        let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let api = self.api.counters();
        let listener = |name: &str, address: &str| Traffic {
            kind: TrafficKind::Listener,
            name: name.to_owned(),
            address: address.to_owned(),
            ..Traffic::default()
        };
        let requests = value(&api.requests);
        let mut all = vec![Traffic {
            open: self.api.watchers() as u64,
            messages_in: requests,
            messages_out: requests,
            errors: value(&api.failed),
            ..listener("api", &self.http)
        }];
        if let Some(group) = &self.group
            && let Some(listen) = &group.listen
        {
            let counters = &group.counters;
            let refusals = Refused::ALL.map(|reason| counters.refused(reason));
            all.push(Traffic {
                open: value(&counters.open_in),
                connections: value(&counters.accepted),
                bytes_in: value(&counters.bytes_in),
                messages_in: value(&counters.frames_in),
                errors: refusals.iter().sum(),
                ..listener("peers", listen)
            });
            all.push(Traffic {
                kind: TrafficKind::Upstream,
                open: value(&counters.open_out),
                connections: value(&counters.dialed),
                bytes_out: value(&counters.bytes_out),
                messages_out: value(&counters.frames_out),
                errors: value(&counters.dropped),
                ..listener("peers", "")
            });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_metric_has_its_values() {
        let mut all = Families::default();
        read(&parts_without_values(), &mut all);
        let mut names = BTreeSet::new();
        for (metric, samples) in all.iter() {
            assert!(names.insert(metric.name), "{} is there twice", metric.name);
            assert_eq!(
                samples[0].labels.len(),
                metric.labels.len(),
                "{}",
                metric.name
            );
            assert_eq!(metric.kind == "counter", metric.name.ends_with("_total"));
        }
        assert_eq!(parts_without_values().snapshot().len(), 3);
    }
}
