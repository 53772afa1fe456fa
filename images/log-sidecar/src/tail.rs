//! Follows logs through rotation, and says what is to be saved next.
//!
//! Names say little: files are renamed, copied and emptied, packed and deleted, and their numbers are
//! given again. So a log is its content, and not the name or the number of a file. Each log (`log.rs`) is in one
//! state, which looks at its file and searches for files change:
//!
//! - [`Tail::look`] looks at known files (`observe`, `log`),
//! - [`Tail::scan`] searches for files, and decides which log a new one belongs to (`scan`,
//!   `strangers`, `identity`),
//! - [`Tail::next`] gives the part of a log that is to be uploaded next (`schedule`), and
//!   [`Tail::finished`] takes what came of that.
//!
//! The time is an argument, and nothing here waits, so that a simulation can play any order of events.

mod identity;
mod log;
mod observe;
mod recent;
mod remove;
mod restart;
mod scan;
mod schedule;
mod strangers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use management::LoggedReasons;
use management::duration::millis;

use crate::disk::{Disk, File, Found, Inode, Stat};
use crate::generation::{Cause, Gap, Generation, Phase, UNCERTAIN_NS, escaped};
use crate::journal::{self, Entry, Journal, Memory};
use crate::save::{Outcome, Part};
pub(crate) use identity::may_be_copy;
use log::{Event, Log, Proof, State, Trust};
use observe::{Observation, Seen};
use recent::{ALL_BYTES_MAX, LOG_BYTES_MAX, Recent, SAVED_MS};
use strangers::Stranger;

/// A file that has not changed for this long is looked at less often.
const QUIET_MS: u64 = 30_000;
/// Longest time between two looks at a file that does not change.
const QUIET_LOOK_MS: u64 = 15_000;
/// A quiet file is looked at again after this part of the time for which it has been quiet.
const QUIET_PART: u64 = 8;
/// While everything is to be saved at once, a file that has not changed for so long is complete.
const STILL_MS: u64 = 1000;
/// Pause after a file has changed while it was read, or could not be read.
const RETRY_MS: u64 = 1000;
/// Pause after the store had no seal of a log that is to be deleted.
const PROOF_MS: u64 = 3_600_000;
/// A packed copy of a deleted file appears within this time.
const PACKED_MS: u64 = 10_000;

/// When what is saved.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// So many bytes make an object.
    pub raw: u64,
    /// So do lines that are as old as this.
    pub age_ms: u64,
    /// A log that has not grown for so long is sealed.
    pub idle_ms: u64,
    /// Whether each day has generations of its own.
    pub daily: bool,
    /// Files that are saved, and behind others of their stream, are deleted when they are this old.
    pub delete_ms: Option<u64>,
    /// Most unsaved bytes of deleted files, which the disk keeps for this process.
    pub pinned_max: Option<u64>,
    /// A line without an end waits for it, as rules of redaction look at whole lines.
    pub whole_lines: bool,
}

/// The current time, by two clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Since some beginning; only this decides when something is due.
    pub ms: u64,
    /// Since the epoch, as far as the clock is right.
    pub wall_ms: u64,
}

/// A part of a log that is to be saved.
pub struct Job<F> {
    /// Number of the log, for [`Tail::finished`].
    pub slot: usize,
    /// The part.
    pub part: Part<F>,
}

/// How much is not saved yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Files that are followed.
    pub files: usize,
    /// Bytes that the store has not acknowledged.
    pub unsaved_bytes: u64,
    /// Those of them that belong to a line without an end, which an upload waits for.
    pub unfinished_bytes: u64,
    /// For how long the oldest of them has been due, milliseconds.
    pub overdue_ms: u64,
    /// Unsaved bytes of deleted files.
    pub pinned_bytes: u64,
    /// When a file was seen to have grown last.
    pub grown_ms: u64,
    /// Whether everything is to be saved at once.
    pub draining: bool,
}

