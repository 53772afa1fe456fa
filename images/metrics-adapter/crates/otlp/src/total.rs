//! Writes amounts to a counter or a histogram.

use statsd::registry::{MonotonicSecs, Registry, SeriesId, SeriesName};

use crate::amount::{Amount, Buckets};

/// A counter or histogram in the registry.
pub(crate) struct Total<'a> {
    registry: &'a mut Registry,
    id: SeriesId,
    now: MonotonicSecs,
}

impl<'a> Total<'a> {
    pub(crate) fn new(registry: &'a mut Registry, id: SeriesId, now: MonotonicSecs) -> Self {
        Self { registry, id, now }
    }

    pub(crate) fn name(&self) -> SeriesName {
        self.registry.name_of(self.id)
    }

    pub(crate) fn set(&mut self, amount: &Amount) {
        self.registry.clear(self.id);
        self.add(amount);
    }

    pub(crate) fn add(&mut self, increase: &Amount) {
        let Self { id, now, .. } = *self;
        match &increase.buckets {
            Buckets::None => _ = self.registry.add(id, increase.sum, now),
            Buckets::Fixed(counts) => self.registry.add_counts(id, counts, increase.sum, now),
            Buckets::Exponential(buckets) => {
                self.registry
                    .add_native(id, buckets.scale(), buckets.buckets(), increase.sum, now);
            }
        }
    }
}
