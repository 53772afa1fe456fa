//! Decides whether a file is the successor of a log whose own file is gone.
//!
//! Only content permits skipping: a successor begins with all saved bytes. A log that an application writes again with the
//! same lines does too, so a successor must also be one of these:
//!
//! - the log's own file, by its inode number and time of birth;
//! - a copy whose name rotation could have made; see [`may_take_over`];
//! - the file at the log's path, if it was copied with its modification time and has not been written since.
//!
//! Every other file is saved from its first byte, and counted if it begins like a known log.

use std::path::Path;

use timestamps::WallNs;

use crate::disk::{File, Stat, Window, has_compressed_extension};
use crate::fingerprint::Fingerprint;
use crate::generation::{Cause, Generation, unescaped};
use crate::tail::log::{Log, State};
use crate::tail::names::{file_name, is_copy_name, is_rotated_name, numbered_original};

/// Minimum number of equal bytes that identifies a copy without other evidence. Fewer prove nothing, because
/// many logs begin with the same lines.
pub(super) const PROOF_BYTES: u64 = 1024;

/// The beginning of a log, as far as it is remembered.
struct Known {
    content: Fingerprint,
    /// A window over the last bytes of `content`, which its digest may not cover.
    tail: Option<Window>,
}

/// Whether a file continues a log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    Yes,
    No,
    /// The file and the log are still being compared.
    Later,
    /// The file continues the log once the lines that the file may lack are saved.
    AfterUpload,
}

impl<F: File> Log<F> {
    /// Whether the file at `path` continues this log, whose own file is gone or has other content.
    pub(super) fn continues_in(&self, path: &Path, file: &F, stat: &Stat) -> Verdict {
        let is_same_file = self.is_own_file(stat);
        if !is_same_file && !self.may_have_moved_to(path, stat) {
            return Verdict::No;
        }
        // The first kilobyte rules out most files at once. Comparing the whole content may take a while.
        let signature = &self.generation.signature;
        if signature.end > 0
            && signature.end <= stat.size
            && !signature.is_in(file).unwrap_or(false)
        {
            return Verdict::No;
        }

        let Some(known) = self.longest_known(stat.size) else {
            return self.continues_without_digest(path, file, stat);
        };

        // Only a prefix of the saved content could be compared, and the file is longer than that prefix. Many
        // logs begin with the same lines, so the prefix does not prove a copy.
        let known_end = known.content.end;
        if !is_same_file && known_end < self.generation.saved && known_end < stat.size {
            return Verdict::No;
        }

        // An interrupted upload may have sent more, and the file may differ from those bytes.
        let intent = self.generation.intent.as_deref();
        let has_sent_more = intent.is_some_and(|intent| known_end < intent.end);
        if !is_same_file && has_sent_more && known_end < stat.size {
            return Verdict::Later;
        }

        let result = match file.fingerprint(known_end) {
            Ok(Some(result)) => result.fingerprint,
            Ok(None) => return Verdict::Later,
            Err(_) => return Verdict::No,
        };
        let is_same = result.is_some_and(|fingerprint| fingerprint.is_same(&known.content));
        // After a restart, the last bytes of the saved content are known by the window alone.
        let has_tail = known
            .tail
            .is_none_or(|tail| tail.is_in(file).unwrap_or(false));
        if !is_same || !has_tail {
            return Verdict::No;
        }

        let compared_all = known.content.end == stat.size.min(self.end());
        if compared_all || self.unsaved() == 0 {
            self.continues_in_copy(stat.size)
        } else {
            Verdict::Later
        }
    }

    /// Whether a file begins with the first kilobyte of this log, or with as much of it as is known.
    pub(super) fn has_signature_in(&self, file: &F) -> bool {
        let signature = self.generation.signature;
        signature.end > 0 && signature.is_in(file).unwrap_or(false)
    }

    /// Whether this is the log's own file. A file that is overwritten with the same lines has a new log.
    pub(super) fn is_own_file(&self, stat: &Stat) -> bool {
        stat.inode.is_same_file(self.generation.inode) && !matches!(self.state, State::Replaced(_))
    }

    /// Whether this log continues in a file that is known to be a copy. Lines that exist only in the old file
    /// or in memory are saved first.
    pub(super) fn continues_in_copy(&self, size: u64) -> Verdict {
        if !self.is_busy() && (self.unsaved() == 0 || size >= self.end()) {
            Verdict::Yes
        } else {
            Verdict::AfterUpload
        }
    }

    /// Whether nothing but the first kilobyte proves that a file of this size continues this log. That is so
    /// after a restart, if nothing was saved before.
    pub(super) fn is_known_by_signature(&self, size: u64) -> bool {
        self.generation.saved == 0 && self.longest_known(size).is_none()
    }

    /// The longest part of the log's beginning that is remembered and that a file of this size can have.
    fn longest_known(&self, size: u64) -> Option<Known> {
        let Generation {
            content,
            tail,
            intent,
            ..
        } = &*self.generation;
        let seen = self.content_at(size.min(self.end())).map(|content| Known {
            content,
            tail: None,
        });
        let saved = content.clone().map(|content| Known {
            tail: Some(*tail).filter(|tail| tail.end == content.end),
            content,
        });
        // An upload in progress may still arrive, so its content counts as well.
        let sent = self.generation.sent_content().map(|content| Known {
            tail: intent
                .as_deref()
                .map(|intent| intent.tail)
                .filter(|tail| tail.end == content.end),
            content,
        });
        [seen, saved, sent]
            .into_iter()
            .flatten()
            .filter(|known| (1..=size).contains(&known.content.end))
            .max_by_key(|known| known.content.end)
    }

