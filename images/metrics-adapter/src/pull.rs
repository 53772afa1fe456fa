//! Pulled inputs, which are scraped when `/metrics` is requested.
//!
//! All requests that wait for an input share one scrape. If a scrape takes longer than a request can wait, it
//! continues, and the request gets the last good result unless that is too old. A scrape is overdue after twice the
//! configured timeout, or when the request that started it stops waiting, whichever is later. It is also overdue when
//! no request has waited for it during one whole timeout.
//!
//! An overdue scrape counts as failed. That of a JSON input is cancelled. That of a JVM continues as long as its
//! connection lives: a getter cannot be cancelled, so each new attempt would block another thread of the application.
//!
//! Blocking work, as for JMX, runs on threads of its own.

mod close;
mod pod;
mod probes;
mod snapshot;
mod source;
#[cfg(test)]
mod tests;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use exposition::Family;
use jmx_rules::RuleCounters;
use management::outcomes::{Outcomes, Setback};
use management::{LoggedReasons, NamedMutex};
use parking_lot::MutexGuard;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

pub(crate) use self::pod::Sidecars;
use crate::config::{PullLimits, PulledConfig, size};
use crate::scrape::{Failure, Scraped};
pub use close::close;
pub use probes::{ProbeError, Probes};
pub use snapshot::{Snapshot, merge};
use source::Source;
use waiting::Waiting;

/// How often an idle connection is kept alive: well below the minute at which a JDK's client does so, and the two
/// minutes after which a server drops the session.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(50);
/// Longest a heartbeat may take.
const HEARTBEAT_MAX: Duration = Duration::from_secs(10);
/// Maximum number of heartbeats at the same time: each may block a thread for as long.
const HEARTBEATS_MAX: usize = 8;

static HEARTBEATS: Semaphore = Semaphore::const_new(HEARTBEATS_MAX);

/// The error of a JVM whose scrape is overdue.
const STILL_WAITING: &str =
    "the JVM did not respond in time; no new scrape starts until it responds or disconnects";

/// How long a request waits for pull inputs.
#[derive(Clone, Copy, Debug)]
pub struct Deadlines {
    /// When the request arrived.
    pub now: Instant,
    /// When waiting ends.
    pub expires_at: Instant,
    /// Whether the scraper sent its own timeout.
    pub has_scraper_timeout: bool,
}

/// The last good result.
#[derive(Clone, Debug)]
struct LastSuccess {
    families: Arc<Vec<Family>>,
    page: Option<Arc<exposition::source::Source>>,
    at: Instant,
}

#[derive(Debug, Default)]
struct State {
    /// Number of the last scrape that was begun.
    begun: u64,
    /// Whether it is still under way.
    running: bool,
    /// How the last one ended, and how long it took.
    last: Option<(Result<(), Failure>, Duration)>,
    /// When the last one ended.
    ended_at: Option<Instant>,
    good: Option<LastSuccess>,
    /// Reasons for failures since the last scrape that succeeded.
    logged_reasons: LoggedReasons,
    rules: RuleCounters,
    /// When the input was last scraped or kept alive.
    touched: Option<Instant>,
}

/// Counters of an input since the process started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Scrapes begun.
    pub scrapes: AtomicU64,
    /// Scrapes that failed.
    pub failures: AtomicU64,
    /// Requests that timed out.
    pub timeouts: AtomicU64,
    /// Requests that got the last good result instead.
    pub stale: AtomicU64,
    /// Requests that joined a running scrape.
    pub shared: AtomicU64,
    /// Series left out because there were too many.
    pub dropped: AtomicU64,
    /// The recent scrapes, for the status.
    pub outcomes: Outcomes,
}

/// Data that an input shares with others, or takes over from the input that it replaces.
#[derive(Clone, Debug)]
pub struct InputContext {
    /// When the process began: start delays count from then.
    pub started: Instant,
    /// Counters of the input.
    pub counters: Arc<Counters>,
    /// Limits how many scrapes run at the same time. A scrape holds a permit until it ends.
    pub permits: Option<Arc<Semaphore>>,
}

