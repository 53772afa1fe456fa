//! Passes pauses, drains and the shutdown on to the [`Tailer`], which exists only when the journal has been opened.

use std::sync::Arc;

use management::{Drain, Load};
use parking_lot::Mutex;

use super::Tailer;

/// The termination message of a process that has no [`Tailer`].
const NOT_OPENED: &str =
    "no logs were saved: the process exited before it had opened its journal and its store";

/// Holds the [`Tailer`] once it exists, and remembers a stop request that arrives before then.
#[derive(Default)]
pub(super) struct Work(Mutex<Opened>);

#[derive(Default)]
struct Opened {
    tailer: Option<Arc<Tailer>>,
    stopping: bool,
}

impl Work {
    /// Takes the tailer when the journal and the store have been opened.
    pub(super) fn set_tailer(&self, tailer: Arc<Tailer>) {
        let mut opened = self.0.lock();
        if opened.stopping {
            tailer.stop_accepting();
        }
        opened.tailer = Some(tailer);
    }

    /// The tailer; `None` while the journal and the store are being opened.
    pub(super) fn tailer(&self) -> Option<Arc<Tailer>> {
        self.0.lock().tailer.clone()
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        let opened = self.0.lock();
        match &opened.tailer {
            Some(tailer) => tailer.load(),
            None => Load {
                in_flight: opened.stopping.into(),
                taken: 0,
            },
        }
    }

    fn stop_accepting(&self) {
        let mut opened = self.0.lock();
        opened.stopping = true;
        if let Some(tailer) = &opened.tailer {
            tailer.stop_accepting();
        }
    }

    fn pause(&self) {
        // Only a process that has become ready can be paused, and such a process has its tailer.
        if let Some(tailer) = self.tailer() {
            tailer.pause();
        }
    }

    fn resume(&self) {
        if let Some(tailer) = self.tailer() {
            tailer.resume();
        }
    }

    fn would_lose_work(&self) -> bool {
        self.tailer().is_none_or(|tailer| tailer.would_lose_work())
    }

    fn loss(&self) -> Option<String> {
        match self.tailer() {
            Some(tailer) => tailer.loss(),
            None => Some(NOT_OPENED.to_owned()),
        }
    }

    fn close(&self) {
        if let Some(tailer) = self.tailer() {
            tailer.close();
        }
    }

    fn undrain(&self) -> anyhow::Result<()> {
        let mut opened = self.0.lock();
        opened.stopping = false;
        match &opened.tailer {
            Some(tailer) => tailer.undrain(),
            None => Ok(()),
        }
    }
}
