//! Health: heartbeats (is the process alive?) and checks (can it serve?).
//!
//! Liveness never depends on another service, because one slow database would then restart a whole fleet. Each check
//! runs in its own background task with its own timeout. Probes only read the last results, so they cause no load and
//! never wait.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use processes::Stat;
use serde::{Deserialize, Serialize};
use settings::duration::millis;
use telemetry::LoggedReasons;
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// Whether a failing check makes the process not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Critical {
    /// The process is not ready while the check fails.
    Yes,
    /// A failure shows in `/readyz` and in the metrics, but the process stays ready.
    No,
}

/// Shows that a thread or task is alive. Its owner must beat at least every [`Heartbeat::PAUSE_MAX`], even when idle.
///
/// Dropping the last clone unregisters the heartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat(Arc<AtomicU64>);

/// Why a health check fails.
///
/// Checks also fail during a normal start. With `RUST_BACKTRACE` set, an `anyhow` error would capture a backtrace each
/// time, and the first backtrace reads all unwind tables of the binary into memory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unhealthy(String);

/// One run of a health check.
pub type CheckFuture = Pin<Box<dyn Future<Output = Result<(), Unhealthy>> + Send>>;

/// A health check that the image has registered.
pub struct Check {
    /// The name in `/readyz`, the metrics and the log.
    pub name: String,
    /// Whether a failure makes the process not ready.
    pub critical: Critical,
    /// The time between two runs.
    pub interval: Duration,
    /// A run that takes longer fails.
    pub timeout: Duration,
    /// Starts one run.
    pub probe: Box<dyn Fn() -> CheckFuture + Send>,
}

/// The last result of one check.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) critical: Critical,
    pub(crate) result: CheckResult,
    at: Instant,
}

/// Whether a check passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckResult {
    /// The check has not finished its first run.
    Unknown,
    Pass,
    Fail {
        reason: String,
    },
}

/// The last result of one health check, as `/readyz` shows it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct CheckReport {
    /// `pass`, `fail`, or `unknown` before the first result.
    pub status: String,
    /// Whether a failure makes the process not ready.
    pub critical: bool,
    /// The age of the result, in milliseconds.
    pub age_ms: u64,
    /// Why the check fails, with secrets redacted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The results of all checks; written by the check tasks, read by the probes.
#[derive(Debug, Default)]
pub(crate) struct Outcomes(Mutex<BTreeMap<String, Outcome>>);

/// All heartbeats; sampled on the management thread.
///
/// A beat only increments a counter. Sampling records when the counter last changed, so a beat needs no clock.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    stall: Duration,
    entries: Mutex<Vec<Entry>>,
}

#[derive(Debug)]
struct Entry {
    name: String,
    count: Weak<AtomicU64>,
    /// For a thread that only waits: its file `stat` in `/proc`, which shows whether it still does.
    status: Option<File>,
    seen: u64,
    changed: Instant,
}

/// The combined result of all health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Pass,
    /// Only checks that are not critical fail.
    Warn,
    Fail,
}

// === impl Unhealthy ===

impl Unhealthy {
    /// Creates a failure with the reason that `/readyz` and the log show.
    pub fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }
}

// === impl Heartbeat ===

impl Heartbeat {
    /// The longest allowed pause between two beats. It is well below the 10 s after which `/livez` fails, yet long
    /// enough that idle threads rarely have to wake up.
    pub const PAUSE_MAX: Duration = Duration::from_secs(2);

