//! Reloads the configuration while the process runs: on request, on a signal, or when one of its files has changed.
//!
//! One task runs all reloads, one after the other. If the new configuration is invalid or the image refuses it, the
//! old one stays in use and the reason is logged.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow};
use parking_lot::Mutex;
use serde_json::Value;
use settings::{Effective, config_files, duration};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;
use tracing::{error, info, warn};

use crate::health::{CheckResult, Critical};
use crate::probes::Health;
use crate::signals::Signal;

mod watch;

/// How many requests for a reload may wait.
const QUEUE: usize = 16;

/// The health check that fails while the files differ from the configuration in use. It appears with the
/// first change.
pub const CONFIGURATION_CHECK: &str = "configuration";
const NEEDS_RESTART: &str = "changed settings are not in use yet: they need a restart";
/// The error of the health check. It lacks the reason, which may quote a file, because everyone can read `/readyz`.
const FAILED: &str = "the last reload failed, and the old configuration stays in use; the log and `ctl reload` give the reason";

/// The signal that triggers a reload, and how long a reload may take.
#[derive(Clone, Copy, Debug)]
pub struct ReloadOn {
    /// The signal that triggers a reload. SIGHUP also reopens the log file first, as it does in every image.
    pub signal: Signal,
    /// Longest time that a reload may take. One that hangs, for example because a file system does not respond, is then
    /// cancelled, and the next reload begins.
    pub limit: Duration,
}

/// By default, SIGHUP triggers a reload, and a reload may take 15 seconds.
impl Default for ReloadOn {
    fn default() -> Self {
        Self {
            signal: Signal::Hup,
            limit: Duration::from_secs(15),
        }
    }
}

/// The report of an image after it has applied a new configuration.
#[derive(Clone, Debug, Default)]
pub struct Reloaded {
    /// The body of the response to the reload request. It is also logged.
    pub report: Value,
    /// Changed settings that take effect only after a restart. Changed flags need not be listed; they are added
    /// automatically.
    pub needs_restart: Vec<String>,
}

/// Runs the reloads, and knows the values of the flags in use.
pub struct Reloader {
    health: Arc<Health>,
    /// The current value and source of every flag.
    effective: Mutex<Effective>,
    succeeded: AtomicU64,
    failed: AtomicU64,
    last_failure: Mutex<Option<String>>,
    /// The queue of the task that runs the reloads, once the image has enabled them.
    requests: OnceLock<mpsc::Sender<Request>>,
}

#[derive(Debug)]
struct Request {
    cause: String,
    trigger: Trigger,
    reply: Option<oneshot::Sender<anyhow::Result<Value>>>,
}

/// Decides which changes a reload accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trigger {
    /// `--watch-interval` has found a changed file.
    Watch,
    /// A client, a signal or the image has requested the reload.
    Request,
    /// A client has requested the reload, and accepts even a very large change.
    ForcedRequest,
}

// === impl Reloader ===

impl Reloader {
    /// Creates a reloader with the flags that the process has started with. It refuses reloads until
    /// [`Reloader::enable`] is called.
    #[must_use]
    pub fn new(health: Arc<Health>, effective: Effective) -> Self {
        Self {
            health,
            effective: Mutex::new(effective),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            last_failure: Mutex::default(),
            requests: OnceLock::new(),
        }
    }

    /// Enables reloads, and returns the task that runs them. Each may take at most `limit`.
    ///
    /// `load_and_apply` reads the configuration and gives it to the image. Its argument is whether even a very large
    /// change is to be accepted. It returns the new values of the flags, and the report of the image.
    pub fn enable<L, F>(
        self: &Arc<Self>,
        limit: Duration,
        load_and_apply: L,
    ) -> impl Future<Output = ()> + use<L, F>
    where
        L: Fn(bool) -> F + Send + 'static,
        F: Future<Output = anyhow::Result<(Effective, Reloaded)>> + Send + 'static,
    {
        let (sender, mut requests) = mpsc::channel(QUEUE);
        // An image has one configuration, so only the first call sets the queue.
        let _ = self.requests.set(sender);

        let reloader = Arc::clone(self);
        async move {
            while let Some(request) = requests.recv().await {
                let applying = load_and_apply(request.trigger == Trigger::ForcedRequest);
                let attempt = Arc::clone(&reloader).attempt(request.trigger, applying);
                let result = with_timeout(limit, attempt).await;
                reloader.record(&request.cause, &result);
                // The caller may have gone.
                let _ = request.reply.map(|reply| reply.send(result));
            }
        }
    }

    /// Reloads the configuration after all reloads that are waiting, and returns the report of the image. `cause`
    /// appears in the log.
    ///
    /// # Errors
    /// The reload failed, was refused, or could not be queued. The message gives the reason.
    pub async fn reload(&self, cause: &str, force: bool) -> anyhow::Result<Value> {
        let trigger = if force {
            Trigger::ForcedRequest
        } else {
            Trigger::Request
        };
        self.run(cause, trigger).await
    }

