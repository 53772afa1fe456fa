//! Decides when a slow call gets a hedge, which is a second call to another replica, and limits how many extra calls
//! there are.
//!
//! A hedge is sent after the 95th percentile of the latency, so only few calls get one. If all leaves become slow,
//! then nearly every call is that late. Without a limit, the hedges would add load and keep the leaves slow. So each
//! first call adds a small amount to a budget, and hedges and retries are paid from that budget. While the root
//! itself is busy, no hedges are sent (Dean and Barroso, "The Tail at Scale", 2013; gRPC proposal A6).
//!
//! Each estimate follows both the calls and the clock, so that it also suits a quiet route and the time after a burst.

use hdrhistogram::Histogram;

/// Shortest time for which latencies are recorded. Then the next window begins, and the previous one is kept.
const WINDOW_US: u64 = 5_000_000;
/// A window lasts until it has this number of latencies, however long that takes on a quiet route.
const WINDOW_SAMPLES_MIN: u64 = 64;
/// Weight of the newest request in the average load, if requests follow each other quickly.
const NEWEST_LOAD_WEIGHT: f64 = 1.0 / 64.0;
/// A route without requests for this time is idle, so its earlier load is out of date.
const IDLE_US: u64 = 1_000_000;
/// Each [`IDLE_US`] without requests adds as much to the budget as this number of first calls.
const IDLE_CALLS: u64 = 10;
/// Longer latencies are recorded as this one.
const LATENCY_US_MAX: u64 = 600_000_000;

/// Settings for hedges and retries of a route.
#[derive(Clone, Debug, PartialEq)]
pub struct HedgeConfig {
    /// Whether hedges are sent.
    pub enabled: bool,
    /// Shortest time after which a hedge is sent, in microseconds.
    pub min_delay_us: u64,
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
    window_begun_us: u64,
    /// Number of latencies since the route was loaded.
    samples: u64,
    delay_us: Option<u64>,
    /// When the last request began.
    last_request_us: u64,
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
            window_begun_us: 0,
            samples: 0,
            delay_us: None,
            last_request_us: 0,
            load: 0.0,
            counters: Counters::default(),
        }
    }

    /// Reports that a request begins, and which share of the allowed requests is in progress. The average load changes
    /// slowly, so a short quiet moment does not count as low load.
    pub fn observe_request(&mut self, load: f64, now_us: u64) {
        let pause_us = now_us.saturating_sub(self.last_request_us);
        self.last_request_us = now_us;

        let weight = (pause_us as f64 / IDLE_US as f64).clamp(NEWEST_LOAD_WEIGHT, 1.0);
        self.load += weight * (load - self.load);
        self.earn(pause_us / IDLE_US * IDLE_CALLS);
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
    pub fn record(&mut self, took_us: u64, now_us: u64) {
        let is_window_over = now_us.saturating_sub(self.window_begun_us) >= WINDOW_US
            && self.windows[0].len() >= WINDOW_SAMPLES_MIN;
        if is_window_over {
            self.windows.swap(0, 1);
            self.windows[0].reset();
            self.window_begun_us = now_us;
        }
        self.windows[0].saturating_record(took_us);
        self.samples += 1;

        // Computing a percentile takes longer than handling a response, so the delay is updated only now and then.
        let is_due =
            self.delay_us.is_none() || self.windows[0].len().is_multiple_of(WINDOW_SAMPLES_MIN);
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
        self.delay_us = p95_us.map(|p95_us| p95_us.max(self.config.min_delay_us));
    }

    /// A quantile of the latency of first calls, for operators. `None` before the first response.
    #[must_use]
    pub fn rough_latency_us(&self, quantile: f64) -> Option<u64> {
        // A window that has just begun has too few latencies, so the fuller one is used.
        let [current, previous] = &self.windows;
        let window = std::cmp::max_by_key(previous, current, |window| window.len());
        (!window.is_empty()).then(|| window.value_at_quantile(quantile))
    }

    /// How long after a call its hedge is sent. `None` if no hedges are sent.
    #[must_use]
    pub(crate) fn delay_us(&self) -> Option<u64> {
        self.delay_us.filter(|_| self.config.enabled)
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
            min_delay_us: 2_000,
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

    const SECOND_US: u64 = 1_000_000;
    const FAST_US: u64 = 5_000;

    /// A route with hedges, and its clock.
    struct Route {
        hedging: Hedging,
        now_us: u64,
    }

    impl Route {
        fn new() -> Self {
            let config = HedgeConfig {
                enabled: true,
                ..HedgeConfig::default()
            };
            Self {
                hedging: Hedging::new(config),
                now_us: 0,
            }
        }

        /// Records `count` calls with this latency, each after a pause.
        fn call(&mut self, count: u64, took_us: u64, pause_us: u64) {
            for _ in 0..count {
                self.now_us += pause_us;
                self.hedging.record(took_us, self.now_us);
            }
        }

        fn hedges_early(&self) -> bool {
            let delay_us = self.hedging.delay_us();
            delay_us.is_some_and(|delay_us| delay_us < 2 * FAST_US)
        }
    }

    #[test]
    fn hedges_begin_after_enough_calls_and_go_on_at_any_rate() {
        let pauses_us = [100, SECOND_US / 10, SECOND_US, 3600 * SECOND_US];
        for first_pause_us in pauses_us {
            let mut route = Route::new();
            route.call(999, FAST_US, first_pause_us);
            assert_eq!(route.hedging.delay_us(), None);

            for pause_us in pauses_us {
                for _ in 0..1000 {
                    route.call(1, FAST_US, pause_us);
                    assert!(route.hedges_early(), "{first_pause_us}, {pause_us}");
                }
            }
        }
    }

    #[test]
    fn the_delay_follows_lasting_changes_but_not_a_slow_burst() {
        let mut route = Route::new();
        route.call(1024, FAST_US, SECOND_US);
        route.call(1, FAST_US, SECOND_US);
        route.call(10_000, SECOND_US, 10);
        assert!(route.hedges_early());

        route.call(3 * WINDOW_SAMPLES_MIN, SECOND_US, SECOND_US);
        assert!(!route.hedges_early());
        route.call(2 * WINDOW_SAMPLES_MIN, FAST_US, SECOND_US);
        assert!(route.hedges_early());
    }

    #[test]
    fn load_and_budget_recover_in_a_pause_but_not_in_steady_traffic() {
        let mut hedging = Hedging::new(HedgeConfig::default());
        while hedging.spend() {}
        for request in 0..1000 {
            hedging.observe_request(1.0, request * SECOND_US / 100);
        }
        assert!(!hedging.spend());

        hedging.observe_request(0.0, 12 * SECOND_US);
        assert!(hedging.may_hedge());
    }
}
