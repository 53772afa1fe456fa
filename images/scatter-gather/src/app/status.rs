//! Describes the routes and their shards, for `ctl status`, `ctl config` and the web UI.

use std::sync::atomic::Ordering::Relaxed;

use management::duration;
use management::facts::{Facts, Level, Loss, Table, rough_size};
use management::outcomes::Outcomes;
use serde_json::{Value, json};
use timestamps::MonotonicUs;

use crate::config::{MergeConfig, Route, Target};
use crate::root::{REPAIR_LEAVES, Root, ServedRoute};

const UNCONFIRMED_REMEDY: &str =
    "send a valid request to the route; if that fails, check the route's `leaf`";
const LOST_SPANS: Loss = Loss::warning(
    "tracing",
    "spans were lost",
    "repair the collector, or correct --otlp",
);

/// A shard that needs attention.
struct Culprit {
    level: Level,
    cause: String,
    remedy: &'static str,
}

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
    let mut culprits = Vec::new();
    for served in root.served_routes().iter() {
        let failing_before = shards.count(Level::Trouble);
        let warnings_before = shards.count(Level::Warning);
        add_shards(served, root.now(), &mut shards, &mut culprits);
        let failure_level = failure_level(served);
        let (level, state) = if shards.count(Level::Trouble) > failing_before {
            (Level::Trouble, "has failing shards")
        } else if failure_level != Level::Ok {
            (failure_level, "has failing requests")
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
                &(counters.failed.load(Relaxed) + counters.merge_failed.load(Relaxed)),
            ],
        );
    }

    let all = shards.rows.len();
    match culprits.iter().min_by_key(|culprit| culprit.level) {
        Some(Culprit {
            level,
            cause,
            remedy,
        }) => {
            let count = shards.count(*level);
            let state = if *level == Level::Trouble {
                "failing"
            } else {
                "with warnings"
            };
            let summary = format!("{count} of {all} {state}");
            facts.report(*level, "shards", &format!("{summary}; {cause}"), remedy);
            // The fact has only the counts, because the table of shards follows it.
            if let Some(fact) = facts.facts.last_mut() {
                fact.value = summary;
            }
        }
        None => facts.note("shards", &all.to_string()),
    }
    for served in root.served_routes().iter() {
        report_failures(served, facts);
    }
    describe_process(root, facts);
    facts.add_table(shards);
    facts.add_table(routes);
}

/// Adds the budgets with their use, and the failures that belong to no route.
fn describe_process(root: &Root, facts: &mut Facts) {
    let budget = &root.load_budget;
    let used = rough_size(budget.memory.used_bytes());
    let max = rough_size(budget.memory.bytes_max());
    facts.note("memory budget", &format!("{used} of {max} in use"));
    let calls = format!("{} of {} in use", budget.used_calls(), budget.calls_max);
    facts.note("leaf requests", &calls);

    root.admission.report("overload", facts);
    if let Some(exporter) = &root.exporter {
        facts.count_with_error(
            LOST_SPANS,
            exporter.lost().load(Relaxed),
            &exporter.last_loss.lock(),
        );
    }
}

/// The level of a route's failed requests.
fn failure_level(served: &ServedRoute) -> Level {
    let level = |outcomes: &Outcomes| outcomes.assess().map_or(Level::Ok, |problem| problem.level);
    level(&served.counters.gathering).min(level(&served.counters.merging))
}

fn report_failures(served: &ServedRoute, facts: &mut Facts) {
    if let Some(error) = served.leaves.file_error.lock().as_ref() {
        let remedy = "correct the file; the known leaves stay in use until then";
        facts.report(Level::Warning, "file of leaves", error, remedy);
    }

    for (name, outcomes) in [
        ("gathering", &served.counters.gathering),
        ("merging", &served.counters.merging),
    ] {
        if let Some(failure) = outcomes.assess() {
            let cause = format!("on the route {}, {failure}", served.route.path);
            facts.report(failure.level, name, &cause, failure.remedy);
        }
    }
}

fn add_shards(
    served: &ServedRoute,
    now: MonotonicUs,
    table: &mut Table,
    culprits: &mut Vec<Culprit>,
) {
    let shards = served.leaves.replicas();
    for (number, (replicas, counters)) in shards.iter().zip(&served.counters.shards).enumerate() {
        let mut addresses = Vec::new();
        let mut unavailable = 0;
        for (address, endpoint) in replicas {
            addresses.push(address.to_string());
            unavailable += usize::from(!endpoint.is_available(now));
        }

        let responses = counters.responses.load(Relaxed);
        let partial = counters.completeness.assess();
        let miss = counters.outcomes.assess().or(partial);
        let (level, state) = if replicas.is_empty() {
            (Level::Trouble, "has no known address".to_owned())
        } else if let Some(miss) = &miss {
            (miss.level, miss.summary())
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
        if level != Level::Ok {
            let remedy = match &miss {
                Some(miss) => miss.remedy,
                None if replicas.is_empty() || unavailable > 0 => REPAIR_LEAVES,
                None => UNCONFIRMED_REMEDY,
            };
            let reason = miss.map_or_else(|| state.clone(), |miss| miss.to_string());
            culprits.push(Culprit {
                level,
                cause: format!(
                    "shard {number} of the route {}: {reason}",
                    served.route.path
                ),
                remedy,
            });
        }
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
