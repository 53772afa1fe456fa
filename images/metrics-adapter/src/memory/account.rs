//! Counts the memory of a JMX, Jolokia or JSON input against the budget.
//!
//! Unlike a page, such an input keeps its last result and its caches between scrapes. So it keeps its [`Slot`] too,
//! and gets a new one only after an eviction.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use exposition::Family;
use parking_lot::Mutex;

use super::{BUDGET, Evicted, Priority, Slot};

/// The budget is checked each time an input has grown by this much.
const STEP_BYTES: usize = 64 << 10;
/// How long the size of an evicted JVM counts as known. It may shrink although it has as many beans.
const MEASUREMENT_LIFETIME: Duration = Duration::from_mins(15);
/// Memory of a sample in a family, without the text of its labels.
const SAMPLE_BYTES: usize = 56;
/// Length of a sample's line, without its name and labels.
const LINE_BYTES: usize = 16;

/// The estimated memory of an input, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// Memory that stays in use between scrapes.
    pub(crate) kept: usize,
    /// Further memory that a scrape and its response need.
    pub(crate) transient: usize,
}

/// The share of one input in the budget.
#[derive(Debug)]
pub(crate) struct Account {
    input: String,
    priority: Priority,
    state: Mutex<State>,
    release: Arc<Release>,
}

/// Frees the caches of an input that is not being scraped. A running scrape frees them by itself.
#[derive(Default)]
pub(super) struct Release(OnceLock<Box<dyn Fn() + Send + Sync>>);

#[derive(Debug)]
struct State {
    slot: Arc<Slot>,
    /// The most that the running scrape has needed.
    peak: Usage,
    /// The size of the last good scrape, or the most that any later one has reached.
    known_bytes: usize,
    /// The size that the running scrape will probably reach.
    forecast_bytes: usize,
    /// The number of beans that the JVM has reported in the running scrape.
    beans: usize,
    evicted: Option<Measurement>,
}

/// The size of a JVM that did not fit.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    usage: Usage,
    beans: usize,
    taken_at: Instant,
}

// === impl Usage ===

impl Usage {
    /// The memory for this many series, whose names and labels have these lengths in total.
    pub(crate) fn of_series(count: usize, name_bytes: usize, label_bytes: usize) -> Self {
        let families = count * SAMPLE_BYTES + label_bytes;
        let text = count * LINE_BYTES + name_bytes + label_bytes;
        Self {
            kept: families,
            // The previous result lives until the scrape ends, and a response copies the series to add labels and
            // again to find duplicates. A growing text leaves as much free memory behind as it uses.
            transient: 3 * families + 2 * text,
        }
    }

    /// The memory for the series and the caches of a scrape with JMX rules.
    pub(crate) fn of_rules(size: jmx_rules::ScrapeSize) -> Self {
        let mut usage = Self::of_series(size.samples, size.name_bytes, size.label_bytes);
        usage.kept += size.cache_bytes;
        usage
    }

    /// The memory for `whole` items, if this is the memory for `part` of them.
    pub(crate) fn scaled(self, whole: usize, part: usize) -> Self {
        let scale = |bytes: usize| bytes.saturating_mul(whole) / part.max(1);
        Self {
            kept: scale(self.kept),
            transient: scale(self.transient),
        }
    }

    fn total(self) -> usize {
        self.kept + self.transient
    }
}

impl std::ops::Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            kept: self.kept + other.kept,
            transient: self.transient + other.transient,
        }
    }
}

// === impl Account ===

impl Account {
    pub(crate) fn new(input: &str) -> Self {
        Self::with_priority(input, Priority::Needed)
    }

    /// An account for data without which this input still works. It is evicted before any input.
    pub(crate) fn for_optional_data(&self) -> Self {
        Self::with_priority(&self.input, Priority::Optional)
    }

    fn with_priority(input: &str, priority: Priority) -> Self {
        let release = Arc::default();
        let state = State {
            slot: BUDGET.add_slot(input, priority, Arc::clone(&release)),
            peak: Usage::default(),
            known_bytes: 0,
            forecast_bytes: 0,
            beans: 0,
            evicted: None,
        };
        Self {
            input: input.to_owned(),
            priority,
            state: Mutex::new(state),
            release,
        }
    }

    /// Sets the function that frees the input's caches after an eviction. It must not wait for a scrape.
    pub(crate) fn on_eviction(&self, release: impl Fn() + Send + Sync + 'static) {
        self.release.0.get_or_init(|| Box::new(release));
    }

