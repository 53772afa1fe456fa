//! Summaries with quantiles over a sliding window, as in Prometheus's Go client.
//!
//! The window is divided into age buckets, each with a quantile stream. Every observation goes into all streams.
//! Queries read the oldest stream, which is reset when it is as old as the window.

use std::sync::Arc;
use std::time::Duration;

use timestamps::MonotonicMs;

use super::quantiles::{Stream, TUPLES_MAX};
use super::{Growth, MonotonicSecs, SummaryOptions, saturating_add, whole};

mod buffer;
#[cfg(test)]
mod tests;

use buffer::Buffer;

/// Defaults for options that are zero.
const MAX_AGE: Duration = Duration::from_secs(600);
const AGE_BUCKETS: u32 = 5;
const BUF_CAP: u32 = 500;
/// Upper limits on the options, which bound the memory of a summary.
const AGE_BUCKETS_MAX: u32 = 60;
const BUF_CAP_MAX: u32 = 10_000;
/// Buffered observations and tuples per stream that are reserved for every summary, so that it keeps working at the
/// registry's memory limit.
const BUFFER_MIN: usize = 16;
const TUPLES_MIN: usize = 16;

/// Observations of a summary.
#[derive(Debug)]
pub(super) struct Summary {
    pub(super) options: Arc<SummaryOptions>,
    /// Creation order in the registry, which tells whether the summary predates a reload.
    pub(super) serial: u64,
    sum: f64,
    count: f64,
    /// Fractional weight that is carried over to the next observation; see [`whole`].
    rest: f64,
    buffer: Buffer,
    /// One stream per age bucket. Empty before the first flush.
    streams: Vec<Stream>,
    /// Index of the oldest stream.
    head: usize,
    /// When the oldest stream expires.
    head_ends: MonotonicMs,
}

/// Buffers that quantile queries reuse.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    buffer: Vec<(f64, f64)>,
    stream: Stream,
    quantiles: Vec<(f64, f64)>,
}

/// Normalizes options: applies defaults and limits, drops invalid quantiles, and sorts the rest.
pub(super) fn checked(given: &SummaryOptions) -> SummaryOptions {
    let or = |value: u32, otherwise: u32, max: u32| match value {
        0 => otherwise,
        value => value.min(max),
    };
    let mut quantiles = given.quantiles.clone();
    quantiles.retain(|(quantile, error)| (0.0..=1.0).contains(quantile) && !error.is_nan());
    quantiles.sort_by(|one, next| one.0.total_cmp(&next.0));
    quantiles.dedup_by(|next, one| next.0 == one.0);
    SummaryOptions {
        quantiles,
        max_age: if given.max_age.is_zero() {
            MAX_AGE
        } else {
            given.max_age
        },
        age_buckets: or(given.age_buckets, AGE_BUCKETS, AGE_BUCKETS_MAX),
        buf_cap: or(given.buf_cap, BUF_CAP, BUF_CAP_MAX),
    }
}

/// Heap bytes that are reserved for a summary with these options, and available even at the memory limit.
pub(super) fn reserved(options: &SummaryOptions) -> usize {
    if options.quantiles.is_empty() {
        return 0;
    }
    let buckets = match options.age_buckets {
        0 => AGE_BUCKETS,
        given => given.min(AGE_BUCKETS_MAX),
    };
    fixed_bytes(buckets as usize) + buckets as usize * Stream::bytes_of(TUPLES_MIN)
}

/// Heap bytes of the minimum buffer and of the streams, excluding their tuples.
fn fixed_bytes(buckets: usize) -> usize {
    BUFFER_MIN * size_of::<(f64, f64)>() + buckets * size_of::<Stream>()
}

// === impl Summary ===
impl Summary {
    /// Creates an empty summary. `options` must come from [`checked`].
    pub(super) fn new(options: Arc<SummaryOptions>, now: MonotonicSecs, serial: u64) -> Self {
        let head_ends = milliseconds(now) + Duration::from_millis(bucket_millis(&options));
        Self {
            options,
            serial,
            sum: 0.0,
            count: 0.0,
            rest: 0.0,
            buffer: Buffer::default(),
            streams: Vec::new(),
            head: 0,
            head_ends,
        }
    }

    /// Records a finite value. Without growth, the summary stays within its current or reserved memory. Returns whether
    /// its size may have changed, or would have changed with growth.
    #[inline]
    pub(super) fn observe(
        &mut self,
        value: f64,
        weight: f64,
        now: MonotonicSecs,
        growth: Growth,
    ) -> bool {
        let weight = whole(&mut self.rest, weight);
        if weight == 0.0 {
            return false;
        }
        self.sum = saturating_add(self.sum, value * weight);
        self.count = saturating_add(self.count, weight);
        if self.options.quantiles.is_empty() {
            return false;
        }

        let is_flush_due = self.buffer.len() + 1 >= self.options.buf_cap as usize
            || milliseconds(now) >= self.head_ends;
        if is_flush_due || self.buffer.is_full() || !self.buffer.takes(weight) {
            return self.make_room_and_push(value, weight, now, growth);
        }
        self.buffer.push(value, weight);
        false
    }

