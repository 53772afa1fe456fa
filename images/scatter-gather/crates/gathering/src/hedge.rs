//! Decides when a slow call gets a hedge, which is a second call to another replica, and limits how many extra calls
//! there are.
//!
//! A hedge is sent after the 95th percentile of the latency, so only few calls get one. If all leaves become slow,
//! then nearly every call is that late. Without a limit, the hedges would add load and keep the leaves slow. So each
//! first call adds a small amount to a budget, and hedges and retries are paid from that budget. While the root
//! itself is busy, no hedges are sent (Dean and Barroso, "The Tail at Scale", 2013; gRPC proposal A6).
//!
//! Each estimate follows both the calls and the clock, so that it also suits a quiet route and the time after a burst.

use std::time::Duration;

use hdrhistogram::Histogram;
use timestamps::MonotonicUs;

use crate::latency::micros;

/// Shortest time for which latencies are recorded. Then the next window begins, and the previous one is kept.
const WINDOW: Duration = Duration::from_secs(5);
/// A window lasts until it has this number of latencies, however long that takes on a quiet route.
const WINDOW_SAMPLES_MIN: u64 = 64;
/// Weight of the newest request in the average load, if requests follow each other quickly.
const NEWEST_LOAD_WEIGHT: f64 = 1.0 / 64.0;
/// A route without requests for this time is idle, so its earlier load is out of date.
const IDLE: Duration = Duration::from_secs(1);
/// Each [`IDLE`] without requests adds as much to the budget as this number of first calls.
const IDLE_CALLS: u64 = 10;
/// Longer latencies are recorded as this one.
const LATENCY_US_MAX: u64 = 600_000_000;

/// Settings for hedges and retries of a route.
#[derive(Clone, Debug, PartialEq)]
pub struct HedgeConfig {
    /// Whether hedges are sent.
    pub enabled: bool,
    /// Shortest time after which a hedge is sent.
    pub min_delay: Duration,
    /// Number of latencies that must be known before hedges are sent.
    pub min_samples: u64,
    /// Number of hedges and retries that are allowed for each first call, such as 0.1.
    pub budget: f64,
    /// Highest number of hedges and retries at once, after a time without any.
    pub burst: f64,
    /// No hedges are sent while a larger share of the allowed requests is in progress.
    pub max_load: f64,
}

/// The latencies of a route, and the budget for hedges and retries.
#[derive(Debug)]
pub struct Hedging {
    config: HedgeConfig,
    /// How many hedges and retries may be sent now.
    budget_left: f64,
    /// Latencies of the current and of the previous window.
    windows: [Histogram<u32>; 2],
    /// When the current window began.
    window_begun: MonotonicUs,
    /// Number of latencies since the route was loaded.
    samples: u64,
    delay: Option<Duration>,
    /// When the last request began.
    last_request: MonotonicUs,
    /// Moving average of the share of allowed requests that is in progress.
    load: f64,
    /// Numbers for the metrics.
    pub counters: Counters,
}

/// Results of hedges and retries since the route was loaded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counters {
    /// Hedges that got a response before the first call.
    pub won: u64,
    /// Hedges that were sent, but the first call got its response earlier.
    pub lost: u64,
    /// Hedges that were not sent, because of the budget or the load.
    pub denied: u64,
    /// Failed calls that were repeated at another replica.
    pub retries: u64,
}

// === impl Hedging ===

impl Hedging {
    /// Begins with a full budget.
    #[must_use]
    pub fn new(config: HedgeConfig) -> Self {
        Self {
            budget_left: config.burst,
            config,
            windows: [empty_window(), empty_window()],
            window_begun: MonotonicUs::ZERO,
            samples: 0,
            delay: None,
            last_request: MonotonicUs::ZERO,
            load: 0.0,
            counters: Counters::default(),
        }
    }

    /// Reports that a request begins, and which share of the allowed requests is in progress. The average load changes
    /// slowly, so a short quiet moment does not count as low load.
    pub fn observe_request(&mut self, load: f64, now: MonotonicUs) {
        let pause = now.since(self.last_request);
        self.last_request = now;

        let weight = (micros(pause) as f64 / micros(IDLE) as f64).clamp(NEWEST_LOAD_WEIGHT, 1.0);
        self.load += weight * (load - self.load);
        self.earn(micros(pause) / micros(IDLE) * IDLE_CALLS);
    }

    /// Adds to the budget for this number of first calls.
    pub(crate) fn earn(&mut self, calls: u64) {
        let budget_left = self.budget_left + calls as f64 * self.config.budget;
        self.budget_left = budget_left.min(self.config.burst);
    }

    /// Pays for a hedge or a retry. Returns false if the budget does not allow one.
    pub(crate) fn spend(&mut self) -> bool {
        if self.budget_left < 1.0 {
            return false;
        }
        self.budget_left -= 1.0;
        true
    }

    /// Pays for a hedge. Returns false if the load is too high or the budget is used up.
    pub(crate) fn may_hedge(&mut self) -> bool {
        let is_allowed = self.load <= self.config.max_load && self.spend();
        if !is_allowed {
            self.counters.denied += 1;
        }
        is_allowed
    }

