//! Describes the routes and their shards, for `ctl status`, `ctl config` and the web UI.

use std::sync::atomic::Ordering::Relaxed;

use management::duration;
use management::facts::{Facts, Level, Table, rough_duration};
use serde_json::{Value, json};

use crate::config::{MergeConfig, Route, Target};
use crate::root::{Root, ServedRoute};

/// Adds the counts of requests, and a row for each shard of each route.
pub(super) fn describe(root: &Root, facts: &mut Facts) {
    let mut routes = Table::new(
        "Routes",
        &["Route", "State"],
        &["Shards", "Timeout", "Complete", "Degraded", "Failed"],
    );
    let mut shards = Table::new(
        "Shards",
        &["Shard", "State", "Route", "Replicas"],
        &["Responses", "Timeouts", "Failures"],
    );
    for served in root.served_routes().iter() {
        let failing_before = shards.count(Level::Trouble);
        let warnings_before = shards.count(Level::Warning);
        add_shards(served, root.now_us(), &mut shards);
        let (level, state) = if shards.count(Level::Trouble) > failing_before {
            (Level::Trouble, "has failing shards")
        } else if shards.count(Level::Warning) > warnings_before {
            (Level::Warning, "has shards with warnings")
        } else {
            (Level::Ok, "has no failing shard")
        };

        let counters = &served.counters;
        routes.add(
            level,
            &[
                &served.route.path,
                &state,
                &served.route.shards,
                &duration::format(served.route.timeout),
                &counters.succeeded.load(Relaxed),
                &counters.degraded.load(Relaxed),
                &counters.failed.load(Relaxed),
            ],
        );
    }

    let all = shards.rows.len();
    let with_warnings = shards.count(Level::Warning);
    let (level, summary) = match shards.count(Level::Trouble) {
        0 if with_warnings > 0 => (
            Level::Warning,
            format!("{with_warnings} of {all} with warnings"),
        ),
        0 => (Level::Ok, all.to_string()),
        failing => (Level::Trouble, format!("{failing} of {all} failing")),
    };
    facts.add(level, "shards", &summary);
    facts.add_table(shards);
    facts.add_table(routes);
}

fn add_shards(served: &ServedRoute, now_us: u64, table: &mut Table) {
    let shards = served.leaves.replicas();
    for (number, (replicas, counters)) in shards.iter().zip(&served.counters.shards).enumerate() {
        let mut addresses = Vec::new();
        let mut unavailable = 0;
        for (address, endpoint) in replicas {
            addresses.push(address.to_string());
            unavailable += usize::from(!endpoint.is_available(now_us));
        }

        let responses = counters.responses.load(Relaxed);
        let (level, state) = if replicas.is_empty() {
            (Level::Trouble, "has no known address".to_owned())
        } else if let Some(miss) = counters.recent_miss() {
            let age = rough_duration(miss.at.elapsed());
            (Level::Trouble, format!("{} {age} ago", miss.kind.as_str()))
        } else if unavailable > 0 {
            let state = format!("{unavailable} of {} replicas failing", replicas.len());
            (Level::Warning, state)
        } else if responses == 0 {
            (Level::Warning, "no response yet".to_owned())
        } else if !counters.is_confirmed.load(Relaxed) {
            (Level::Warning, "no response since a failure".to_owned())
        } else {
            (Level::Ok, "responding".to_owned())
        };
        table.add(
            level,
            &[
                &number,
                &state,
                &served.route.path,
                &addresses.join(", "),
                &responses,
                &counters.timeouts.load(Relaxed),
                &counters.failures.load(Relaxed),
            ],
        );
    }
}

/// Describes the routes in use for `/mgmt/v1/config`.
pub(super) fn routes_json(root: &Root) -> Value {
    let served_routes = root.served_routes();
    served_routes
        .iter()
        .map(|served| route_json(&served.route))
        .collect()
}

fn route_json(route: &Route) -> Value {
    let replicas = |targets: &Vec<Target>| targets.iter().map(url).collect::<Value>();
    let leaves = match &route.leaf.file {
        Some(file) => file.display().to_string().into(),
        None => route.leaf.targets.iter().map(replicas).collect::<Value>(),
    };
    let merge = match &route.merge {
        MergeConfig::Remote(target, _) => url(target),
        MergeConfig::Builtin(_) => "built in".to_owned(),
        MergeConfig::Raw => "raw".to_owned(),
    };
    json!({
        "path": route.path,
        "shards": route.shards,
        "timeout": duration::format(route.timeout),
        "hedge": route.hedge.enabled,
        "merge": merge,
        "leaves": leaves,
    })
}

/// The URL without its query, which may have a key.
fn url(target: &Target) -> String {
    format!("{}://{}{}", target.scheme(), target.authority, target.path)
}
