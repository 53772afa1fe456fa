//! Pulled inputs, which are scraped when `/metrics` is requested.
//!
//! All requests that wait for an input share one scrape. If a scrape takes longer than a request can wait, it
//! continues, and the input is down for that request, unless an earlier result has come too late for all. A scrape is overdue after twice the
//! configured timeout, or after the longest timeout of its requests, whichever is later. It is also overdue when
//! no request has waited for it during one whole timeout. A Prometheus input has no late results, so only the timeouts
//! of its requests count.
//!
//! An overdue scrape counts as failed. That of a JSON input is cancelled. That of a JVM continues as long as its
//! connection lives: a getter cannot be cancelled, so each new attempt would block another thread of the application.
//!
//! Blocking work, as for JMX, runs on threads of its own.

mod close;
mod pod;
mod probes;
mod replicas;
mod snapshot;
mod source;
#[cfg(test)]
mod tests;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jmx_rules::RuleCounters;
use management::outcomes::{Outcomes, Setback};
use management::{LoggedReasons, NamedMutex};
use parking_lot::MutexGuard;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

pub(crate) use self::pod::Sidecars;
use crate::config::{PullLimits, PulledConfig};
use crate::memory::{Account, EVICTION_REMEDY, Evicted, Slot};
use crate::scrape::Scraped;
use crate::scrape_failure::Failure;
pub use close::close;
pub use probes::{ProbeError, Probes};
use replicas::Host;
pub(crate) use replicas::REPLICAS_MAX;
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

/// A result that no request has got is shown up to this age. Prometheus scrapes at least as often.
const LATE_AGE_MAX: Duration = Duration::from_mins(2);

static HEARTBEATS: Semaphore = Semaphore::const_new(HEARTBEATS_MAX);

/// The error of a JVM whose scrape is overdue.
const STILL_WAITING: &str =
    "the JVM did not respond in time; no new scrape starts until it responds or disconnects";

/// The error of a JVM whose rules have refused samples.
const BEYOND_JMX_LIMITS: &str = "an MBean has over 128 properties, or all have too many values for one scrape; \
     leave some out with `excludeObjectNames`";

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
    /// The slot with the metrics. `None` for a page, which is not kept.
    families: Option<Arc<Slot>>,
    has_data: bool,
    at: Instant,
    /// When a request first got it.
    shown_at: Option<Instant>,
}

/// The result of a successful scrape. `None` for a sidecar that shows no page.
type Stored = Option<Arc<Slot>>;

#[derive(Debug, Default)]
struct State {
    /// Number of the last scrape that was begun.
    begun: u64,
    /// Whether it is still under way.
    running: bool,
    /// How the last one ended, and how long it took.
    last: Option<(Result<(), Failure>, Duration)>,
    /// Whether a request has got nothing new since then.
    has_missed: bool,
    /// When the last one ended.
    ended_at: Option<Instant>,
    good: Option<LastSuccess>,
    /// The page of a Prometheus input, while requests wait for it.
    page: Option<Arc<Slot>>,
    /// Whether the last page was evicted after its scrape had succeeded.
    was_evicted: bool,
    /// The timeout of the request that started the last scrape.
    first_timeout: Duration,
    /// The longest timeout of the requests that have waited for it.
    longest_timeout: Duration,
    /// Why there is nothing to connect to.
    absence: Option<Failure>,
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
    /// Series beyond the limit.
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
    /// The memory of any input but a Prometheus input, whose pages count by themselves.
    account: Arc<Account>,
    /// `None` if the addresses of the input do not matter.
    host: Option<Host>,
    /// A replica shares the counters of its input, but fails on its own.
    replica_outcomes: Option<Outcomes>,
    state: NamedMutex<State>,
    /// Number of the last scrape that has ended.
    ended: watch::Sender<u64>,
    /// Number of requests that are waiting.
    waiting: watch::Sender<usize>,
    context: InputContext,
    tasks: TaskTracker,
}

// === impl Deadlines ===

