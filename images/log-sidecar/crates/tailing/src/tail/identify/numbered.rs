//! Decides whether `web-1767225600.log` belongs to the stream of `web.log`, although the pattern gives it its own.
//!
//! The number may be a time, or the id of a customer. So the file must be the log's own, or repeat all of its saved
//! bytes, which must be more than a header. Any other file is saved in its own stream.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::Identifier;
use super::successor::PROOF_BYTES;
use crate::tail::Slot;
use crate::tail::log::{Log, State};
use crate::tail::lookup::Key;
use crate::tail::names::unnumbered_paths;
use crate::tail::unidentified::UnidentifiedFile;

use crate::disk::{Disk, File, Found};

/// A header of less than [`PROOF_BYTES`] may have this many lines besides its comments. A longer one has one line.
const HEADER_LINES_MAX: usize = 9;
/// The lines are counted in this many bytes.
const COUNTED_BYTES: u64 = 64 * 1024;
/// A file that repeats a live log for longer is no copy in the making.
const COPYING_MAX: Duration = Duration::from_mins(5);

/// The logs of another stream with which a numbered file may be compared.
pub(super) enum Originals {
    None,
    /// The file repeats a log that may be emptied or deleted in a moment.
    NotYetRotated,
    Rotated(Arc<str>, BTreeSet<Slot>),
}

/// Returns the file under each name without its number that has another stream.
pub(crate) fn aliases(disk: &impl Disk, found: &Found) -> impl Iterator<Item = Found> {
    unnumbered_paths(&found.path)
        .into_iter()
        .filter_map(move |path| {
            let destination = disk.destination(&path)?;
            (destination.stream != found.stream && !disk.is_excluded(&path)).then_some(Found {
                path,
                stat: found.stat,
                stream: destination.stream,
                dir: destination.dir,
            })
        })
}

/// Whether the first `length` bytes of a file identify the log that was at `original`. They do not if the next log at
/// that path begins with them too.
pub(crate) fn is_more_than_header(
    disk: &impl Disk,
    original: &Path,
    file: &impl File,
    length: u64,
) -> bool {
    let Ok(Some(edge)) = file.window(length) else {
        return false;
    };
    has_records(file, length)
        && !disk
            .open(original)
            .is_ok_and(|next| edge.is_in(&next).unwrap_or(false))
}

fn has_records(file: &impl File, length: u64) -> bool {
    let mut text = vec![0; length.min(COUNTED_BYTES) as usize];
    let read_bytes = file.read_at(&mut text, 0).unwrap_or_default();
    let is_record = |line: &&[u8]| !matches!(line.trim_ascii_start(), [] | [b'#', ..]);
    let count = text[..read_bytes]
        .split(|byte| *byte == b'\n')
        .filter(is_record)
        .count();
    count > HEADER_LINES_MAX || count > 1 && length >= PROOF_BYTES
}

impl<D: Disk> Identifier<'_, D> {
    pub(super) fn unnumbered_originals(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        file: &D::File,
    ) -> Originals {
        let size = unidentified.stat.size;
        let may_wait = self.awaits_rotation(unidentified)
            && self.now.monotonic < unidentified.found_at + COPYING_MAX;
        for alias in aliases(self.disk, &unidentified.found) {
            let mut slots = BTreeSet::new();
            for slot in self.known.logs.with_hash(Key::Path(&alias.path).hashed()) {
                let Some(log) = self
                    .known
                    .logs
                    .get(&slot)
                    .filter(|log| log.has_signature_in(file))
                else {
                    continue;
                };
                if matches!(log.state, State::Followed(_)) {
                    if may_wait && self.may_be_source(log, file, size) && has_records(file, size) {
                        return Originals::NotYetRotated;
                    }
                } else if size >= log.generation.saved
                    && is_more_than_header(self.disk, &alias.path, file, size.min(log.end()))
                {
                    slots.insert(slot);
                }
            }
            if !slots.is_empty() {
                return Originals::Rotated(alias.stream, slots);
            }
        }
        Originals::None
    }

    /// Whether the file of a log has the last bytes of `copy`, or has been emptied or moved since its last check.
    fn may_be_source(&self, log: &Log<D::File>, copy: &D::File, size: u64) -> bool {
        let (Some(followed), Some(source)) = (log.state.followed(), log.borrow_file(self.disk))
        else {
            return true;
        };
        let source = source.as_ref();
        matches!(copy.window(size), Ok(Some(edge)) if edge.is_in(source).unwrap_or(false))
            || !followed.edge.is_in(source).unwrap_or(false)
    }
}
