//! Follows logs through rotation, and decides what to upload next.
//!
//! A file name does not identify a log: files are renamed, copied and emptied, compressed and deleted, and
//! their inode numbers are reused. Five invariants decide what is saved:
//!
//! 1. Only content permits skipping: bytes are left out only if their fingerprint equals that of saved bytes.
//! 2. The same file continues its log, unless it was rewritten (`observe`).
//! 3. A log that has lost its file has one successor at a time (`identity`). A copy of a live log waits (`copies`).
//! 4. In doubt, a file is saved from its first byte, and counted if it repeats a known log (`identify`, `repeats`).
//! 5. Every known file ends in a seal or a counted loss (`incidents`). Unsaved lines are in an open file
//!    (`descriptors`) and in memory (`buffer`).
//!
//! [`Tail::poll`] checks known files for changes, and [`Tail::scan`] searches for new ones. [`Tail::next`] returns the
//! part of a log to upload next (`schedule`), and [`Tail::finished`] records the outcome. A file is deleted or closed
//! only when its writers have left it (`rotation`, `remove`).
//!
//! Only a scan walks through all logs. Everything else finds its logs in sorted lists (`indexed`, `lists`, `lookup`).
//!
//! The time is an argument, and nothing here waits, so that a simulation can play any order of events.

mod buffer;
mod copies;
mod descriptors;
mod erased;
mod held;
mod identify;
mod identity;
mod ignored;
mod incidents;
mod indexed;
mod lists;
mod log;
mod lookup;
mod lookup_hash;
mod names;
mod neighbours;
pub(crate) mod numbered;
mod observe;
mod order;
mod owners;
mod recent;
mod remove;
mod repeats;
mod restart;
mod rotation;
mod scan;
mod scans;
mod schedule;
mod sequences;
mod slot;
mod space;
mod streams;
mod tickets;
mod unidentified;
mod volumes;
mod wiped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use timestamps::{MonotonicMs, WallMs, WallNs};

use crate::disk::{Disk, File, Inode, Stat};
use crate::generation::{Cause, Gap, Generation, Phase, UNCERTAIN_TIME};
use crate::journal::{self, Entry, Journal, JournalState};
use crate::period::Period;
use crate::save::{Outcome, Part};
use crate::store::Fencing;
use buffer::{BUFFER_BYTES, SAVED_BYTES_MAX, SAVED_RETENTION};
use copies::ROTATION_TIMEOUT;
pub use held::HeldFile;
pub(crate) use identity::{may_be_copy, may_take_over};
use ignored::Ignored;
pub use incidents::Incident;
use incidents::Incidents;
use indexed::{Indexed, List};
use log::{Event, Log, Proof, State, Trust};
use lookup::Key;
pub use names::unrotated_paths;
use neighbours::Neighbours;
use observe::{Observation, Seen};
use owners::Owners;
use recent::Recent;
use repeats::Repeats;
use scans::Scans;
use sequences::Sequences;
pub use slot::Slot;
use tickets::Tickets;
use unidentified::UnidentifiedFile;
use volumes::Volumes;

/// The name by which users of log-sidecar select the log lines of this module.
const LOG_TARGET: &str = "log_sidecar::tail";

/// A file that has not changed for this long is looked at less often.
const QUIET_AFTER: Duration = Duration::from_secs(30);
/// Time between two polls at a file that does not change. A line is in the buffer before it is 5 seconds old.
const QUIET_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// During a drain, a file that has not changed for this long counts as complete.
const STILL_AFTER: Duration = Duration::from_secs(1);
/// Delay before an upload is retried after its file changed during the read or could not be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay before the missing seal of a log that is to be deleted is looked up again.
const PROOF_DELAY: Duration = Duration::from_hours(1);

