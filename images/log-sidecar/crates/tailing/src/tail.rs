//! Follows logs through rotation, and decides what to upload next.
//!
//! A file name does not identify a log: files are renamed, copied and emptied, compressed and deleted, and
//! their inode numbers are reused. Five invariants decide what is saved:
//!
//! 1. Only content permits skipping: bytes of another file count as saved only if they were compared with the log.
//! 2. The same file continues its log, unless it was rewritten (`observe`).
//! 3. A log that has lost its file has one successor at a time, and a copy of a live log waits (`identify`).
//! 4. In doubt, a file is saved from its first byte, and counted if it repeats a known log (`identify`).
//! 5. Lines that were seen are saved or counted as lost (`incidents`). Until then they are in an open file
//!    (`retention`), and in memory as far as there is room (`buffer`).
//!
//! Decisions are types that only read, and [`Tail`] applies what they return:
//!
//! | Question | Decided in | Applied in |
//! | --- | --- | --- |
//! | How has the file of a log changed? | `observe` | `poll` |
//! | Which log does a file belong to? | `identify` | `scan`, `assign` |
//! | Which upload is due? | `schedule` | `uploads` |
//! | May a file be closed, forgotten or deleted? | `retention` | `release`, `remove` |
//!
//! `inventory` owns the logs, and journals their changes. A scan walks through all of them, while checks and uploads use its sorted lists.
//! The time is an argument, and nothing here waits, so that a simulation can play any order of events.

mod assign;
mod buffer;
mod descriptors;
mod held;
mod identify;
mod ignored;
mod incidents;
mod indexed;
mod inventory;
mod listing;
mod lists;
mod log;
mod lookup;
mod lookup_hash;
mod names;
mod neighbours;
mod observe;
mod order;
mod owners;
mod poll;
mod recent;
mod record;
mod release;
mod remove;
mod repeats;
mod restart;
mod retention;
mod rotation;
mod scan;
mod scans;
mod schedule;
mod sequences;
mod slot;
mod streams;
mod tickets;
mod unidentified;
mod uploads;
mod volumes;
mod wiped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use timestamps::{MonotonicMs, WallMs};

use crate::disk::{Disk, Inode};
use crate::generation::Cause;
use crate::journal::{Journal, JournalState};
use crate::save::Part;
use crate::store::Fencing;
pub use held::HeldFile;
use identify::Identifier;
pub(crate) use identify::{may_be_copy, may_take_over, numbered};
use ignored::Ignored;
pub use incidents::Incident;
use incidents::Incidents;
use indexed::List;
use inventory::Inventory;
pub(crate) use names::has_spelled_timestamp;
pub use names::unrotated_paths;
use neighbours::Neighbours;
use repeats::Repeats;
use retention::Retention;
use scans::Scans;
use sequences::Sequences;
pub use slot::Slot;
use tickets::Tickets;
use volumes::Volumes;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail";

/// A file that has not changed for this long is checked less often.
const QUIET_AFTER: Duration = Duration::from_secs(30);
/// During a drain, a file that has not changed for this long counts as complete.
const STILL_AFTER: Duration = Duration::from_secs(1);
/// How long after the last write to a copy its original may be emptied or deleted.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings that decide when lines are uploaded, logs are sealed and files are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// An object is uploaded as soon as a log has this many unsaved bytes.
    pub raw: u64,
    /// An object is uploaded as soon as the oldest unsaved line is this old.
    pub age: Duration,
    /// A log that has not grown for this long is sealed, with its incomplete last line.
    pub idle: Duration,
    /// Whether each day has generations of its own.
    pub daily: bool,
    /// Age from which a file that continues no known log is not saved.
    pub ignore_older: Option<Duration>,
    /// Age at which a rotated file is deleted, if all of it is saved.
    pub delete_after: Option<Duration>,
    /// Limit on the unsaved bytes of deleted files, which use disk space only because this process has them
    /// open.
    pub pinned_max: Option<u64>,
    /// Whether lines are uploaded before `raw` or `age` is reached, if they would overflow the buffer.
    pub uploads_early: bool,
    /// When a last line without a line end is uploaded as it is.
    pub partial_line: PartialLine,
}

