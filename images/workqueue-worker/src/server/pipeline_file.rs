//! Compares the configuration file with the pipeline in use, so that a submission right after an edit does not silently
//! get the old pipeline.

use std::path::{Path, PathBuf};
use std::time::Duration;

use management::{ConfigError, Handle, SharedArgs};
use queue::pipeline::Pipeline;
use queue::{UnusedEdit, ask};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::broker::Broker;

/// A file system that hangs delays a submission for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// A changed file may be half written, so it must keep its content for this long before it is loaded.
const SETTLE_TIME: Duration = Duration::from_millis(100);
/// How often a file that keeps changing is read for one submission.
const READS_MAX: usize = 10;

/// The configuration file of a queue.
pub(crate) struct PipelineFile {
    handle: Handle,
    path: PathBuf,
    load: Load,
    is_watched: bool,
    seen: Mutex<Seen>,
}

/// What the last check has found.
struct Seen {
    text: Option<Vec<u8>>,
    /// The version of the pipeline in the file, or why the file is invalid.
    version: Result<String, InvalidFile>,
    /// Whether the file has another pipeline than at the last reload that this module knows of.
    needs_reload: bool,
    /// Why that reload failed.
    refusal: Option<String>,
    /// Number of failed reloads at the last check.
    failures: u64,
    /// Whether a reload has failed since the last check that saw another text.
    has_failed: bool,
    /// A read that has timed out. No further one starts before it ends.
    reading: Option<JoinHandle<Option<Edit>>>,
}

/// Why the file has no valid pipeline, in words for the user.
#[derive(PartialEq)]
struct InvalidFile(String);

struct Edit {
    text: Vec<u8>,
    version: Result<String, InvalidFile>,
}

/// Reads the pipeline in a configuration file.
type Load = fn(&Path) -> Result<Pipeline, ConfigError>;

impl PipelineFile {
    /// `pipeline` is the one that the queue has started with. Returns `None` for a pipe, which can be read only once.
    pub(crate) fn new(
        handle: &Handle,
        shared: &SharedArgs,
        pipeline: &Pipeline,
        load: Load,
    ) -> Option<Self> {
        Some(Self {
            handle: handle.clone(),
            path: shared.config.clone().filter(|path| path.is_file())?,
            load,
            is_watched: !shared.watch_interval.is_zero(),
            seen: Mutex::new(Seen {
                text: None,
                version: Ok(pipeline.version.clone()),
                needs_reload: false,
                refusal: None,
                failures: 0,
                has_failed: false,
                reading: None,
            }),
        })
    }

    /// Reloads a watched file if its pipeline was edited.
    pub(super) async fn reload_if_edited(&self, broker: &Broker) {
        if self.is_watched {
            self.refresh(&mut *self.seen.lock().await, broker).await;
        }
    }

    /// Does the same as [`PipelineFile::reload_if_edited`], and explains why the pipeline in the file is not in use. The
    /// reason for a rejection may quote the file, so it is only included with `shows_reason`.
    pub(super) async fn unused_edit(
        &self,
        broker: &Broker,
        shows_reason: bool,
    ) -> Option<UnusedEdit> {
        let mut seen = self.seen.lock().await;
        // The queue may have finished the items for which it has refused a valid file.
        seen.needs_reload |= seen.version.is_ok() && seen.refusal.is_some();
        self.refresh(&mut seen, broker).await;
        if seen.version == Ok(version_in_use(broker).await?) {
            seen.has_failed = false;
            return None;
        }

        let path = self.path.display();
        let rejected = seen.refusal.is_some() || (seen.has_failed && !self.is_watched);
        let message = if rejected {
            let reason = seen
                .version
                .as_ref()
                .err()
                .map(|invalid| &invalid.0)
                .or(seen.refusal.as_ref())
                .filter(|_| shows_reason)
                .map_or("its log has the reason", String::as_str);
            format!(
                "the queue has rejected the edited {path}, and uses the previous pipeline: {reason}"
            )
        } else if let Some(difference) = broker.pipeline_difference() {
            difference
        } else {
            format!(
                "{path} was edited, but the queue still uses the previous pipeline; run `ctl reload` for \
                 the queue, or start it with --watch-interval"
            )
        };
        Some(UnusedEdit { rejected, message })
    }

    async fn refresh(&self, seen: &mut Seen, broker: &Broker) {
        for _ in 0..READS_MAX {
            let Some(Edit { text, version }) = self.read_edit(seen).await else {
                break;
            };
            seen.text = Some(text);
            if version == seen.version {
                break;
            }
            seen.version = version;
            seen.needs_reload = self.is_watched;
            seen.has_failed = false;
            if self.is_watched {
                sleep(SETTLE_TIME).await;
            }
        }

        if seen.needs_reload
            && let Some(in_use) = version_in_use(broker).await
        {
            seen.refusal = None;
            if seen.version != Ok(in_use) {
                seen.refusal = self
                    .handle
                    .reload("submission", false)
                    .await
                    .err()
                    .map(|error| format!("{error:#}"));
            }
            seen.needs_reload = false;
        }
        let [_, (_, failures)] = self.handle.reloads();
        seen.has_failed |= failures > seen.failures;
        seen.failures = failures;
    }

    /// Returns `None` if the file is unchanged or cannot be read.
    async fn read_edit(&self, seen: &mut Seen) -> Option<Edit> {
        if seen.reading.as_ref().is_some_and(|it| !it.is_finished()) {
            return None;
        }
        let path = self.path.clone();
        let load = self.load;
        let previous = seen.text.clone();
        let mut reading = spawn_blocking(move || {
            let text = std::fs::read(&path)
                .ok()
                .filter(|text| Some(text) != previous.as_ref())?;
            let pipeline = load(&path).map_err(|error| InvalidFile(error.to_string()));
            let version = pipeline.map(|pipeline| pipeline.version);
            Some(Edit { text, version })
        });
        let Ok(edit) = timeout(READ_TIMEOUT, &mut reading).await else {
            seen.reading = Some(reading);
            return None;
        };
        edit.ok()?
    }
}

async fn version_in_use(broker: &Broker) -> Option<String> {
    Some(broker.ask(ask::Pipeline).await.ok()?.version)
}
