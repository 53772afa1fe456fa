//! Reloads the configuration while the process runs: on request, on a signal, or when its file has changed.
//!
//! One task runs all reloads, one after the other. If the new configuration is invalid or the image refuses it, the
//! old one stays in use and the log says why.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::{AdminCall, Scope};
use axum::Json;
use axum::extract::{Query, State};
use axum::routing::on;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;
use tracing::{error, info, warn};

use crate::core::Core;
use crate::health::lock;
use crate::{
    Endpoint, Handle, Invocation, LoadError, Loaded, Problem, Signal, duration, logging, settings,
};

/// How many requests for a reload may wait.
const QUEUE: usize = 16;

/// Size limit of a configuration file that is checked for changes.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The endpoint of images that can read their configuration again.
pub const RELOAD: Endpoint = RELOAD_CALL.endpoint();

const RELOAD_CALL: AdminCall<Handle> = AdminCall::post(
    "/mgmt/v1/reload",
    Scope::Operate,
    "Read the configuration again, with all files that it names. `?force=true` also accepts a change that is \
     refused as too large",
    |method| on(method, reload),
);

/// The triggers of a reload besides `POST /mgmt/v1/reload` and [`Handle::reload`], and how long a reload may take.
#[derive(Clone, Copy, Debug)]
pub struct ReloadOn {
    /// The signal that triggers a reload. SIGHUP also reopens the log file first, as it does in every image.
    pub signal: Signal,
    /// How often the configuration file is checked for changes. Zero turns the check off.
    pub look_every: Duration,
    /// Longest time that a reload may take. One that hangs, for example because a file system does not
    /// answer, is given up then, and the next reload begins.
    pub limit: Duration,
}

/// By default, SIGHUP triggers a reload, the file is not watched, and a reload may take 15 seconds.
impl Default for ReloadOn {
    fn default() -> Self {
        Self {
            signal: Signal::Hup,
            look_every: Duration::ZERO,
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

/// The numbers of reloads, and the queue of the task that runs them.
#[derive(Debug, Default)]
pub(crate) struct Reloads {
    succeeded: AtomicU64,
    failed: AtomicU64,
    requests: OnceLock<mpsc::Sender<Request>>,
}

#[derive(Debug)]
struct Request {
    cause: String,
    force: bool,
    reply: Option<oneshot::Sender<Result<Value, String>>>,
}

/// The query of `POST /mgmt/v1/reload`.
#[derive(Debug, Default, Deserialize)]
struct Asked {
    #[serde(default, deserialize_with = "flag_value")]
    force: bool,
}

fn flag_value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let text = String::deserialize(deserializer)?;
    settings::flag_value(&text).ok_or_else(|| D::Error::custom("expected true or false"))
}

// === impl Reloads ===

impl Reloads {
    /// The numbers of reloads by outcome.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 2] {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        [
            ("success", read(&self.succeeded)),
            ("failure", read(&self.failed)),
        ]
    }

    fn ask(&self, request: Request) -> Result<(), String> {
        let requests = self
            .requests
            .get()
            .ok_or("the process is still starting and cannot reload yet; try again later")?;
        requests
            .try_send(request)
            .map_err(|_| format!("{QUEUE} reloads are waiting already; try again later"))
    }
}

