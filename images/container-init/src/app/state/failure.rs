//! Keeps the failure of a save in a file, so that it outlasts the log and the next start can report it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use management::facts::{Facts, Level};
use management::rfc3339;
use parking_lot::Mutex;

const FILE_NAME: &str = "container-init.save-failed";
const UNFINISHED: &str = "the save did not finish; changes since the previous save are lost";
pub(super) const NO_CLEAN_EXIT: &str = "the program crashed or was killed, so --save-after-exit was skipped, and the \
                                        saved state lacks the last changes";
pub(super) const NO_SECOND_SAVE: &str = "changes made during shutdown are lost, because no time was left for a \
                                         second save; set a longer --grace";
pub(super) const NOT_SAVED_AFTER_EXIT: &str =
    "the --save-after-exit hook did not save the program's last changes";

/// The failure of the last save, which may be that of an earlier process.
pub(super) struct SaveFailure {
    /// `None` without `--save-dir`.
    path: Option<PathBuf>,
    status: Mutex<Status>,
}

#[derive(Default)]
struct Status {
    /// The time and the reason of the failure.
    text: Option<String>,
    /// Whether a save of this process has begun and has not succeeded.
    is_open: bool,
    /// Whether the file records the unfinished save.
    is_in_file: bool,
}

impl SaveFailure {
    pub(super) fn new(dir: Option<&Path>) -> Self {
        Self {
            path: dir.map(|dir| dir.join(FILE_NAME)),
            status: Mutex::default(),
        }
    }

    /// Reports the failure that an earlier process has left behind. No save may be running.
    pub(super) fn load(&self) {
        let Some(Ok(bytes)) = self.path.as_ref().map(fs::read) else {
            return;
        };
        // A full disk may have had room only for the name of the file.
        let text = match String::from_utf8_lossy(&bytes).trim() {
            "" => UNFINISHED.to_owned(),
            text => text.to_owned(),
        };
        if text.ends_with(NO_CLEAN_EXIT) {
            tracing::warn!(
                reason = text,
                "the last run ended without a save, so the saved state lacks the latest changes"
            );
        } else {
            tracing::warn!(
                failure = text,
                "the last save before this start failed, so the saved state lacks the latest changes"
            );
        }
        self.status.lock().text = Some(text);
    }

    /// Writes the file before a save, because a process that is killed during the save cannot write it.
    pub(super) fn begin_save(&self) {
        self.record(UNFINISHED);
    }

    pub(super) fn set(&self, reason: &str) {
        let text = self.record(reason);
        self.status.lock().text = Some(text);
    }

    /// Forgets the failure after a save that has succeeded.
    pub(super) fn clear(&self) {
        if let Some(path) = &self.path {
            // The save has just written to this directory, so only a missing file can make this fail.
            let _ = fs::remove_file(path);
        }
        *self.status.lock() = Status::default();
    }

    /// The time and the reason of the failure, if the last save has failed.
    pub(super) fn text(&self) -> Option<String> {
        self.status.lock().text.clone()
    }

    /// Adds the failure to `ctl status`. Only an error of the save itself points to the hook.
    pub(super) fn describe(&self, facts: &mut Facts) {
        let Some(text) = self.text() else {
            return;
        };
        let is_skipped = text.ends_with(NO_CLEAN_EXIT);
        let is_cut_off = [UNFINISHED, NO_SECOND_SAVE, NOT_SAVED_AFTER_EXIT]
            .iter()
            .any(|reason| text.ends_with(reason));

        let remedy = if is_skipped || is_cut_off {
            "read in the previous log why the program or its container ended; the next save, such as `ctl state save`, \
             clears this warning"
        } else {
            "correct the save hook or --save-dir, then run `ctl state save`"
        };
        let verb = if is_skipped { "skipped" } else { "failed" };
        facts.report(
            Level::Warning,
            "last save",
            &format!("{verb} at {text}"),
            remedy,
        );
    }

    /// Whether a save of this process has begun and has not succeeded.
    pub(super) fn is_open(&self) -> bool {
        self.status.lock().is_open
    }

    /// Whether a save of this process has not succeeded, and no file records it.
    pub(super) fn is_unrecorded(&self) -> bool {
        let status = self.status.lock();
        status.is_open && !status.is_in_file
    }

    /// Writes the file, and returns its text.
    fn record(&self, reason: &str) -> String {
        self.status.lock().is_open = true;
        let text = format!("{}: {reason}", rfc3339(SystemTime::now()));
        if let Some(path) = &self.path {
            let is_in_file = write(path, &text).is_ok() || path.is_file();
            self.status.lock().is_in_file = is_in_file;
        }
        text
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    // The reason may have the output of a hook, so other users must not read it.
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    writeln!(file, "{text}")
}
