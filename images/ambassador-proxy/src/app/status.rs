//! Describes the pools and the health of their servers, for `ctl status` and the web UI.

use std::sync::atomic::Ordering::Relaxed;

use management::facts::{Facts, Level, Table, event_lifetime};
use routing::ejection::Server;
use timestamps::MonotonicUs;

use crate::access::Login;
use crate::server_link::ServerLink;
use crate::workers::ServedPool;

/// Adds the facts of these pools. Only counters are read, so no worker is interrupted. `now` is the time on
/// the clock of the process.
pub(super) fn describe(pools: &[ServedPool], now: MonotonicUs, facts: &mut Facts) {
    let recent_since = now - event_lifetime();
    let mut servers = Table::new(
        "Servers",
        &["Server", "State", "Pool", "Address"],
        &["Requests", "Errors", "Timeouts"],
    );
    let mut clients = 0;
    for pool in pools {
        add_servers(pool, &mut servers);
        clients += u64::from(pool.health.clients.load(Relaxed));
    }

    let all = servers.rows.len();
    match servers.count(Level::Trouble) {
        0 => facts.note("servers", &all.to_string()),
        failing => {
            let text = format!("{failing} of {all} failing");
            facts.report(
                Level::Trouble,
                "servers",
                &text,
                &remedy_for_first(&servers, Level::Trouble),
            );
        }
    }
    let suspects = servers.count(Level::Warning);
    if suspects > 0 {
        let text = format!("{suspects} of {all} had a failure recently");
        facts.report(
            Level::Warning,
            "unsteady servers",
            &text,
            &remedy_for_first(&servers, Level::Warning),
        );
    }
    let names: Vec<String> = pools.iter().map(describe_pool).collect();
    facts.note("pools", &names.join(", "));
    for pool in pools {
        let name = &pool.conf.name;
        if let Some(error) = pool.source.discovery_error() {
            let text = format!("the primaries of pool {name} cannot be found: {error}");
            let remedy =
                "check the addresses and passwords of the pool's Sentinels or cluster nodes";
            facts.report(Level::Trouble, "discovery", &text, remedy);
        }
        add_contenders(pool, facts);
        add_password_fallbacks(pool, facts);
        for refusal in pool.source.access.refusals.describe() {
            let remedy = "allow this command and its channels in the ACL of the pool's user";
            facts.report(
                Level::Warning,
                "permission",
                &format!("pool {name}: {refusal}"),
                remedy,
            );
        }
        if let Some(cause) = replica_problem(pool) {
            let remedy = "check the replicas and their link to the primary; other servers take their reads meanwhile";
            facts.report(
                Level::Warning,
                "replicas",
                &format!("pool {name}: {cause}"),
                remedy,
            );
        }
        if let Some(warning) = pool.health.databases.warning() {
            let text = format!("pool {name}: {warning}");
            facts.report(
                Level::Warning,
                "databases",
                &text,
                "give each database its own pool",
            );
        }
        for rejection in pool.health.rejections.since(recent_since, &pool.conf) {
            let text = format!("pool {name} has rejected {}", rejection.request);
            let advice = rejection.remedy.advice();
            facts.report(Level::Warning, "rejected request", &text, advice);
        }
    }
    facts.note("clients", &clients.to_string());
    facts.add_table(servers);
}

/// Reports the servers that the proxy could not use after a restart, which forgets the earlier passwords.
fn add_password_fallbacks(pool: &ServedPool, facts: &mut Facts) {
    let access = &pool.source.access;
    for (key, login) in [
        ("server_password_file", &access.login),
        ("sentinel_password_file", &access.sentinel_login),
    ] {
        let addresses = login.as_ref().map_or_default(Login::fallbacks);
        if addresses.is_empty() {
            continue;
        }
        let text = format!(
            "pool {} uses an earlier password, because the one in {key} is rejected by {}",
            pool.conf.name,
            addresses.join(", ")
        );
        let remedy =
            "set the new password on the servers, or correct the file, before the proxy restarts";
        facts.report(Level::Warning, "password", &text, remedy);
    }
}

