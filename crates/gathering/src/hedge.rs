//! Decides when a slow call gets a hedge, which is a second call to another replica, and limits how many extra calls
//! there are.
//!
//! A hedge is sent after the 95th percentile of the latency, so only few calls get one. If all leaves become slow,
//! then nearly every call is that late. Without a limit, the hedges would add load and keep the leaves slow. So each
//! first call adds a small amount to a budget, and hedges and retries are paid from that budget. While the root
//! itself is busy, no hedges are sent (Dean and Barroso, "The Tail at Scale", 2013; gRPC proposal A6).

use hdrhistogram::Histogram;

/// Latencies are recorded for this time. Then the next window begins, and the previous one is kept.
const WINDOW_US: u64 = 30_000_000;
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
    delay_us: Option<u64>,
    /// Moving average of the share of allowed requests that is in progress.
    load: f64,
    /// Numbers for the metrics.
    pub counters: Counters,
}

/// Results of hedges and retries since the route was loaded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counters {
    /// Hedges that were answered before the first call.
    pub won: u64,
    /// Hedges that were sent, but the first call was answered earlier.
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
            delay_us: None,
            load: 0.0,
            counters: Counters::default(),
        }
    }

    /// Reports which share of the allowed requests is in progress as a new request begins. The average changes
    /// slowly, so a short quiet moment does not count as low load.
    pub fn observe_load(&mut self, load: f64) {
        self.load += (load - self.load) / 64.0;
    }

    /// Adds to the budget, because a first call is made.
    pub(crate) fn earn(&mut self) {
        let budget_left = self.budget_left + self.config.budget;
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
        if now_us.saturating_sub(self.window_begun_us) >= WINDOW_US {
            self.windows.swap(0, 1);
            self.windows[0].reset();
            self.window_begun_us = now_us;
        }
        self.windows[0].saturating_record(took_us);

        // Computing a percentile takes longer than handling an answer, so the delay is updated only now and then.
        let count = self.windows[0].len();
        let is_first_delay = self.delay_us.is_none() && count >= self.config.min_samples;
        if count.is_multiple_of(64) || is_first_delay {
            let p95_us = self.latency_us(0.95);
            self.delay_us = p95_us.map(|p95_us| p95_us.max(self.config.min_delay_us));
        }
    }

    /// A quantile of the latency of first calls. `None` until enough latencies are known.
    #[must_use]
    pub fn latency_us(&self, quantile: f64) -> Option<u64> {
        let has_enough = self.fuller_window().len() >= self.config.min_samples;
        has_enough.then(|| self.rough_latency_us(quantile))?
    }

    /// The same quantile for operators, who also want it if there are too few latencies to plan hedges.
    #[must_use]
    pub fn rough_latency_us(&self, quantile: f64) -> Option<u64> {
        let window = self.fuller_window();
        (!window.is_empty()).then(|| window.value_at_quantile(quantile))
    }

    /// A window that has just begun has too few latencies, so the fuller one is used.
    fn fuller_window(&self) -> &Histogram<u32> {
        let [current, previous] = &self.windows;
        if current.len() < previous.len() {
            previous
        } else {
            current
        }
    }

    /// How long after a call its hedge is sent. `None` if no hedges are sent.
    #[must_use]
    pub(crate) fn delay_us(&self) -> Option<u64> {
        match self.config.enabled {
            true => self.delay_us,
            false => None,
        }
    }
}

fn empty_window() -> Histogram<u32> {
    Histogram::new_with_max(LATENCY_US_MAX, 2)
        .unwrap_or_else(|_| unreachable!("the bounds are constants"))
}

impl Default for Hedging {
    fn default() -> Self {
        Self::new(HedgeConfig::default())
    }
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