    /// Records the latency of a first call. A call that was cancelled, because its hedge was faster, counts with the
    /// time that it had taken until then. Without such calls, the delay of hedges would become shorter and shorter.
    pub fn record(&mut self, took: Duration, now: MonotonicUs) {
        let is_window_over =
            now.since(self.window_begun) >= WINDOW && self.windows[0].len() >= WINDOW_SAMPLES_MIN;
        if is_window_over {
            self.windows.swap(0, 1);
            self.windows[0].reset();
            self.window_begun = now;
        }
        self.windows[0].saturating_record(micros(took));
        self.samples += 1;

        // Computing a percentile takes longer than handling a response, so the delay is updated only now and then.
        let is_due =
            self.delay.is_none() || self.windows[0].len().is_multiple_of(WINDOW_SAMPLES_MIN);
        if is_due && self.samples >= self.config.min_samples {
            self.update_delay();
        }
    }

    /// Takes the delay from the faster window. One slow request or a burst would otherwise delay all hedges.
    fn update_delay(&mut self) {
        let samples_min = WINDOW_SAMPLES_MIN.min(self.samples);
        let p95_us = self
            .windows
            .iter()
            .filter(|window| window.len() >= samples_min)
            .map(|window| window.value_at_quantile(0.95))
            .min();
        self.delay = p95_us.map(|p95_us| Duration::from_micros(p95_us).max(self.config.min_delay));
    }

    /// A quantile of the latency of first calls, for operators. `None` before the first response.
    #[must_use]
    pub fn rough_latency(&self, quantile: f64) -> Option<Duration> {
        // A window that has just begun has too few latencies, so the fuller one is used.
        let [current, previous] = &self.windows;
        let window = std::cmp::max_by_key(previous, current, |window| window.len());
        (!window.is_empty()).then(|| Duration::from_micros(window.value_at_quantile(quantile)))
    }

    /// How long after a call its hedge is sent. `None` if no hedges are sent.
    #[must_use]
    pub(crate) fn delay(&self) -> Option<Duration> {
        self.delay.filter(|_| self.config.enabled)
    }
}

fn empty_window() -> Histogram<u32> {
    Histogram::new_with_max(LATENCY_US_MAX, 2)
        .unwrap_or_else(|_| unreachable!("the bounds are constants"))
}

impl Default for HedgeConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            min_delay: Duration::from_millis(2),
            min_samples: 1_000,
            budget: 0.1,
            burst: 100.0,
            max_load: 0.7,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const FAST: Duration = Duration::from_millis(5);

    /// A route with hedges, and its clock.
    struct Route {
        hedging: Hedging,
        now: MonotonicUs,
    }

    impl Route {
        fn new() -> Self {
            let config = HedgeConfig {
                enabled: true,
                ..HedgeConfig::default()
            };
            Self {
                hedging: Hedging::new(config),
                now: MonotonicUs::ZERO,
            }
        }

        /// Records `count` calls with this latency, each after a pause.
        fn call(&mut self, count: u64, took: Duration, pause: Duration) {
            for _ in 0..count {
                self.now += pause;
                self.hedging.record(took, self.now);
            }
        }

        fn hedges_early(&self) -> bool {
            let delay = self.hedging.delay();
            delay.is_some_and(|delay| delay < 2 * FAST)
        }
    }

    #[test]
    fn hedges_begin_after_enough_calls_and_go_on_at_any_rate() {
        let pauses = [
            Duration::from_micros(100),
            SECOND / 10,
            SECOND,
            3600 * SECOND,
        ];
        for first_pause in pauses {
            let mut route = Route::new();
            route.call(999, FAST, first_pause);
            assert_eq!(route.hedging.delay(), None);

            for pause in pauses {
                for _ in 0..1000 {
                    route.call(1, FAST, pause);
                    assert!(route.hedges_early(), "{first_pause:?}, {pause:?}");
                }
            }
        }
    }

    #[test]
    fn the_delay_follows_lasting_changes_but_not_a_slow_burst() {
        let mut route = Route::new();
        route.call(1024, FAST, SECOND);
        route.call(1, FAST, SECOND);
        route.call(10_000, SECOND, Duration::from_micros(10));
        assert!(route.hedges_early());

        route.call(3 * WINDOW_SAMPLES_MIN, SECOND, SECOND);
        assert!(!route.hedges_early());
        route.call(2 * WINDOW_SAMPLES_MIN, FAST, SECOND);
        assert!(route.hedges_early());
    }

    #[test]
    fn load_and_budget_recover_in_a_pause_but_not_in_steady_traffic() {
        let mut hedging = Hedging::new(HedgeConfig::default());
        while hedging.spend() {}
        for request in 0..1000 {
            hedging.observe_request(1.0, MonotonicUs::ZERO + SECOND * request / 100);
        }
        assert!(!hedging.spend());

        hedging.observe_request(0.0, MonotonicUs::ZERO + 12 * SECOND);
        assert!(hedging.may_hedge());
    }
}
