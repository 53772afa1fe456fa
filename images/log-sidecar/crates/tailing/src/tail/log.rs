//! One log: what is saved of it, and the state of its file.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use timestamps::MonotonicMs;

use super::lookup_hash::LookupHash;
use super::names::file_name;
use super::recent::Recent;
use super::record::Record;
use super::scans::ScanCount;
use super::tickets::Ticket;
use crate::disk::{Destination, Found, Source, Stat, Window};
use crate::fingerprint::Fingerprint;
use crate::generation::{Cause, Generation, Phase, UNCERTAIN_TIME, unescaped};

/// Maximum number of unsaved bytes that are compared with the file at each check.
const COMPARED_BYTES: u64 = 512 * 1024;

/// A log from its first line until it is rotated, emptied or deleted.
pub(super) struct Log<F> {
    /// The log's record in the journal: which content is saved, and how the file is found again.
    pub(super) generation: Record,
    pub(super) state: State<F>,
    /// The last bytes of the log, if they are in memory.
    pub(super) recent: Option<Box<Recent>>,
    /// The key under which copies look the log up. Empty until a poll has read them.
    pub(super) lookup_hash: LookupHash,
    pub(super) upload: Upload,
    /// Whether the file was closed for lack of descriptors, although it may get more lines.
    pub(super) is_unwatched: bool,
    /// The last time at which the file was seen to have grown.
    pub(super) grown_at: MonotonicMs,
    /// Since when the oldest unsaved bytes have been waiting.
    pub(super) due_since: Option<MonotonicMs>,
    /// Progress of the check that the log is complete in the store, which precedes deleting the file.
    pub(super) proof: Proof,
    /// How rotation has replaced the log, according to the last search.
    pub(super) rotation: Rotation,
    /// When a search first found that the log is rotated.
    pub(super) rotated_at: Option<MonotonicMs>,
    /// Whether `delete-after` has spared the file, because a program may write to it.
    pub(super) is_kept: bool,
    /// The destination of further lines, if the log was saved to another one so far. That happens when a new pod takes
    /// over a volume, and when `stream` is changed.
    pub(super) new_destination: Option<Box<Destination>>,
}

/// The signs that an application has moved from a log to another file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Rotation {
    None,
    /// The file has a newer one of a similar name, or was deleted and created again. That may be a coincidence.
    Suspected,
    /// The file was renamed or copied, and a file with its former name has later lines.
    Superseded,
}

/// The state of a log's file.
#[derive(Debug)]
pub(super) enum State<F> {
    /// log-sidecar has not found the file since it started or closed it, or has abandoned it.
    Missing(Ended),
    /// The file exists, perhaps under a new name, and may grow.
    Followed(Followed<F>),
    /// The file was deleted. Its content can be read for as long as log-sidecar has it open, and rotation
    /// may have left a compressed copy.
    Deleted(Followed<F>, Ended),
    /// The file was emptied or rewritten. The unsaved lines may be in memory or in a copy that rotation has
    /// made.
    Replaced(Ended),
    /// The configuration excludes the file by now. If it is included again, saving continues.
    Excluded,
    /// Another log continues in the file. This log only needs its seal.
    Succeeded,
}

/// A change of a log's file.
#[derive(Debug)]
pub(super) enum Event<F> {
    /// The log's content was found in a file: its own after a restart, or a copy.
    Found(Followed<F>),
    /// A check has shown that the file was deleted.
    Unlinked,
    /// A check has shown that the file has different content.
    Replaced,
    /// The deleted file was closed, because deleted files take too much space or too many descriptors.
    Abandoned,
    /// The file was closed, and no search finds it again.
    Vanished,
    /// The configuration has changed, and excludes the file.
    Excluded,
}

/// Whether a followed file is open; see `descriptors`.
#[derive(Debug)]
pub(super) enum Descriptor<F> {
    Open(Arc<F>),
    Closed {
        since: MonotonicMs,
    },
    /// The file is closed and must be read, but no descriptor is free. Lower tickets get one first.
    Waiting {
        ticket: Ticket,
    },
    /// The file was closed and could not be opened again: it was moved or deleted, or may not be read.
    Unreachable,
}

/// A file that is checked for new lines.
#[derive(Debug)]
pub(super) struct Followed<F> {
    pub(super) descriptor: Descriptor<F>,
    /// Size and times of the file at the last check.
    pub(super) stat: Stat,
    /// The window at the end of the file at the last check.
    pub(super) edge: Window,
    pub(super) polled_at: MonotonicMs,
    pub(super) trust: Trust,
    /// Whether a later modification time proves nothing: the file was written to while it was compared, its
    /// volume was full, or its application truncates the preallocated zeros when it exits.
    pub(super) has_vague_time: bool,
}

