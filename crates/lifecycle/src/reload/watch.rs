//! Checks the files of the configuration at each `--watch-interval`, and acts when one has changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use settings::config_files::{self, Content};
use settings::{Environment, ProcessEnvironment};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{Reloader, Trigger};
use crate::health::moment;

/// A shorter interval would only cost CPU time.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

impl Reloader {
    /// Reloads the configuration after each change. A process that cannot reload reports that it needs a restart.
    pub async fn watch_files(self: Arc<Self>, interval: Duration) {
        // The TLS libraries read this CA bundle themselves, and some clients only at the start.
        if let Some(path) = ProcessEnvironment.get("SSL_CERT_FILE") {
            config_files::needs_restart_on_change(Path::new(&path));
        }

        let mut previous = BTreeMap::new();
        let mut needs_restart = Vec::new();
        loop {
            let is_at_rest = previous.is_empty() && needs_restart.is_empty();
            let changed = self.next_check(interval, is_at_rest).await;
            // A file may be half written, so two checks in a row must see the same content.
            if changed != previous {
                previous = changed;
                continue;
            }

            if !self.is_enabled() {
                let paths: Vec<String> = changed
                    .keys()
                    .map(|path| path.display().to_string())
                    .collect();
                if paths != needs_restart {
                    needs_restart = paths;
                    self.show_needs_restart(&needs_restart);
                }
            } else if !changed.is_empty() {
                // The task that runs the reload reports its result.
                let _ = self.run("file changed", Trigger::Watch).await;
            }
        }
    }

    /// Checks the files after the next interval, and returns those that have changed. With `skips_unchanged`, it goes
    /// on checking until there are some, and a check that finds none does not wake this thread a second time.
    async fn next_check(
        &self,
        interval: Duration,
        skips_unchanged: bool,
    ) -> BTreeMap<PathBuf, Content> {
        let (sender, mut receiver) = mpsc::channel(1);
        let mut check: Option<JoinHandle<()>> = None;
        loop {
            tokio::select! {
                biased;
                Some(changed) = receiver.recv() => return changed,
                () = moment(self.health.lifecycle.started, interval.max(INTERVAL_MIN)) => {}
            }
            // A file system that hangs must neither block the management thread nor take more and more threads.
            if check.as_ref().is_none_or(JoinHandle::is_finished) {
                let sender = sender.clone();
                check = Some(tokio::task::spawn_blocking(move || {
                    let changed = config_files::changed();
                    if !changed.is_empty() || !skips_unchanged {
                        let _ = sender.try_send(changed);
                    }
                }));
            }
        }
    }
}
