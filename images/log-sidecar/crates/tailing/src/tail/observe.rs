//! Checks the file of a log, and determines how it has changed.

use std::time::Duration;

use timestamps::{MonotonicMs, WallNs};

use super::log::{Followed, Log, Trust};
use super::lookup_hash::{LookupHash, read_lookup_bytes};
use crate::disk::chunks::Chunks;
use crate::disk::{File, Stat, WINDOW_BYTES, Window, has_bytes_at};
use crate::fingerprint::Fingerprint;
use crate::generation::{Generation, UNCERTAIN_TIME};

/// A file that was written to without growing counts as rewritten if it stays unchanged for this long. The
/// delay is needed because an append changes the time first and the length a moment later.
const WRITTEN_AGAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long to wait for a file that has become shorter to get the same lines back.
const SHORTER_TIMEOUT: Duration = Duration::from_secs(3);

/// Result of a look at a file.
pub(super) enum Observation {
    /// The state is unknown: the file is being decompressed, is changing at this moment, or cannot be read.
    Unclear,
    /// The file is being compared with the saved content, which may take minutes.
    Comparing,
    /// The file was not written to since the last check.
    Unchanged,
    /// The file has the known content, and perhaps more.
    Known(Box<Seen>),
    /// The file has the known content, and was written to without getting longer.
    WrittenAgain,
    /// The file has lacked its last lines since this time. They may come back.
    Shorter { since: MonotonicMs },
    /// The file has other content.
    Replaced,
}

/// The data that a check has read from a file.
pub(super) struct Seen {
    /// The window over the first kilobyte of the file.
    pub(super) signature: Window,
    /// The first bytes of the file.
    pub(super) lookup_hash: LookupHash,
    /// The window at the end of the file.
    pub(super) edge: Window,
    /// The bytes that are neither saved nor in memory, if there is room for them.
    pub(super) added: Option<Chunks>,
    /// If the saved content was read again: its fingerprint, and the modification time before the read.
    pub(super) compared: Option<(Fingerprint, WallNs)>,
    /// Whether the file was written to while it was read, so that the time of the last write may be older than
    /// the content.
    pub(super) has_changed: bool,
}

impl<F: File> Log<F> {
    /// Checks the file against its fresh `stat`. New bytes are returned if they fit into `budget_bytes` of
    /// memory.
    pub(super) fn observe(
        &self,
        followed: &Followed<F>,
        file: &F,
        stat: &Stat,
        budget_bytes: u64,
        now: MonotonicMs,
    ) -> Observation {
        if followed.is_unchanged(stat) {
            return Observation::Unchanged;
        }
        if let Trust::WrittenAgain { since } = followed.trust
            && stat.is_as_written(&followed.stat)
            && !followed.has_vague_time
        {
            return if since + WRITTEN_AGAIN_TIMEOUT <= now {
                Observation::Replaced
            } else {
                Observation::Unclear
            };
        }
        if stat.size < followed.stat.size {
            let since = match followed.trust {
                Trust::Shorter { since } => since,
                _ => now,
            };
            return if now < since + SHORTER_TIMEOUT && self.begins_with(file, stat.size) {
                Observation::Shorter { since }
            } else {
                Observation::Replaced
            };
        }

        // The edge is read first and checked last. So it shows if the file is emptied between any two of these reads.
        let edge = file.window(stat.size);
        let signature = file.window(stat.size.min(WINDOW_BYTES));
        let lookup_hash = if self.lookup_hash.may_grow(stat.size) {
            read_lookup_bytes(file, stat.size)
                .map_or(self.lookup_hash, |bytes| LookupHash::new(&bytes))
        } else {
            self.lookup_hash
        };
        let mut compared = None;
        if self.is_doubtful(followed, stat) {
            match self.compare(followed, file) {
                Ok(same) => compared = Some(same),
                Err(observation) => return observation,
            }
        }
        let from = self.buffered_end();
        let has_room = (from + 1..=from + budget_bytes).contains(&stat.size);
        let read_added = || Chunks::read(from, stat.size, |buffer, at| file.read_at(buffer, at));
        let added = has_room.then(read_added).flatten();
        // This check comes after the reads, so that their bytes are known to belong to the same content.
        if let Err(observation) = self.check_known(followed, file) {
            return observation;
        }
        if self.is_written_again(followed, stat) {
            return Observation::WrittenAgain;
        }

        let (Ok(Some(signature)), Ok(Some(edge))) = (signature, edge) else {
            return Observation::Unclear;
        };
        if !edge.is_in(file).unwrap_or(false) {
            return Observation::Unclear;
        }

        let has_changed = file
            .stat()
            .is_ok_and(|later_stat| later_stat.modified_at != stat.modified_at);
        Observation::Known(Box::new(Seen {
            signature,
            lookup_hash,
            edge,
            added,
            compared,
            has_changed,
        }))
    }

