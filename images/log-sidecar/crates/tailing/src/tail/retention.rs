//! Has every reason to give up a readable file: to close it, to forget it or to delete it.
//!
//! Elsewhere, a file is dropped only because it cannot be read, `identify` skips it, or another log takes it over.
//!
//! Invariants:
//!
//! 1. Nothing here changes a log. `release`, `remove`, `scan` and `assign` apply the decisions.
//! 2. A file with whole unsaved lines stays open, unless it is excluded or exceeds `max-pinned`, whose loss is counted.
//! 3. A name never proves that a file gets no more lines. That needs evidence about its writers (`writers`).
//! 4. A file is deleted only after the store has confirmed its log, and its whole content was compared again.
//!
//! | The file | Is given up by | Reason |
//! | --- | --- | --- |
//! | exists | closing | [`Retention::may_close`], [`next_to_close`], [`is_excluded`] |
//! | exists | deleting | [`Retention::is_expired`], and then [`Retention::deletion`] |
//! | was deleted, and is open | closing | [`Retention::may_yield_to_copy`], [`over_limit`], [`frees_full_volume`], [`next_to_close`] |
//! | was deleted or emptied | ending its log | [`Retention::is_over`] |
//! | is unidentified | forgetting | [`Retention::stays_empty`], [`is_spare_copy`], [`is_shredded`], [`is_wiped_and_unnamed`], [`was_archived_unopened`], [`may_be_another_file`] |

mod writers;

use std::time::Duration;

use timestamps::{MonotonicMs, WallNs};

use super::indexed::List;
use super::log::{Descriptor, Log, Proof, Rotation, State};
use super::lookup::{Key, View};
use super::names::may_be_archive_of;
use super::scans::Scans;
use super::schedule::Schedule;
use super::unidentified::UnidentifiedFile;
use super::volumes::Volumes;
use super::{Now, QUIET_AFTER, ROTATION_TIMEOUT, Slot};
use crate::disk::{Disk, File, Found, Inode, Stat};
use crate::generation::Phase;

/// A rotated file stays open for this long after its last line, because its writer may not have moved on yet.
const ROTATED_OPEN_FOR: Duration = Duration::from_secs(10);
/// A closed file that was kept for its writer is opened again after this time, to see whether the writer has left.
const KEPT_CLOSED_FOR: Duration = Duration::from_mins(10);
/// A log that is deleted this soon after its volume was full belongs to the same cleanup. Otherwise `rm *.log`
/// would free only the first file.
const CLEANUP_TIME: Duration = Duration::from_mins(1);
/// Files are closed in the order of their last growth. This number is added for deleted files, which come last.
const DELETED_AND_SAVED: u64 = 1 << 60;
/// The rank of a file that another thread reads, or that has unsaved lines.
const NEVER: u64 = u64::MAX;

/// The rules for giving up files, at one moment.
pub(super) struct Retention<'t> {
    schedule: &'t Schedule,
    now: Now,
}

/// The next step towards deleting an expired file.
#[derive(Debug, PartialEq)]
pub(super) enum Deletion {
    /// A program may still write to the file.
    KeepForWriter,
    /// The log needs its seal.
    Seal,
    /// The journal records the log as saved, but the store must confirm that.
    AskStore,
    /// The store has lost objects of the log.
    UploadAgain,
    /// The file was rewritten in a way that no check has noticed.
    SaveChangedFile,
    /// The comparison is still running, or the file was written to since its last check.
    Wait,
    Delete,
}

/// A file that is closed for lack of descriptors, with its closing rank.
pub(super) enum Closing {
    Log(Slot, u64),
    Unidentified(Inode, u64),
}

impl<'t> Retention<'t> {
    pub(super) fn new(schedule: &'t Schedule, now: Now) -> Self {
        Self { schedule, now }
    }

    /// Whether the open file of a saved log is no longer needed, because no more lines are expected there.
    pub(super) fn may_close(&self, log: &Log<impl File>) -> bool {
        // A proof is requested only before a deletion, after which the file must stay open for late lines.
        log.state.followed().is_some_and(|it| it.file().is_some())
            && log.proof == Proof::Unchecked
            && log.grown_at + ROTATED_OPEN_FOR <= self.now.monotonic
            && log.is_recognisable()
            && self.needs_no_descriptor(log)
    }

    /// Whether lines may go unseen if the file of this log is closed for lack of descriptors.
    pub(super) fn may_miss_lines(&self, log: &Log<impl File>) -> bool {
        match log.state {
            State::Deleted(..) => self.must_hold(log, false),
            _ => !self.needs_no_descriptor(log),
        }
    }

    /// Whether a deleted file may be closed, so that its log continues in a copy.
    pub(super) fn may_yield_to_copy(&self, log: &Log<impl File>) -> bool {
        self.is_quiet_since_loss(log) && !self.must_hold(log, true)
    }

