//! Decides which log a file belongs to.
//!
//! Invariants:
//!
//! 1. An [`Identifier`] only reads. `assign` applies its decisions.
//! 2. Only equal content makes a file a copy or a successor. Names, times and inode numbers select the candidates.
//! 3. A log that has lost its file continues in at most one other file.
//! 4. In doubt, a file waits, and is then saved from its first byte as a new log.
//!
//! A file whose inode a log already owns never gets here. For any other, the first step that applies decides:
//!
//! 1. The content cannot be read yet.
//! 2. An earlier check has found the file to be a copy of a log (`copies`).
//! 3. The file continues a log that has lost its file (`successor`).
//! 4. The file is a copy of a log that still has its file (`copies`).
//! 5. The file is a new log, once a scan has checked all possible originals, unless `ignore-older` skips it.
//!
//! Steps 3 and 4 also try the stream that the file's name would have without its number (`numbered`).

mod beside;
mod copies;
pub(crate) mod numbered;
mod successor;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::ignored::is_too_old;
use super::incidents::Incidents;
use super::log::{Log, State};
use super::lookup::{Key, View};
use super::lookup_hash::read_lookup_bytes;
use super::names::{archived_paths, file_name, numbered_original};
use super::scans::Scans;
use super::unidentified::UnidentifiedFile;
use super::wiped::is_wiped;
use super::{Now, Slot};
use crate::disk::{Disk, Found, Stat};
pub(super) use beside::{Beside, Candidate};
use numbered::Originals;
use successor::Verdict;
pub(crate) use successor::{may_be_copy, may_take_over};

/// A file whose comparison with a log has not ended after this time is saved as a new log.
const COMPARISON_TIMEOUT: Duration = Duration::from_hours(1);

/// Compares files with the known logs.
pub(super) struct Identifier<'t, D: Disk> {
    pub(super) known: View<'t, D::File>,
    pub(super) disk: &'t D,
    pub(super) scans: &'t Scans,
    pub(super) incidents: &'t Incidents,
    pub(super) now: Now,
}

/// The identity of a file, and the findings that its next check needs.
#[derive(Debug, PartialEq)]
pub(super) struct Decision {
    pub(super) identity: Identity,
    /// Whether the file no longer counts as a copy of the log that an earlier check has named.
    pub(super) withdraws_copy: bool,
    /// Whether a comparison waits for an upload. An outage of the store must not let it time out and cause duplicates.
    pub(super) waits_for_store: bool,
}

/// The log that a file belongs to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Identity {
    /// The log has lost its file, and continues in this one. Only the bytes behind the saved ones are uploaded.
    SameLog(Slot, Evidence),
    /// The log has all bytes of the file, so none is uploaded. An unproven copy becomes a new log if its original
    /// is neither emptied nor deleted within [`ROTATION_TIMEOUT`](super::ROTATION_TIMEOUT).
    Copy { original: Slot, is_proven: bool },
    /// No log matches, so the file is saved from its first byte.
    New,
    /// No log matches, and `ignore-older` skips the file.
    TooOld,
    /// The file is checked again.
    NotYetKnown(Doubt),
}

/// The reason for which a log continues in a file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Evidence {
    /// The file begins with the log's known content, and is its own file or has a name that rotation gives.
    Content,
    /// Only the signatures match. Nothing of the log is saved, so the whole file is uploaded either way.
    Signature,
    /// The file was verified as a copy while the log still had its own file.
    EarlierCopy,
}

/// The event for which the identification of a file waits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Doubt {
    /// The file is empty, is being decompressed or wiped, or cannot be read.
    Content,
    /// A comparison is running, or a possible original must be checked first.
    Comparison,
    /// The file is a verified copy, and takes over when the last upload from the original has ended.
    Upload,
    /// The file continues this log, after lines that the file may lack are uploaded from the log's buffer.
    UploadOf(Slot),
    /// The file is probably new, unless a log that it resembles turns out to be rotated.
    Rotation,
    /// The file is probably new, unless the next scan finds a log whose own file has just vanished.
    Scan,
}

