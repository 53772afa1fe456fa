//! Counts the memory of a JMX, Jolokia or JSON input against the budget.
//!
//! Unlike a page, such an input keeps its last result and its caches between scrapes. So it keeps its [`Slot`] too,
//! and gets a new one only after an eviction.

use std::sync::{Arc, OnceLock};

use exposition::Family;
use parking_lot::Mutex;

use super::thread::InputThread;
use super::{BUDGET, Evicted, Slot};
use crate::scrape_failure::{Failure, blocking};

/// The budget is checked each time an input has grown by this much.
const STEP_BYTES: usize = 64 << 10;
/// An input may exceed its reserved memory by the limit divided by this number, before it has to measure its size.
const UNMEASURED_SHARE: usize = 64;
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

/// The size to which a scrape may grow without knowing that its end fits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    pub(crate) reserved_bytes: usize,
    growth_bytes: usize,
}

/// The share of one input in the budget.
#[derive(Debug)]
pub(crate) struct Account {
    input: String,
    state: Mutex<State>,
    release: Arc<Release>,
    /// `None` if the input uses the shared threads.
    thread: Option<InputThread>,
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
    /// The last complete size that has fitted, or 0 after an eviction.
    reserved_bytes: usize,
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

// === impl Allowance ===

impl Allowance {
    pub(crate) fn covers(self, usage: Usage) -> bool {
        usage.total() <= self.reserved_bytes + self.growth_bytes
    }
}

// === impl Account ===

impl Account {
    pub(crate) fn new(input: &str) -> Self {
        let release = Arc::default();
        let state = State {
            slot: BUDGET.slot_with_release(input, Arc::clone(&release)),
            peak: Usage::default(),
            known_bytes: 0,
            reserved_bytes: 0,
        };
        Self {
            input: input.to_owned(),
            state: Mutex::new(state),
            release,
            thread: None,
        }
    }

    /// Gives the input a thread of its own, if there is a memory limit.
    pub(crate) fn with_own_thread(self) -> Self {
        Self {
            thread: BUDGET.limit_bytes.map(|_| InputThread::default()),
            ..self
        }
    }

    /// Runs a slow part of a scrape on a thread that may block.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        match &self.thread {
            Some(thread) => thread.run(work).await,
            None => blocking(work).await,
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
        if state.slot.ensure_kept().is_err() {
            state.reserved_bytes = 0;
            state.slot = BUDGET.slot_with_release(&self.input, Arc::clone(&self.release));
        }
    }

    /// Counts what the running scrape needs, and evicts the largest inputs until all others fit.
    pub(crate) async fn charge(&self, usage: Usage) -> Result<(), Evicted> {
        if self.raise(usage)? {
            BUDGET.make_room().await;
        }
        self.state.lock().slot.ensure_kept()
    }

    /// Like [`Account::charge`], for a thread that may block.
    pub(crate) fn charge_blocking(&self, usage: Usage) -> Result<(), Evicted> {
        if self.raise(usage)? {
            BUDGET.make_room_blocking();
        }
        self.state.lock().slot.ensure_kept()
    }

    /// Like [`Account::charge_blocking`], for the complete size of a scrape.
    pub(crate) fn reserve_blocking(&self, usage: Usage) -> Result<(), Evicted> {
        self.charge_blocking(usage)?;
        self.state.lock().reserved_bytes = usage.total();
        Ok(())
    }

    /// `None` without a memory limit.
    pub(crate) fn allowance(&self) -> Option<Allowance> {
        let limit = BUDGET.limit_bytes?;
        Some(Allowance {
            reserved_bytes: self.state.lock().reserved_bytes,
            growth_bytes: limit / UNMEASURED_SHARE,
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
            it.known_bytes = state.known_bytes;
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