    /// Whether a log without unsaved lines can end, because neither its lost file nor a copy can add to it.
    pub(super) fn is_over(&self, slot: Slot, known: &View<'_, impl File>, scans: &Scans) -> bool {
        let Some(log) = known.logs.get(&slot) else {
            return false;
        };
        let generation = &log.generation;
        // After a restart, only its successor shows that a log has ended, so the successor is forgotten last.
        let has_predecessor = || {
            let key = Key::first_file(generation);
            known
                .logs_with(&key)
                .any(|other| Some(&other.generation.id) == generation.follows.as_deref())
        };
        let Some(ended) = log.state.ended() else {
            return matches!(log.state, State::Succeeded) && !has_predecessor();
        };

        // A file that is still being decompressed or compared may turn out to be a copy.
        let possible_copies = [
            Key::CopyOf(slot),
            Key::Unsaved(log.stream()),
            Key::Path(&generation.path),
        ];
        let has_no_copy = scans.since(ended.scans) >= 2
            && possible_copies
                .iter()
                .all(|key| known.unidentified_with(key).next().is_none());
        let is_searched = self.is_quiet_since_loss(log) && has_no_copy && !has_predecessor();

        // Without birth times, a restart must compare the log's own file, which may outlast a scan.
        let own_file = known.unidentified.get(&generation.inode);
        // A drain cannot wait, so one complete scan for a copy is enough, unless a loss would be recorded.
        let is_hurried = self.schedule.draining.is_some()
            && log.is_open()
            && scans.has_searched_since(ended.scans)
            && (has_no_copy || !log.has_unrecorded_loss())
            && own_file.is_none_or(|file| file.unsaved() == 0)
            && !log.only_marks_saved();

        // A log that is sealed or has no objects is forgotten at its end, which closes its file.
        let would_close = generation.phase == Phase::Sealed || generation.objects == 0;
        (is_searched || is_hurried) && !(would_close && self.must_hold(log, false))
    }

    /// Whether a log has lost its file long ago, and that file has not grown since.
    fn is_quiet_since_loss(&self, log: &Log<impl File>) -> bool {
        let now = self.now.monotonic;
        let since = log.state.ended().map_or(now, |ended| ended.since);
        let timeout = self
            .schedule
            .policy
            .age
            .clamp(ROTATION_TIMEOUT, QUIET_AFTER);
        log.grown_at.max(since) + timeout <= now
    }

    /// Whether `delete-after` applies to a saved log, because it looks rotated and is old enough.
    pub(super) fn is_expired(&self, log: &Log<impl File>) -> bool {
        let (Some(age), State::Followed(followed)) =
            (self.schedule.policy.delete_after, &log.state)
        else {
            return false;
        };
        let is_recent = |since: MonotonicMs| self.now.monotonic < since + KEPT_CLOSED_FOR;
        let was_just_kept = log.is_kept
            && matches!(followed.descriptor, Descriptor::Closed { since } if is_recent(since));
        followed.stat.modified_at.convert() + age <= self.now.wall
            && log.rotation != Rotation::None
            && log.generation.objects > 0
            && !was_just_kept
    }

    /// Returns the first step that is still missing before the file of an expired log can be deleted.
    pub(super) fn deletion<F: File>(&self, log: &Log<F>, file: &F) -> Deletion {
        let State::Followed(followed) = &log.state else {
            return Deletion::Wait;
        };
        if !self.is_left_by_writers(log) {
            return Deletion::KeepForWriter;
        }
        match log.proof {
            _ if log.is_open() => return Deletion::Seal,
            Proof::Incomplete => return Deletion::UploadAgain,
            Proof::Unchecked | Proof::Wanted => return Deletion::AskStore,
            Proof::Found => {}
        }

        let stat = &followed.stat;
        let content = log.generation.content.as_ref();
        let Some(saved) = content.filter(|it| it.end == stat.size) else {
            return Deletion::SaveChangedFile;
        };
        let Ok(Some(found)) = file.fingerprint(stat.size) else {
            return Deletion::Wait;
        };
        if !found.fingerprint.is_some_and(|it| it.is_same(saved)) {
            Deletion::SaveChangedFile
        } else if found.modified_at == stat.modified_at {
            Deletion::Delete
        } else {
            Deletion::Wait
        }
    }

    /// Whether an unidentified file that no scan finds is empty, and will get no lines. A deleted file with content
    /// is kept, because it may be all that is left of a log.
    pub(super) fn stays_empty(&self, file: &UnidentifiedFile<impl File>) -> bool {
        !file.has_content()
            && !self.may_get_lines(file.writers(), &file.stat, file.since)
            && !file.has_grown()
    }
}

/// Whether the configuration excludes the file of a log. An upload that is on its way is finished first.
pub(super) fn is_excluded<D: Disk>(log: &Log<D::File>, disk: &D) -> bool {
    matches!(log.state, State::Missing(_) | State::Followed(_))
        && !log.is_busy()
        && disk.is_excluded(&log.generation.path)
}