/// A pulled input.
#[derive(Debug)]
pub struct Pulled {
    config: PulledConfig,
    limits: PullLimits,
    source: Source,
    state: NamedMutex<State>,
    /// Number of the last scrape that has ended.
    ended: watch::Sender<u64>,
    /// Number of requests that are waiting.
    waiting: watch::Sender<usize>,
    context: InputContext,
    tasks: TaskTracker,
}

// === impl InputContext ===

impl InputContext {
    /// For an input that replaces no other.
    #[must_use]
    pub fn new(started: Instant) -> Self {
        Self {
            started,
            counters: Arc::default(),
            permits: None,
        }
    }
}

// === impl Pulled ===

impl Pulled {
    /// Nothing is connected yet.
    ///
    /// # Errors
    /// The client cannot be created. The error names the input.
    pub fn new(
        config: PulledConfig,
        limits: PullLimits,
        context: InputContext,
    ) -> anyhow::Result<Arc<Self>> {
        let source = Source::new(&config, &limits)?;
        Ok(Arc::new(Self {
            config,
            limits,
            source,
            state: NamedMutex::new("pulled inputs", State::default()),
            ended: watch::Sender::new(0),
            waiting: watch::Sender::new(0),
            context,
            tasks: TaskTracker::new(),
        }))
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// The configuration of the input.
    #[must_use]
    pub fn config(&self) -> &PulledConfig {
        &self.config
    }

    /// Counters of the input.
    #[must_use]
    pub fn counters(&self) -> &Arc<Counters> {
        &self.context.counters
    }

    /// Counters of the rules. `None` for an input without rules.
    #[must_use]
    pub fn rules(&self) -> Option<RuleCounters> {
        self.config.kind.rules().map(|_| self.state().rules)
    }

    /// Whether the last scrape was good; `None` before the first.
    #[must_use]
    pub fn is_up(&self) -> Option<bool> {
        self.state().last.as_ref().map(|(result, _)| result.is_ok())
    }

    /// The result of the last scrape; `None` before the first.
    #[must_use]
    pub fn last_result(&self) -> Option<Result<(), Failure>> {
        self.state().last.as_ref().map(|(result, _)| result.clone())
    }

    /// Whether the last successful scrape has returned any metric.
    #[must_use]
    pub fn has_data(&self) -> bool {
        let state = self.state();
        state.good.as_ref().is_some_and(|good| {
            !good.families.is_empty() || good.page.as_ref().is_some_and(|page| !page.is_empty())
        })
    }

    /// Whether no scrape has run for this long.
    #[must_use]
    pub fn is_idle_for(&self, duration: Duration) -> bool {
        let state = self.state();
        !state.running && state.ended_at.is_some_and(|at| at.elapsed() >= duration)
    }

    /// Whether a scrape is running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state().running
    }

    /// Starts a scrape or joins the running one, and waits until the deadline. `None` if too many scrapes are running.
    pub async fn scrape(self: &Arc<Self>, deadlines: Deadlines) -> Option<Snapshot> {
        let wait = match (deadlines.has_scraper_timeout, self.config.timeout) {
            (_, None) => deadlines.expires_at,
            (true, Some(own)) => deadlines.expires_at.min(deadlines.now + own),
            (false, Some(own)) => deadlines.now + own,
        };
        if self.context.started.elapsed() < self.config.start_delay {
            let error = Failure("not scraped yet: the start delay has not passed".to_owned());
            return Some(self.snapshot(&self.state(), None, Err(error)));
        }
        let mut ended = self.ended.subscribe();
        let _waiting = Waiting::new(&self.waiting);
        let mine = self.begin(wait)?;
        let waited = ended.wait_for(|number| *number >= mine);
        if tokio::time::timeout_at(wait.into(), waited).await.is_err() {
            return Some(self.late());
        }
        let state = self.state();
        let good = state.good.clone().map(|good| good.families);
        Some(match state.last.clone() {
            Some((Ok(()), _)) => self.snapshot(&state, good, Ok(())),
            Some((Err(error), _)) => self.snapshot(&state, None, Err(error)),
            None => self.snapshot(&state, None, Err(Failure("not scraped yet".to_owned()))),
        })
    }

