//! Describes the members of the group and the leaders of the elections, for `ctl status` and the web UI.

use std::sync::Arc;

use management::Handle;
use management::facts::{Facts, Level, Table, rough_duration};
use raft_leases::Boottime;

use crate::agent::Agent;
use crate::backend::{MemberStatus, View};

/// Adds the local state of this sidecar to the status. No request goes to another member, etcd or Kubernetes.
pub(super) fn add_to(handle: &Handle, agent: Arc<Agent>) {
    handle.add_facts(move |facts| describe(&agent, facts));
}

fn describe(agent: &Agent, facts: &mut Facts) {
    let backend = agent.backend();
    let cluster = backend.cluster();
    facts.add(Level::Ok, "candidate", &agent.config().id);
    let readiness = backend.ready();
    match &readiness {
        Ok(()) => facts.add(Level::Ok, "backend", cluster.backend),
        Err(reason) => {
            let text = format!("{}: {reason}", cluster.backend);
            facts.add(Level::Trouble, "backend", &text);
        }
    }
    facts.add(Level::Ok, "leases held", &agent.held().to_string());

    let elections = backend.known_elections();
    if elections.is_empty() {
        facts.add(Level::Ok, "elections", "none known yet");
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
        let level = Level::Warning.when(!is_current);
        table.add(level, &[name, &leader, &lease.token, &confirmed]);
    }
    table
}

fn add_members(members: &[MemberStatus], facts: &mut Facts) {
    let mut table = Table::new("Members", &["Member", "State", "Role"], &[]);
    for member in members {
        let state = match member {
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
    let silent = table.count(Level::Trouble);
    if silent > 0 {
        let text = format!("{silent} of {all} unreachable");
        facts.add(Level::Trouble, "members", &text);
    } else if all > 0 {
        facts.add(Level::Ok, "members", &all.to_string());
    }
    facts.add_table(table);
}