/// The settings that decide when lines are uploaded, logs are sealed and files are deleted.
#[derive(Clone, Copy, Debug)]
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
    policy: Policy,
    journal: Arc<Journal>,
    /// The logs by slot, in the order in which they were found.
    logs: Indexed<Slot, Log<D::File>>,
    next_slot: Slot,
    owners: Owners,
    /// Files that are not assigned to a log yet.
    unidentified_files: Indexed<Inode, UnidentifiedFile<D::File>>,
    /// Files that `ignore-older` skips.
    ignored: BTreeMap<Inode, Ignored>,
    repeats: Repeats,
    /// The lengths of all file names that logs and unidentified files have had.
    name_lengths: BTreeSet<usize>,
    neighbours: Neighbours,
    /// See [`Lag::grown_at`].
    grown_at: MonotonicMs,
    /// The last sequence number assigned in each stream.
    sequences: Sequences,
    /// The last sequence number of each stream that the journal knew at the start.
    recalled_sequences: Sequences,
    stores: BTreeMap<String, Fencing>,
    /// Files and directories that cannot be read, with the reason.
    unread: BTreeMap<PathBuf, String>,
    incidents: Incidents,
    tickets: Tickets,
    /// Whether any file waits for a descriptor.
    lacks_descriptors: bool,
    /// When the drain began, if one is in progress.
    draining: Option<MonotonicMs>,
    scans: Scans,
    volumes: Volumes,
}

