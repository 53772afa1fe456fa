//! Histograms with fixed buckets and, if configured, native ones.

use std::sync::Arc;

use exposition::{NativeBucket, NativeHistogram};

use super::{Growth, HistogramOptions, saturating_add, whole};

/// Observations by bucket.
#[derive(Debug)]
pub(super) struct Histogram {
    pub(super) options: Arc<HistogramOptions>,
    /// When it was made, in the order of the registry.
    pub(super) serial: u64,
    counts: Box<[f64]>,
    sum: f64,
    /// See [`whole`].
    rest: f64,
    native: Option<NativeHistogram>,
}

/// Options with bounds that rise and are finite.
pub(super) fn checked(given: &HistogramOptions) -> HistogramOptions {
    let mut options = given.clone();
    options.buckets.retain(|bound| bound.is_finite());
    options.buckets.sort_by(f64::total_cmp);
    options.buckets.dedup();
    // Compared with others: NaN is not even equal to itself.
    if options.native_bucket_factor.is_nan() {
        options.native_bucket_factor = 0.0;
    }
    options
}

/// Heap bytes that are reserved for a histogram with these options.
pub(super) fn reserved(options: &HistogramOptions) -> usize {
    let native = if options.native_bucket_factor > 1.0 {
        NativeHistogram::BYTES_MIN
    } else {
        0
    };
    (options.buckets.len() + 1) * size_of::<f64>() + native
}

// === impl Histogram ===
impl Histogram {
    /// Creates an empty histogram.
    pub(super) fn new(options: Arc<HistogramOptions>, serial: u64) -> Self {
        Self {
            serial,
            counts: vec![0.0; options.buckets.len() + 1].into_boxed_slice(),
            sum: 0.0,
            rest: 0.0,
            native: NativeHistogram::new(options.native_bucket_factor, options.native_max_buckets),
            options,
        }
    }

    /// Observes a finite value; true when the size may have changed, or would have with growth.
    pub(super) fn observe(&mut self, value: f64, weight: f64, growth: Growth) -> bool {
        let weight = whole(&mut self.rest, weight);
        if weight == 0.0 {
            return false;
        }
        let at = self.options.buckets.partition_point(|bound| *bound < value);
        self.counts[at] = saturating_add(self.counts[at], weight);
        self.sum = saturating_add(self.sum, value * weight);
        let Some(native) = &mut self.native else {
            return false;
        };
        let before = (native.bytes(), native.schema());
        if growth == Growth::Allowed {
            native.observe(value, weight);
        } else {
            native.observe_within(value, weight);
        }
        (native.bytes(), native.schema()) != before
    }

    pub(super) fn add_counts(&mut self, counts: &[u64], sum: f64) {
        for (bucket, count) in self.counts.iter_mut().zip(counts) {
            *bucket = saturating_add(*bucket, *count as f64);
        }
        self.sum = saturating_add(self.sum, sum);
    }

    /// Adds the counts of buckets of this schema. Returns the same as [`Self::observe`].
    pub(super) fn add_native(
        &mut self,
        schema: i32,
        counts: impl Iterator<Item = (NativeBucket, f64)>,
        sum: f64,
        growth: Growth,
    ) -> bool {
        if let Some(native) = &mut self.native {
            native.limit_schema(schema);
        }
        let others = match (&mut self.native, &mut *self.counts) {
            // Without fixed bounds, only new buckets need a value.
            (Some(native), [total]) => {
                let mut added = 0.0;
                let others =
                    native.add_to_existing(schema, counts.inspect(|(_, count)| added += count));
                let later: f64 = others.iter().map(|(_, count)| count).sum();
                *total = saturating_add(*total, added - later);
                others
            }
            _ => counts.collect(),
        };

        let exact_sum = saturating_add(self.sum, sum);
        let mut has_changed_size = false;
        for (bucket, count) in others {
            has_changed_size |= self.observe(bucket.middle(schema), count, growth);
        }
        self.sum = exact_sum;
        has_changed_size
    }

    /// Replaces all observations. `counts` has a number for each bucket.
    pub(super) fn set_values(&mut self, counts: &[f64], sum: f64, native: Option<NativeHistogram>) {
        for (bucket, count) in self.counts.iter_mut().zip(counts) {
            *bucket = *count;
        }
        self.sum = sum;
        self.native = native;
    }

    /// Heap bytes that are reserved for this histogram.
    pub(super) fn reserved(&self) -> usize {
        reserved(&self.options)
    }

    pub(super) fn bounds(&self) -> &[f64] {
        &self.options.buckets
    }

    pub(super) fn counts(&self) -> &[f64] {
        &self.counts
    }

    pub(super) fn sum(&self) -> f64 {
        self.sum
    }

    pub(super) fn native(&self) -> Option<&NativeHistogram> {
        self.native.as_ref()
    }

    /// Bytes on the heap, shared options apart.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.counts) + self.native.as_ref().map_or(0, NativeHistogram::bytes)
    }
}