impl Handle {
    /// Enables reloads, and starts their task on the runtime of the caller.
    ///
    /// `load` reads the configuration in the same way as at the start. `take_up` applies it, or returns why it is
    /// refused. Its second argument is `force`: whether even a very large change is to be accepted.
    ///
    /// Flags whose values have changed need a restart. The log names them, and `/mgmt/v1/config` keeps showing their
    /// old values.
    ///
    /// # Panics
    /// This function is called outside a tokio runtime.
    pub fn on_reload<A, F>(
        &self,
        on: ReloadOn,
        load: fn() -> Result<Invocation<A>, LoadError>,
        take_up: impl Fn(Loaded<A>, bool) -> F + Send + Sync + 'static,
    ) where
        A: Send + 'static,
        F: Future<Output = Result<Reloaded, String>> + Send + 'static,
    {
        let (sender, requests) = mpsc::channel(QUEUE);
        // An image has one configuration, so only the first call sets the queue.
        let _ = self.core.reloads.requests.set(sender);
        let handle = self.clone();
        self.on_signal(on.signal, move || {
            if on.signal == Signal::Hup
                && let Err(error) = handle.reopen_log()
            {
                warn!(target: "management", %error, "{}", logging::REOPEN_FAILED);
            }
            let cause = format!("SIG{:?}", on.signal).to_uppercase();
            // If the queue is full, the signal can be ignored: the waiting reloads will read the same file.
            let _ = handle.core.reloads.ask(Request {
                cause,
                force: false,
                reply: None,
            });
        });
        self.add_admin_calls(&[RELOAD_CALL], self.clone());
        let core = Arc::clone(&self.core);
        let take_up = Arc::new(take_up);
        self.spawn("reload", async move {
            let mut triggers = Asking::new(requests, on.look_every, &core);
            while let Some(Request {
                cause,
                force,
                reply,
            }) = triggers.next().await
            {
                let take_up = Arc::clone(&take_up);
                let reloading = Arc::clone(&core);
                let attempt =
                    async move { again(&reloading, load, |loaded| take_up(loaded, force)).await };
                let result = within(on.limit, attempt).await;
                let count = match &result {
                    Ok(report) => {
                        info!(target: "management", cause, %report, "configuration reloaded");
                        &core.reloads.succeeded
                    }
                    Err(reason) => {
                        error!(
                            target: "management",
                            cause,
                            reason,
                            "reloading the configuration failed; the old one stays in use"
                        );
                        &core.reloads.failed
                    }
                };
                count.fetch_add(1, Ordering::Relaxed);
                // The caller may have gone.
                let _ = reply.map(|reply| reply.send(result));
            }
        });
    }

    /// Reloads the configuration after all reloads that are waiting. Returns the same report as
    /// `POST /mgmt/v1/reload`. `cause` appears in the log.
    ///
    /// # Errors
    /// The reload failed, was refused, or could not be queued. The message says why.
    pub async fn reload(&self, cause: &str, force: bool) -> Result<Value, String> {
        let (reply, answer) = oneshot::channel();
        self.core.reloads.ask(Request {
            cause: cause.to_owned(),
            force,
            reply: Some(reply),
        })?;
        answer
            .await
            .unwrap_or_else(|_| Err("the process is ending".to_owned()))
    }

    /// The numbers of reloads by outcome: `success` and `failure`.
    #[must_use]
    pub fn reloads(&self) -> [(&'static str, u64); 2] {
        self.core.reloads.counts()
    }
}

async fn reload(
    State(handle): State<Handle>,
    Query(Asked { force }): Query<Asked>,
) -> Result<Json<Value>, Problem> {
    handle
        .reload("request", force)
        .await
        .map(Json)
        .map_err(Problem::unprocessable)
}

/// Runs a reload for at most `limit`. The reload has a task of its own, so that a call that blocks its thread
/// does not block the caller.
async fn within(
    limit: Duration,
    attempt: impl Future<Output = Result<Value, String>> + Send + 'static,
) -> Result<Value, String> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task is awaited here, so its end is noticed"
    )]
    let task = tokio::spawn(attempt);
    let task = AbortOnDropHandle::new(task);
    match tokio::time::timeout(limit, task).await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!(
            "reading the configuration took longer than {} and was given up; check the file systems and \
             the servers that it names",
            duration::format(limit)
        )),
    }
}

/// Refuses a file that has lost its whole content: the program that writes it has failed, or is not done.
fn refuse_emptied(core: &Core) -> Result<(), String> {
    let Some(file) = lock(&core.effective).file.clone() else {
        return Ok(());
    };
    let Some(content) = content(&file) else {
        return Ok(());
    };
    let was_empty = core.file_at_start == Some(hash(&content));
    if content.trim_ascii().is_empty() && !was_empty {
        let file = file.display();
        return Err(format!(
            "{file}:1: found an empty file, expected a configuration"
        ));
    }
    Ok(())
}