/// All logs whose files are of interest.
pub struct Tail<D: Disk> {
    disk: D,
    policy: Policy,
    journal: Arc<Journal>,
    /// In the order in which they were found. Boxed, as the map leaves half of its places free.
    logs: BTreeMap<usize, Box<Log<D::File>>>,
    next_slot: usize,
    /// Which log a file belongs to.
    owners: BTreeMap<Inode, usize>,
    /// Files of which it is not known yet which log they belong to.
    strangers: BTreeMap<Inode, Stranger<D::File>>,
    /// The last place given in each stream.
    sequences: BTreeMap<String, u32>,
    stores: BTreeMap<String, crate::store::Fencing>,
    /// Files and folders that cannot be read, with the reason.
    unread: BTreeMap<PathBuf, String>,
    lost: BTreeMap<Cause, u64>,
    conflicts: u64,
    /// See [`Tail::saved_again`].
    saved_again: u64,
    /// Why saved logs could not be deleted since the last one that was.
    removal_failures: LoggedReasons,
    /// Bytes in memory of all logs together.
    memory_bytes: usize,
    /// Since when everything is to be saved at once.
    draining: Option<u64>,
    /// Whether something has happened to files that only a search can explain.
    rescan: bool,
    /// Whether a search has just looked at all files that have changed or vanished.
    is_current: bool,
    /// How often files were searched for.
    scans: u64,
}

// === impl Tail ===

impl<D: Disk> Tail<D> {
    /// Continues with what the journal knows. Files are found by the first [`Tail::scan`].
    #[must_use]
    pub fn new(disk: D, policy: Policy, journal: Arc<Journal>, memory: Memory, now: Now) -> Self {
        let mut tail = Self {
            disk,
            policy,
            journal,
            logs: BTreeMap::new(),
            next_slot: 0,
            owners: BTreeMap::new(),
            strangers: BTreeMap::new(),
            sequences: memory.sequences.into_iter().collect(),
            stores: memory.stores,
            unread: BTreeMap::new(),
            lost: memory.lost,
            conflicts: 0,
            saved_again: 0,
            removal_failures: LoggedReasons::default(),
            memory_bytes: 0,
            draining: None,
            rescan: true,
            is_current: false,
            scans: 0,
        };
        tail.recall(memory.generations.into_values().collect(), now);
        tail
    }

    /// Takes over another configuration. Logs that are followed already stay so.
    pub fn take_up(&mut self, disk: D, policy: Policy) {
        self.disk = disk;
        self.policy = policy;
        self.rescan = true;
    }

    /// Everything is to be saved at once from now on, also lines without an end that do not change.
    pub fn drain(&mut self, now: Now) {
        self.draining.get_or_insert(now.ms);
        self.rescan = true;
    }

    /// Ends [`Tail::drain`].
    pub fn undrain(&mut self) {
        self.draining = None;
    }

    /// Where files are.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Whether files should be searched for soon.
    #[must_use]
    pub fn wants_scan(&self) -> bool {
        self.rescan
    }

    /// How much is not saved yet.
    #[must_use]
    pub fn lag(&self, now: Now) -> Lag {
        let mut lag = Lag {
            files: self.owners.len(),
            draining: self.draining.is_some(),
            ..Lag::default()
        };
        for log in self.logs.values() {
            let unsaved = log.unsaved();
            lag.unsaved_bytes += match log.is_unseen() {
                true => unsaved.max(1),
                false => unsaved,
            };
            lag.pinned_bytes += log.pinned();
            lag.grown_ms = lag.grown_ms.max(log.grown_ms);
            if self.lacks_line_end(log, now) {
                lag.unfinished_bytes += unsaved;
            }
            // The end of a line cannot be late before it is written.
            let is_waiting = unsaved > 0 && log.upload.unfinished != log.end();
            let since_ms = log.due_since.filter(|_| is_waiting).unwrap_or(now.ms);
            let overdue_ms = now.ms.saturating_sub(since_ms + self.policy.age_ms);
            lag.overdue_ms = lag.overdue_ms.max(overdue_ms);
        }
        for stranger in self.strangers.values() {
            lag.unsaved_bytes += stranger.unsaved();
        }
        lag
    }

    /// Whether there are files of which it is not known yet what they hold.
    #[must_use]
    pub fn is_unclear(&self) -> bool {
        let has_unseen = self.logs.values().any(|log| log.is_unseen());
        has_unseen || self.strangers.values().any(Stranger::is_unclear)
    }

    /// Unsaved bytes that should be saved by now.
    #[must_use]
    pub fn overdue_bytes(&self, now: Now) -> u64 {
        let mut bytes = 0;
        for log in self.logs.values() {
            let since_ms = log.due_since.unwrap_or(now.ms);
            if since_ms + self.policy.age_ms <= now.ms {
                bytes += log.unsaved();
            }
        }
        bytes
    }