/// When a last line without a line end is uploaded as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartialLine {
    /// After [`Policy::age`] of silence, so that the line is not lost with its node.
    AfterAge,
    /// At a drain or rotation, or after [`Policy::idle`] of silence. Query engines read each object alone, and an
    /// application that writes through a buffer sends the rest of the line with its next lines, however late.
    AtEndOfLog,
    /// Only after [`Policy::idle`] of silence, because redaction cannot recognise half a secret.
    AfterIdle,
}

/// The current time, by two clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Uploads and checks are scheduled by this clock.
    pub monotonic: MonotonicMs,
    /// The time that files and objects carry. This clock may be wrong or jump.
    pub wall: WallMs,
}

/// A part of a log that is to be saved.
pub struct Job<F> {
    /// Identifies the log, for [`Tail::finished`].
    pub slot: Slot,
    /// The source and the byte range to upload.
    pub part: Part<F>,
}

/// How far the uploads are behind the log files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of files that are followed.
    pub files: usize,
    /// Number of files that `ignore-older` skips.
    pub ignored_files: usize,
    /// Number of files that must be read, and wait for a free descriptor.
    pub waiting_files: usize,
    /// Bytes that the store has not acknowledged.
    pub unsaved_bytes: u64,
    /// Unsaved bytes of incomplete lines, whose upload waits for the line end.
    pub unfinished_bytes: u64,
    /// How long the upload of the oldest unsaved bytes has been overdue.
    pub overdue: Duration,
    /// Size of all deleted files that are open here, saved or not.
    pub deleted_bytes: u64,
    /// Unsaved bytes of deleted files.
    pub pinned_bytes: u64,
    /// Size of deleted files that are saved, and stay open because a program may still write to them.
    pub held_bytes: u64,
    /// Number of logs that have lost lines, and whose record of that loss is not in the store yet.
    pub unrecorded_losses: u64,
    /// The last time at which any file was seen to have grown.
    pub grown_at: MonotonicMs,
    /// Whether the last search could not yet determine whether a rotated copy has further lines of a log.
    pub is_search_incomplete: bool,
    /// Whether a drain is in progress, during which all lines are saved without delay.
    pub draining: bool,
}

/// Follows all configured logs and schedules their uploads.
pub struct Tail<D: Disk> {
    disk: D,
    known: Inventory<D::File>,
    /// Files that `ignore-older` skips.
    ignored: BTreeMap<Inode, Ignored>,
    repeats: Repeats,
    neighbours: Neighbours,
    /// The last sequence number assigned in each stream.
    sequences: Sequences,
    /// The last sequence number of each stream that the journal knew at the start.
    recalled_sequences: Sequences,
    stores: BTreeMap<String, Fencing>,
    /// Files and directories that cannot be read, with the reason.
    unread: BTreeMap<PathBuf, String>,
    /// Compressed files that cannot be read either, but have only lines of the log beside them.
    unfinished_archives: BTreeSet<PathBuf>,
    incidents: Incidents,
    tickets: Tickets,
    scans: Scans,
    volumes: Volumes,
}

impl<D: Disk> Tail<D> {
    /// Resumes the logs that the journal has recorded. Their files are found by the first [`Tail::scan`].
    #[must_use]
    pub fn new(
        disk: D,
        policy: Policy,
        journal: Arc<Journal>,
        recorded: JournalState,
        now: Now,
    ) -> Self {
        let mut tail = Self {
            disk,
            known: Inventory::new(policy, journal),
            ignored: BTreeMap::new(),
            repeats: Repeats::default(),

            neighbours: Neighbours::default(),

            sequences: Sequences::new(recorded.sequences),
            recalled_sequences: Sequences::default(),
            stores: recorded.stores,
            unread: BTreeMap::new(),
            unfinished_archives: BTreeSet::new(),
            incidents: Incidents::new(recorded.lost),
            tickets: Tickets::default(),

            scans: Scans::new(),
            volumes: Volumes::default(),
        };
        tail.recall(recorded.generations.into_values().collect(), now);
        tail.recalled_sequences = tail.sequences.clone();
        tail
    }

