//! Searches for a log that has lost its file among the files that no pattern matches.
//!
//! Such a file is saved only if it continues a known log. Rotation may have moved it, also into another directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use timestamps::WallNs;

use super::successor::Verdict;
use super::{Evidence, Identifier};
use crate::disk::{Disk, File, Inode, Neighbour, Stat, has_compressed_extension};
use crate::tail::Slot;
use crate::tail::log::{Log, State};
use crate::tail::lookup::LOST_LOGS;
use crate::tail::lookup_hash::read_lookup_bytes;
use crate::tail::names::file_name;

/// An open file beside a log, whose name no pattern matches.
pub(in crate::tail) struct Candidate<F> {
    pub(in crate::tail) path: PathBuf,
    stat: Stat,
    pub(in crate::tail) file: F,
}

/// Where a log that has lost its file continues.
pub(in crate::tail) enum Beside<F> {
    /// The log's own file, by its inode number and time of birth.
    OwnFile(Candidate<F>),
    /// The longest copy, which has the last lines.
    Copy(Candidate<F>, Evidence),
    NotYetKnown,
    Nowhere,
}

impl<D: Disk> Identifier<'_, D> {
    /// The slots of the logs that have lost their file, and may continue in this one.
    pub(in crate::tail) fn lost_logs_like(&self, neighbour: &Neighbour) -> BTreeSet<Slot> {
        let Neighbour { path, number } = neighbour;
        let stat = Stat {
            inode: Inode {
                number: *number,
                ..Inode::default()
            },
            links: 1,
            is_compressed: has_compressed_extension(file_name(path)),
            ..Stat::default()
        };
        let first_bytes = || read_lookup_bytes(&self.disk.open(path)?, u64::MAX);
        self.known.related_logs(LOST_LOGS, path, &stat, first_bytes)
    }

    /// Searches for a log in these files.
    pub(in crate::tail) fn search_beside(
        &self,
        slot: Slot,
        neighbours: &[&Neighbour],
    ) -> Beside<D::File> {
        let Some(log) = self.known.logs.get(&slot) else {
            return Beside::Nowhere;
        };
        let mut longest: Option<(Candidate<D::File>, Evidence)> = None;
        let mut is_comparing = false;
        for candidate in neighbours
            .iter()
            .filter_map(|it| self.candidate(slot, log, it))
        {
            let Candidate { path, stat, file } = &candidate;
            let is_own = stat.inode == log.generation.inode && stat.inode.born_at > WallNs::ZERO;
            if is_own && matches!(log.state, State::Missing(_)) {
                return Beside::OwnFile(candidate);
            }
            if stat.unclear {
                is_comparing = true;
                continue;
            }
            let (verdict, evidence) = match log.continues_in(path, file, stat) {
                Verdict::Yes if log.is_known_by_signature(stat.size) => (
                    self.is_free_copy(slot, log, &candidate),
                    Evidence::Signature,
                ),
                verdict => (verdict, Evidence::Content),
            };
            let is_longest = longest
                .as_ref()
                .is_none_or(|(it, _)| it.stat.size < stat.size);
            match verdict {
                Verdict::Yes if is_longest => longest = Some((candidate, evidence)),
                Verdict::Yes | Verdict::No => {}
                Verdict::Later | Verdict::AfterUpload => is_comparing = true,
            }
        }
        match longest {
            _ if is_comparing => Beside::NotYetKnown,
            Some((candidate, evidence)) => Beside::Copy(candidate, evidence),
            None => Beside::Nowhere,
        }
    }

    /// Whether no other log than the one in `slot` has the content of this file. Many logs may begin with the same lines.
    fn is_free_copy(
        &self,
        slot: Slot,
        log: &Log<D::File>,
        candidate: &Candidate<D::File>,
    ) -> Verdict {
        let Candidate { path, stat, file } = candidate;
        let first_bytes = || read_lookup_bytes(file, stat.size);
        let slots = self
            .known
            .related_logs(log.stream(), path, stat, first_bytes);
        for (other_slot, other) in self.logs_of(log.stream(), &slots) {
            if other_slot == slot || !other.may_be_copied_to(path, stat) {
                continue;
            }
            match self.has_content_of(other, file, stat.size) {
                Verdict::Yes => return Verdict::No,
                Verdict::Later | Verdict::AfterUpload => return Verdict::Later,
                Verdict::No => {}
            }
        }
        Verdict::Yes
    }

    /// Opens a file beside a log, if it may have the log's content and belongs to no other.
    fn candidate(
        &self,
        slot: Slot,
        log: &Log<D::File>,
        neighbour: &Neighbour,
    ) -> Option<Candidate<D::File>> {
        let Neighbour { path, number } = neighbour;
        let is_own = *number == log.generation.inode.number;
        if !is_own && !log.may_be_beside_as(path) {
            return None;
        }
        let file = self.disk.open(path).ok()?;
        let stat = file.stat().ok()?;
        let owner = self.known.owners.of(stat.inode);
        let is_free = owner.is_none_or(|owner| owner == slot);
        let is_decided_elsewhere = self.known.unidentified.get(&stat.inode).is_some();
        (is_free && !is_decided_elsewhere).then(|| Candidate {
            path: path.clone(),
            stat,
            file,
        })
    }
}