impl Deadlines {
    /// How long a request waits for DNS or for the list of the pod, before it uses the previous result.
    fn discovery_wait(self) -> Duration {
        (self.expires_at - self.now) / 4
    }
}

// === impl LastSuccess ===

impl LastSuccess {
    fn show(&mut self) -> Option<Arc<Slot>> {
        self.shown_at.get_or_insert_with(Instant::now);
        self.families.clone()
    }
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
        let account = Arc::new(Account::new(&config.title()));
        let source = Source::new(&config, &limits, &account)?;
        Ok(Arc::new(Self {
            host: Host::of(&config),
            replica_outcomes: config.replica().map(|_| Outcomes::default()),
            config,
            limits,
            source,
            account,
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

    /// The recent scrapes, for the status.
    pub(crate) fn outcomes(&self) -> &Outcomes {
        self.replica_outcomes
            .as_ref()
            .unwrap_or(&self.counters().outcomes)
    }

    /// Counters of the rules. `None` for an input without rules, or with replicas.
    #[must_use]
    pub fn rules(&self) -> Option<RuleCounters> {
        self.config
            .kind
            .rules()
            .filter(|_| !self.has_replicas())
            .map(|_| self.state().rules)
    }

    /// Whether the last scrape was good, for all replicas; `None` before the first.
    #[must_use]
    pub fn is_up(self: &Arc<Self>) -> Option<bool> {
        self.members()
            .iter()
            .filter_map(|member| {
                let has_missed = member.state().has_missed;
                if has_missed {
                    Some(false)
                } else {
                    Some(member.last_result()?.is_ok())
                }
            })
            .min()
    }

    /// The result of the last scrape; `None` before the first.
    #[must_use]
    pub fn last_result(&self) -> Option<Result<(), Failure>> {
        self.state().last.as_ref().map(|(result, _)| result.clone())
    }

    /// Whether the last successful scrape has returned any metric.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.state().good.as_ref().is_some_and(|good| good.has_data)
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
        let _waiting = Waiting::new(self);
        let timeout = wait - deadlines.now;
        let mut may_repeat = self.config.kind.is_prometheus() && self.is_running();
        loop {
            let mine = self.begin(timeout)?;
            let waited = ended.wait_for(|number| *number >= mine);
            if tokio::time::timeout_at(wait.into(), waited).await.is_err() {
                return Some(self.late(deadlines.now));
            }
            if !std::mem::take(&mut may_repeat) || !self.has_failed_early(timeout) {
                break;
            }
        }
        let mut state = self.state();
        Some(match state.last.clone() {
            Some((Ok(()), _)) => {
                let families = state.good.as_mut().and_then(LastSuccess::show);
                self.snapshot(&state, families, Ok(()))
            }
            Some((Err(error), _)) => self.snapshot(&state, None, Err(error)),
            None => self.snapshot(&state, None, Err(Failure("not scraped yet".to_owned()))),
        })
    }

    /// Whether the last scrape may have failed only because another request has started it, earlier or with less time.
    fn has_failed_early(&self, timeout: Duration) -> bool {
        let state = self.state();
        let Some((Err(_), took)) = state.last else {
            return false;
        };
        state.running || state.first_timeout < timeout || took >= state.first_timeout
    }

    /// The response to a request that has timed out. A direct scrape of a slow page has no series either.
    fn late(&self, arrival: Instant) -> Snapshot {
        self.counters().timeouts.fetch_add(1, Ordering::Relaxed);
        let state = &mut *self.state();
        let is_last = matches!(state.last, Some((Ok(()), _)));
        let mut good = state.good.as_mut().filter(|good| good.families.is_some());

        let is_new = |good: &mut &mut LastSuccess| {
            is_last
                && good.shown_at.is_none_or(|at| at >= arrival)
                && good.at.elapsed() <= LATE_AGE_MAX
        };
        if let Some(good) = good.take_if(is_new) {
            let families = good.show();
            return self.snapshot(state, families, Ok(()));
        }

        let stale = good.filter(|good| good.at.elapsed() < self.limits.stale_max);
        let families = stale.and_then(|good| good.families.clone());
        self.counters()
            .stale
            .fetch_add(families.is_some().into(), Ordering::Relaxed);
        state.has_missed = state.running;
        self.snapshot(
            state,
            families,
            Err(Failure("the scrape timed out".to_owned())),
        )
    }

    fn snapshot(
        &self,
        state: &State,
        families: Option<Arc<Slot>>,
        result: Result<(), Failure>,
    ) -> Snapshot {
        Snapshot {
            input: self.name().to_owned(),
            is_replica: self.replica_outcomes.is_some(),
            slot: families.or(state.page.clone().filter(|_| result.is_ok())),
            families: Arc::default(),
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
    fn begin(self: &Arc<Self>, timeout: Duration) -> Option<u64> {
        let mut state = self.state();
        state.touched = Some(Instant::now());
        if state.running {
            self.counters().shared.fetch_add(1, Ordering::Relaxed);
            state.longest_timeout = state.longest_timeout.max(timeout);
            return Some(state.begun);
        }
        let permit = match &self.context.permits {
            Some(permits) => Some(Arc::clone(permits).try_acquire_owned().ok()?),
            None => None,
        };
        state.running = true;
        state.first_timeout = timeout;
        state.longest_timeout = timeout;
        state.begun += 1;
        let number = state.begun;
        drop(state);
        self.counters().scrapes.fetch_add(1, Ordering::Relaxed);
        let pulled = Arc::clone(self);
        self.tasks
            .spawn(async move { pulled.run(number, timeout, permit).await });
        Some(number)
    }

    /// The configured scrape timeout.
    fn scrape_timeout(&self) -> Duration {
        self.config.timeout.unwrap_or(self.limits.scrape_timeout)
    }

    /// How long the running scrape may take. A request that joins it can extend this time.
    fn time_limit(&self) -> Duration {
        let longest = self.state().longest_timeout;
        if self.config.kind.is_prometheus() {
            longest
        } else {
            longest.max(self.scrape_timeout() * 2)
        }
    }

    /// Returns when the running scrape is overdue, with the reason.
    async fn until_overdue(&self, start: Instant) -> Failure {
        let timed_out = async {
            while start.elapsed() < self.time_limit() {
                tokio::time::sleep_until((start + self.time_limit()).into()).await;
            }
        };
        let reason = tokio::select! {
            () = timed_out => "the scrape timed out",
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

    async fn run(
        self: Arc<Self>,
        number: u64,
        timeout: Duration,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        let start = Instant::now();
        self.account.begin();
        let absence = self.state().absence.clone();
        let mut scrape = std::pin::pin!(async {
            match absence {
                Some(failure) => Err(failure),
                None => self.source.scrape(start + self.time_limit(), timeout).await,
            }
        });
        let mut is_failure_counted = false;
        let result = tokio::select! {
            result = &mut scrape => result,
            failure = self.until_overdue(start) => {
                if self.source.is_jmx() {
                    self.report_overdue(start.elapsed());
                    is_failure_counted = true;
                    scrape.await
                } else {
                    Err(failure)
                }
            }
        };
        let result = result.and_then(|scraped| self.store(scraped));
        match &result {
            Ok(_) => self.outcomes().succeed(),
            Err(_) if is_failure_counted => {}
            Err(failure) => self.count_failure(failure),
        }

        self.finish(result, start.elapsed());
        self.release_page();
        drop(permit);
        self.ended.send_replace(number);
    }

    /// Hands the metrics of a scrape to the memory guard, which has those of a page already. A scrape that has lost
    /// series to a limit fails, because sums over the others would be wrong.
    fn store(&self, scraped: Scraped) -> Result<Stored, Failure> {
        let previous = std::mem::replace(&mut self.state().rules, scraped.rules);
        if scraped.rules.refused_samples > previous.refused_samples {
            return Err(Failure(BEYOND_JMX_LIMITS.to_owned()));
        }

        let series_max = self.limits.pulled_series_max;
        let series: usize = scraped.families.iter().map(|it| it.samples.len()).sum();
        let dropped = match &scraped.page {
            Some(slot) => slot.with(|it| it.page.dropped).unwrap_or_default(),
            None => (series as u64).saturating_sub(series_max),
        };
        if dropped > 0 {
            self.counters()
                .dropped
                .fetch_add(dropped, Ordering::Relaxed);
            return Err(Failure(format!(
                "the source has more than {series_max} series; select fewer, or raise --pulled-series-max"
            )));
        }

        if self.config.kind.is_prometheus() {
            return Ok(scraped.page);
        }
        Ok(Some(self.account.store(scraped.families)?))
    }

    /// Frees the page unless a request waits for it, because no later request can use it.
    fn release_page(&self) {
        if *self.waiting.borrow() == 0 {
            self.state().page = None;
        }
    }

    /// Shows the input as failing, because its result was evicted after the scrape.
    pub(crate) fn report_eviction(&self) {
        let mut state = self.state();
        if std::mem::replace(&mut state.was_evicted, true) {
            return;
        }
        let failure = Failure::from(Evicted);
        self.count_failure(&failure);
        self.log_failure(&mut state, &failure);
        state.last = Some((Err(failure), Duration::ZERO));
    }

    fn log_failure(&self, state: &mut State, Failure(error): &Failure) {
        if state.logged_reasons.is_new(error) {
            warn!(
                input = self.name(),
                replica = self.config.replica(),
                error,
                "scraping this input failed; retrying on the next request"
            );
        }
    }

    /// Shows the input as failing while its scrape continues.
    fn report_overdue(&self, took: Duration) {
        let failure = Failure(STILL_WAITING.to_owned());
        self.count_failure(&failure);
        let mut state = self.state();
        if state.logged_reasons.is_new(STILL_WAITING) {
            warn!(input = self.name(), "{STILL_WAITING}");
        }
        state.last = Some((Err(failure), took));
    }

    /// What an operator can do about a failed scrape.
    pub(crate) fn remedy(&self, failure: &Failure) -> &'static str {
        if failure.is_eviction() {
            EVICTION_REMEDY
        } else {
            self.config.kind.remedy()
        }
    }

    fn count_failure(&self, failure: &Failure) {
        let remedy = self.remedy(failure);
        self.outcomes()
            .record(Setback::Failed, "a scrape failed", &failure.0, remedy);
        let failures = &self.context.counters.failures;
        failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Stores and logs the result of a scrape, and lets the next one start.
    fn finish(&self, result: Result<Stored, Failure>, took: Duration) {
        let input = self.name();
        let mut state = self.state();
        let result = match result {
            Ok(slot) => {
                let mut has_data = false;
                if let Some(slot) = &slot {
                    // An eviction shows when the response is written.
                    let _ =
                        slot.with(|it| has_data = !it.page.is_empty() || !it.families.is_empty());
                }
                let is_page = self.config.kind.is_prometheus();
                state.good = Some(LastSuccess {
                    families: slot.clone().filter(|_| !is_page),
                    has_data,
                    at: Instant::now(),
                    shown_at: None,
                });
                state.page = slot.filter(|_| is_page);
                // This page may be evicted like the previous one, so it is no recovery yet.
                if !std::mem::take(&mut state.was_evicted) {
                    state.logged_reasons.clear();
                    if matches!(state.last, Some((Err(_), _))) {
                        info!(
                            input,
                            replica = self.config.replica(),
                            "this input has recovered"
                        );
                    }
                }
                debug!(input, took_ms = took.as_millis(), "scraped this input");
                Ok(())
            }
            Err(failure) => {
                self.log_failure(&mut state, &failure);
                Err(failure)
            }
        };
        state.last = Some((result, took));
        state.ended_at = Some(Instant::now());
        state.running = false;
        state.has_missed = false;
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
