//! Describes the members of the group and the leaders of the elections, for `ctl status` and the web UI.

use std::path::PathBuf;
use std::sync::Arc;

use disk_space::{DiskSpace, Threshold, User};
use management::Handle;
use management::facts::{Facts, Level, Table, rough_duration};
use raft_leases::Boottime;

use crate::agent::{Agent, ExecMetadata};
use crate::api::Api;
use crate::backend::{MemberStatus, View};
use crate::driver::Shared;

const FULL_BELOW: Threshold = Threshold {
    bytes: 16 * 1024 * 1024,
    percent: 5,
};

/// Adds the local state of this sidecar to the status. No request goes to another member, etcd or Kubernetes.
pub(super) fn add_to(handle: &Handle, agent: Arc<Agent>, api: Arc<Api>) {
    handle.set_remedy("quorum", backend_remedy(agent.backend().name()));
    handle.add_status(move |facts| api.report_rejected_tokens(facts));
    handle.add_status(move |facts| describe(&agent, facts));
}

/// Warns while the disk of the Raft state is full. A member exits when a write fails, but can work for a while after
/// its restart, so the other members hardly notice.
pub(super) fn watch_disk(handle: &Handle, dir: PathBuf) {
    handle.add_status(move |facts| {
        if DiskSpace::of(&dir, User::Unprivileged).is_some_and(|disk| disk.is_full(FULL_BELOW)) {
            let cause = format!("the disk of {} is full", dir.display());
            let remedy = "free or enlarge the volume; this member exits whenever a write fails";
            facts.report(Level::Warning, "disk", &cause, remedy);
        }
    });
}

/// Warns while syncs of the Raft state are slow, because every renewal waits for one.
pub(super) fn watch_syncs(handle: &Handle, shared: Arc<Shared>) {
    handle.add_status(move |facts| {
        let Some(syncs) = shared.slow_syncs(Boottime::now()) else {
            return;
        };
        let cause = format!(
            "{} of the recent writes to the data directory took long, up to {} ms",
            syncs.count,
            syncs.longest.as_millis()
        );
        let remedy = "move --data-dir to a faster or less busy disk, because every renewal waits for a sync; \
                      until then, a longer --ttl keeps the leader";
        let level = Level::Warning.when(syncs.is_repeated());
        facts.report(level, "slow syncs", &cause, remedy);
    });
}

/// For a member whose peer list names only itself: warns once there are other members, because it would not wait for
/// them after losing its disk.
pub(super) fn watch_lone_seed(handle: &Handle, shared: Arc<Shared>) {
    handle.add_status(move |facts| {
        let members = shared.status().members;
        let has_others = members.values().any(|it| it.name != *shared.name());
        if has_others || shared.has_conflict(Boottime::now()) {
            let cause = "--peers lists only this member, although there are others; with an empty data \
                         directory, it bootstraps a second group";
            let remedy = "restart this member with all members in --peers, or remove the others";
            facts.report(Level::Warning, "peer list", cause, remedy);
        }
    });
}

fn backend_remedy(backend: &str) -> &'static str {
    match backend {
        "etcd" => "check that etcd is healthy, and --etcd-endpoints with its credentials",
        "kubernetes" => {
            "check that the API server responds, and that the service account has a token and may use Leases"
        }
        _ => {
            "start a majority of the members, or all for a new group, and check their peer addresses and secret; \
             if most disks of an existing group are lost, run `ctl recover` on one survivor; \
             if a Deployment has lost its majority, delete its old pods"
        }
    }
}

fn describe(agent: &Agent, facts: &mut Facts) {
    let backend = agent.backend();
    let cluster = backend.cluster();
    facts.note("candidate", &agent.config().id);
    let readiness = backend.ready();
    match &readiness {
        Ok(()) => facts.note("backend", cluster.backend),
        Err(reason) => {
            let text = format!("{}: {reason}", cluster.backend);
            facts.report(
                Level::Trouble,
                "backend",
                &text,
                backend_remedy(cluster.backend),
            );
        }
    }
    facts.note("leases held", &agent.held().to_string());
    agent.counters().renewals.report("renewals", facts);
    agent.setbacks().report(facts);

    for (election, job) in agent.jobs().all() {
        job.report(agent.held_token(&election), Boottime::now(), facts);
    }

    let elections = backend.known_elections();
    agent.followers().report(&elections, facts);
    if elections.is_empty() {
        facts.note("elections", "none known yet");
    }
    let mut vacant = elections.iter().filter(|(_, view)| view.lease.is_none());
    if let Some((name, _)) = vacant.find(|(name, _)| agent.config().elections.contains(name)) {
        let remedy = "check that an application campaigns and is healthy, and that its sidecar is not paused; \
                      an unmodified application needs `mode: auto`, or `exec` with this sidecar's --http and token";
        facts.report(
            Level::Warning,
            "leader",
            &format!("election {name} has no leader"),
            remedy,
        );
    }
    facts.add_table(election_table(agent, &elections, readiness.is_ok()));
    // The backend `single` lists itself as a member, but has no group.
    if cluster.backend == "raft" {
        add_members(&cluster.members, facts);
    }
}

fn election_table(agent: &Agent, elections: &[(Arc<str>, View)], is_current: bool) -> Table {
    let now = Boottime::now();
    let mut table = Table::new(
        "Elections",
        &["Election", "Leader"],
        &["Token", "Confirmed"],
    );
    for (name, view) in elections {
        let confirmed = format!("{} ago", rough_duration(now.since(view.observed)));
        let Some(lease) = &view.lease else {
            // Other elections may be locks, which are free most of the time.
            let is_configured = agent.config().elections.contains(name);
            let level = Level::Warning.when(is_configured);
            table.add(level, &[name, &"no leader", &"-", &confirmed]);
            continue;
        };
        let leader = match agent.held_lease(name) {
            Some(_) => format!("{} (this sidecar)", lease.holder),
            None if is_current => lease.holder.to_string(),
            None => format!("{} (may be outdated)", lease.holder),
        };
        let leader = match ExecMetadata::container_of(lease) {
            Some(container) if *container != *lease.holder => {
                format!("{leader}, container {container}")
            }
            _ => leader,
        };
        let level = Level::Warning.when(!is_current);
        table.add(level, &[name, &leader, &lease.token, &confirmed]);
    }
    table
}

fn add_members(members: &[MemberStatus], facts: &mut Facts) {
    let mut table = Table::new("Members", &["Member", "State", "Role"], &[]);
    for member in members {
        let state = match member {
            MemberStatus { silent: true, .. } => "connected, but silent",
            MemberStatus {
                reachable: false, ..
            } => "unreachable",
            MemberStatus { leads: true, .. } => "reachable, Raft leader",
            _ => "reachable",
        };
        let level = Level::Trouble.when(!member.reachable);
        table.add(level, &[&member.name, &state, &member.role]);
    }

    let all = members.len();
    if let Some(first) = members.iter().find(|member| !member.reachable) {
        let silent = table.count(Level::Trouble);
        let text = format!("{silent} of {all} unreachable");
        let remedy = format!(
            "start or resume {} with its data directory, or check its peer address and secret; remove it if \
             it is gone for good and a quorum remains",
            first.name
        );
        facts.report(Level::Trouble, "members", &text, &remedy);
    } else if all > 0 {
        facts.note("members", &all.to_string());
    }
    facts.add_table(table);
}