    /// Decides by the windows at both ends when no digest is available. Earlier versions recorded no digest,
    /// and only the beginning is known of a log with nothing saved.
    fn continues_without_digest(&self, path: &Path, file: &F, stat: &Stat) -> Verdict {
        let Generation {
            signature,
            tail,
            content,
            saved,
            ..
        } = &*self.generation;
        let has_window = |window: &Window| window.is_in(file).unwrap_or(false);
        // A copy that is still being written may be shorter. Files that have the name of the log itself are new.
        if stat.size < signature.end && self.has_name(|name| name == file_name(path)) {
            return Verdict::No;
        }
        if self.is_busy() {
            return Verdict::Later;
        }
        if *saved == 0 {
            // Nothing is saved yet, so a wrong verdict cannot skip any bytes of this file.
            if !self.has_signature_in(file) {
                return Verdict::No;
            }
            if self.unsaved() > 0 {
                return Verdict::Later;
            }
            return Verdict::Yes;
        }

        let has_both = stat.size >= *saved && has_window(signature) && has_window(tail);
        if content.is_none() && has_both {
            Verdict::Yes
        } else {
            Verdict::No
        }
    }

    /// Whether a new file at `path` may be a copy that rotation has made of this log.
    pub(super) fn may_be_copied_to(&self, path: &Path, stat: &Stat) -> bool {
        let generation = &self.generation;
        // A file that was complete before the log began cannot be its copy.
        let completed_at = stat.modified_at.max(stat.inode.born_at);
        if WallNs::ZERO < completed_at && completed_at < generation.id.born_at {
            return false;
        }
        // A deleted log may have had the path before this one.
        let is_predecessor = stat.links == 0 && !stat.is_compressed;
        if is_predecessor || generation.path.as_os_str() != path.as_os_str() {
            return self.has_name(|name| may_be_copy(name, path, stat));
        }

        // Earlier versions did not record the time of the last write.
        let is_unwritten =
            generation.modified_at == WallNs::ZERO || stat.modified_at <= generation.modified_at;
        let is_restored = match stat.inode.born_at {
            WallNs::ZERO => is_unwritten,
            _ => stat.has_kept_time() && (is_unwritten || stat.size > generation.saved),
        };
        let may_be_restored = stat.is_compressed || matches!(self.state, State::Missing(_));
        is_compressed_in_place(path, stat) || may_be_restored && is_restored
    }

    /// Whether rotation may have put the content of this log, whose file is emptied or gone, into the file at `path`.
    pub(super) fn may_have_moved_to(&self, path: &Path, stat: &Stat) -> bool {
        // Without times of birth, an emptied file cannot be distinguished from a missing one after a restart.
        let is_emptied = match &self.state {
            State::Replaced(_) => true,
            State::Missing(ended) => {
                ended.cause == Cause::Overwritten || self.generation.inode.born_at == WallNs::ZERO
            }
            _ => false,
        };
        let common = Stat {
            size: stat.size.min(self.end().max(self.generation.seen)),
            ..*stat
        };
        let takes_over = |name: &[u8]| may_take_over(name, path, &common, is_emptied);
        self.may_be_copied_to(path, stat)
            && (self.generation.path == path || self.has_name(takes_over))
    }

    /// Whether a copy of this log may have such a name.
    pub(in crate::tail) fn may_be_beside_as(&self, path: &Path) -> bool {
        let name = file_name(path);
        let stat = Stat {
            is_compressed: has_compressed_extension(name),
            ..Stat::default()
        };
        self.may_be_copied_to(path, &stat)
    }

    /// Whether the current or the first name of the log's file meets a condition.
    fn has_name(&self, condition: impl Fn(&[u8]) -> bool) -> bool {
        condition(file_name(&self.generation.path))
            || self.is_renamed() && condition(&unescaped(&self.generation.name))
    }
}

/// Whether a file may be a copy that rotation has made of a log with this name.
pub(crate) fn may_be_copy(original: &[u8], path: &Path, stat: &Stat) -> bool {
    let name = file_name(path);
    if name == original {
        // Each directory and each machine may have an `app.log` of its own.
        return is_compressed_in_place(path, stat) || stat.has_kept_time();
    }
    is_copy_name(original, name, stat.is_compressed)
}

/// Whether a file is compressed although its name does not show that, as when svlogd has run a compressor on it.
fn is_compressed_in_place(path: &Path, stat: &Stat) -> bool {
    stat.is_compressed && !has_compressed_extension(file_name(path))
}

/// Whether a file that [`may_be_copy`] accepts may take over a log with this name. `stat.size` is the number of equal
/// bytes. Rotation renames a file where it can, so a plain copy needs more evidence unless the original was emptied.
pub(crate) fn may_take_over(original: &[u8], path: &Path, stat: &Stat, is_emptied: bool) -> bool {
    let name = file_name(path);
    let is_long = stat.size >= PROOF_BYTES;
    if is_emptied || stat.is_compressed {
        return is_long || is_rotated_name(original, name) || is_compressed_in_place(path, stat);
    }
    stat.has_kept_time() || is_long && numbered_original(name).any(|name| name == original)
}