    /// Whether this log begins with all lines of a shorter file.
    fn begins_with(&self, file: &F, size: u64) -> bool {
        let log_content = self.content_at(size).filter(|_| size > 0);
        let file_content = file
            .fingerprint(size)
            .ok()
            .flatten()
            .and_then(|result| result.fingerprint);
        log_content
            .zip(file_content)
            .is_some_and(|(log_content, file_content)| log_content.is_same(&file_content))
    }

    /// Fails with the result of this poll unless the file still has the windows and unsaved bytes of the last one.
    fn check_known(&self, followed: &Followed<F>, file: &F) -> Result<(), Observation> {
        let has_window = |window: &Window| window.is_in(file).or(Err(Observation::Unclear));
        if !has_window(&self.generation.signature)? || !has_window(&followed.edge)? {
            return Err(Observation::Replaced);
        }
        match has_bytes_at(file, self.generation.saved, &self.unsaved_bytes()) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Observation::Replaced),
            Err(_) => Err(Observation::Unclear),
        }
    }

    /// Whether the file may have other content between its ends: it was written to without getting longer,
    /// or while log-sidecar was not running.
    fn is_doubtful(&self, followed: &Followed<F>, stat: &Stat) -> bool {
        let Generation {
            saved,
            content,
            modified_at,
            ..
        } = &*self.generation;
        if *saved == 0 || content.is_none() {
            return false;
        }
        match followed.trust {
            Trust::Unseen | Trust::Comparing => stat.modified_at != *modified_at,
            Trust::Known | Trust::WrittenAgain { .. } | Trust::Shorter { .. } => {
                stat.size == followed.stat.size
            }
        }
    }

    /// Whether a program has written the same lines again, from the first to the last. `touch` changes the
    /// time without writing. File systems that know no time of birth are mostly those of networks, whose
    /// times change by themselves.
    fn is_written_again(&self, followed: &Followed<F>, stat: &Stat) -> bool {
        let previous_modified_at = match followed.trust {
            Trust::Unseen => self.generation.modified_at,
            _ => followed.stat.modified_at,
        };
        let has_reliable_time = previous_modified_at > WallNs::ZERO
            && previous_modified_at != UNCERTAIN_TIME
            && stat.inode.born_at > WallNs::ZERO;
        has_reliable_time
            && self.generation.objects > 0
            && stat.size == followed.stat.size
            && stat.modified_at > previous_modified_at
            && !stat.is_touched
            && !stat.has_padding
            && !followed.has_vague_time
    }

    /// Compares a file with all saved content. Returns its fingerprint and the time of the last write before it was
    /// read, or else the result of this poll.
    fn compare(
        &self,
        followed: &Followed<F>,
        file: &F,
    ) -> Result<(Fingerprint, WallNs), Observation> {
        self.check_known(followed, file)?;
        let Generation { content, tail, .. } = &*self.generation;
        let content = content.as_ref().ok_or(Observation::Replaced)?;
        let result = file
            .fingerprint(content.end)
            .or(Err(Observation::Unclear))?
            .ok_or(Observation::Comparing)?;
        // After a restart, the last bytes of the content are known by the window alone.
        let has_tail = tail.end != content.end || tail.is_in(file).or(Err(Observation::Unclear))?;
        match result.fingerprint {
            Some(found) if has_tail && found.is_same(content) => Ok((found, result.modified_at)),
            _ => Err(Observation::Replaced),
        }
    }
}