/// Reports each primary that no reachable Sentinel names.
fn add_contenders(pool: &ServedPool, facts: &mut Facts) {
    for topology in pool
        .source
        .discoveries
        .iter()
        .filter_map(|it| it.topology())
    {
        let Some(contender) = &topology.contender else {
            continue;
        };
        let text = format!(
            "pool {} writes to {}, but all reachable Sentinels name another primary, {contender}",
            pool.conf.name, topology.primaries[0]
        );
        let remedy = format!(
            "bring back a majority of the listed Sentinels, or restart the proxy if {contender} is right"
        );
        facts.report(Level::Trouble, "primary", &text, &remedy);
    }
}

/// Why a pool that should read from replicas does not use all of them.
fn replica_problem(pool: &ServedPool) -> Option<String> {
    let conf = &pool.conf;
    if let Some((server, link)) = pool
        .servers()
        .find(|(server, link)| server.is_bypassed() && link.is_failing())
    {
        let reason = link.failure_reason().unwrap_or_default();
        return Some(format!("{} is failing: {reason}", server.label));
    }
    (conf.read_from_replicas && conf.replica_of.is_empty())
        .then(|| "no replica was found".to_owned())
}

/// Names the first server with this level, and its state.
fn remedy_for_first(servers: &Table, level: Level) -> String {
    let row = servers.rows.iter().find(|row| row.level == level);
    match row.map(|row| row.cells.as_slice()) {
        Some([server, state, pool, address, ..]) => {
            // A server without a name is labelled with its address.
            let server = if server == address {
                server.clone()
            } else {
                format!("{server} at {address}")
            };
            format!("check server {server} and the settings of pool {pool}. Server state: {state}")
        }
        _ => String::new(),
    }
}

fn describe_pool(pool: &ServedPool) -> String {
    let conf = &pool.conf;
    let kind = match &conf.sentinel {
        Some(name) => format!(", Sentinel primary {name}"),
        None if conf.cluster => ", a cluster".to_owned(),
        None if conf.has_sentinels() => ", shards with Sentinel".to_owned(),
        None => String::new(),
    };
    format!("{} ({} at {}{kind})", conf.name, conf.protocol, conf.listen)
}

fn add_servers(pool: &ServedPool, table: &mut Table) {
    for (index, server) in pool.health.servers.iter_enumerated() {
        let total = |counter| pool.server_total(index, counter);
        let (level, state) = health(server, &pool.links[index], total(|it| &it.responses));
        let address = if server.address.is_unknown_primary() {
            "unknown".to_owned()
        } else {
            server.address.to_string()
        };
        table.add(
            level,
            &[
                &server.label,
                &state,
                &pool.conf.name,
                &address,
                &total(|it| &it.requests),
                &total(|it| &it.server_err),
                &total(|it| &it.server_timedout),
            ],
        );
    }
}

fn health(server: &Server, link: &ServerLink, replies: u64) -> (Level, String) {
    let problem = link.assess_requests(replies);
    if server.address.is_unknown_primary() {
        return (Level::Trouble, "not discovered yet".to_owned());
    }
    if link.is_replica {
        // The finding `replicas` reports a failure, which fails no request.
        let state = if server.is_bypassed() {
            "replica, bypassed"
        } else {
            "replica"
        };
        return (Level::Ok, state.to_owned());
    }
    if server.refuses_login() && !link.is_unreachable() {
        return (Level::Trouble, "authentication failed".to_owned());
    }
    if !server.is_live() {
        let reason = link.failure_reason().or(problem.map(|it| it.reason));
        return (
            Level::Trouble,
            reason.map_or_else(
                || "ejected after failures".to_owned(),
                |reason| format!("ejected after failures: {reason}"),
            ),
        );
    }
    if let Some(reason) = link.failure_reason()
        && (link.is_confirmed_failing() || server.failures_in_a_row() > 1)
    {
        return (Level::Trouble, format!("keeps failing: {reason}"));
    }
    if let Some(problem) = problem {
        return (problem.level, format!("{problem}; {}", problem.remedy));
    }
    let state = if replies == 0 {
        "not used yet"
    } else {
        "responding"
    };
    (Level::Ok, state.to_owned())
}