    /// The last good result, for a request that has timed out.
    fn late(&self) -> Snapshot {
        self.counters().timeouts.fetch_add(1, Ordering::Relaxed);
        let state = self.state();
        // A direct scrape of a slow page has no series either.
        let young =
            |good: &LastSuccess| good.at.elapsed() <= self.limits.stale_max && good.page.is_none();
        let Some(good) = state.good.clone().filter(young) else {
            return self.snapshot(
                &state,
                None,
                Err(Failure("the scrape timed out".to_owned())),
            );
        };
        self.counters().stale.fetch_add(1, Ordering::Relaxed);
        self.snapshot(&state, Some(good.families), Ok(()))
    }

    fn snapshot(
        &self,
        state: &State,
        families: Option<Arc<Vec<Family>>>,
        result: Result<(), Failure>,
    ) -> Snapshot {
        Snapshot {
            page: state
                .good
                .as_ref()
                .filter(|_| result.is_ok())
                .and_then(|good| good.page.clone()),
            families: families.unwrap_or_default(),
            labels: self.config.labels.clone(),
            jmx: self.source.is_jmx().then(|| snapshot::JmxScrapeStats {
                duration: state
                    .last
                    .as_ref()
                    .map_or(Duration::ZERO, |(_, took)| *took),
                error: result.is_err(),
                cached_beans: state.rules.cached_beans,
                timeouts: self.counters().timeouts.load(Ordering::Relaxed),
            }),
            error: result.err(),
        }
    }

    /// Returns the number of the running scrape. Starts one if none is running. `None` if too many others are running.
    fn begin(self: &Arc<Self>, wait: Instant) -> Option<u64> {
        let mut state = self.state();
        state.touched = Some(Instant::now());
        if state.running {
            self.counters().shared.fetch_add(1, Ordering::Relaxed);
            return Some(state.begun);
        }
        let permit = match &self.context.permits {
            Some(permits) => Some(Arc::clone(permits).try_acquire_owned().ok()?),
            None => None,
        };
        state.running = true;
        state.begun += 1;
        let number = state.begun;
        drop(state);
        self.counters().scrapes.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let end = now
            + wait
                .saturating_duration_since(now)
                .max(self.scrape_timeout() * 2);
        let end = if self.config.kind.is_prometheus() {
            wait
        } else {
            end
        };
        let pulled = Arc::clone(self);
        self.tasks
            .spawn(async move { pulled.run(number, end, permit).await });
        Some(number)
    }

    /// The configured scrape timeout.
    fn scrape_timeout(&self) -> Duration {
        self.config.timeout.unwrap_or(self.limits.scrape_timeout)
    }

    /// Returns when the running scrape is overdue, with the reason.
    async fn until_overdue(&self, end: Instant) -> Failure {
        let reason = tokio::select! {
            () = tokio::time::sleep_until(end.into()) => "the scrape timed out",
            () = self.until_abandoned() => "cancelled, because no client was waiting for the result",
        };
        Failure(reason.to_owned())
    }