    /// Must be called before each scrape.
    pub(crate) fn begin(&self) {
        let mut state = self.state.lock();
        state.peak = Usage::default();
        state.forecast_bytes = 0;
        if state.slot.ensure_kept().is_err() {
            state.slot = BUDGET.add_slot(&self.input, self.priority, Arc::clone(&self.release));
        }
    }

    /// Fails before the beans of a JVM are read if it was evicted with as many, and there is still no room for it.
    pub(crate) fn admit_blocking(&self, beans: usize) -> Result<(), Evicted> {
        let mut state = self.state.lock();
        state.beans = beans;
        let evicted = state.evicted;
        drop(state);
        match evicted {
            Some(it) if it.beans <= beans && it.taken_at.elapsed() < MEASUREMENT_LIFETIME => {
                self.charge_blocking(it.usage)
            }
            _ => Ok(()),
        }
    }

    /// Keeps the size of the evicted scrape for [`Account::admit_blocking`].
    pub(super) fn remember_eviction(&self) {
        let mut state = self.state.lock();
        let usage = state.peak;
        state.evicted = Some(Measurement {
            usage,
            beans: state.beans,
            taken_at: Instant::now(),
        });
        drop(state);
        self.report_need(usage);
    }

    /// Corrects the finding, because the evicted scrape has turned out to need this much.
    pub(crate) fn report_need(&self, usage: Usage) {
        BUDGET.correct_eviction(&self.input, usage.total());
    }

    /// The forecast only decides which input is the largest one.
    pub(super) fn set_forecast(&self, usage: Usage) {
        self.state.lock().forecast_bytes = usage.total();
    }

    pub(crate) fn is_optional(&self) -> bool {
        self.priority == Priority::Optional
    }

    pub(crate) fn ensure_kept(&self) -> Result<(), Evicted> {
        self.state.lock().slot.ensure_kept()
    }

    /// Counts what the running scrape needs, and evicts the largest inputs until all others fit.
    pub(crate) async fn charge(&self, usage: Usage) -> Result<(), Evicted> {
        if self.raise(usage)? {
            BUDGET.make_room().await;
        }
        self.ensure_kept()
    }

    /// Like [`Account::charge`], for a thread that may block.
    pub(crate) fn charge_blocking(&self, usage: Usage) -> Result<(), Evicted> {
        if self.raise(usage)? {
            BUDGET.make_room_blocking();
        }
        self.ensure_kept()
    }

    /// Replaces what the account has counted, after the end of a request for optional data.
    pub(crate) fn settle(&self, kept_bytes: usize) -> Result<(), Evicted> {
        self.state.lock().slot.with(|it| {
            it.page_bytes = kept_bytes;
            it.body_bytes = 0;
        })
    }

    /// Returns whether the scrape has grown by another step.
    fn raise(&self, usage: Usage) -> Result<bool, Evicted> {
        let mut state = self.state.lock();
        let previous_steps = state.peak.total() / STEP_BYTES;
        state.peak.kept = state.peak.kept.max(usage.kept);
        state.peak.transient = state.peak.transient.max(usage.transient);
        state.known_bytes = state.known_bytes.max(state.peak.total());

        // The caches of the previous scrape are still there, so nothing shrinks before this one ends.
        state.slot.with(|it| {
            it.page_bytes = it.page_bytes.max(state.peak.kept);
            it.body_bytes = it.body_bytes.max(state.peak.transient);
            it.known_bytes = state.known_bytes.max(state.forecast_bytes);
        })?;
        Ok(state.peak.total() / STEP_BYTES > previous_steps)
    }

    /// Replaces the input's result, and returns the slot that has it.
    pub(crate) fn store(&self, families: Vec<Family>) -> Result<Arc<Slot>, Evicted> {
        let mut state = self.state.lock();
        let stored = state.slot.with(|it| {
            it.families = Arc::new(families);
            it.page_bytes = state.peak.kept;
            it.body_bytes = state.peak.transient;
            it.known_bytes = state.peak.total();
        });
        // The scrape may have held its caches during the eviction, without noticing it any more.
        stored.inspect_err(|_| self.release.run())?;

        state.known_bytes = state.peak.total();
        state.evicted = None;
        Ok(Arc::clone(&state.slot))
    }
}

// === impl Release ===

impl Release {
    pub(super) fn run(&self) {
        if let Some(release) = self.0.get() {
            release();
        }
    }
}

impl std::fmt::Debug for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Release")
    }
}