// === impl Tail ===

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
            policy,
            journal,
            logs: Indexed::new(),
            next_slot: Slot::default(),
            owners: Owners::default(),
            unidentified_files: Indexed::new(),
            ignored: BTreeMap::new(),
            repeats: Repeats::default(),
            name_lengths: BTreeSet::new(),
            neighbours: Neighbours::default(),
            grown_at: MonotonicMs::ZERO,
            sequences: Sequences::new(recorded.sequences),
            recalled_sequences: Sequences::default(),
            stores: recorded.stores,
            unread: BTreeMap::new(),
            incidents: Incidents::new(recorded.lost),
            tickets: Tickets::default(),
            lacks_descriptors: false,
            draining: None,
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
        self.policy = policy;
        self.apply_changed_streams();
        self.outdate_lists();
        self.scans.request();
    }

    /// Writes the result of a store's test to the journal, from which the next process also detects a change of the
    /// store.
    pub fn note_store(&mut self, url: String, fencing: Fencing) {
        if self.stores.insert(url.clone(), fencing) != Some(fencing) {
            self.journal.write(&Entry::Store { url, fencing });
        }
    }

    /// Starts a drain: from now on, all lines are saved without delay, including incomplete lines that have
    /// stopped changing.
    pub fn drain(&mut self, now: Now) {
        if self.draining.is_none() {
            self.draining = Some(now.monotonic);
            self.outdate_lists();
        }
        self.scans.request();
    }

    /// Ends [`Tail::drain`].
    pub fn undrain(&mut self) {
        if self.draining.take().is_some() {
            self.outdate_lists();
        }
    }

    /// The disk that holds the log files.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Whether a scan for files should run soon.
    #[must_use]
    pub fn wants_scan(&mut self, now: Now) -> bool {
        self.update_lists(now);
        self.scans.is_requested() || self.logs.count(List::AwaitsSearch) > 0
    }

    /// Whether the content of any file is still unknown, although the file does not wait for a descriptor.
    #[must_use]
    pub fn is_unclear(&self) -> bool {
        let mut files = self.unidentified_files.values();
        self.logs
            .values()
            .any(|log| log.is_unseen() && log.ticket().is_none())
            || files.any(|file| file.stat.unclear && file.ticket.is_none())
    }

    /// Unsaved bytes that should be saved by now.
    #[must_use]
    pub fn overdue_bytes(&self, now: Now) -> u64 {
        let mut bytes = 0;
        for log in self.logs.values() {
            let since = log.due_since.unwrap_or(now.monotonic);
            if since + self.policy.age <= now.monotonic {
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

    /// Checks files for changes: recently changed files on each call, quiet files less often. Returns when the
    /// next check is due.
    pub fn poll(&mut self, now: Now) -> MonotonicMs {
        self.poll_due(now);
        self.plan_uploads(now);

        self.update_lists(now);
        let next_log = self.logs.earliest(List::Poll);
        let next_file = self.unidentified_files.earliest(List::Poll);
        next_log
            .into_iter()
            .chain(next_file)
            .min()
            .unwrap_or(MonotonicMs::NEVER)
    }

    fn poll_due(&mut self, now: Now) {
        self.open_waiting(now);
        for slot in self.logs.due(List::Poll, now.monotonic) {
            self.poll_file(slot, now);
            self.settle(slot, now);
        }
        self.check_unidentified(now);
        self.poll_unseen(now);
        self.abandon_pinned(now);
        self.free_full_volumes(now);
        self.neighbours.forget();
        self.update_lists(now);
    }

    /// Ends a poll or a scan by deciding which uploads must not wait for their usual time.
    fn plan_uploads(&mut self, now: Now) {
        for path in self.disk.take_still_open() {
            self.incidents
                .report(Incident::ClosedWithUnknownWriters, &path);
        }
        self.neighbours.forget();
        self.note_shortage(now);
        self.request_early_uploads(now);
    }

    /// Checks the files that were just found or are still being compared.
    fn poll_unseen(&mut self, now: Now) {
        self.update_lists(now);
        for slot in self.logs.all(List::Unseen) {
            self.poll_file(slot, now);
            self.settle(slot, now);
        }
    }

    /// Checks the file of a log for changes and updates the log's state.
    fn poll_file(&mut self, slot: Slot, now: Now) {
        let log = self.logs.get(&slot);
        // New lines would keep the file open after its upload.
        let is_read = |log: &Log<_>| log.is_uploading() && log.closing_rank().is_some();
        if self.lacks_descriptors && log.is_some_and(is_read) {
            return;
        }
        if log.is_some_and(|log| self.is_closed_and_unchanged(log)) {
            return self.note_poll(slot, now);
        }
        let may_be_copy = log.is_some_and(Log::may_reopen_as_copy);
        let Some(file) = self.reopen(slot, now) else {
            return;
        };

        self.update_lists(now);
        let budget_bytes = BUFFER_BYTES.saturating_sub(self.logs.sum(List::Buffered));
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let inode = log.generation.inode;
        self.volumes.check(inode, file.as_ref(), now.monotonic);
        let stat = file.stat().ok();
        if let (Some(stat), Some(followed)) = (&stat, log.state.followed_mut())
            && !followed.is_unchanged(stat)
            && self.volumes.was_full_since(inode, followed.polled_at)
        {
            // An append that fails for lack of space still changes the modification time.
            followed.has_vague_time = true;
        }
        let observation = match (&stat, log.state.followed()) {
            (Some(stat), Some(_)) if may_be_copy && stat.size > 0 => Observation::Replaced,
            (Some(stat), Some(followed)) if !stat.unclear => {
                log.observe(followed, &file, stat, budget_bytes, now.monotonic)
            }
            _ => Observation::Unclear,
        };
        let previously_seen = log.generation.seen;
        let is_newly_deleted =
            stat.is_some_and(|it| it.links == 0 && !it.unclear) && !log.state.is_searched();
        if is_newly_deleted {
            // Only a search shows whether rotation has replaced the file.
            self.scans.request();
            log.apply(Event::Unlinked, now.monotonic, self.scans.count());
        }
        let Some(followed) = log.state.followed_mut() else {
            return;
        };

        let stat = stat.unwrap_or_default();
        let polled_at = std::mem::replace(&mut followed.polled_at, now.monotonic);
        followed.stat.unclear = stat.unclear;
        match observation {
            Observation::Unclear => {}
            Observation::Unchanged => self.note_poll(slot, now),
            Observation::Comparing => followed.trust = Trust::Comparing,
            Observation::WrittenAgain => {
                followed.trust = Trust::WrittenAgain {
                    since: now.monotonic,
                };
                followed.stat = stat;
            }
            Observation::Shorter { since } => followed.trust = Trust::Shorter { since },
            Observation::Known(seen) => self.take_poll(slot, stat, *seen, polled_at, now),
            Observation::Replaced => self.replace(slot, file, stat, now),
        }
        let has_grown_deleted = stat.links == 0 && stat.size > previously_seen;
        if is_newly_deleted || has_grown_deleted {
            self.record_seen(slot);
        }
    }

    /// Writes to the journal how much of a lost file is unsaved, so that the loss is counted after a crash.
    fn record_seen(&mut self, slot: Slot) {
        let generation = self.logs.get(&slot).map(|log| &log.generation);
        if generation.is_some_and(|it| it.seen > it.saved) {
            self.write(slot);
        }
    }

    /// Records a check that found the file as it was, so that the next one can wait.
    fn note_poll(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };
        followed.polled_at = now.monotonic;

        let inode = log.generation.inode;
        if let Some(file) = followed.file() {
            self.volumes.check(inode, file.as_ref(), now.monotonic);
        }
        if log.is_unwritten && !self.volumes.was_full_since(inode, now.monotonic) {
            self.write(slot);
        }
    }

    /// Records a check that found the known content in the file, and perhaps new lines after it.
    fn take_poll(
        &mut self,
        slot: Slot,
        mut stat: Stat,
        seen: Seen,
        polled_at: MonotonicMs,
        now: Now,
    ) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };

        let previous_size = followed.stat.size;
        let is_first_poll = followed.trust == Trust::Unseen;
        let is_complete =
            log.generation.phase != Phase::Open || previous_size < log.generation.saved;
        followed.trust = Trust::Known;
        let is_compared = seen.compared.is_some();
        followed.has_vague_time = stat.has_padding || seen.has_changed;
        if let Some((content, modified_at)) = seen.compared {
            log.generation.content = Some(content);
            log.generation.modified_at = modified_at;
            // Bytes that were written while the file was read are compared next time.
            followed.has_vague_time |= modified_at != stat.modified_at;
            stat.modified_at = modified_at;
        } else if is_first_poll && let Some(file) = followed.file() {
            log.generation.resume_content(file.as_ref());
        }
        log.lookup_hash = seen.lookup_hash;
        if stat.size > previous_size && is_complete {
            // The new lines belong to a new log, which checks the file itself.
            followed.trust = Trust::Unseen;
            return self.succeed(slot, now);
        }

        followed.stat = stat;
        followed.edge = seen.edge;
        self.repeats.add_seen(seen.signature);
        self.repeats.add_seen(seen.edge);
        if stat.size > previous_size {
            log.grown_at = now.monotonic;
            if log.upload.unfinished == previous_size {
                // The time in which a line waited for its end is no delay of the upload.
                log.due_since = None;
            }
            // The file may have grown just after the previous check, so the age of the new lines counts from
            // then.
            // Lines that a first poll finds are due at once at most, and are not overdue yet.
            let earliest = if is_first_poll {
                now.monotonic - self.policy.age
            } else {
                MonotonicMs::ZERO
            };
            log.due_since.get_or_insert(polled_at.max(earliest));
            // A file that was empty may have been filled, copied and emptied since.
            log.upload.awaits_search |= previous_size == 0 && !is_first_poll;
        }
        log.generation.seen = log.generation.seen.max(stat.size);
        if let Some(added) = seen.added {
            log.remember(added);
        }
        // After a restart, the file is found again by its beginning.
        let has_longer_signature = log.generation.signature.end < seen.signature.end;
        if has_longer_signature {
            log.generation.signature = seen.signature;
        }
        // An entry for each failed append would use up the space that the journal has reserved on a full volume.
        log.is_unwritten |= is_compared;
        let is_full = self
            .volumes
            .was_full_since(log.generation.inode, now.monotonic);
        if has_longer_signature || log.is_unwritten && !is_full {
            self.write(slot);
        }
    }

    /// Begins a new log in a file whose content was replaced, unless the new content may be a copy of another log.
    /// The unsaved rest of the old log may be in memory or in a copy.
    fn replace(&mut self, slot: Slot, file: Arc<D::File>, stat: Stat, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };

        let is_wiped = wiped::is_wiped(file.as_ref(), &stat, log.end());
        let found = log.as_found(stat);
        let was_rotated = log.is_rotated();
        log.apply(Event::Replaced, now.monotonic, self.scans.count());
        self.disown(slot);
        self.record_seen(slot);
        self.scans.request();
        if self.owners.is_owned(stat.inode) {
            return;
        }

        if is_wiped {
            self.add_wiped(found, file, now);
        } else if was_rotated || self.has_name_of_copy(&found, now) {
            // `cp app.log app.log.1` writes each copy into the file of the one before.
            self.add_overwritten(found, file, now);
        } else {
            self.begin(found, file, None, now);
        }
    }

    /// Ends a log that can receive no further lines, and forgets or deletes it once it is sealed.
    fn settle(&mut self, slot: Slot, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        // Only the bytes in memory can identify a shorter copy of a file that was truncated.
        let is_truncated = matches!(log.state, State::Replaced(_));
        let is_expired = |recent: &Recent| recent.saved_at + SAVED_RETENTION <= now.monotonic;
        if !is_truncated && log.recent.as_deref().is_some_and(is_expired) {
            log.forget_saved(0);
        }

        if log.is_busy() || log.unsaved() > 0 || log.is_unseen() {
            log.wait_for_search(self.scans.count());
            return;
        }

        if !matches!(log.state, State::Followed(_)) {
            self.update_lists(now);
        }
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let generation = &log.generation;
        let is_idle = log.grown_at + self.policy.idle <= now.monotonic && generation.objects > 0;
        match (&log.state, generation.phase) {
            (_, Phase::Ending) | (State::Excluded, _) => {}
            (State::Succeeded, Phase::Open) => self.end(slot),
            (State::Succeeded, Phase::Sealed) if self.has_predecessor(generation) => {}
            (State::Succeeded, Phase::Sealed) => self.forget(slot),
            (State::Followed(_), Phase::Open) if is_idle => self.end(slot),
            (State::Followed(_), Phase::Open | Phase::Sealed) => {
                self.remove(slot, now);
                self.close_if_rotated(slot, now);
            }
            (State::Missing(ended) | State::Deleted(_, ended) | State::Replaced(ended), phase) => {
                let is_over = self.is_over(slot, log, now);
                // A drain cannot wait, so one complete search for a copy is enough, unless a loss would be recorded.
                let was_searched = self.scans.has_searched_since(ended.scans)
                    && (!log.has_unrecorded_loss() || self.has_no_copy(slot, log));
                // Without birth times, a restart must compare the log's own file, which may outlast a search.
                let own_file = self.unidentified_files.get(&generation.inode);
                let is_compared = own_file.is_some_and(|file| file.unsaved() > 0);
                let is_hurried = self.draining.is_some()
                    && was_searched
                    && !is_compared
                    && !log.only_marks_saved();
                let cause = ended.cause;
                let missing_bytes = generation.seen.saturating_sub(generation.saved);
                if !(is_over || phase == Phase::Open && is_hurried) {
                    return;
                }
                // A log without objects would be forgotten at its end, and its file closed.
                let would_close = phase == Phase::Sealed || generation.objects == 0;
                if would_close && self.must_hold(log, false, now) {
                    return;
                }
                if let Some(log) = self.logs.get_mut(&slot)
                    && std::mem::take(&mut log.is_unwatched)
                {
                    let path = log.generation.path.clone();
                    self.incidents.report_of(
                        Incident::DeletedWhileClosed,
                        log.generation.inode,
                        &path,
                    );
                }
                if phase == Phase::Sealed {
                    self.forget(slot);
                } else {
                    self.lose(slot, cause, missing_bytes);
                    self.end(slot);
                }
            }
        }
    }

    /// Whether the search for a file that continues this log can stop.
    fn is_over(&self, slot: Slot, log: &Log<D::File>, now: Now) -> bool {
        self.is_quiet_for_long(log, now)
            && self.has_no_copy(slot, log)
            && !self.has_predecessor(&log.generation)
    }

    /// Whether a whole search has found no file in which this log may continue.
    fn has_no_copy(&self, slot: Slot, log: &Log<D::File>) -> bool {
        let Some(ended) = log.state.ended() else {
            return false;
        };
        let generation = &log.generation;
        // A file that is still decompressed or compared may turn out to be a copy.
        let may_continue = |key| self.unidentified_with(&key).next().is_some();
        self.scans.since(ended.scans) >= 2
            && !may_continue(Key::CopyOf(slot))
            && !may_continue(Key::Unsaved(log.stream()))
            && !may_continue(Key::Path(&generation.path))
    }

    /// Whether the log before this one in the same file is still known. After a restart, only its successor shows that
    /// it has ended, so that one must not be forgotten first.
    fn has_predecessor(&self, generation: &Generation) -> bool {
        let key = Key::first_file(generation);
        self.logs_with(&key)
            .any(|other| Some(&other.generation.id) == generation.follows.as_deref())
    }

    /// Whether a log has lost its file long ago, and that file has not grown since.
    fn is_quiet_for_long(&self, log: &Log<D::File>, now: Now) -> bool {
        let since = log.state.ended().map_or(now.monotonic, |ended| ended.since);
        log.grown_at.max(since) + self.policy.age.clamp(ROTATION_TIMEOUT, QUIET_AFTER)
            <= now.monotonic
    }

    /// Records the outcome of an upload that [`Tail::next`] returned.
    pub fn finished(&mut self, slot: Slot, outcome: Outcome, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let begun_at = log.upload.running.take().unwrap_or(now.monotonic);
        match outcome {
            Outcome::Saved(generation) => self.saved(slot, *generation, begun_at, now),
            Outcome::Nothing => log.upload.unfinished = log.upload.tried,
            Outcome::PeriodEnded(period) => self.succeed_in(slot, period, 0, now),
            Outcome::Changed => log.upload.retry_at = now.monotonic + RETRY_DELAY,
            Outcome::Rewritten => {
                log.mark_unverified();
                log.upload.retry_at = now.monotonic + RETRY_DELAY;
            }
            // The object may still arrive, and the journal knows about it.
            Outcome::Stopped => return,
            Outcome::Incomplete => log.proof = Proof::Incomplete,
            Outcome::Lost if log.proof == Proof::Wanted => {
                log.proof = Proof::Unchecked;
                log.upload.retry_at = now.monotonic + PROOF_DELAY;
                let path = log.generation.path.display();
                tracing::error!(target: LOG_TARGET, %path, "keeping a log that should be deleted: its objects are missing in the store");
            }
            Outcome::Lost => {
                log.generation.intent = None;
                self.compare_copies_again(slot, now);
                self.write(slot);
            }
            Outcome::Conflict => {
                // The store has a different object under this key, so the upload can never arrive.
                log.generation.intent = None;
                // Without a time of birth, a new log may get the same key as a file on another machine. Only a
                // conflict after the first object is reported.
                if log.generation.objects > 0 {
                    let path = log.generation.path.clone();
                    self.incidents.report(Incident::Conflict, &path);
                }
                self.succeed(slot, now);
            }
            Outcome::Unreadable => {
                log.generation.intent = None;
                let Generation { inode, saved, .. } = log.generation;
                let path = log.generation.path.clone();
                self.report_unverified(inode, saved, &path);
                // The store cannot tell which rounds are used, so the time gives an unused one.
                let round_min =
                    u32::try_from(now.wall.since(WallMs::ZERO).as_secs()).unwrap_or_default();
                self.succeed_in(slot, Period::at(now.wall), round_min, now);
            }
        }

        // The configuration may have changed during the upload.
        self.leave_if_excluded(slot, now);
        if self.logs.get(&slot).is_some_and(|log| log.is_unwritten) {
            self.write(slot);
        }
        if self.journal.is_long() {
            let generations = self.logs.values().map(|log| &log.generation);
            let entries = journal::entries(generations, &self.stores, self.incidents.lost_bytes());
            self.journal.compact(entries);
        }
        self.open_waiting(now);
    }

    /// Records that a part of a log is in the store.
    fn saved(&mut self, slot: Slot, saved: Generation, begun_at: MonotonicMs, now: Now) {
        self.update_lists(now);
        let buffered_bytes = self.logs.sum(List::Buffered);
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let other_bytes = buffered_bytes - log.memory_bytes();
        if log.proof == Proof::Wanted {
            log.proof = Proof::Found;
        }

        let previous_end = log.generation.saved;
        // The name of the file and other facts may have changed during the upload.
        let current = &mut log.generation;
        let generation = Generation {
            inode: current.inode,
            path: std::mem::take(&mut current.path),
            seen: current.seen.max(saved.seen),
            gaps: std::mem::take(&mut current.gaps),
            ..saved
        };
        let is_uncertain = generation.modified_at == UNCERTAIN_TIME;
        self.repeats.add_saved(&generation);
        log.generation = generation;
        if let Some(followed) = log.state.followed() {
            let was_full = self.volumes.was_full_since(log.generation.inode, begun_at);
            if followed.has_vague_time {
                log.generation.modified_at = WallNs::ZERO;
            } else if was_full && !is_uncertain && followed.trust == Trust::Known {
                // After a restart, an append that failed during the upload must not look like a rewrite.
                log.generation.modified_at = followed.stat.modified_at;
            }
        }

        if is_uncertain {
            // The bytes in memory may belong to other content than the saved one.
            log.recent = None;
            log.mark_unverified();
        } else if log.generation.saved > previous_end {
            log.note_saved(now.monotonic);
        }

        // Saved bytes are kept only while there is room for those that are not saved. Beside other logs, the last
        // object is enough.
        if other_bytes > BUFFER_BYTES / 16 {
            log.forget_saved(log.generation.saved.saturating_sub(previous_end));
        }
        log.forget_saved(SAVED_BYTES_MAX);
        if other_bytes + log.memory_bytes() > BUFFER_BYTES / 2 {
            log.forget_saved(0);
        }

        log.due_since = (log.unsaved() > 0).then_some(begun_at);
        log.wait_for_search(self.scans.count());
        self.write(slot);
    }

    /// Begins a new log for the lines that the file gets from here on. If nothing was saved of the old one,
    /// the new one takes its place.
    fn succeed(&mut self, slot: Slot, now: Now) {
        self.succeed_in(slot, Period::at(now.wall), 0, now);
    }

    /// Begins a new log as [`Tail::succeed`] does, in the directory of this day or hour.
    fn succeed_in(&mut self, slot: Slot, period: Period, round_min: u32, now: Now) {
        let Some(old_log) = self.logs.get_mut(&slot) else {
            return;
        };
        let saved_end = old_log.generation.saved;
        // If a copy was shorter than the saved content, everything behind its end is new.
        let from = match old_log.state.followed() {
            Some(followed) => saved_end.min(followed.stat.size),
            None => saved_end,
        };
        let mut new_generation = old_log.generation.successor(from);
        if from < saved_end {
            new_generation.seen = from;
            new_generation.content = old_log.content_at(from);
        }
        if old_log.generation.objects == 0 {
            new_generation.gaps = std::mem::take(&mut old_log.generation.gaps);
        }

        let new_destination = old_log.new_destination.clone();
        // Another pod may still add to the log in the old directory, so this process writes no seal there.
        // After an unreadable object, which sets `round_min`, the totals for a seal are unknown.
        let leaves_unsealed = (new_destination.is_some() || round_min > 0) && old_log.is_open();
        if let Some(destination) = new_destination {
            new_generation.stream = destination.stream;
            new_generation.place = destination.dir;
        }

        let recent = old_log.recent.take();
        let due_since = old_log.due_since;
        let grown_at = old_log.grown_at;
        let lookup_hash = old_log.lookup_hash;
        let is_unwatched = std::mem::take(&mut old_log.is_unwatched);
        let state = old_log.state.hand_over();
        new_generation.id.round = self.next_round(&new_generation, now).max(round_min);
        new_generation.day = period.day;
        new_generation.hour = period.hour;
        let inode = new_generation.inode;

        let successor = self.add(new_generation, state, now);
        if let Some(log) = self.logs.get_mut(&successor) {
            log.recent = recent;
            log.due_since = due_since;
            log.grown_at = grown_at;
            log.lookup_hash = lookup_hash;
            log.is_unwatched = is_unwatched;
            log.wait_for_search(self.scans.count());
        }

        self.owners.pass_on(inode, slot, successor);
        let copies = self
            .unidentified_files
            .with_hash(Key::CopyOf(slot).hashed());
        for copy in copies.collect::<Vec<_>>() {
            if let Some(unidentified) = self.unidentified_files.get_mut(&copy)
                && let Some((original, _)) = &mut unidentified.copy_of
                && *original == slot
            {
                *original = successor;
            }
        }
        self.write(successor);
        if leaves_unsealed {
            self.forget(slot);
        } else {
            self.end(slot);
        }
    }

    /// Records that some bytes of a log are lost and can never be saved.
    fn lose(&mut self, slot: Slot, cause: Cause, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };

        log.generation.gaps.push(Gap { cause, bytes });
        let path = log.generation.path.clone();
        self.incidents
            .count_loss(&self.journal, log.generation.inode, &path, cause, bytes);
        self.write(slot);
    }

    /// Ends a log. The log is sealed next, or forgotten if it has no objects, gaps or pending upload.
    fn end(&mut self, slot: Slot) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let generation = &mut log.generation;
        if generation.objects == 0 && generation.gaps.is_empty() && generation.intent.is_none() {
            self.forget(slot);
        } else if generation.phase == Phase::Open && generation.intent.is_none() {
            generation.phase = Phase::Ending;
            self.write(slot);
        }
    }

    fn forget(&mut self, slot: Slot) {
        self.report_unknown_writers(slot);
        self.disown(slot);
        let Some(log) = self.logs.remove(&slot) else {
            return;
        };
        let dir = log.generation.dir();
        self.journal.write(&Entry::Forgotten(dir));
    }

    /// Removes the record that the log owns its file.
    fn disown(&mut self, slot: Slot) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        self.owners.release(log.generation.inode, slot);
    }

    /// Writes the state of a log to the journal. During an upload, the journal has a newer state than this one,
    /// so the write is postponed until the upload ends.
    fn write(&mut self, slot: Slot) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        log.is_unwritten = log.is_uploading();
        if !log.is_unwritten {
            let generation = Box::new(log.generation.clone());
            self.journal.write(&Entry::Generation(generation));
        }
    }

    fn add(&mut self, generation: Generation, state: State<D::File>, now: Now) -> Slot {
        let slot = self.next_slot;
        self.next_slot = slot.next();
        let log = Log::new(generation, state, now.monotonic);
        self.logs.insert(slot, log);
        slot
    }

    /// Returns a round number above those of all known logs in the same file and stream.
    fn next_round(&mut self, new: &Generation, now: Now) -> u32 {
        self.update_lists(now);
        let key = Key::first_file(new);
        self.logs_with(&key)
            .map(|log| log.generation.id.round + 1)
            .max()
            .unwrap_or(0)
    }

    /// How long a file must stay unchanged before it counts as complete.
    fn quiet_timeout(&self) -> Duration {
        match self.draining {
            Some(_) => self.policy.age.min(STILL_AFTER),
            None => self.policy.age,
        }
    }
}

impl Generation {
    /// Rereads the last bytes of the saved content, which the journal does not keep, so that the digest can be
    /// extended.
    fn resume_content(&mut self, file: &impl File) {
        let Some(content) = self.content.as_mut().filter(|it| !it.is_resumed()) else {
            return;
        };
        let length = usize::try_from(content.end - content.resumes_at()).unwrap_or_default();
        let mut rest = vec![0; length];
        if file.read_at(&mut rest, content.resumes_at()).ok() == Some(length) {
            content.resume(&rest);
        }
    }
}

/// Returns when to check a file that last changed at `since`.
fn next_poll(since: MonotonicMs, polled_at: MonotonicMs, now: Now) -> MonotonicMs {
    if now.monotonic < since + QUIET_AFTER {
        MonotonicMs::ZERO
    } else {
        polled_at + QUIET_POLL_INTERVAL
    }
}

#[cfg(test)]
mod tests;
