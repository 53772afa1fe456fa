//! Finds the series of a point in the registry, and writes to it.

use std::time::Duration;

use hashbrown::HashMap;
use statsd::registry::{
    HistogramOptions, MonotonicSecs, Refused, Registry, SeriesId, Shape, Spec, SummaryOptions,
};

use crate::amount::{Amount, Buckets};
use crate::key::Key;
use crate::labels::{self, Attribute};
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
    pub(crate) labels: [&'a [Attribute]; 2],
    /// Zero if the series never expire.
    pub(crate) ttl: Duration,
}

/// Series by the key of their encoded attributes, so that a known point needs no labels.
#[derive(Debug, Default)]
pub(crate) struct Cache(HashMap<Key, Entry>);

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: SeriesId,
    /// The period of the value that a series of one sender shows.
    shown: Option<Period>,
}

impl Cache {
    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<(Key, Entry)>()
    }

    /// Finds or creates a series.
    pub(crate) fn find<'a>(
        &mut self,
        registry: &mut Registry,
        (key, attributes): (Key, impl Iterator<Item = Result<&'a [u8], Malformed>>),
        family: &Family<'_>,
        shape: Shape<'_>,
        now: MonotonicSecs,
    ) -> Result<&mut Entry, Reason> {
        if !self.0.get(&key).is_some_and(|it| registry.is_live(it.id)) {
            let id = intern(registry, family, &labels::read(attributes, "")?, shape, now)?;
            // Any number of keys can lead to an overflow series.
            let series: u64 = registry.counters().series.iter().sum();
            if self.0.len() as u64 > 2 * series + SPARE_ENTRIES {
                self.0.clear();
            }
            self.0.insert(key, Entry { id, shown: None });
        }
        self.0.get_mut(&key).ok_or(Reason::Limit)
    }

    pub(crate) fn sweep(&mut self, registry: &Registry) {
        self.0.retain(|_, entry| registry.is_live(entry.id));
        self.0.shrink_to(2 * self.0.len());
    }
}

impl Entry {
    /// Whether a value of this period replaces the one that the series shows.
    pub(crate) fn advance(&mut self, period: Period, ttl: Duration) -> Result<bool, Reason> {
        if let Some(shown) = self.shown {
            // A much older time is no delayed request, but a clock that was set back.
            if period.end < shown.end && shown.end.since(period.end) < ttl {
                return Ok(false);
            }
            if period.start < shown.start && period.end >= shown.end {
                return Err(Reason::Ambiguous);
            }
        }
        self.shown = Some(period);
        Ok(true)
    }
}

pub(crate) fn intern(
    registry: &mut Registry,
    family: &Family<'_>,
    attributes: &[Attribute],
    shape: Shape<'_>,
    now: MonotonicSecs,
) -> Result<SeriesId, Reason> {
    let joined = labels::joined(family.labels.into_iter().flatten().chain(attributes));
    let pairs = Vec::from_iter(joined.iter().map(|(name, value)| (*name, &**value)));
    let spec = Spec {
        name: family.name,
        help: family.help,
        shape,
        labels: &pairs,
        ttl: family.ttl,
    };
    registry
        .intern(&spec, now)
        .map_err(|refused| match refused {
            Refused::Conflict => Reason::Conflict,
            Refused::Limit => Reason::Limit,
        })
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

pub(crate) fn add(registry: &mut Registry, id: SeriesId, increase: &Amount, now: MonotonicSecs) {
    match &increase.buckets {
        Buckets::None => {
            registry.add(id, increase.sum, now);
        }
        Buckets::Fixed(counts) => registry.add_counts(id, counts, increase.sum, now),
        Buckets::Exponential(buckets) => {
            registry.add_native(
                id,
                buckets.scale(),
                buckets.observations(),
                increase.sum,
                now,
            );
        }
    }
}