    /// Requests a reload without waiting for it. `cause` appears in the log.
    pub fn enqueue(&self, cause: String) {
        // If the queue is full, the request can be ignored: the waiting reloads will read the same file.
        let _ = self.submit(Request {
            cause,
            trigger: Trigger::Request,
            reply: None,
        });
    }

    /// The current value and source of every flag.
    pub fn effective(&self) -> Effective {
        self.effective.lock().clone()
    }

    /// The numbers of reloads by outcome.
    pub fn counts(&self) -> [(&'static str, u64); 2] {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        [
            ("success", read(&self.succeeded)),
            ("failure", read(&self.failed)),
        ]
    }

    /// Why the last reload failed, if it did. The reason may quote a file, so the probes must not show it.
    pub fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().clone()
    }

    /// Whether the image has enabled reloads.
    fn is_enabled(&self) -> bool {
        self.requests.get().is_some()
    }

    /// Requests a reload, and waits for its result.
    async fn run(&self, cause: &str, trigger: Trigger) -> anyhow::Result<Value> {
        let (reply, response) = oneshot::channel();
        self.submit(Request {
            cause: cause.to_owned(),
            trigger,
            reply: Some(reply),
        })?;
        response
            .await
            .map_err(|_| anyhow!("the process is exiting"))?
    }

    fn submit(&self, request: Request) -> anyhow::Result<()> {
        let requests = self
            .requests
            .get()
            .context("the process is still starting and cannot reload yet; try again later")?;
        requests
            .try_send(request)
            .map_err(|_| anyhow!("{QUEUE} reloads are waiting already; try again later"))
    }

    /// Runs one reload: checks the files, lets the image apply them, and updates the effective configuration.
    async fn attempt(
        self: Arc<Self>,
        trigger: Trigger,
        applying: impl Future<Output = anyhow::Result<(Effective, Reloaded)>>,
    ) -> anyhow::Result<Value> {
        let emptied = tokio::task::spawn_blocking(config_files::begin_reload).await?;
        self.refuse_emptied(&emptied, trigger)?;

        let (effective, mut reloaded) = applying.await?;
        let mut needs_restart = reloaded.needs_restart;
        needs_restart.extend(self.effective.lock().refresh(effective));
        needs_restart.extend(config_files::finish_reload());
        needs_restart.sort();
        self.show_needs_restart(&needs_restart);
        if !needs_restart.is_empty()
            && let Value::Object(report) = &mut reloaded.report
        {
            report.insert("needs_restart".to_owned(), needs_restart.into());
        }
        Ok(reloaded.report)
    }

    /// Logs and counts the result of a reload.
    fn record(&self, cause: &str, result: &anyhow::Result<Value>) {
        *self.last_failure.lock() = result.as_ref().err().map(|error| format!("{error:#}"));
        match result {
            Ok(report) => {
                info!(target: "management", cause, %report, "configuration reloaded");
                self.succeeded.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                let failed = CheckResult::Fail {
                    reason: FAILED.to_owned(),
                };
                self.health
                    .outcomes
                    .set(CONFIGURATION_CHECK, Critical::No, failed);
                error!(
                    target: "management",
                    cause,
                    reason = format!("{error:#}"),
                    "reloading the configuration failed; the old one stays in use"
                );
                self.failed.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Refuses a file that has lost its whole content: the program that writes it has failed, or is not done. A user
    /// who requests the reload may have emptied a file on purpose, unless it is the configuration file itself.
    fn refuse_emptied(&self, emptied: &[PathBuf], trigger: Trigger) -> anyhow::Result<()> {
        let main_file = self.effective.lock().file.clone();
        let is_refused =
            |file: &&PathBuf| trigger == Trigger::Watch || main_file.as_ref() == Some(file);
        match emptied.iter().find(is_refused) {
            Some(file) => Err(anyhow!(
                "{}:1: found an empty file, expected a configuration",
                file.display()
            )),
            None => Ok(()),
        }
    }

    /// Logs the settings and files whose changes need a restart, and lets the health check fail while there are any.
    fn show_needs_restart(&self, names: &[String]) {
        if names.is_empty() {
            self.health
                .outcomes
                .set(CONFIGURATION_CHECK, Critical::No, CheckResult::Pass);
            return;
        }

        let changed = names.join(", ");
        let reason = format!("{NEEDS_RESTART}: {changed}");
        self.health.outcomes.set(
            CONFIGURATION_CHECK,
            Critical::No,
            CheckResult::Fail { reason },
        );
        warn!(target: "management", changed, "{NEEDS_RESTART}");
    }
}

/// Runs a reload for at most `limit`. The reload has a task of its own, so that a call that blocks its thread
/// does not block the caller.
async fn with_timeout(
    limit: Duration,
    attempt: impl Future<Output = anyhow::Result<Value>> + Send + 'static,
) -> anyhow::Result<Value> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task is awaited here, so its end is noticed"
    )]
    let task = tokio::spawn(attempt);
    let task = AbortOnDropHandle::new(task);
    match tokio::time::timeout(limit, task).await {
        Ok(joined) => joined?,
        Err(_) => Err(anyhow!(
            "reading the configuration took longer than {} and was cancelled; check the file systems and \
             the servers that it names",
            duration::format(limit)
        )),
    }
}
