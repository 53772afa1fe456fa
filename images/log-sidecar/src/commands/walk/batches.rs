//! Divides a walk into batches. Small files share a batch, and a large file or generation is spread over several.
//!
//! No request is in flight while a command works on a batch, so a slow command causes no timeouts.

use std::path::PathBuf;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use tailing::archive::{Object, REQUESTS, Saved};
use tailing::timeline::LogName;
use timestamps::WallNs;

use super::opening::{Listing, Opened};
use super::{Entry, File, Need, Walk};
use crate::commands::catalog::Totals;
use crate::commands::print_note;

/// Maximum number of files and generations in a batch.
const ITEMS_MAX: usize = 1024;
/// Each listing has a page of keys in memory.
const LISTINGS_AT_ONCE: usize = 4;

/// The part of a log file that is in one batch.
pub(in crate::commands) struct Section<'w> {
    /// The name under which the file is restored; `None` if it has no objects.
    pub(in crate::commands) name: Option<PathBuf>,
    pub(in crate::commands) log: LogName<'w>,
    /// Time of the last write to the file.
    pub(in crate::commands) modified_at: WallNs,
    pub(in crate::commands) begins_file: bool,
    pub(in crate::commands) ends_file: bool,
    pub(in crate::commands) pieces: Vec<Piece>,
    entries: &'w [Entry],
}

/// The part of a generation that is in one batch.
pub(in crate::commands) struct Piece {
    /// Has only the objects of this piece.
    pub(in crate::commands) saved: Saved,
    /// Covers the whole generation.
    pub(in crate::commands) totals: Totals,
    /// The number of objects in earlier pieces.
    pub(in crate::commands) earlier_objects: usize,
    /// The offset at which the next piece begins.
    next_start: Option<u64>,
}

// === impl Walk ===