/// The new content of a log's own file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Overwritten {
    /// Random bytes; see `wiped`.
    Wiped,
    /// Perhaps a copy of another log: `cp app.log app.log.1` writes each copy into the file of the one before.
    PossibleCopy,
    NewLog,
}

impl From<Identity> for Decision {
    fn from(identity: Identity) -> Self {
        Self {
            identity,
            withdraws_copy: false,
            waits_for_store: false,
        }
    }
}

impl<D: Disk> Identifier<'_, D> {
    /// Identifies a file that belongs to no log. `file` is its open descriptor.
    pub(super) fn decide(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
    ) -> Decision {
        let stat = &unidentified.stat;
        if stat.unclear || stat.size == 0 || unidentified.is_being_wiped(self.now) {
            return Identity::NotYetKnown(Doubt::Content).into();
        }

        let mut withdraws_copy = false;
        if let Some((slot, log)) = self.recorded_original(unidentified) {
            withdraws_copy =
                !unidentified.is_proven_copy && !self.may_be_left_out(unidentified, log);
            if !withdraws_copy && let Some(identity) = self.identify_copy(unidentified, slot, log) {
                return identity.into();
            }
        }

        let mut decision = self.compare(unidentified, file);
        if decision.identity == Identity::New {
            decision.identity = self.identify_unmatched(unidentified);
        }
        Decision {
            withdraws_copy,
            ..decision
        }
    }

    /// Classifies the content that has replaced a log in its file, and describes the file as a scan would.
    pub(super) fn overwritten(
        &self,
        slot: Slot,
        file: &D::File,
        stat: Stat,
    ) -> Option<(Found, Overwritten)> {
        let log = self.known.logs.get(&slot)?;
        let found = log.as_found(stat);
        let has_name_of_copy = || {
            let names = self.known.names_of_originals(&found);
            self.known.logs.with_hashes(&names).next().is_some()
        };
        let content = if is_wiped(file, &stat, log.end()) {
            Overwritten::Wiped
        } else if log.is_rotated() || has_name_of_copy() {
            Overwritten::PossibleCopy
        } else {
            Overwritten::NewLog
        };
        Some((found, content))
    }

    /// Compares a file with the logs of each stream in which its original may be.
    fn compare(&self, unidentified: &UnidentifiedFile<D::File>, file: &D::File) -> Decision {
        let UnidentifiedFile { found, stat, .. } = unidentified;
        let other_stream = self
            .stream_of_original(found, file)
            .filter(|it| **it != found.stream);
        for stream in [&found.stream].into_iter().chain(other_stream) {
            let first_bytes = || read_lookup_bytes(file, stat.size);
            let slots = self
                .known
                .related_logs(stream, &found.path, stat, first_bytes);
            let decision = self.compare_in(stream, &slots, unidentified, file);
            if decision.identity != Identity::New {
                return decision;
            }
        }
        match self.unnumbered_originals(unidentified, file) {
            Originals::None => Identity::New.into(),
            Originals::NotYetRotated => Identity::NotYetKnown(Doubt::Rotation).into(),
            Originals::Rotated(stream, slots) => {
                self.compare_in(&stream, &slots, unidentified, file)
            }
        }
    }

    /// Compares a file with some logs of one stream: first with those that have lost their file, then with the others.
    fn compare_in(
        &self,
        stream: &Arc<str>,
        slots: &BTreeSet<Slot>,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
    ) -> Decision {
        let UnidentifiedFile { found, stat, .. } = unidentified;
        let mut is_comparing = false;
        let mut waits_for_store = false;
        let mut same_signature = None;
        for (slot, log) in self.logs_of(stream, slots) {
            if !matches!(log.state, State::Missing(_) | State::Replaced(_)) {
                continue;
            }
            if log.is_barely_known() {
                let may_continue = log.is_own_file(stat)
                    || same_signature.is_none() && log.may_have_moved_to(&found.path, stat);
                if may_continue && log.has_signature_in(file) {
                    same_signature = Some(slot);
                }
                continue;
            }
            match log.continues_in(&found.path, file, stat) {
                Verdict::Yes if log.is_known_by_signature(stat.size) => same_signature = Some(slot),
                Verdict::Yes if self.may_find_own_file(log, found) => is_comparing = true,
                Verdict::Yes => return Identity::SameLog(slot, Evidence::Content).into(),
                Verdict::Later => {
                    is_comparing = true;
                    waits_for_store |= log.is_busy() || log.unsaved() > 0;
                }
                Verdict::AfterUpload => {
                    let identity = Identity::NotYetKnown(Doubt::UploadOf(slot));
                    return Decision {
                        waits_for_store,
                        ..identity.into()
                    };
                }
                Verdict::No => {}
            }
        }
        let may_wait =
            waits_for_store || self.now.monotonic < unidentified.since + COMPARISON_TIMEOUT;
        if is_comparing && may_wait {
            let identity = Identity::NotYetKnown(Doubt::Comparison);
            return Decision {
                waits_for_store,
                ..identity.into()
            };
        }

        let identity = match self.original_of(stream, slots, unidentified, file) {
            copy @ Identity::Copy { .. } => copy,
            Identity::NotYetKnown(Doubt::Rotation) if may_wait && same_signature.is_some() => {
                Identity::NotYetKnown(Doubt::Comparison)
            }
            doubtful @ Identity::NotYetKnown(_) if may_wait => doubtful,
            _ => same_signature.map_or(Identity::New, |slot| {
                Identity::SameLog(slot, Evidence::Signature)
            }),
        };
        identity.into()
    }

    /// Decides about a file that matches no known log.
    fn identify_unmatched(&self, unidentified: &UnidentifiedFile<D::File>) -> Identity {
        // A new copy may have got the inode number of an older file. Its original is then unknown until a whole scan
        // has run since the file was opened.
        let may_precede_original = unidentified
            .reappeared_at
            .is_some_and(|scans| self.scans.since(scans) < 2)
            && numbered_original(file_name(&unidentified.found.path))
                .next()
                .is_some();
        if !self.scans.is_current() || may_precede_original {
            return Identity::NotYetKnown(Doubt::Scan);
        }

        // The time that the file has waited for its identification does not count as its age.
        let found_at = self.now.wall - self.now.monotonic.since(unidentified.found_at);
        let policy = &self.known.schedule.policy;
        if is_too_old(&unidentified.stat, policy, self.incidents, found_at) {
            Identity::TooOld
        } else {
            Identity::New
        }
    }

    /// The stream of the log from which an archive was made, by name and signature. The pattern may give the archive's
    /// own name another stream.
    fn stream_of_original(&self, found: &Found, file: &D::File) -> Option<&Arc<str>> {
        archived_paths(&found.path).iter().find_map(|path| {
            let key = Key::Path(path);
            let mut logs = self.known.logs_with(&key);
            logs.find(|log| log.has_signature_in(file)).map(Log::stream)
        })
    }

    /// The logs in `slots` that belong to a stream.
    fn logs_of(
        &self,
        stream: &Arc<str>,
        slots: &BTreeSet<Slot>,
    ) -> impl Iterator<Item = (Slot, &Log<D::File>)> {
        let logs = slots
            .iter()
            .filter_map(|slot| Some((*slot, self.known.logs.get(slot)?)));
        logs.filter(move |(_, log)| log.stream() == stream)
    }

    /// Whether a copy must wait, because a file with the missing log's inode number is still unidentified. If the copy
    /// took over first, that file would be saved again. A copy at the log's path never waits, because restoring a volume
    /// keeps paths and changes inode numbers.
    fn may_find_own_file(&self, log: &Log<D::File>, copy: &Found) -> bool {
        let is_undecided = |own: &UnidentifiedFile<D::File>| {
            // The copy may hold the descriptor for which the other file waits.
            own.unsaved() > 0 && !own.stat.is_compressed && own.ticket.is_none()
        };
        let own = self.known.unidentified.get(&log.generation.inode);
        matches!(log.state, State::Missing(_))
            && copy.path != log.generation.path
            && (own.is_some_and(is_undecided) || self.scans.will_check(log.generation.inode))
    }
}

#[cfg(test)]
mod tests;