/// The deleted files that exceed `max-pinned`: first saved ones, and then the oldest with unsaved lines. A running
/// upload is not interrupted.
pub(super) fn over_limit(known: &View<'_, impl File>) -> Vec<Slot> {
    let logs = &known.logs;
    let mut pinned_bytes = logs.sum(List::Pinned);
    let is_exceeded = |limit: &u64| pinned_bytes + logs.sum(List::Held) > *limit;
    let Some(limit) = known.schedule.policy.pinned_max.filter(is_exceeded) else {
        return Vec::new();
    };
    let with_log = |slot| Some((slot, logs.get(&slot)?));

    let mut slots = Vec::new();
    let mut budget_bytes = limit.saturating_sub(pinned_bytes);
    for (slot, log) in logs.all(List::Held).into_iter().rev().filter_map(with_log) {
        // Closing a file frees no space while another program has it open.
        if !log.seems_open_elsewhere() {
            match budget_bytes.checked_sub(log.held()) {
                Some(rest) => budget_bytes = rest,
                None => slots.push(slot),
            }
        }
    }
    for (slot, log) in logs.all(List::Pinned).into_iter().filter_map(with_log) {
        if pinned_bytes > limit && !log.is_uploading() {
            pinned_bytes -= log.pinned();
            slots.push(slot);
        }
    }
    slots
}

/// Whether a saved log was deleted from a full volume, and closing its file would give the space back.
pub(super) fn frees_full_volume(log: &Log<impl File>, volumes: &Volumes) -> bool {
    let State::Deleted(followed, deletion) = &log.state else {
        return false;
    };
    let was_full = volumes.was_full_since(log.generation.inode, deletion.since - CLEANUP_TIME);
    if !was_full || log.is_busy() || log.seems_open_elsewhere() {
        return false;
    }

    // A writer may have added lines and closed the file since the last check.
    let stat = followed.file().and_then(|file| file.stat().ok());
    stat.is_some_and(|stat| followed.is_unchanged(&stat))
}

/// The file to close when descriptors have run out: the quietest saved one. `None` if all must stay open.
pub(super) fn next_to_close<F>(known: &View<'_, F>) -> Option<Closing> {
    let (log_rank, slot) = known
        .logs
        .first(List::Open)
        .unwrap_or((NEVER, Slot::default()));
    match known.unidentified.first(List::Open) {
        Some((rank, inode)) if rank < log_rank => Some(Closing::Unidentified(inode, rank)),
        _ => (log_rank < NEVER).then_some(Closing::Log(slot, log_rank)),
    }
}

/// Whether a copy was deleted, and its original has all its lines.
pub(super) fn is_spare_copy<F>(copy: &Stat, original: &Log<F>) -> bool {
    copy.links == 0 && original.end() >= copy.size
}

/// Whether a program like `shred` has overwritten a log with random bytes, and deleted it.
pub(super) fn is_shredded<F>(file: &UnidentifiedFile<F>) -> bool {
    file.wiped_bytes.is_some() && file.stat.links == 0 && file.stat.size > 0
}

/// Whether a file that the scan has not found is a wiped log, which no pattern has matched since it was overwritten.
pub(super) fn is_wiped_and_unnamed<F>(file: &UnidentifiedFile<F>) -> bool {
    file.awaits_match
}

/// Whether a file that the scan has not found was compressed before it could be opened. Its lines are in the archive.
pub(super) fn was_archived_unopened<F>(
    inode: Inode,
    file: &UnidentifiedFile<F>,
    found: &[Found],
) -> bool {
    let was_never_opened = file.file.is_none() && file.ticket.is_none() && file.stat.inode != inode;
    was_never_opened && found.iter().any(|it| may_be_archive_of(&file.found, it))
}

/// Whether a closed file without a birth time has left its path, so that its number may belong to the found file.
pub(super) fn may_be_another_file<F>(file: &UnidentifiedFile<F>, found: &Found) -> bool {
    file.file.is_none() && found.stat.inode.born_at == WallNs::ZERO && file.found.path != found.path
}

impl<F> Log<F> {
    /// The place of the log's file in the order of closing. `None` if no file is open.
    pub(super) fn closing_rank(&self) -> Option<u64> {
        let followed = self.state.followed()?;
        followed.file()?;

        let is_being_read = self.is_uploading() || followed.stat.unclear;
        let is_deleted = matches!(self.state, State::Deleted(..));
        // An incomplete line may wait for a day, and is still in the file then.
        let is_saved = self.unsaved() == 0 || !is_deleted && self.has_only_unfinished();
        Some(if is_being_read || !is_saved || self.is_unseen() {
            NEVER
        } else if is_deleted {
            DELETED_AND_SAVED + self.grown_at.ticks()
        } else {
            self.grown_at.ticks()
        })
    }

    /// Whether the log's file has no unsaved lines, and no other thread reads it.
    pub(super) fn is_closable(&self) -> bool {
        self.closing_rank().is_some_and(|rank| rank < NEVER)
    }
}

impl<F> UnidentifiedFile<F> {
    /// The place of the file in the order of closing. `None` if it is closed.
    pub(super) fn closing_rank(&self) -> Option<u64> {
        self.file.as_ref()?;
        let is_deleted = self.stat.links == 0;
        Some(if self.unsaved() > 0 || is_deleted && self.has_content() {
            NEVER
        } else if is_deleted {
            DELETED_AND_SAVED + self.since.ticks()
        } else {
            self.since.ticks()
        })
    }
}

#[cfg(test)]
mod tests;