    /// Returns when no request has waited for the configured time.
    async fn until_abandoned(&self) {
        let mut waiting = self.waiting.subscribe();
        loop {
            // The sender lives as long as this input, so this cannot fail.
            let _ = waiting.wait_for(|count| *count == 0).await;
            let more = waiting.wait_for(|count| *count > 0);
            if tokio::time::timeout(self.scrape_timeout(), more)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    async fn run(self: Arc<Self>, number: u64, end: Instant, permit: Option<OwnedSemaphorePermit>) {
        let start = Instant::now();
        let mut scrape = std::pin::pin!(self.source.scrape(end));
        let mut is_failure_counted = false;
        let result = tokio::select! {
            result = &mut scrape => result,
            failure = self.until_overdue(end) => {
                if self.source.is_jmx() {
                    self.report_overdue(start.elapsed());
                    is_failure_counted = true;
                    scrape.await
                } else {
                    Err(failure)
                }
            }
        };
        match &result {
            Ok(_) => self.counters().outcomes.succeed(),
            Err(_) if is_failure_counted => {}
            Err(failure) => self.count_failure(&failure.0),
        }

        self.finish(result, start.elapsed());
        drop(permit);
        self.ended.send_replace(number);
    }

    /// Shows the input as failing while its scrape continues.
    fn report_overdue(&self, took: Duration) {
        self.count_failure(STILL_WAITING);
        let mut state = self.state();
        if state.logged_reasons.is_new(STILL_WAITING) {
            warn!(input = self.name(), "{STILL_WAITING}");
        }
        state.last = Some((Err(Failure(STILL_WAITING.to_owned())), took));
    }

    fn count_failure(&self, reason: &str) {
        self.counters().outcomes.record(
            Setback::Failed,
            "a scrape failed",
            reason,
            self.config.kind.remedy(),
        );
        let failures = &self.context.counters.failures;
        failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Stores and logs the result of a scrape, and lets the next one start.
    fn finish(&self, result: Result<Scraped, Failure>, took: Duration) {
        let input = self.name();
        let mut state = self.state();
        let result = match result {
            Ok(scraped) => {
                let families = self.limited(scraped.families);
                if let Some(page) = &scraped.page {
                    self.counters()
                        .dropped
                        .fetch_add(page.dropped, Ordering::Relaxed);
                }
                state.good = Some(LastSuccess {
                    families: Arc::new(families),
                    page: scraped.page,
                    at: Instant::now(),
                });
                state.rules = scraped.rules;
                state.logged_reasons.clear();
                if matches!(state.last, Some((Err(_), _))) {
                    info!(input, "this input has recovered");
                }
                debug!(input, took_ms = took.as_millis(), "scraped this input");
                Ok(())
            }
            Err(failure) => {
                let error = failure.to_string();
                if state.logged_reasons.is_new(&error) {
                    warn!(
                        input,
                        error, "scraping this input failed; retrying on the next request"
                    );
                }
                Err(failure)
            }
        };
        state.last = Some((result, took));
        state.ended_at = Some(Instant::now());
        state.running = false;
    }

    /// Drops the series beyond `--pulled-series-max`, starting with the last family.
    fn limited(&self, mut families: Vec<Family>) -> Vec<Family> {
        let mut room = size(self.limits.pulled_series_max);
        let mut dropped = 0;
        for family in &mut families {
            let over = family.samples.len().saturating_sub(room);
            family.samples.truncate(family.samples.len() - over);
            room -= family.samples.len();
            dropped += over as u64;
        }
        if dropped > 0 {
            self.counters()
                .dropped
                .fetch_add(dropped, Ordering::Relaxed);
            families.retain(|family| !family.samples.is_empty());
        }
        families
    }

    /// Keeps an idle connection alive until the input is removed.
    pub fn keep_alive(self: &Arc<Self>) {
        if !self.source.is_jmx() {
            return;
        }
        let weak = Arc::downgrade(self);
        self.tasks.spawn(async move {
            loop {
                tokio::time::sleep(HEARTBEAT_EVERY / 5).await;
                let Some(pulled) = weak.upgrade() else { return };
                if pulled.is_idle() {
                    // The semaphore is never closed, so this cannot fail.
                    let Ok(_turn) = HEARTBEATS.acquire().await else {
                        return;
                    };
                    pulled
                        .source
                        .heartbeat(Instant::now() + HEARTBEAT_MAX)
                        .await;
                }
            }
        });
    }

    /// Whether the connection was unused for so long that it needs a heartbeat. If so, this counts as a use.
    fn is_idle(&self) -> bool {
        let mut state = self.state();
        let idle = state
            .touched
            .is_some_and(|it| it.elapsed() >= HEARTBEAT_EVERY * 4 / 5);
        if idle && !state.running {
            state.touched = Some(Instant::now());
            return true;
        }
        false
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