/// Whether the file is known to have the content that was saved.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Trust {
    /// The file has not been checked since it was found.
    Unseen,
    /// The file is being compared with all saved content. Nothing is uploaded until the comparison ends.
    Comparing,
    /// The file has the saved content, but was written to without getting longer. If it stays like this,
    /// the same lines were written again, which is a new log.
    WrittenAgain {
        /// When a check first found the file in this state.
        since: MonotonicMs,
    },
    /// The file is shorter than before, and has the same lines up to its end. On network file systems, the rest
    /// is back a moment later.
    Shorter {
        /// When a check first found the file in this state.
        since: MonotonicMs,
    },
    /// The file has all of the saved content.
    Known,
}

/// When and how a log has lost its file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Ended {
    pub(super) since: MonotonicMs,
    /// The number of scans when the file was lost, or when the last unsaved byte was saved.
    pub(super) scans: ScanCount,
    /// The cause of the loss, if unsaved lines are found nowhere.
    pub(super) cause: Cause,
}

/// The state of a log's current and last upload.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Upload {
    /// When the running upload began, if there is one.
    pub(super) running: Option<MonotonicMs>,
    /// After a failure, the next upload does not begin before this time.
    pub(super) retry_at: MonotonicMs,
    /// End offset of the part that was tried last.
    pub(super) tried: u64,
    /// Whether the file had been quiet for a while when the last part was tried.
    pub(super) tried_settled: bool,
    /// End offset of the last part that contained no whole line.
    pub(super) unfinished: u64,
    /// Whether the first upload waits for a search, because the file may have a copy with earlier lines; see `order`.
    pub(super) awaits_search: bool,
    /// Whether the next upload is due at once, because the buffer is filling up.
    pub(super) is_early: bool,
}

/// Whether the objects of a log that is to be deleted were looked up in the store.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Proof {
    Unchecked,
    Wanted,
    Found,
    /// Some objects are missing, so the file must be uploaded again.
    Incomplete,
}

// === impl State ===

impl<F> State<F> {
    /// Returns the state after an event. An empty cell means that the state does not change: the file of a log
    /// that was succeeded, for example, belongs to its successor ([`State::hand_over`]).
    ///
    /// | | `Found` | `Unlinked` | `Replaced` | `Abandoned` | `Vanished` | `Excluded` |
    /// | --- | --- | --- | --- | --- | --- | --- |
    /// | `Missing` | `Followed` | | | | | `Excluded` |
    /// | `Followed` | | `Deleted` | `Replaced` | | `Missing` | `Excluded` |
    /// | `Deleted` | `Followed` | | `Replaced` | `Missing` | | |
    /// | `Replaced` | `Followed` | | | | | |
    /// | `Excluded` | `Followed` | | | | | |
    /// | `Succeeded` | | | | | | |
    pub(super) fn next(self, event: Event<F>, now: MonotonicMs, scans: ScanCount) -> Self {
        let ended = |cause| Ended {
            since: now,
            scans,
            cause,
        };
        match (self, event) {
            (Self::Succeeded, _) => Self::Succeeded,
            (Self::Followed(followed), Event::Found(_)) => Self::Followed(followed),
            (_, Event::Found(followed)) => Self::Followed(followed),
            (Self::Followed(followed), Event::Unlinked) => {
                Self::Deleted(followed, ended(Cause::Gone))
            }
            (Self::Followed(_) | Self::Deleted(..), Event::Replaced) => {
                Self::Replaced(ended(Cause::Overwritten))
            }
            (Self::Deleted(_, deletion), Event::Abandoned) => Self::Missing(Ended {
                cause: Cause::Pinned,
                ..deletion
            }),
            (Self::Followed(_), Event::Vanished) => Self::Missing(ended(Cause::Gone)),
            (Self::Missing(_) | Self::Followed(_), Event::Excluded) => Self::Excluded,
            (state, _) => state,
        }
    }

    /// Gives the state to another log that continues in the file.
    pub(super) fn hand_over(&mut self) -> Self {
        std::mem::replace(self, Self::Succeeded)
    }

    pub(super) fn followed(&self) -> Option<&Followed<F>> {
        match self {
            Self::Followed(followed) | Self::Deleted(followed, _) => Some(followed),
            Self::Missing(_) | Self::Replaced(_) | Self::Excluded | Self::Succeeded => None,
        }
    }