impl<'w> Walk<'_> {
    /// Passes all files to `visit`, in order. Returns whether objects were deleted before their turn.
    pub(in crate::commands) async fn for_each_batch(
        &'w self,
        mut visit: impl AsyncFnMut(&[Section<'w>]) -> Result<()>,
    ) -> Result<bool> {
        let mut has_vanished = false;
        let mut batch = Vec::new();
        let mut objects = 0;
        let mut items = 0;
        for file in self.files() {
            let mut first = 0;
            for (index, entry) in file.entries.iter().enumerate() {
                if entry.need != Need::Wanted && index > 0 {
                    continue;
                }
                let count = self.wanted_objects(entry);
                // A file is cut only if it needs more than a batch of its own.
                let needed = match index {
                    0 => file.entries.iter().map(|it| self.wanted_objects(it)).sum(),
                    _ => count,
                };
                if items == ITEMS_MAX || objects > 0 && objects + needed > self.archive.limits.keys
                {
                    batch.extend((first < index).then(|| self.section(&file, first, index)));
                    has_vanished |= self.load(std::mem::take(&mut batch), &mut visit).await?;
                    first = index;
                    objects = 0;
                    items = 0;
                }
                objects += count;
                items += 1;
            }
            batch.push(self.section(&file, first, file.entries.len()));
        }
        Ok(self.load(batch, &mut visit).await? || has_vanished)
    }

    fn section(&'w self, file: &File<'w>, start: usize, end: usize) -> Section<'w> {
        let entries = file.entries;
        Section {
            name: file.name.clone(),
            log: LogName {
                stream: self.archive.catalog.stream(entries[0].position),
                file: &entries[0].name,
            },
            modified_at: entries[entries.len() - 1].modified_at,
            begins_file: start == 0,
            ends_file: end == entries.len(),
            pieces: Vec::new(),
            entries: &entries[start..end],
        }
    }

    /// Fills the sections with their objects, and visits them. Returns whether objects have vanished.
    async fn load(
        &self,
        sections: Vec<Section<'w>>,
        visit: &mut impl AsyncFnMut(&[Section<'w>]) -> Result<()>,
    ) -> Result<bool> {
        let archive = &self.archive;
        let wanted = || stream::iter(sections.iter().flat_map(Section::wanted));
        let openings = wanted()
            .map(|it| archive.open(it.position))
            .buffered(REQUESTS);
        let generations: Vec<Option<Opened>> = openings.try_collect().await?;
        let listings = wanted()
            .map(|it| archive.list(it.position))
            .buffered(LISTINGS_AT_ONCE);
        let listings: Vec<Listing<'_>> = listings.try_collect().await?;
        let mut loaded = generations.into_iter().zip(listings);

        let mut has_vanished = false;
        let mut batch = Vec::new();
        for mut section in sections {
            for (entry, (opened, listing)) in section.wanted().zip(&mut loaded) {
                if opened
                    .as_ref()
                    .is_none_or(|it| listing.count() < it.totals.objects)
                {
                    let dir = archive.catalog.key(entry.position).dir;
                    print_note(&format!(
                        "{dir}: objects of these logs were deleted while the command ran"
                    ));
                    has_vanished = true;
                }
                let Some(opened) = opened else { continue };
                for piece in pieces(&opened, &listing, archive.limits.keys) {
                    let is_last = piece.is_last();
                    section.pieces.push(piece);
                    if !is_last {
                        batch.push(section.take_beginning());
                        visit(&batch).await?;
                        batch.clear();
                    }
                }
            }
            batch.push(section);
        }
        visit(&batch).await?;
        Ok(has_vanished)
    }
}

/// Cuts a generation into at least one piece.
fn pieces(
    opened: &Opened,
    listing: &Listing<'_>,
    objects_max: usize,
) -> impl Iterator<Item = Piece> {
    let Opened { saved, totals } = opened;
    let mut rest = listing
        .objects()
        .filter(|it| !saved.damaged.contains(&it.listed.key))
        .peekable();
    let mut taken = Some(0);
    std::iter::from_fn(move || {
        let earlier_objects = taken?;
        let objects: Vec<_> = rest.by_ref().take(objects_max).collect();
        let next_start = rest.peek().map(|it| it.start);
        taken = next_start.map(|_| earlier_objects + objects.len());
        Some(Piece {
            saved: Saved {
                omitted: totals.objects.saturating_sub(objects.len()) as u64,
                objects,
                ..saved.clone()
            },
            totals: *totals,
            earlier_objects,
            next_start,
        })
    })
}

// === impl Section ===

impl<'w> Section<'w> {
    pub(in crate::commands) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.pieces.iter().flat_map(|piece| &piece.saved.objects)
    }

    /// Whether a generation was left out as [`Need::Unjudged`].
    pub(in crate::commands) fn has_unjudged_lines(&self) -> bool {
        self.entries.iter().any(|it| it.need == Need::Unjudged)
    }

    fn wanted(&self) -> impl Iterator<Item = &'w Entry> + use<'w> {
        self.entries.iter().filter(|it| it.need == Need::Wanted)
    }

    /// Moves the pieces so far into a section of their own.
    fn take_beginning(&mut self) -> Self {
        Self {
            name: self.name.clone(),
            begins_file: std::mem::take(&mut self.begins_file),
            ends_file: false,
            pieces: std::mem::take(&mut self.pieces),
            ..*self
        }
    }
}

// === impl Piece ===

impl Piece {
    pub(in crate::commands) fn is_first(&self) -> bool {
        self.earlier_objects == 0
    }

    pub(in crate::commands) fn is_last(&self) -> bool {
        self.next_start.is_none()
    }

    /// Returns each object with the offset in the log file at which its content ends.
    pub(in crate::commands) fn parts(&self) -> impl Iterator<Item = (&Object, u64)> {
        let Saved { objects, seal, .. } = &self.saved;
        let ends = objects.iter().skip(1).map(|next| next.start);
        objects
            .iter()
            .zip(ends.chain([self.next_start.unwrap_or(seal.end)]))
    }
}