    /// Applies a new configuration. Logs that are already followed keep their state.
    pub fn reconfigure(&mut self, disk: D, policy: Policy) {
        self.disk = disk;
        self.known.reschedule(|it| it.policy = policy);
        self.apply_changed_streams();
        self.scans.request();
    }

    /// Writes the result of a store's test to the journal, from which the next process also detects a change of the
    /// store.
    pub fn note_store(&mut self, url: String, fencing: Fencing) {
        if self.stores.insert(url.clone(), fencing) != Some(fencing) {
            self.known.record_store(url, fencing);
        }
    }

    /// Starts a drain: from now on, all lines are saved without delay, including incomplete lines that have
    /// stopped changing.
    pub fn drain(&mut self, now: Now) {
        self.known
            .reschedule(|it| it.draining = it.draining.or(Some(now.monotonic)));
        self.scans.request();
    }

    /// Ends [`Tail::drain`].
    pub fn undrain(&mut self) {
        self.known.reschedule(|it| it.draining = None);
    }

    /// The disk that holds the log files.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Whether a scan for files should run soon.
    #[must_use]
    pub fn wants_scan(&mut self, now: Now) -> bool {
        self.known.view(now).logs.count(List::AwaitsSearch) > 0 || self.scans.is_requested()
    }

    /// Whether the content of any file is still unknown, although the file does not wait for a descriptor.
    #[must_use]
    pub fn is_unclear(&self) -> bool {
        let mut files = self.known.unidentified.values();
        self.known
            .logs
            .values()
            .any(|log| log.is_unseen() && log.ticket().is_none())
            || files.any(|file| file.stat.unclear && file.ticket.is_none())
    }

    /// Returns how far the uploads are behind the log files.
    #[must_use]
    pub fn lag(&mut self, now: Now) -> Lag {
        Lag {
            ignored_files: self.ignored.len(),
            is_search_incomplete: self.scans.is_incomplete(),
            ..self.known.view(now).lag(now)
        }
    }

    /// Unsaved bytes that should be saved by now.
    #[must_use]
    pub fn overdue_bytes(&self, now: Now) -> u64 {
        let mut bytes = 0;
        for log in self.known.logs.values() {
            let since = log.due_since.unwrap_or(now.monotonic);
            if since + self.policy().age <= now.monotonic {
                bytes += log.unsaved();
            }
        }
        bytes
    }

    /// Files and directories that cannot be read, with the reason.
    #[must_use]
    pub fn unread(&self) -> &BTreeMap<PathBuf, String> {
        &self.unread
    }

    /// Number of bytes known to be lost for this cause.
    #[must_use]
    pub fn lost(&self, cause: Cause) -> u64 {
        self.incidents
            .lost_bytes()
            .get(&cause)
            .copied()
            .unwrap_or_default()
    }

    /// How often each incident has happened since the start.
    #[must_use]
    pub fn incidents(&self) -> &BTreeMap<Incident, u64> {
        self.incidents.counts()
    }

    /// Counts a file that is saved from `offset`, although the store may have these lines. Each case counts once.
    pub fn report_unverified(&mut self, inode: Inode, offset: u64, path: &Path) {
        self.incidents.report_unverified(inode, offset, path);
    }

    /// The file of each incident, and of each loss of known size, for the judge of the simulation.
    #[cfg(test)]
    pub(crate) fn reported(&self) -> &[(Option<Incident>, Inode)] {
        self.incidents.reported()
    }

    fn policy(&self) -> &Policy {
        &self.known.schedule().policy
    }

    fn identifier(&mut self, now: Now) -> Identifier<'_, D> {
        Identifier {
            known: self.known.view(now),
            disk: &self.disk,
            scans: &self.scans,
            incidents: &self.incidents,
            now,
        }
    }

    fn retention(&self, now: Now) -> Retention<'_> {
        Retention::new(self.known.schedule(), now)
    }
}

#[cfg(test)]
mod tests;
