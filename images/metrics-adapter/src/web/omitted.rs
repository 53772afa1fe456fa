//! Names the metrics that a response omits, with their inputs, in the status and in the log.

use std::collections::{BTreeMap, BTreeSet};

use exposition::Family;
use tracing::warn;

use crate::pull::Snapshot;
use crate::state::AppState;

const LOG_TARGET: &str = "metrics_adapter::web::page";
/// Maximum number of metrics in the log, and in the status.
const NAMES_MAX: usize = 64;
const PUSHED: &str = "statsd or graphite";

/// Pairs of a metric and an input.
#[derive(Default)]
pub(super) struct Omitted(BTreeSet<(String, String)>);

impl Omitted {
    pub(super) fn add(&mut self, metric: &str, input: &str) {
        if self.0.len() < NAMES_MAX {
            self.0.insert((metric.to_owned(), input.to_owned()));
        }
    }

    pub(super) fn add_pushed(&mut self, metrics: &[String]) {
        for metric in metrics {
            self.add(metric, PUSHED);
        }
    }

    /// Adds a metric for each input that has it.
    pub(super) fn add_pulled(&mut self, metric: &str, snapshots: &[Snapshot]) {
        for snapshot in snapshots {
            if self.0.len() < NAMES_MAX && snapshot.families.iter().any(|it| it.name == metric) {
                self.add(metric, &snapshot.input);
            }
        }
    }

    /// Adds the metrics that have fewer series after the merge than before it.
    pub(super) fn add_duplicates<'a>(
        &mut self,
        merged: impl Iterator<Item = &'a Family>,
        snapshots: &[Snapshot],
    ) {
        let mut counts = BTreeMap::<String, usize>::new();
        for snapshot in snapshots {
            for family in snapshot.families.iter().chain(&snapshot.scrape_metrics()) {
                *counts.entry(family.name.clone()).or_default() += family.samples.len();
            }
        }
        for family in merged {
            if counts.get(&family.name) != Some(&family.samples.len()) {
                self.add_pulled(&family.name, snapshots);
            }
        }
    }

    pub(super) fn report(self, app: &AppState) {
        let mut names = Vec::new();
        let mut logged = app.logged_names.lock();
        for (metric, input) in self.0 {
            let name = format!("{metric} of the input {input}");
            if input != PUSHED && logged.len() < NAMES_MAX && logged.insert(name.clone()) {
                warn!(
                    target: LOG_TARGET,
                    metric,
                    input,
                    "omitting series of a pulled metric because of a name conflict or an invalid value"
                );
            }
            names.push(name);
        }
        if !names.is_empty() {
            *app.last_omitted.lock() = names.join(", ");
        }
    }
}
