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

/// Why the saved state lacks the latest changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The hook or the disk has reported an error.
    Error,
    Unfinished,
    NoCleanExit,
    NoSecondSave,
    NotSavedAfterExit,
}

/// A failure as the file has it: `TIME: [CODE] SENTENCE`. Earlier versions wrote no code.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    reason: Reason,
    /// The time and the sentence.
    text: String,
}

/// The failure of the last save, which may be that of an earlier process.
pub(super) struct SaveFailure {
    /// `None` without `--save-dir`.
    path: Option<PathBuf>,
    status: Mutex<Status>,
}

#[derive(Default)]
struct Status {
    record: Option<Record>,
    /// Whether a save of this process has begun and has not succeeded.
    is_open: bool,
    /// Whether the file records the unfinished save.
    is_in_file: bool,
}

// === impl Reason ===

impl Reason {
    const ALL: [Self; 5] = [
        Self::Error,
        Self::Unfinished,
        Self::NoCleanExit,
        Self::NoSecondSave,
        Self::NotSavedAfterExit,
    ];

    fn code(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Unfinished => "unfinished",
            Self::NoCleanExit => "no-clean-exit",
            Self::NoSecondSave => "no-second-save",
            Self::NotSavedAfterExit => "not-saved-after-exit",
        }
    }

    /// Earlier versions recognise a reason by this sentence, so it is part of the file's format.
    pub(super) fn sentence(self) -> &'static str {
        match self {
            Self::Error => "the save failed",
            Self::Unfinished => "the save did not finish; changes since the previous save are lost",
            Self::NoCleanExit => {
                "the program crashed or was killed, so --save-after-exit was skipped, and the saved state lacks the \
                 last changes"
            }
            Self::NoSecondSave => {
                "changes made during shutdown are lost, because no time was left for a second save; set a longer --grace"
            }
            Self::NotSavedAfterExit => {
                "the --save-after-exit hook did not save the program's last changes"
            }
        }
    }
}

// === impl Record ===

impl Record {
    fn parse(line: &str) -> Self {
        // A full disk may have had room only for the name of the file.
        let line = match line.trim() {
            "" => Reason::Unfinished.sentence(),
            line => line,
        };
        let (time, rest) = line.split_once(": ").unwrap_or_default();
        for reason in Reason::ALL {
            if let Some(sentence) = rest.strip_prefix(&format!("[{}] ", reason.code())) {
                let text = format!("{time}: {sentence}");
                return Self { reason, text };
            }
        }
        let reason = Reason::ALL
            .into_iter()
            .find(|reason| line.ends_with(reason.sentence()));
        Self {
            reason: reason.unwrap_or(Reason::Error),
            text: line.to_owned(),
        }
    }
}

// === impl SaveFailure ===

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
        let record = Record::parse(&String::from_utf8_lossy(&bytes));
        let text = &record.text;
        if record.reason == Reason::NoCleanExit {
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
        self.status.lock().record = Some(record);
    }

    /// Writes the file before a save, because a process that is killed during the save cannot write it.
    pub(super) fn begin_save(&self) {
        self.write(Reason::Unfinished, Reason::Unfinished.sentence());
    }

    pub(super) fn set(&self, reason: Reason) {
        let record = self.write(reason, reason.sentence());
        self.status.lock().record = Some(record);
    }

    pub(super) fn set_error(&self, error: &anyhow::Error) {
        let record = self.write(Reason::Error, &format!("{error:#}"));
        self.status.lock().record = Some(record);
    }

    /// Forgets the failure after a save that has succeeded.
    pub(super) fn clear(&self) {
        if let Some(path) = &self.path {
            // The save has just written to this directory, so only a missing file can make this fail.
            let _ = fs::remove_file(path);
        }
        *self.status.lock() = Status::default();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.status.lock().record.is_some()
    }

    /// Adds the failure to `ctl status`. Only an error of the save itself points to the hook.
    pub(super) fn describe(&self, facts: &mut Facts) {
        let Some(Record { reason, text }) = self.status.lock().record.clone() else {
            return;
        };
        let remedy = match reason {
            Reason::Error => "correct the save hook or --save-dir, then run `ctl state save`",
            _ => {
                "read in the previous log why the program or its container ended; the next save, such as \
                 `ctl state save`, clears this warning"
            }
        };
        let verb = match reason {
            Reason::NoCleanExit => "skipped",
            _ => "failed",
        };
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

    fn write(&self, reason: Reason, sentence: &str) -> Record {
        self.status.lock().is_open = true;
        let time = rfc3339(SystemTime::now());
        if let Some(path) = &self.path {
            let line = format!("{time}: [{}] {sentence}", reason.code());
            let is_in_file = write_line(path, &line).is_ok() || path.is_file();
            self.status.lock().is_in_file = is_in_file;
        }
        let text = format!("{time}: {sentence}");
        Record { reason, text }
    }
}

fn write_line(path: &Path, text: &str) -> io::Result<()> {
    // The reason may have the output of a hook, so other users must not read it.
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    writeln!(file, "{text}")
}

#[cfg(test)]
mod tests {
    use super::{Reason, Record};

    const TIME: &str = "2026-03-01T04:00:00Z";

    #[test]
    fn a_reason_is_recognised_by_its_code_or_else_by_its_sentence() {
        for reason in Reason::ALL {
            let (code, sentence) = (reason.code(), reason.sentence());
            let text = format!("{TIME}: {sentence}");
            let expected = Record { reason, text };
            assert_eq!(Record::parse(&expected.text), expected);
            let line = format!("{TIME}: [{code}] {sentence}\n");
            assert_eq!(Record::parse(&line), expected);
            let reworded = Record::parse(&format!("{TIME}: [{code}] other words"));
            assert_eq!(reworded.reason, reason);
        }
        assert_eq!(Record::parse("").reason, Reason::Unfinished);
    }

    #[test]
    fn the_output_of_a_hook_cannot_change_the_reason() {
        let line = format!("{TIME}: [error] {}", Reason::NoCleanExit.sentence());
        assert_eq!(Record::parse(&line).reason, Reason::Error);
    }
}