    /// Records a beat. This is one relaxed atomic addition, cheap enough for every iteration of a loop.
    pub fn beat(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

// === impl Heartbeats ===

impl Heartbeats {
    pub(crate) fn new(stall: Duration) -> Self {
        Self {
            stall,
            entries: Mutex::new(Vec::new()),
        }
    }

    /// Returns the sampling interval, which is a tenth of the age at which a heartbeat counts as stalled.
    pub(crate) fn interval(&self) -> Duration {
        (self.stall / 10).max(Duration::from_millis(1))
    }

    pub(crate) fn register(&self, name: &str, now: Instant) -> Heartbeat {
        self.add(name, None, now)
    }

    /// Watches the calling thread, which is about to wait for a long time. The thread need not beat, and so never has
    /// to wake up: it counts as alive while the kernel reports it as sleeping. Returns `None` without `/proc`.
    pub(crate) fn register_waiting(&self, name: &str, now: Instant) -> Option<Heartbeat> {
        let status = File::open("/proc/thread-self/stat").ok()?;
        Some(self.add(name, Some(status), now))
    }

    fn add(&self, name: &str, status: Option<File>, now: Instant) -> Heartbeat {
        let count = Arc::new(AtomicU64::new(0));
        let entry = Entry {
            name: name.to_owned(),
            count: Arc::downgrade(&count),
            status,
            seen: 0,
            changed: now,
        };
        self.entries.lock().push(entry);
        Heartbeat(count)
    }

    /// Records which heartbeats have beaten since the last sample, and returns the name and age of each heartbeat.
    pub(crate) fn sample(&self, now: Instant) -> Vec<(String, Duration)> {
        let mut entries = self.entries.lock();
        entries.retain_mut(|entry| {
            let Some(count) = entry.count.upgrade() else {
                return false;
            };
            let count = count.load(Ordering::Relaxed);
            if count != entry.seen || entry.status.as_ref().is_some_and(is_sleeping) {
                entry.seen = count;
                entry.changed = now;
            }
            true
        });
        let age = |entry: &Entry| (entry.name.clone(), now.duration_since(entry.changed));
        entries.iter().map(age).collect()
    }

    /// Returns the name and age of each heartbeat that has stalled.
    pub(crate) fn stalled(&self, now: Instant) -> Vec<(String, Duration)> {
        self.sample(now)
            .into_iter()
            .filter(|(_, age)| *age > self.stall)
            .collect()
    }
}

/// Whether a thread sleeps, according to its file `stat`. An unreadable file does not count as a stall.
fn is_sleeping(status: &File) -> bool {
    Stat::read_open(status).is_none_or(|stat| stat.state == 'S')
}

// === impl Check ===

impl Check {
    /// Runs the check forever, waiting for the next [`moment`] between runs. A check that hangs is cut off by its own
    /// timeout and delays no other check.
    pub(crate) async fn run(self, outcomes: &Outcomes, start: Instant) {
        let mut logged_reasons = LoggedReasons::default();
        loop {
            let result = match tokio::time::timeout(self.timeout, (self.probe)()).await {
                Ok(Ok(())) => CheckResult::Pass,
                Ok(Err(Unhealthy(reason))) => CheckResult::Fail { reason },
                Err(_) => {
                    let waited = settings::duration::format(self.timeout);
                    CheckResult::Fail {
                        reason: format!("no response within {waited}"),
                    }
                }
            };

            let last_result = outcomes.set(&self.name, self.critical, result.clone());

            // The log shows when the check begins to pass, and each reason for which it fails.
            match result {
                CheckResult::Pass => {
                    logged_reasons.clear();
                    if last_result != CheckResult::Pass {
                        tracing::info!(target: "management::health", check = self.name, "health check passes");
                    }
                }
                CheckResult::Fail { reason } if logged_reasons.is_new(&reason) => {
                    tracing::warn!(target: "management::health", check = self.name, error = reason, "health check fails");
                }
                CheckResult::Fail { .. } | CheckResult::Unknown => {}
            }

            moment(start, self.interval).await;
        }
    }
}

// === impl Outcomes ===

impl Outcomes {
    /// Stores the result of a check and returns its previous result.
    pub(crate) fn set(&self, name: &str, critical: Critical, result: CheckResult) -> CheckResult {
        let outcome = Outcome {
            critical,
            result,
            at: Instant::now(),
        };
        self.0
            .lock()
            .insert(name.to_owned(), outcome)
            .map_or(CheckResult::Unknown, |previous| previous.result)
    }

    pub(crate) fn all(&self) -> BTreeMap<String, Outcome> {
        self.0.lock().clone()
    }

    /// Combines the results of all checks. A check without a result yet counts as failed if it is critical, and is
    /// ignored otherwise.
    pub(crate) fn status(&self) -> Status {
        let mut status = Status::Pass;
        for outcome in self.0.lock().values() {
            match (&outcome.result, outcome.critical) {
                (CheckResult::Pass, _) | (CheckResult::Unknown, Critical::No) => {}
                (_, Critical::Yes) => return Status::Fail,
                (CheckResult::Fail { .. }, Critical::No) => status = Status::Warn,
            }
        }
        status
    }

    pub(crate) fn reports(&self, now: Instant) -> BTreeMap<String, CheckReport> {
        let mut checks = BTreeMap::new();
        for (name, outcome) in self.all() {
            let (status, error) = match &outcome.result {
                CheckResult::Unknown => ("unknown", None),
                CheckResult::Pass => ("pass", None),
                CheckResult::Fail { reason } => {
                    ("fail", Some(settings::secret::redact_text(reason)))
                }
            };
            let entry = CheckReport {
                status: status.to_owned(),
                critical: outcome.critical == Critical::Yes,
                age_ms: millis(now.duration_since(outcome.at)),
                error,
            };
            checks.insert(name, entry);
        }
        checks
    }
}

// === impl Status ===

impl Status {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}

/// Sleeps until the next multiple of `interval` after `start`. Periodic tasks that share `start` thus run together and
/// wake their thread only once.
///
/// A tokio timer causes an extra wake-up unless it expires at a multiple of 64 ms after its runtime was built. So the
/// deadline is rounded up to such a multiple, and `start` should be taken just before the runtime is built.
pub async fn moment(start: Instant, interval: Duration) {
    let interval_ms = millis(interval).max(1);
    let passed_ms = millis(start.elapsed());
    let next_ms = (passed_ms / interval_ms + 1) * interval_ms;
    let next_ms = next_ms.next_multiple_of(interval_ms.min(64));
    tokio::time::sleep_until(start + Duration::from_millis(next_ms)).await;
}