    pub(super) fn followed_mut(&mut self) -> Option<&mut Followed<F>> {
        match self {
            Self::Followed(followed) | Self::Deleted(followed, _) => Some(followed),
            Self::Missing(_) | Self::Replaced(_) | Self::Excluded | Self::Succeeded => None,
        }
    }

    /// When and how the file was lost, if it was.
    pub(super) fn ended(&self) -> Option<&Ended> {
        match self {
            Self::Missing(ended) | Self::Deleted(_, ended) | Self::Replaced(ended) => Some(ended),
            Self::Followed(_) | Self::Excluded | Self::Succeeded => None,
        }
    }

    pub(super) fn ended_mut(&mut self) -> Option<&mut Ended> {
        match self {
            Self::Missing(ended) | Self::Deleted(_, ended) | Self::Replaced(ended) => Some(ended),
            Self::Followed(_) | Self::Excluded | Self::Succeeded => None,
        }
    }

    /// Whether a file may be found that continues this log.
    pub(super) fn is_searched(&self) -> bool {
        self.ended().is_some()
    }
}

// === impl Followed ===

impl<F> Followed<F> {
    /// Follows a file whose content is known up to offset `end`.
    pub(super) fn new(file: Option<Arc<F>>, end: u64, edge: Window) -> Self {
        let stat = Stat {
            size: end,
            links: 1,
            ..Stat::default()
        };
        Self {
            descriptor: file.map_or(
                Descriptor::Closed {
                    since: MonotonicMs::ZERO,
                },
                Descriptor::Open,
            ),
            stat,
            edge,
            polled_at: MonotonicMs::ZERO,
            trust: Trust::Unseen,
            has_vague_time: false,
        }
    }

    /// Whether the last check has verified the file, and a fresh `stat` shows no write since.
    pub(super) fn is_unchanged(&self, stat: &Stat) -> bool {
        self.trust == Trust::Known && stat.is_as_written(&self.stat)
    }

    /// The file, if it is open.
    pub(super) fn file(&self) -> Option<&Arc<F>> {
        match &self.descriptor {
            Descriptor::Open(file) => Some(file),
            _ => None,
        }
    }
}

// === impl Log ===

impl<F> Log<F> {
    pub(super) fn new(generation: Generation, state: State<F>, now: MonotonicMs) -> Self {
        Self {
            generation: Record::new(generation),
            state,
            recent: None,
            lookup_hash: LookupHash::new(&[]),
            upload: Upload::default(),
            is_unwatched: false,
            grown_at: now,
            due_since: None,
            proof: Proof::Unchecked,
            rotation: Rotation::None,
            rotated_at: None,
            is_kept: false,
            new_destination: None,
        }
    }

    /// The stream to which new lines are saved. Rotated copies of the log's file are looked up in this stream too.
    pub(super) fn stream(&self) -> &Arc<str> {
        self.new_destination
            .as_ref()
            .map_or(&self.generation.stream, |it| &it.stream)
    }

    /// Describes the log's file as a search would, for a new log in that file.
    pub(super) fn as_found(&self, stat: Stat) -> Found {
        let destination = self.new_destination.as_ref();
        Found {
            path: self.generation.path.clone(),
            stat,
            stream: Arc::clone(self.stream()),
            dir: Arc::clone(destination.map_or(&self.generation.place, |it| &it.dir)),
        }
    }

    pub(super) fn apply(&mut self, event: Event<F>, now: MonotonicMs, scans: ScanCount) {
        if matches!(event, Event::Found(_)) {
            // A copy may be shorter than the log, and go on with other lines.
            self.lookup_hash = LookupHash::new(&[]);
            self.is_unwatched = false;
        }
        self.state = self.state.hand_over().next(event, now, scans);
    }

    /// Restarts the count of scans that must pass before a log without a file is abandoned.
    pub(super) fn wait_for_search(&mut self, scans: ScanCount) {
        if let Some(ended) = self.state.ended_mut() {
            ended.scans = scans;
        }
    }

    /// End offset of the log's content, as far as it is known and can still be read.
    pub(super) fn end(&self) -> u64 {
        let saved = self.generation.saved;
        match &self.state {
            State::Followed(followed) | State::Deleted(followed, _) => {
                followed.stat.size.max(saved)
            }
            State::Replaced(_) => self.buffered_end().max(saved),
            State::Missing(_) | State::Excluded | State::Succeeded => saved,
        }
    }

