//! Finds the series of a point in the registry, and writes to it.

use std::time::Duration;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry::Occupied;
use statsd::registry::{
    HistogramOptions, MonotonicSecs, RETENTION, Refused, Registry, SeriesId, Shape, Spec,
    SummaryOptions,
};
use timestamps::WallNs;

use crate::amount::Buckets;
use crate::key::Key;
use crate::labels::{self, Attribute};
use crate::ledger::{Ledger, RunId};
use crate::point::Period;
use crate::report::Reason;
use crate::wire::Malformed;

/// This growth from one bucket to the next gives the finest scale. A series gets the scale of its coarsest point.
const FINEST_BUCKET_FACTOR: f64 = 1.002;
/// The cache may have this many entries beyond twice the number of series.
const SPARE_ENTRIES: u64 = 4_096;

/// Senders compute their quantiles themselves.
pub(crate) static REPORTED_SUMMARY: SummaryOptions = SummaryOptions {
    quantiles: Vec::new(),
    max_age: Duration::ZERO,
    age_buckets: 1,
    buf_cap: 1,
};

/// The properties that the series of a metric share.
pub(crate) struct Family<'a> {
    pub(crate) name: &'a str,
    pub(crate) help: &'a str,
    /// The labels of the sender, and those of the scope.
    pub(crate) labels: [&'a [Attribute]; 2],
    /// The time to live of senders.
    pub(crate) ttl: Duration,
    /// Whether the processes of a service add up in a series, which outlives them.
    pub(crate) is_total: bool,
}

/// Series by the key of their encoded attributes, so that a known point needs no labels.
#[derive(Debug, Default)]
pub(crate) struct Cache(HashMap<Key, Entry>);

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: SeriesId,
    /// The period of the value that a series of one sender shows.
    shown: Option<Period>,
    pub(crate) keeper: Option<Keeper>,
}

/// Keeps a series alive that gets no points while it is constant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keeper {
    Run(RunId),
    Instance(Key),
}

/// How a point relates to the one that a series of one process shows.
#[derive(PartialEq, Eq)]
pub(crate) enum Order {
    Next,
    Late,
    /// The point is newer, but comes from an older run.
    Twin,
}

impl Cache {
    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<(Key, Entry)>()
    }

    /// Finds or creates a series.
    pub(crate) fn find<'a>(
        &mut self,
        registry: &mut Registry,
        key: Key,
        attributes: impl Iterator<Item = Result<&'a [u8], Malformed>>,
        family: &Family<'_>,
        shape: Shape<'_>,
        now: MonotonicSecs,
    ) -> Result<&mut Entry, Reason> {
        match self.0.entry(key) {
            Occupied(known) if registry.is_live(known.get().id) => Ok(known.into_mut()),
            other => {
                let id = intern(registry, family, labels::read(attributes, "")?, shape, now)?;
                Ok(other.insert(Entry::new(id)).into_mut())
            }
        }
    }

    /// Bounds the memory, because any number of keys can lead to an overflow series.
    pub(crate) fn trim(&mut self, registry: &Registry) {
        let series: u64 = registry.counters().series.iter().sum();
        if self.0.len() as u64 > 2 * series + SPARE_ENTRIES {
            self.0.clear();
        }
    }

    /// Removes the series of this key from the registry, unless it is `successor`.
    pub(crate) fn replace(
        &mut self,
        registry: &mut Registry,
        key: Key,
        successor: Option<SeriesId>,
    ) {
        if let Some(Entry { id, .. }) = self.0.remove(&key)
            && Some(id) != successor
            && registry.has_own_labels(id)
        {
            registry.delete(id);
        }
        self.0.extend(successor.map(|id| (key, Entry::new(id))));
    }

    /// Also forgets overflow series, because their points may have room by now.
    pub(crate) fn sweep(&mut self, registry: &mut Registry, ledger: &Ledger) {
        self.0.retain(|_, entry| {
            let seen = entry.keeper.and_then(|keeper| match keeper {
                Keeper::Run(id) => ledger.runs.seen(id),
                Keeper::Instance(name) => ledger.instances.seen(name),
            });
            if let Some(seen) = seen {
                registry.confirm(entry.id, seen);
            }
            registry.has_own_labels(entry.id)
        });
        self.0.shrink_to(2 * self.0.len());
    }
}

impl Entry {
    fn new(id: SeriesId) -> Self {
        Self {
            id,
            shown: None,
            keeper: None,
        }
    }

    /// Records the period if it is the next one.
    pub(crate) fn advance(&mut self, period: Period, ttl: Duration) -> Order {
        if let Some(shown) = self.shown {
            // A much older time is no delayed request, but a clock that was set back.
            if period.end < shown.end && shown.end.since(period.end) < ttl {
                return Order::Late;
            }
            if period.start != WallNs::ZERO && period.start < shown.start && period.end >= shown.end
            {
                return Order::Twin;
            }
        }
        self.shown = Some(period);
        Order::Next
    }
}

pub(crate) fn intern(
    registry: &mut Registry,
    family: &Family<'_>,
    attributes: Vec<Attribute>,
    shape: Shape<'_>,
    now: MonotonicSecs,
) -> Result<SeriesId, Reason> {
    let attributes = Vec::from_iter(
        attributes
            .into_iter()
            .map(|it| it.yield_to(family.labels[0])),
    );
    let joined = labels::joined(family.labels.into_iter().flatten().chain(&attributes));
    let pairs = Vec::from_iter(joined.iter().map(|(name, value)| (*name, &**value)));
    let spec = Spec {
        name: family.name,
        help: family.help,
        shape,
        labels: &pairs,
        ttl: if family.is_total {
            family.ttl + RETENTION
        } else {
            family.ttl
        },
    };
    let id = registry
        .intern(&spec, now)
        .map_err(|refused| match refused {
            Refused::Conflict => Reason::Conflict,
            Refused::Limit => Reason::Limit,
        })?;
    if family.is_total {
        registry.allow_eviction(id);
    }
    Ok(id)
}

/// The options of the histogram that takes these buckets, or `None` for a counter.
pub(crate) fn histogram_options(buckets: &Buckets, bounds: Vec<f64>) -> Option<HistogramOptions> {
    let native_bucket_factor = match buckets {
        Buckets::None => return None,
        Buckets::Fixed(_) => 0.0,
        Buckets::Exponential(_) => FINEST_BUCKET_FACTOR,
    };
    Some(HistogramOptions {
        buckets: bounds,
        native_bucket_factor,
        native_max_buckets: 0,
    })
}
