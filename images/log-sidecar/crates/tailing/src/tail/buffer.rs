//! Keeps unsaved lines in one bounded buffer for all logs, so that they survive a truncation of their file, and
//! uploads them early when the buffer would overflow.

use std::time::Duration;

use timestamps::MonotonicMs;

use super::indexed::List;
use super::inventory::Inventory;
use super::log::Log;
use super::lookup::{Key, View};
use super::names::{file_name, is_copy_name};
use super::recent::Recent;
use super::{Now, ROTATION_TIMEOUT};
use crate::disk::File;
use crate::disk::chunks::Chunks;

/// Size of the buffer, counted without compression. Half of it is for a minute of lines at 100 KB/s, and the rest for
/// uploads in progress.
pub(super) const BUFFER_BYTES: u64 = 16 * 1024 * 1024;
/// Maximum number of saved bytes of a log that stay in the buffer, to recognise a copy that lacks the last lines.
pub(super) const SAVED_BYTES_MAX: u64 = BUFFER_BYTES / 4;
/// Saved bytes are kept for this long.
pub(super) const SAVED_RETENTION: Duration = Duration::from_mins(1);

impl<F: File> Inventory<F> {
    /// Makes the logs due whose lines are not in the buffer, and the largest ones while the buffer is half full.
    pub(super) fn request_early_uploads(&mut self, now: Now) {
        let known = self.view(now);
        let mut unsaved_bytes = known.logs.sum(List::Unsaved);
        let mut changes = Vec::new();
        for (bytes, slot) in known.logs.descending(List::Unsaved) {
            let Some(log) = known.logs.get(&slot) else {
                continue;
            };
            let needs_room = unsaved_bytes > BUFFER_BYTES / 2 || log.buffered_end() < log.end();
            let is_early = needs_room
                && known.schedule.policy.uploads_early
                && !log.is_uploading()
                && !is_being_copied(log, &known, now);
            if is_early != log.upload.is_early {
                changes.push((slot, is_early));
            }
            unsaved_bytes -= bytes;
        }
        for (slot, is_early) in changes {
            if let Some(log) = self.logs.get_mut(&slot) {
                log.upload.is_early = is_early;
            }
        }
    }
}

/// Whether rotation seems to be copying a log. A copy that lacks saved lines is hard to recognise.
fn is_being_copied<F>(log: &Log<F>, known: &View<'_, F>, now: Now) -> bool {
    let name = file_name(&log.generation.path);
    let key = Key::Unsaved(&log.generation.stream);
    !known.schedule.lacks_descriptors
        && known.unidentified_with(&key).any(|copy| {
            let is_fresh =
                !copy.stat.is_compressed && now.monotonic < copy.since + ROTATION_TIMEOUT;
            is_fresh && is_copy_name(name, file_name(&copy.found.path), false)
        })
}

impl<F> Log<F> {
    /// Adds the bytes that follow [`Log::buffered_end`].
    pub(super) fn remember(&mut self, mut added: Chunks) {
        let is_compared = self.compared_range().contains(&added.start);
        match &mut self.recent {
            Some(recent) => {
                if !is_compared {
                    added.compress_if_slow();
                }
                recent.bytes.append(added);
            }
            None => {
                let before = self.generation.content.clone();
                self.recent = Some(Box::new(Recent::new(added, before)));
            }
        }
    }

    /// Notes that more bytes are saved, so that the checks compare later ones with the file.
    pub(super) fn note_saved(&mut self, now: MonotonicMs) {
        let compared_range = self.compared_range();
        if let Some(recent) = &mut self.recent {
            recent.saved_at = now;
            recent.bytes.decompress(compared_range);
        }
    }

    /// Frees the saved bytes in the buffer, except for the last `kept_bytes`.
    pub(super) fn forget_saved(&mut self, kept_bytes: u64) {
        let saved = self.generation.saved;
        self.recent
            .take_if(|it| it.bytes.end < saved || it.bytes.end == saved && kept_bytes == 0);
        if let Some(recent) = &mut self.recent {
            let content = self.generation.content.as_ref();
            recent.forget_before(saved.saturating_sub(kept_bytes), content);
        }
    }
}