    /// Bytes that the store has not acknowledged, and that can still be read.
    pub(super) fn unsaved(&self) -> u64 {
        self.end() - self.generation.saved
    }

    /// Whether the last attempt has found no whole line in the unsaved bytes, and nothing was added since.
    pub(super) fn has_only_unfinished(&self) -> bool {
        self.unsaved() > 0 && self.upload.unfinished == self.end()
    }

    /// Whether bytes that were seen cannot be read any more, and the store does not have the seal that records the
    /// loss.
    pub(super) fn has_unrecorded_loss(&self) -> bool {
        match self.generation.phase {
            Phase::Open => {
                self.state.is_searched() && (self.generation.seen > self.end() || self.is_unwatched)
            }
            Phase::Ending => !self.generation.gaps.is_empty(),
            Phase::Sealed => false,
        }
    }

    /// Whether the log has nothing to seal, and only records what earlier logs have saved of its file. Ending it would
    /// drop that record, and a copy of the file would be saved again.
    pub(super) fn only_marks_saved(&self) -> bool {
        let generation = &self.generation;
        let has_loss = !generation.gaps.is_empty() || self.has_unrecorded_loss();
        generation.saved > 0 && generation.objects == 0 && !has_loss
    }

    /// Unsaved bytes of a deleted file. They take space on the disk only because this process has it open. A
    /// compressed file counts with at most its size on the disk.
    pub(super) fn pinned(&self) -> u64 {
        match &self.state {
            State::Deleted(followed, _) => self.unsaved().min(followed.stat.disk_bytes()),
            _ => 0,
        }
    }

    /// Size of a deleted file, saved or not.
    pub(super) fn deleted_bytes(&self) -> u64 {
        match &self.state {
            State::Deleted(followed, _) => followed.stat.disk_bytes(),
            _ => 0,
        }
    }

    /// Size of a deleted file that is saved, and stays open for a program that may write to it.
    pub(super) fn held(&self) -> u64 {
        match &self.state {
            State::Deleted(followed, _) if self.unsaved() == 0 => followed.stat.disk_bytes(),
            _ => 0,
        }
    }

    /// Whether the file may have unknown content, because it was not checked yet, is being compared, or cannot be
    /// opened again.
    pub(super) fn is_unseen(&self) -> bool {
        let followed = self.state.followed();
        followed.is_some_and(|followed| {
            let is_unreadable = matches!(
                followed.descriptor,
                Descriptor::Waiting { .. } | Descriptor::Unreachable
            );
            followed.trust != Trust::Known || is_unreadable
        })
    }

    /// Whether an upload is running, or was interrupted and may have arrived.
    pub(super) fn is_busy(&self) -> bool {
        self.is_uploading() || self.generation.intent.is_some()
    }

    pub(super) fn is_uploading(&self) -> bool {
        self.upload.running.is_some()
    }

    /// Where the next part is read from.
    pub(super) fn source(&self) -> Source<F> {
        match &self.state {
            State::Followed(followed) | State::Deleted(followed, _) => followed
                .file()
                .cloned()
                .map_or(Source::Missing, Source::File),
            State::Replaced(_) => match &self.recent {
                Some(recent) => Source::Memory(recent.bytes.clone()),
                None => Source::Missing,
            },
            State::Missing(_) | State::Excluded | State::Succeeded => Source::Missing,
        }
    }

    /// The offsets of the bytes that each check compares with the file. The buffer keeps these bytes uncompressed.
    pub(super) fn compared_range(&self) -> Range<u64> {
        let saved = self.generation.saved;
        saved..saved + COMPARED_BYTES
    }

    /// The first unsaved bytes, as far as they are in memory. A file that no longer has them was rewritten.
    pub(super) fn unsaved_bytes(&self) -> Vec<Bytes> {
        let Range { start, end } = self.compared_range();
        let recent = self.recent.as_ref().filter(|it| it.bytes.start <= start);
        recent.map_or_default(|it| it.bytes.slices(start, end).collect())
    }

    /// The offset up to which the log is saved or in memory.
    pub(super) fn buffered_end(&self) -> u64 {
        self.recent
            .as_ref()
            .map_or(self.generation.saved, |it| it.bytes.end)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.recent
            .as_ref()
            .map_or(0, |it| it.bytes.end - it.bytes.start)
    }

