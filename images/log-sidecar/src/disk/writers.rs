//! Finds out whether a program has a log open, and may therefore write to it again.
//!
//! Neither the name nor the age of a file shows that. Two sources each give partial evidence:
//!
//! - `openings` counts how often files are opened and closed. The kernel reports this for all containers, but only
//!   while log-sidecar runs.
//! - `processes` reads the open files in `/proc`, where the processes of other containers are usually missing.

mod openings;
mod processes;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tailing::disk::{Stat, Writers};

pub(super) use openings::Departure;
use openings::OpenCounter;
use processes::Processes;

/// Observes which programs have the logs open.
pub(super) struct WriterWatch {
    /// `None` if the kernel refuses inotify.
    openings: Option<Mutex<OpenCounter>>,
    /// `None` in tests whose application is the test's own process, which the list leaves out.
    processes: Option<Mutex<Processes>>,
}

/// The observation of one open file, which ends when this value is dropped.
pub(super) struct WatchedFile {
    watch: Arc<WriterWatch>,
    /// The file's inotify watch; `None` if the file could not get one.
    number: Option<i32>,
}

// === impl WriterWatch ===

impl WriterWatch {
    pub(super) fn new() -> Self {
        Self {
            openings: OpenCounter::new().map(Mutex::new),
            processes: Some(Mutex::default()),
        }
    }

    /// Observes files as in a container that sees no other process.
    #[cfg(test)]
    pub(super) fn without_processes() -> Self {
        Self {
            processes: None,
            ..Self::new()
        }
    }

    /// Notices the files that are created in these directories after this call.
    pub(super) fn watch_dirs(&self, dirs: &[PathBuf]) {
        if let Some(openings) = &self.openings {
            openings.lock().watch_dirs(dirs);
        }
    }

    /// Reads the events that the kernel has queued.
    pub(super) fn read_events(&self) {
        if let Some(openings) = &self.openings {
            openings.lock().read_events();
        }
    }

    /// Notes that a search has found a file with several names. It is opened by only one, and the others may go.
    pub(super) fn note_linked(&self, path: &Path) {
        if let Some(openings) = &self.openings {
            openings.lock().note_linked(path);
        }
    }

    /// The new files that have lost a name since the last call, and that this process has never opened.
    pub(super) fn take_departures(&self) -> Vec<Departure> {
        self.openings
            .as_ref()
            .map_or_default(|it| it.lock().take_departures())
    }

    /// See [`tailing::disk::Disk::take_still_open`].
    pub(super) fn take_still_open(&self) -> Vec<PathBuf> {
        self.openings
            .as_ref()
            .map_or_default(|it| it.lock().take_still_open())
    }

    /// Begins to observe a file that this process has just opened at `path`.
    pub(super) fn watch_file(self: &Arc<Self>, path: &Path, file: &fs::File) -> WatchedFile {
        let openings = self.openings.as_ref();
        WatchedFile {
            watch: Arc::clone(self),
            number: openings.and_then(|openings| openings.lock().watch_file(path, file)),
        }
    }
}

// === impl WatchedFile ===

impl WatchedFile {
    /// See [`tailing::disk::File::check_when_closed`].
    pub(super) fn check_when_closed(&self, path: &Path) -> bool {
        let (Some(openings), Some(number)) = (&self.watch.openings, self.number) else {
            return false;
        };
        openings.lock().check_when_released(number, path);
        true
    }

    /// Returns the state of the file's writers according to inotify events.
    pub(super) fn counted_writers(&self, file: &fs::File) -> Writers {
        match (&self.watch.openings, self.number) {
            (Some(openings), Some(number)) => openings.lock().writers(number, file),
            _ => Writers::Unknown,
        }
    }

    /// Returns the state of the file's writers according to inotify events and the visible processes.
    pub(super) fn writers(&self, file: &fs::File, stat: &Stat) -> Writers {
        let counted = self.counted_writers(file);
        let Some(processes) = &self.watch.processes else {
            return counted;
        };
        let listed = processes.lock().writers(file, stat);
        // The list of processes may be some seconds old, so a counted opening outweighs it.
        if listed == Writers::Unknown || (listed, counted) == (Writers::Gone, Writers::Likely) {
            counted
        } else {
            listed
        }
    }
}

impl Drop for WatchedFile {
    fn drop(&mut self) {
        if let (Some(openings), Some(number)) = (&self.watch.openings, self.number) {
            openings.lock().release(number);
        }
    }
}