    /// Buffers an observation, and rotates, grows or flushes as needed. Returns the same as [`Summary::observe`].
    #[cold]
    fn make_room_and_push(
        &mut self,
        value: f64,
        weight: f64,
        now: MonotonicSecs,
        growth: Growth,
    ) -> bool {
        let rotated = self.rotate(now, growth);
        let needs_weights = !self.buffer.takes(weight);
        if needs_weights {
            if growth == Growth::Denied {
                // An empty buffer has no weights that would need memory.
                self.flush(Growth::Denied);
            }
            self.buffer.store_weights();
        }
        let grown = self.buffer.is_full();
        if grown && growth == Growth::Denied {
            match BUFFER_MIN.checked_sub(self.buffer.len()) {
                Some(more @ 1..) => self.buffer.reserve_exact(more),
                _ => self.flush(Growth::Denied),
            }
        }
        self.buffer.push(value, weight);
        let full = self.buffer.len() >= self.options.buf_cap as usize;
        if full {
            self.flush(growth);
        }
        rotated || needs_weights || grown || full
    }

    /// Sets the sum and the number of all observations. The quantiles stay as they are.
    pub(super) fn set_totals(&mut self, sum: f64, count: f64) {
        self.sum = sum;
        self.count = count;
    }

    pub(super) fn sum(&self) -> f64 {
        self.sum
    }

    pub(super) fn count(&self) -> f64 {
        self.count
    }

    /// Returns each quantile with its value, which is NaN if the window has no observations.
    pub(super) fn quantiles<'a>(
        &self,
        now: MonotonicSecs,
        scratch: &'a mut Scratch,
    ) -> &'a [(f64, f64)] {
        let targets = &self.options.quantiles;
        let stream = &mut scratch.stream;
        stream.clear();
        let buckets = u64::from(self.options.age_buckets);
        let expired = self.expired_buckets(now);
        if expired < buckets {
            // Streams that have expired by now are reset at the next observation.
            let head = (self.head as u64 + expired) % buckets;
            if let Some(head) = self.streams.get(head as usize) {
                stream.copy(head);
            }
            if self.buffer.len() > 0 {
                self.buffer.copy_sorted(&mut scratch.buffer);
                stream.merge(&scratch.buffer, targets, TUPLES_MAX);
            }
        }
        let quantiles = &mut scratch.quantiles;
        quantiles.clear();
        quantiles.extend(targets.iter().map(|(q, _)| (*q, stream.query(*q))));
        quantiles
    }

    /// Heap bytes that are reserved for this summary.
    pub(super) fn reserved(&self) -> usize {
        reserved(&self.options)
    }

    /// Heap bytes in use, excluding the shared options.
    pub(super) fn bytes(&self) -> usize {
        let streams: usize = self.streams.iter().map(Stream::bytes).sum();
        streams + self.streams.capacity() * size_of::<Stream>() + self.buffer.bytes()
    }

    /// Resets the streams that have expired. Returns whether there were any.
    fn rotate(&mut self, now: MonotonicSecs, growth: Growth) -> bool {
        let expired = self.expired_buckets(now);
        if expired == 0 {
            return false;
        }
        let buckets = u64::from(self.options.age_buckets);
        if expired >= buckets {
            self.buffer.clear();
        } else {
            self.flush(growth);
        }
        for _ in 0..expired.min(buckets) {
            if let Some(stream) = self.streams.get_mut(self.head) {
                stream.clear();
            }
            self.head = (self.head + 1) % buckets as usize;
        }
        self.head_ends += Duration::from_millis(expired * bucket_millis(&self.options));
        true
    }

    /// Number of age buckets that have expired since the last rotation.
    fn expired_buckets(&self, now: MonotonicSecs) -> u64 {
        match milliseconds(now)
            .ticks()
            .checked_sub(self.head_ends.ticks())
        {
            Some(over) => over / bucket_millis(&self.options) + 1,
            None => 0,
        }
    }

    /// Merges the buffer into all streams. Without growth, the streams are compressed to fit into the summary's current
    /// or reserved memory, whichever is larger.
    fn flush(&mut self, growth: Growth) {
        if self.buffer.len() == 0 {
            return;
        }
        let buckets = self.options.age_buckets as usize;
        let tuples_max = if growth == Growth::Allowed {
            TUPLES_MAX
        } else {
            let bytes = self.bytes().max(self.reserved()) - fixed_bytes(buckets);
            (bytes / buckets / Stream::bytes_of(1)).min(TUPLES_MAX)
        };
        let batch = self.buffer.take_sorted();
        self.streams.reserve_exact(buckets - self.streams.len());
        self.streams.resize(buckets, Stream::default());
        for stream in &mut self.streams {
            stream.merge(&batch, &self.options.quantiles, tuples_max);
        }
        if growth == Growth::Denied {
            self.buffer.shrink_to(BUFFER_MIN);
        }
    }
}

fn milliseconds(now: MonotonicSecs) -> MonotonicMs {
    MonotonicMs::new(u64::from(now.0) * 1_000)
}

/// Length of one age bucket, in milliseconds.
fn bucket_millis(options: &SummaryOptions) -> u64 {
    let age = settings::duration::millis(options.max_age);
    // An age beyond the range of the clock never expires.
    (age.min(1 << 50) / u64::from(options.age_buckets)).max(1)
}
