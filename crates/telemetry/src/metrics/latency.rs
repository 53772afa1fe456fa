//! Latency histograms. All images use the same buckets.

use std::time::Duration;

use prometheus::{Histogram, HistogramOpts};

/// Upper bounds in seconds, from a cache hit on loopback to a slow upload.
const REQUEST_BUCKETS: [f64; 18] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0, 30.0, 60.0,
];
/// Upper bounds in seconds, from a short command to a backlog of a day.
const JOB_BUCKETS: [f64; 19] = [
    0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 600.0,
    1800.0, 3600.0, 14400.0, 86400.0,
];

/// One series of a latency histogram. Clones share their counts. The default has buckets for network requests.
#[derive(Clone, Debug)]
pub struct Latency(Histogram);

impl Latency {
    /// A histogram for jobs that may wait or run for hours.
    #[must_use]
    pub fn of_jobs() -> Self {
        Self::with_buckets(&JOB_BUCKETS)
    }

    fn with_buckets(buckets: &[f64]) -> Self {
        // The name, the help text and the labels come from `Families::histograms`.
        let options = HistogramOpts::new("latency", "Latency").buckets(buckets.to_vec());
        Self(Histogram::with_opts(options).expect("the buckets are in ascending order"))
    }

    /// Records the duration of one operation.
    #[inline]
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }

    /// Returns a guard that records its lifetime, so that a cancelled operation counts too.
    pub fn start_timer(&self) -> prometheus::HistogramTimer {
        self.0.start_timer()
    }

    /// The underlying histogram, whose unit is the second.
    #[must_use]
    pub fn histogram(&self) -> &Histogram {
        &self.0
    }
}

impl Default for Latency {
    fn default() -> Self {
        Self::with_buckets(&REQUEST_BUCKETS)
    }
}