    /// The fingerprint of the log's first `end` bytes, if it is known without reading the file.
    pub(super) fn content_at(&self, end: u64) -> Option<Fingerprint> {
        if let Some(saved) = &self.generation.content
            && saved.end == end
        {
            return Some(saved.clone());
        }
        self.recent.as_ref()?.content_at(end)
    }

    /// Suspends uploads until a check has compared the file with all saved content.
    pub(super) fn mark_unverified(&mut self) {
        if self.generation.saved == 0 || self.generation.content.is_none() {
            return;
        }
        if let Some(followed) = self.state.followed_mut() {
            followed.trust = Trust::Comparing;
            followed.stat.modified_at = UNCERTAIN_TIME;
            self.generation.mark_uncertain();
        }
    }

    /// Whether the file is missing and nothing was saved or sent, so that at most the log's first kilobyte is
    /// known.
    pub(super) fn is_barely_known(&self) -> bool {
        let is_sent = self.generation.intent.is_some();
        matches!(self.state, State::Missing(_)) && self.generation.saved == 0 && !is_sent
    }

    /// Whether the log's file has another name than when the log began.
    pub(super) fn is_renamed(&self) -> bool {
        let name = file_name(&self.generation.path);
        let first_name = &self.generation.name;
        // Most names need no escapes, and are compared without an allocation.
        name != first_name.as_bytes() && name != unescaped(first_name)
    }

    /// Whether the log may still receive lines.
    pub(super) fn is_open(&self) -> bool {
        self.generation.phase == Phase::Open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn followed() -> Followed<()> {
        Followed::new(Some(Arc::new(())), 10, Window::default())
    }

    fn ended(cause: Cause) -> Ended {
        Ended {
            since: MonotonicMs::new(1),
            scans: ScanCount::new(1),
            cause,
        }
    }

    fn states() -> [(&'static str, State<()>); 6] {
        [
            ("missing", State::Missing(ended(Cause::Gone))),
            ("followed", State::Followed(followed())),
            ("deleted", State::Deleted(followed(), ended(Cause::Gone))),
            ("replaced", State::Replaced(ended(Cause::Overwritten))),
            ("excluded", State::Excluded),
            ("succeeded", State::Succeeded),
        ]
    }

    fn name(state: &State<()>) -> &'static str {
        match state {
            State::Missing(_) => "missing",
            State::Followed(_) => "followed",
            State::Deleted(..) => "deleted",
            State::Replaced(_) => "replaced",
            State::Excluded => "excluded",
            State::Succeeded => "succeeded",
        }
    }

    #[test]
    fn each_event_leads_from_each_state_to_one_other() {
        let after = |event: fn() -> Event<()>| {
            states().map(|(_, state)| {
                name(&state.next(event(), MonotonicMs::new(2), ScanCount::new(2)))
            })
        };
        assert_eq!(
            after(|| Event::Found(followed())),
            [
                "followed",
                "followed",
                "followed",
                "followed",
                "followed",
                "succeeded"
            ]
        );
        assert_eq!(
            after(|| Event::Unlinked),
            [
                "missing",
                "deleted",
                "deleted",
                "replaced",
                "excluded",
                "succeeded"
            ]
        );
        assert_eq!(
            after(|| Event::Replaced),
            [
                "missing",
                "replaced",
                "replaced",
                "replaced",
                "excluded",
                "succeeded"
            ]
        );
        assert_eq!(
            after(|| Event::Abandoned),
            [
                "missing",
                "followed",
                "missing",
                "replaced",
                "excluded",
                "succeeded"
            ]
        );
        assert_eq!(
            after(|| Event::Vanished),
            [
                "missing",
                "missing",
                "deleted",
                "replaced",
                "excluded",
                "succeeded"
            ]
        );
        assert_eq!(
            after(|| Event::Excluded),
            [
                "excluded",
                "excluded",
                "deleted",
                "replaced",
                "excluded",
                "succeeded"
            ]
        );
    }

    #[test]
    fn a_loss_has_the_cause_for_which_its_file_is_missing() {
        let deleted = State::Followed(followed()).next(
            Event::Unlinked,
            MonotonicMs::new(5),
            ScanCount::new(3),
        );
        assert_eq!(deleted.ended().unwrap().cause, Cause::Gone);
        let abandoned = deleted.next(Event::Abandoned, MonotonicMs::new(9), ScanCount::new(9));
        let expected = Ended {
            since: MonotonicMs::new(5),
            scans: ScanCount::new(3),
            cause: Cause::Pinned,
        };
        assert_eq!(abandoned.ended(), Some(&expected));
    }
}
