//! Judges whether a program may still write to a file.
//!
//! | the file | is left if |
//! | --- | --- |
//! | looks rotated | its last writer has closed it |
//! | was closed before a restart | it has been quiet for [`Retention::writer_timeout`]: a program may have opened it again |
//! | is compressed | no program is known to have it open |
//! | was renamed, and its old name has later lines | no program is known to have it open |
//! | as before, but seems to be open | it has been quiet for [`Retention::writer_timeout`]: the program may only read |
//! | is open for writing | never |
//!
//! Most of these facts are not conclusive, so a deleted file without a successor stays open for late lines; see
//! [`Retention::must_hold`].

use std::time::Duration;

use timestamps::MonotonicMs;

use super::Retention;
use crate::disk::{File, Stat, Writers};
use crate::generation::Phase;
use crate::tail::log::{Log, Proof, Rotation, State};

/// Shortest time for which a quiet file is kept if it is not known whether a program will write to it again.
const WRITER_TIMEOUT: Duration = Duration::from_hours(24);
/// How long a file that another program has deleted stays open although its writers seem to have closed it. A day
/// would fill the disk of a machine on which logs come and go.
const CLOSED_TIMEOUT: Duration = Duration::from_mins(10);

impl Retention<'_> {
    /// Whether no more lines are expected in the open file of a log: it was rotated and left, or is sealed and has been
    /// quiet for long.
    pub(super) fn needs_no_descriptor(&self, log: &Log<impl File>) -> bool {
        let State::Followed(followed) = &log.state else {
            return false;
        };
        if log.rotation == Rotation::Superseded || followed.stat.is_compressed {
            return self.is_left_by_writers(log);
        }
        log.generation.phase == Phase::Sealed
            && self.is_long_quiet(&followed.stat)
            && !log.seems_open_elsewhere()
    }

    /// Whether the evidence shows that no program will write to the file of this log again.
    pub(super) fn is_left_by_writers(&self, log: &Log<impl File>) -> bool {
        let Some(followed) = log.state.followed() else {
            return true;
        };
        let is_superseded = log.rotation == Rotation::Superseded;
        let stat = &followed.stat;
        let is_long_quiet = self.is_long_quiet(stat);
        let was_closed_earlier = log.generation.closed_at == Some(stat.modified_at);
        match log.writers() {
            Writers::Gone | Writers::Closed => true,
            Writers::Unknown => {
                is_superseded || stat.is_compressed || was_closed_earlier && is_long_quiet
            }
            Writers::Likely => is_superseded && is_long_quiet,
            Writers::Present => false,
        }
    }

    /// Whether a file that has no name any longer must stay open, because its writer may add lines. `since` is
    /// when the file last grew or lost its name.
    pub(super) fn may_get_lines(&self, writers: Writers, stat: &Stat, since: MonotonicMs) -> bool {
        match writers {
            Writers::Gone => false,
            Writers::Closed => self.now.monotonic < since + CLOSED_TIMEOUT,
            Writers::Unknown => !self.is_long_quiet(stat),
            Writers::Likely => self.now.monotonic < since + self.writer_timeout(),
            Writers::Present => true,
        }
    }

    /// Whether the deleted file of this log must stay open. `has_copy` means that rotation has left a copy of it.
    pub(super) fn must_hold(&self, log: &Log<impl File>, has_copy: bool) -> bool {
        let State::Deleted(followed, ended) = &log.state else {
            return false;
        };
        let writers = log.writers();
        // If `delete-after` has taken a live log for a rotated one, the later lines of that log are still saved.
        let is_own_deletion = log.proof == Proof::Found;
        let has_successor = log.rotation == Rotation::Superseded
            || !is_own_deletion && (log.rotation != Rotation::None || log.is_rotated());
        let has_moved_on = match writers {
            Writers::Gone => true,
            Writers::Closed => has_successor || has_copy,
            Writers::Unknown => has_successor,
            Writers::Likely | Writers::Present => false,
        };
        if has_moved_on {
            return false;
        }

        let since = ended.since.max(log.grown_at);
        if is_own_deletion && self.now.monotonic < since + self.writer_timeout() {
            return true;
        }
        self.may_get_lines(writers, &followed.stat, since)
    }

    /// How long a quiet file is kept for a writer that may exist.
    fn writer_timeout(&self) -> Duration {
        self.schedule.policy.idle.max(WRITER_TIMEOUT)
    }

    fn is_long_quiet(&self, stat: &Stat) -> bool {
        stat.modified_at.convert() + self.writer_timeout() <= self.now.wall
    }
}

impl<F: File> Log<F> {
    /// Whether programs have the log's file open.
    pub(in crate::tail) fn writers(&self) -> Writers {
        let Some(followed) = self.state.followed() else {
            return Writers::Gone;
        };
        // A program like gzip gives an archive the time of its original when it has finished.
        let is_finished_archive = followed.stat.is_compressed && followed.stat.has_kept_time();
        match followed.file().map_or_default(|file| file.writers()) {
            Writers::Unknown | Writers::Closed if is_finished_archive => Writers::Gone,
            writers => writers,
        }
    }

    pub(super) fn seems_open_elsewhere(&self) -> bool {
        matches!(self.writers(), Writers::Present | Writers::Likely)
    }
}