/// Runs one reload: reads the configuration, lets the image apply it, and updates the effective configuration.
async fn again<A, F>(
    core: &Core,
    load: fn() -> Result<Invocation<A>, LoadError>,
    take_up: impl FnOnce(Loaded<A>) -> F,
) -> Result<Value, String>
where
    A: Send + 'static,
    F: Future<Output = Result<Reloaded, String>>,
{
    refuse_emptied(core)?;
    let loaded = tokio::task::spawn_blocking(load)
        .await
        .map_err(|error| error.to_string())?;
    let Invocation::Program(loaded) = loaded.map_err(|error| error.to_string())? else {
        return Err("a health check has no configuration to reload".to_owned());
    };
    let effective = loaded.effective.clone();
    let Reloaded {
        mut report,
        mut needs_restart,
    } = take_up(*loaded).await?;
    needs_restart.extend(lock(&core.effective).refresh(effective));
    if !needs_restart.is_empty() {
        needs_restart.sort();
        let changed = needs_restart.join(", ");
        warn!(
            target: "management",
            changed,
            "changed settings are not in use yet: they need a restart"
        );
        if let Value::Object(report) = &mut report {
            report.insert("needs_restart".to_owned(), needs_restart.into());
        }
    }
    Ok(report)
}

// === Triggers of reloads ===

/// Waits for the next reason to reload: a request, or a change of the configuration file.
struct Asking {
    requests: mpsc::Receiver<Request>,
    look: tokio::time::Interval,
    /// The watched file, or `None` if no file is watched.
    file: Option<PathBuf>,
    /// Fingerprint of the file at the start or at the last reload, even if that reload failed.
    known: Option<u64>,
    /// Fingerprint of the file at the last check.
    seen: Option<u64>,
}

impl Asking {
    fn new(requests: mpsc::Receiver<Request>, look_every: Duration, core: &Core) -> Self {
        let mut look = tokio::time::interval(look_every.max(Duration::from_millis(10)));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let file = lock(&core.effective)
            .file
            .clone()
            .filter(|_| !look_every.is_zero());
        let known = core.file_at_start;
        Self {
            requests,
            look,
            file,
            known,
            seen: known,
        }
    }

    async fn next(&mut self) -> Option<Request> {
        let request = loop {
            tokio::select! {
                request = self.requests.recv() => break request,
                _ = self.look.tick(), if self.file.is_some() => {
                    let current = self.file.as_deref().and_then(fingerprint);
                    // The file may be half written, so two checks in a row must see the same content.
                    let has_changed = current.is_some() && current != self.known && current == self.seen;
                    self.seen = current;
                    if has_changed {
                        let cause = "file changed".to_owned();
                        break Some(Request { cause, force: false, reply: None });
                    }
                }
            }
        };
        // The fingerprint is taken before the reload reads the file, so that a write in between triggers another
        // reload.
        self.known = self.file.as_deref().and_then(fingerprint);
        self.seen = self.known;
        request
    }
}

/// Returns a hash of a file's content, or `None` if the file is unreadable, too large or not a regular file.
///
/// Metadata would not do: the links of a Kubernetes `ConfigMap` also change when its other files change. The file is
/// read on the caller's thread, because it is small and a named pipe is never opened.
pub(crate) fn fingerprint(file: &Path) -> Option<u64> {
    content(file).as_deref().map(hash)
}

/// The bytes of a regular file that is not too long.
fn content(file: &Path) -> Option<Vec<u8>> {
    let found = std::fs::metadata(file).ok()?;
    if !found.is_file() || found.len() > FILE_BYTES_MAX {
        return None;
    }
    std::fs::read(file).ok()
}

fn hash(content: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}
