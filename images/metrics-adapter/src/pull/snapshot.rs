//! The result of a pulled input, and how the results of several inputs are merged.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use exposition::labels::{self, Labels};
use exposition::source::REPLICA;
use exposition::{Family, Kind};

use crate::memory::{Evicted, Slot};
use crate::scrape_failure::Failure;

/// The metrics of one input for one request. After an error they are empty, or old with `--stale-max`.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The name of the input.
    pub input: String,
    /// Whether the label `replica` tells this result from others of its input.
    pub is_replica: bool,
    /// Metrics that were read. Empty before `borrow_families`.
    pub families: Arc<Vec<Family>>,
    /// The result, which can be evicted until the response is written. A page has its labels already.
    pub slot: Option<Arc<Slot>>,
    /// Labels that tell its series from those of other inputs.
    pub labels: Vec<(String, String)>,
    /// The metrics `jmx_scrape_*`.
    pub jmx: Option<JmxScrapeStats>,
    /// Why the scrape failed.
    pub error: Option<Failure>,
}

/// Values of the metrics `jmx_scrape_*`.
#[derive(Clone, Copy, Debug)]
pub struct JmxScrapeStats {
    /// How long the last scrape took.
    pub duration: Duration,
    /// Whether the scrape failed.
    pub error: bool,
    /// Attributes whose rule is remembered.
    pub cached_beans: u64,
    /// Requests that timed out.
    pub timeouts: u64,
}

/// How many families and series were left out when results were joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Families whose name another kind had taken: they became untyped.
    pub families: u64,
    /// Series whose labels another series had taken.
    pub series: u64,
}

// === impl Snapshot ===

impl Snapshot {
    /// Takes the metrics from the slot, for writing them. If they were evicted, the scrape has failed.
    pub(crate) fn borrow_families(&mut self) -> Result<(), Evicted> {
        let Some(slot) = &self.slot else {
            return Ok(());
        };
        let families = slot.with(|it| Arc::clone(&it.families));
        if families.is_err() {
            self.error = Some(Evicted.into());
            if let Some(stats) = &mut self.jmx {
                stats.error = true;
            }
        }
        self.families = families?;
        Ok(())
    }

    /// The families of the scrape itself.
    #[must_use]
    pub fn scrape_metrics(&self) -> Vec<Family> {
        let Some(stats) = self.jmx else {
            return Vec::new();
        };
        let family = |name: &str, help: &str, kind, value| Family {
            name: name.to_owned(),
            help: help.to_owned(),
            kind,
            samples: vec![(Labels::default(), value)],
        };
        vec![
            family(
                "jmx_scrape_cached_beans",
                "JMX attributes whose matching rule is cached",
                Kind::Gauge,
                stats.cached_beans as f64,
            ),
            family(
                "jmx_scrape_duration_seconds",
                "Duration of the last JMX scrape, in seconds",
                Kind::Gauge,
                stats.duration.as_secs_f64(),
            ),
            family(
                "jmx_scrape_error",
                "1 if the last JMX scrape failed, else 0",
                Kind::Gauge,
                f64::from(u8::from(stats.error)),
            ),
            family(
                "jmx_scrape_timeout_total",
                "Requests that timed out waiting for the JVM",
                Kind::Counter,
                stats.timeouts as f64,
            ),
        ]
    }
}

type InputFamily<'a> = (&'a Snapshot, Cow<'a, Family>);

/// Merges results into families, sorted by name. The metrics about a scrape win over scraped
/// metrics of the same name. A family that only one result has, and that gets no labels, is not
/// copied, because the families of a large JVM take some megabytes.
#[must_use]
pub fn merge(snapshots: &[Snapshot]) -> (Vec<Cow<'_, Family>>, Conflicts) {
    let mut named: BTreeMap<Cow<'_, str>, Vec<InputFamily<'_>>> = BTreeMap::new();
    for snapshot in snapshots {
        for family in snapshot.scrape_metrics() {
            let name = Cow::Owned(family.name.clone());
            named
                .entry(name)
                .or_default()
                .push((snapshot, Cow::Owned(family)));
        }
    }
    for snapshot in snapshots {
        for family in snapshot.families.iter() {
            let name = Cow::Borrowed(family.name.as_str());
            named
                .entry(name)
                .or_default()
                .push((snapshot, Cow::Borrowed(family)));
        }
    }
    let mut conflicts = Conflicts::default();
    let joined = named
        .into_values()
        .map(|mut same_name| match &same_name[..] {
            // An input makes no series twice by itself, and without labels of ours none becomes another.
            [(snapshot, _)] if snapshot.labels.is_empty() => same_name.swap_remove(0).1,
            _ => Cow::Owned(join(&same_name, &mut conflicts)),
        });
    (joined.collect(), conflicts)
}

/// Families of one name, at least one, as one; of two series with the same labels, in whatever
/// order, the first stays.
fn join(same_name: &[InputFamily<'_>], conflicts: &mut Conflicts) -> Family {
    let first = &same_name[0].1;
    let mut seen: HashSet<String> = HashSet::new();
    let mut kind = first.kind;
    let mut samples = Vec::with_capacity(same_name.iter().map(|(_, it)| it.samples.len()).sum());
    for (snapshot, family) in same_name {
        if family.kind != first.kind {
            conflicts.families += 1;
            kind = Kind::Untyped;
        }
        for (own, value) in &family.samples {
            let renamed = snapshot
                .is_replica
                .then(|| with_exported_replica(own))
                .flatten();
            let full = with_labels(renamed.as_ref().unwrap_or(own), &snapshot.labels);
            if !seen.insert(sorted(&full)) {
                conflicts.series += 1;
            } else {
                samples.push((full, *value));
            }
        }
    }
    Family {
        name: first.name.clone(),
        help: first.help.clone(),
        kind,
        samples,
    }
}

/// The text of labels in the order of their names.
fn sorted(labels: &Labels) -> String {
    let mut pairs: Vec<_> = labels.pairs().collect();
    if pairs.is_sorted() {
        return labels.as_str().to_owned();
    }
    pairs.sort_unstable();
    Labels::new(pairs).as_str().to_owned()
}

/// Renames a series' own label `replica`, if it has one.
fn with_exported_replica(own: &Labels) -> Option<Labels> {
    own.pairs().find(|(name, _)| *name == REPLICA)?;
    let mut exported = REPLICA.to_owned();
    while own.pairs().any(|(name, _)| name == exported) {
        exported.insert_str(0, "exported_");
    }
    Some(Labels::new(own.pairs().map(|(name, value)| {
        (if name == REPLICA { &*exported } else { name }, value)
    })))
}

/// Labels of a series with those of its input; a label that is there already stays.
fn with_labels(own: &Labels, extra: &[(String, String)]) -> Labels {
    if extra.is_empty() {
        return own.clone();
    }
    let mut text = own.as_str().to_owned();
    for (name, value) in extra {
        if !own.pairs().any(|(known, _)| known == name) {
            labels::push_pair(&mut text, name, value);
        }
    }
    Labels::from_rendered(&text)
}