    /// Files and folders that cannot be read, with the reason.
    #[must_use]
    pub fn unread(&self) -> &BTreeMap<PathBuf, String> {
        &self.unread
    }

    /// Bytes known to be lost, by what took them.
    #[must_use]
    pub fn lost(&self, cause: Cause) -> u64 {
        self.lost.get(&cause).copied().unwrap_or_default()
    }

    /// How often another process had saved something by a name of ours.
    #[must_use]
    pub fn conflicts(&self) -> u64 {
        self.conflicts
    }

    /// Number of files that are saved once more, although they may have the content that is in the store.
    #[must_use]
    pub fn saved_again(&self) -> u64 {
        self.saved_again
    }

    /// Looks at files that may have changed: each time at those that did of late, and less often at
    /// others. Returns when there will be another to look at.
    pub fn look(&mut self, now: Now) -> u64 {
        let mut next_ms = u64::MAX;
        let mut due = Vec::new();
        for (slot, log) in &self.logs {
            let look_ms = self.next_look(log, now);
            next_ms = next_ms.min(look_ms);
            if look_ms <= now.ms {
                due.push(*slot);
            }
        }
        for slot in due {
            self.look_at(slot, now);
            self.settle(slot, now);
        }
        next_ms = next_ms.min(self.decide_strangers(now));
        self.look_at_unseen(now);
        self.give_up_pinned(now);
        next_ms
    }

    fn next_look(&self, log: &Log<D::File>, now: Now) -> u64 {
        let is_waiting = log.unsaved() > 0 || log.is_unseen() || log.state.is_searched();
        let looked_ms = log.state.followed().map_or(0, |it| it.looked_ms);
        match is_waiting || self.draining.is_some() {
            true => 0,
            false => next_look(log.grown_ms, looked_ms, now),
        }
    }

    /// Looks at files that were found just now.
    fn look_at_unseen(&mut self, now: Now) {
        let unseen = self.logs.iter().filter(|(_, log)| log.is_unseen());
        let unseen: Vec<usize> = unseen.map(|(slot, _)| *slot).collect();
        for slot in unseen {
            self.look_at(slot, now);
            self.settle(slot, now);
        }
    }

    /// Gives up the oldest deleted files while all of them take more room than they may. An upload that is
    /// running is finished.
    fn give_up_pinned(&mut self, now: Now) {
        let Some(pinned_max) = self.policy.pinned_max else {
            return;
        };
        let mut pinned: u64 = self.logs.values().map(|log| log.pinned()).sum();
        let scans = self.scans;
        for log in self.logs.values_mut().filter(|log| !log.is_uploading()) {
            if pinned <= pinned_max {
                return;
            }
            if log.pinned() > 0 {
                pinned -= log.pinned();
                log.generation.seen = log.generation.seen.max(log.end());
                log.apply(Event::GivenUp, now.ms, scans);
            }
        }
    }

    /// Looks at the file of a log.
    fn look_at(&mut self, slot: usize, now: Now) {
        let scans = self.scans;
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };
        let looked_ms = std::mem::replace(&mut followed.looked_ms, now.ms);
        let Ok(stat) = followed.file.stat() else {
            return;
        };
        if stat.unclear {
            return;
        }
        if stat.links == 0 {
            log.apply(Event::Unlinked, now.ms, scans);
        }
        let Some(followed) = log.state.followed() else {
            return;
        };
        let room = ALL_BYTES_MAX.saturating_sub(self.memory_bytes);
        match log.observe(followed, &stat, room, now.ms) {
            Observation::Unclear | Observation::Unchanged => {}
            Observation::Comparing => {
                if let Some(followed) = log.state.followed_mut() {
                    followed.trust = Trust::Comparing;
                }
            }
            Observation::WrittenAgain => {
                if let Some(followed) = log.state.followed_mut() {
                    followed.trust = Trust::WrittenAgain { since_ms: now.ms };
                    followed.stat = stat;
                }
            }
            Observation::Shorter => {
                if let Some(followed) = log.state.followed_mut()
                    && !matches!(followed.trust, Trust::Shorter { .. })
                {
                    followed.trust = Trust::Shorter { since_ms: now.ms };
                }
            }
            Observation::Known(seen) => self.take_look(slot, stat, *seen, looked_ms, now),
            Observation::Replaced => self.replace(slot, stat, now),
        }
    }

    /// The file has what was known of it, and perhaps more.
    fn take_look(&mut self, slot: usize, mut stat: Stat, seen: Seen, looked_ms: u64, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed_mut() else {
            return;
        };
        let last_size = followed.stat.size;
        let is_first = followed.trust == Trust::Unseen;
        let is_complete = log.generation.phase != Phase::Open || last_size < log.generation.saved;
        followed.trust = Trust::Known;
        let is_compared = seen.compared.is_some();
        followed.has_vague_time = stat.has_room || seen.has_changed;
        if let Some((content, modified_ns)) = seen.compared {
            log.generation.content = Some(content);
            log.generation.modified_ns = modified_ns;
            // Bytes that were written while the file was read are compared next time.
            followed.has_vague_time |= modified_ns != stat.modified_ns;
            stat.modified_ns = modified_ns;
        } else if is_first {
            log.generation.resume_content(followed.file.as_ref());
        }
        if stat.size > last_size && is_complete {
            // The new lines belong to a new log, which looks for itself.
            followed.trust = Trust::Unseen;
            return self.succeed(slot, now);
        }

        followed.stat = stat;
        followed.edge = seen.edge;
        if stat.size > last_size {
            log.grown_ms = now.ms;
            // The file may have grown just after the last look.
            log.due_since.get_or_insert(looked_ms);
        }
        log.generation.seen = log.generation.seen.max(stat.size);
        self.memory_bytes -= log.memory_bytes();
        log.remember(last_size, seen.added);
        self.memory_bytes += log.memory_bytes();
        // After a restart, the file is found again by its beginning.
        let has_longer_head = log.generation.head.end < seen.head.end;
        if has_longer_head {
            log.generation.head = seen.head;
        }
        if has_longer_head || is_compared {
            self.write(slot);
        }
    }

    /// The file has other content, which belongs to a new log. The rest of the old one is in memory, or in
    /// a copy.
    fn replace(&mut self, slot: usize, stat: Stat, now: Now) {
        let scans = self.scans;
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let Some(followed) = log.state.followed() else {
            return;
        };
        let file = Arc::clone(&followed.file);
        let generation = &log.generation;
        // Applications do not write to a rotated log from its beginning, but `shred` does before it deletes one.
        let is_rotated = generation
            .path
            .file_name()
            .map(|name| escaped(name.as_encoded_bytes()))
            != Some(generation.name.to_string());
        let is_wiped = (is_rotated || stat.links == 0)
            && stat.size >= followed.stat.size
            && is_random(file.as_ref());
        let found = Found {
            path: generation.path.clone(),
            stat,
            stream: Arc::clone(&generation.stream),
            folder: Arc::clone(&generation.place),
        };
        let path = generation.path.display();
        let has_same_lines = matches!(followed.trust, Trust::WrittenAgain { .. })
            && stat.is_as_written(&followed.stat);
        if has_same_lines {
            self.saved_again += 1;
            tracing::info!(%path, "the file was written again with the same lines; it is saved as a new log");
        } else {
            tracing::debug!(%path, "the file has other content than before; it is saved as a new log");
        }
        log.apply(Event::Replaced, now.ms, scans);
        self.disown(slot);
        self.rescan = true;
        if !is_wiped && !self.owners.contains_key(&stat.inode) {
            self.begin(found, file, None, now);
        }
    }

    /// Ends logs to which nothing more can come.
    fn settle(&mut self, slot: usize, now: Now) {
        let scans = self.scans;
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let memory_bytes = log.memory_bytes();
        log.forget_saved(now);
        self.memory_bytes = self.memory_bytes + log.memory_bytes() - memory_bytes;

        let is_busy = log.is_uploading() || log.generation.intent.is_some();
        if is_busy || log.unsaved() > 0 || log.is_unseen() {
            log.wait_for_search(scans);
            return;
        }
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        let generation = &log.generation;
        let is_idle = log.grown_ms + self.policy.idle_ms <= now.ms && generation.objects > 0;
        match (&log.state, generation.phase) {
            (_, Phase::Ending) | (State::Excluded, _) => {}
            (State::Succeeded, Phase::Open) => self.end(slot),
            (State::Succeeded, Phase::Sealed) => self.forget(slot),
            (State::Followed(_), Phase::Open) if is_idle => self.end(slot),
            (State::Followed(_), Phase::Open) => {}
            (State::Followed(_), Phase::Sealed) => self.remove(slot, now),
            (State::Missing(ended) | State::Deleted(_, ended) | State::Replaced(ended), phase) => {
                let is_over = self.is_over(slot, log, now);
                // When everything is to be saved at once, one search must do.
                let is_hurried = self.draining.is_some() && self.scans > ended.scans;
                let cause = ended.cause;
                let missing = generation.seen.saturating_sub(generation.saved);
                if phase == Phase::Sealed && is_over {
                    self.forget(slot);
                } else if phase == Phase::Open && (is_over || is_hurried) {
                    self.lose(slot, cause, missing);
                    self.end(slot);
                }
            }
        }
    }

    /// Whether no file will be found any more that continues this log.
    fn is_over(&self, slot: usize, log: &Log<D::File>, now: Now) -> bool {
        let Some(ended) = log.state.ended() else {
            return false;
        };
        let generation = &log.generation;
        // A file that is still unpacked or compared may turn out to be a copy.
        let may_continue = |stranger: &Stranger<_>| {
            let is_copy = stranger
                .copy_of
                .is_some_and(|(original, _)| original == slot);
            is_copy || stranger.found.stream == generation.stream && stranger.unsaved() > 0
        };
        // The log before this one in the same file is found first.
        let is_before = |other: &Log<_>| {
            Some(other.generation.id) == generation.follows
                && other.generation.stream == generation.stream
        };
        self.scans >= ended.scans + 2
            && self.is_quiet_for_long(log, now)
            && !self.strangers.values().any(may_continue)
            && (generation.follows.is_none() || !self.logs.values().any(|log| is_before(log)))
    }

    /// Whether a log has lost its file long ago, and that file has not grown since.
    fn is_quiet_for_long(&self, log: &Log<D::File>, now: Now) -> bool {
        let since_ms = log.state.ended().map_or(now.ms, |ended| ended.since_ms);
        log.grown_ms.max(since_ms) + self.policy.age_ms.max(PACKED_MS) <= now.ms
    }

    /// Takes what came of an upload.
    pub fn finished(&mut self, slot: usize, outcome: Outcome, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let begun_ms = log.upload.running.take().unwrap_or(now.ms);
        match outcome {
            Outcome::Saved(generation) => self.saved(slot, *generation, begun_ms, now),
            Outcome::Nothing => log.upload.unfinished = log.upload.tried,
            Outcome::Changed => log.upload.retry_ms = now.ms + RETRY_MS,
            Outcome::Rewritten => {
                log.doubt();
                log.upload.retry_ms = now.ms + RETRY_MS;
            }
            // The object may still arrive, and the journal knows about it.
            Outcome::Stopped => return,
            Outcome::Lost if log.proof == Proof::Wanted => {
                log.proof = Proof::Unasked;
                log.upload.retry_ms = now.ms + PROOF_MS;
                let path = log.generation.path.display();
                tracing::error!(%path, "keeping a log that should be deleted: its objects are missing in the store");
            }
            Outcome::Lost => {
                log.generation.intent = None;
                self.write(slot);
            }
            Outcome::Conflict => {
                // The object is not the one that was sent, so nothing is on its way any more.
                log.generation.intent = None;
                // A file without a time of birth may have the name of one on another machine.
                if log.generation.objects > 0 {
                    self.conflicts += 1;
                    let folder = log.generation.folder();
                    tracing::error!(
                        folder,
                        "another log-sidecar saves to the same place in the store; give each its own store.url"
                    );
                }
                self.succeed(slot, now);
            }
        }
        // The configuration may have changed during the upload.
        self.leave_if_excluded(slot, now);
        if self.logs.get(&slot).is_some_and(|log| log.is_unwritten) {
            self.write(slot);
        }
        if self.journal.is_long() {
            let generations = self.logs.values().map(|log| &log.generation);
            let entries = journal::entries(generations, &self.stores, &self.lost);
            self.journal.compact(entries);
        }
    }

    /// A part of a log is in the store.
    fn saved(&mut self, slot: usize, saved: Generation, begun_ms: u64, now: Now) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        if log.proof == Proof::Wanted {
            log.proof = Proof::Found;
        }
        let last_saved = log.generation.saved;
        let last_content = log.generation.content.take();
        // The name of the file and other facts may have changed during the upload.
        let last = &mut log.generation;
        let generation = Generation {
            inode: last.inode,
            path: std::mem::take(&mut last.path),
            seen: last.seen.max(saved.seen),
            gaps: std::mem::take(&mut last.gaps),
            ..saved
        };
        let is_uncertain = generation.modified_ns == UNCERTAIN_NS;
        log.generation = generation;
        if log.state.followed().is_some_and(|it| it.has_vague_time) {
            log.generation.modified_ns = 0;
        }

        self.memory_bytes -= log.memory_bytes();
        if is_uncertain {
            // The bytes in memory may belong to other content than the saved one.
            log.recent = None;
            log.doubt();
        } else if log.generation.saved > last_saved
            && let Some(recent) = &mut log.recent
        {
            if recent.bytes.len() > LOG_BYTES_MAX / 2 {
                recent.forget_before(last_saved, last_content.as_ref());
            }
            recent.saved_ms = now.ms;
        }
        // Saved bytes are kept only while there is room for those that are not saved.
        if self.memory_bytes + log.memory_bytes() > ALL_BYTES_MAX / 2 {
            log.forget_saved_now();
        }
        self.memory_bytes += log.memory_bytes();

        log.due_since = (log.unsaved() > 0).then_some(begun_ms);
        log.wait_for_search(self.scans);
        self.write(slot);
    }

    /// Begins a new log for the lines that the file gets from here on. If nothing was saved of the old one,
    /// the new one takes its place.
    fn succeed(&mut self, slot: usize, now: Now) {
        let scans = self.scans;
        let Some(old) = self.logs.get_mut(&slot) else {
            return;
        };
        let saved = old.generation.saved;
        // If a copy was shorter than the saved content, everything behind its end is new.
        let from = match old.state.followed() {
            Some(followed) => saved.min(followed.stat.size),
            None => saved,
        };
        let mut new = old.generation.successor(from);
        if from < saved {
            new.seen = from;
            new.content = old.content_at(from);
        }
        if old.generation.objects == 0 {
            new.gaps = std::mem::take(&mut old.generation.gaps);
        }
        let recent = old.recent.take();
        let due_since = old.due_since;
        let grown_ms = old.grown_ms;
        let state = old.state.hand_over();
        new.id.round = self.next_round(&new);
        new.day = day(now);
        new.hour = hour(now);
        let inode = new.inode;

        let successor = self.add(new, state, now);
        if let Some(log) = self.logs.get_mut(&successor) {
            log.recent = recent;
            log.due_since = due_since;
            log.grown_ms = grown_ms;
            log.wait_for_search(scans);
        }
        // The file may belong to another log already.
        if self.owners.get(&inode) == Some(&slot) {
            self.owners.insert(inode, successor);
        }
        for stranger in self.strangers.values_mut() {
            if let Some((original, _)) = &mut stranger.copy_of
                && *original == slot
            {
                *original = successor;
            }
        }
        self.write(successor);
        self.end(slot);
    }

    /// Nothing more comes to a log. It is sealed next, if there is anything of it.
    fn end(&mut self, slot: usize) {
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

    fn forget(&mut self, slot: usize) {
        self.disown(slot);
        let Some(log) = self.logs.remove(&slot) else {
            return;
        };
        self.memory_bytes -= log.memory_bytes();
        let folder = log.generation.folder();
        self.journal.write(&Entry::Forgotten(folder));
    }

    /// The file of a log is not its own any more.
    fn disown(&mut self, slot: usize) {
        let Some(log) = self.logs.get(&slot) else {
            return;
        };
        if self.owners.get(&log.generation.inode) == Some(&slot) {
            self.owners.remove(&log.generation.inode);
        }
    }

    /// Writes a log into the journal. During an upload, the journal knows more of it than is known here, so
    /// that waits for the end of the upload.
    fn write(&mut self, slot: usize) {
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        log.is_unwritten = log.is_uploading();
        if !log.is_unwritten {
            let generation = Box::new(log.generation.clone());
            self.journal.write(&Entry::Generation(generation));
        }
    }

    fn add(&mut self, generation: Generation, state: State<D::File>, now: Now) -> usize {
        let slot = self.next_slot;
        self.next_slot += 1;
        let log = Log::new(generation, state, now.ms);
        self.logs.insert(slot, Box::new(log));
        slot
    }

    /// The first round of a file that no log has.
    fn next_round(&self, new: &Generation) -> u32 {
        let mut next = 0;
        for log in self.logs.values() {
            let id = log.generation.id;
            let has_same_file = (id.file, id.born_ns) == (new.id.file, new.id.born_ns);
            if has_same_file && log.generation.stream == new.stream {
                next = next.max(id.round + 1);
            }
        }
        next
    }

    /// Notes that bytes cannot be saved any more.
    fn lose(&mut self, slot: usize, cause: Cause, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let Some(log) = self.logs.get_mut(&slot) else {
            return;
        };
        let lost = self.lost.entry(cause).or_default();
        *lost += bytes;
        let bytes_in_all = *lost;
        self.journal.write(&Entry::Lost {
            cause,
            bytes: bytes_in_all,
        });
        log.generation.gaps.push(Gap { cause, bytes });
        let path = log.generation.path.display();
        let cause = cause.as_str();
        tracing::error!(%path, cause, bytes, "log lines were lost before they could be saved");
        self.write(slot);
    }

    /// For how long a file must not change before it is taken for complete.
    fn patience(&self) -> u64 {
        match self.draining {
            Some(_) => self.policy.age_ms.min(STILL_MS),
            None => self.policy.age_ms,
        }
    }
}

// === impl Log ===

impl<F: File> Log<F> {
    /// Keeps in memory what was added to the file after `from`.
    fn remember(&mut self, from: u64, added: Option<Vec<u8>>) {
        let Some(added) = added else {
            self.recent = None;
            return;
        };
        if added.is_empty() {
            return;
        }
        let content = &self.generation.content;
        let recent = self
            .recent
            .get_or_insert_with(|| Box::new(Recent::new(from, content.clone())));
        recent.bytes.extend(added);
    }

    /// Drops saved bytes that were kept long enough.
    fn forget_saved(&mut self, now: Now) {
        let is_old = |recent: &Recent| recent.saved_ms + SAVED_MS <= now.ms;
        if self.recent.as_ref().is_some_and(|recent| is_old(recent)) {
            self.forget_saved_now();
        }
    }

    fn forget_saved_now(&mut self) {
        let saved = self.generation.saved;
        let content = self.generation.content.as_ref();
        if let Some(recent) = &mut self.recent {
            recent.forget_before(saved, content);
        }
        if self
            .recent
            .as_ref()
            .is_some_and(|recent| recent.bytes.is_empty())
        {
            self.recent = None;
        }
    }
}

impl Generation {
    /// Reads again what the journal does not keep of the saved content, so that more can be added to it.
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

/// Whether a file begins with bytes that are no text in any encoding.
fn is_random(file: &impl File) -> bool {
    let mut first = [0; 512];
    let Ok(length) = file.read_at(&mut first, 0) else {
        return false;
    };
    let first = &first[..length];
    let is_control = |byte: &&u8| **byte < b'\t' || (0x0e..0x20).contains(*byte);
    let zeros = first.iter().filter(|byte| **byte == 0).count();
    let controls = first.iter().filter(is_control).count() - zeros;
    // One byte of ten in random data is a control character; text in UTF-16 has zeros instead.
    controls * 20 > length && std::str::from_utf8(first).is_err()
}

/// When a file that last changed at `since_ms` is to be looked at again. The longer it is quiet, the less
/// likely it is that it is written to and emptied between two looks.
fn next_look(since_ms: u64, looked_ms: u64, now: Now) -> u64 {
    let quiet_ms = now.ms.saturating_sub(since_ms);
    match quiet_ms < QUIET_MS {
        true => 0,
        false => looked_ms + QUIET_LOOK_MS.min(quiet_ms / QUIET_PART),
    }
}

/// The time now, milliseconds since the epoch.
#[must_use]
pub fn wall_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    millis(since_epoch.unwrap_or_default())
}

/// Days since the epoch.
fn day(now: Now) -> u32 {
    u32::try_from(now.wall_ms / 86_400_000).unwrap_or(u32::MAX)
}

/// Hours of this day, in UTC.
fn hour(now: Now) -> u8 {
    u8::try_from(now.wall_ms / 3_600_000 % 24).unwrap_or_default()
}

#[cfg(test)]
mod tests;
