//! Walks an archive of any size, for every command that reads one.
//!
//! The order of generations is in their seals, so all seals are read first, and a small [`Entry`] is kept of each.
//! A command then gets the objects in [batches](Walk::for_each_batch) of limited size.

mod batches;
mod opening;
mod repairs;

use std::collections::HashMap;
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::Result;
use futures_util::{StreamExt, stream};
use management::progress::Meter;
use tailing::archive::REQUESTS;
use timestamps::WallNs;

use super::catalog::Position;
use super::margins::earliest_upload;
use super::read::{FileNames, skip_if_distant, timestamp};
use super::request::Request;
use super::select::Selection;
use crate::store::remote::Remote;
pub(super) use batches::{Piece, Section};
pub(super) use opening::{Archive, Opened};
use repairs::{Repair, remove_repaired};

/// The selected generations, in the order in which they were written.
pub(super) struct Walk<'a> {
    pub(super) archive: Archive<'a>,
    pub(super) entries: Vec<Entry>,
    /// The directories in which no object has a valid label.
    pub(super) unreadable_dirs: Vec<String>,
}

pub(super) struct Entry {
    pub(super) position: Position,
    pub(super) need: Need,
    sequence: u32,
    /// The first generation with the id of this one's predecessor.
    follows: Option<Position>,
    /// The sequence number and the position of the first generation of the file.
    file: (u32, Position),
    name: Rc<str>,
    modified_at: WallNs,
    has_objects: bool,
    /// The offset in the file at which the generation ends.
    end: u64,
    repair: Option<Box<Repair>>,
}

/// Whether a command gets the objects of a generation, and why not.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Need {
    Wanted,
    /// The command has no use for them, such as when the timestamps are outside the window.
    Outside,
    /// There are no timestamps.
    Untimed,
    /// There are no timestamps, and the upload came after the window, which proves nothing.
    Unjudged,
}

/// The generations of one log file.
pub(super) struct File<'w> {
    /// The name under which the file is restored; `None` if it has no objects.
    pub(super) name: Option<PathBuf>,
    entries: &'w [Entry],
}

// === impl Walk ===

impl<'a> Walk<'a> {
    /// Reads the seals, except those from before the window of `request`. A generation for which `judge` returns `None`
    /// is left out.
    pub(super) async fn open(
        store: &'a Remote,
        selection: Selection,
        request: Option<&Request<'_>>,
        mut judge: impl FnMut(&Opened) -> Option<Need>,
    ) -> Result<Self> {
        let Selection {
            catalog,
            mut positions,
        } = selection;
        if let Some(earliest) = request.map(earliest_upload) {
            positions.retain(|it| timestamp(catalog.totals(*it).last_upload) >= earliest);
        }

        let mut archive = Archive::new(store, catalog);
        let mut entries: Vec<Entry> = Vec::with_capacity(positions.len());
        let mut unreadable_dirs = Vec::new();
        let mut kept = HashMap::new();
        let meter = Meter::new("generations opened");
        let catalog = &archive.catalog;
        let mut results = stream::iter(positions)
            .map(async |position| (position, archive.open(position).await))
            .buffered(REQUESTS)
            .boxed_local();
        while let Some((position, result)) = results.next().await {
            meter.step();
            match (result, request) {
                (Ok(Some(opened)), _) => {
                    let Some(need) = judge(&opened) else { continue };
                    let seal = &opened.saved.seal;
                    let origin = &seal.origin;
                    let namesake = entries.last().filter(|last| *last.name == origin.name);
                    let repaired = origin
                        .repairs
                        .and_then(|id| catalog.find(&origin.stream, id));
                    let is_intact = opened.totals.objects as u64 == u64::from(seal.objects)
                        && opened.saved.damaged.is_empty();
                    entries.push(Entry {
                        position,
                        need,
                        sequence: origin.sequence,
                        follows: origin
                            .follows
                            .and_then(|id| catalog.find(&origin.stream, id)),
                        file: (origin.sequence, position),
                        name: namesake
                            .map_or_else(|| origin.name.as_str().into(), |it| Rc::clone(&it.name)),
                        modified_at: seal.modified_at,
                        has_objects: opened.totals.objects > 0,
                        end: seal.end,
                        repair: repaired.map(|of| Box::new(Repair { of, is_intact })),
                    });
                    if kept.len() < archive.limits.seals {
                        kept.insert(position, Box::new(opened));
                    }
                }
                (Ok(None), _) => unreadable_dirs.push(catalog.key(position).dir),
                (Err(failure), Some(request)) => {
                    let ends = catalog.ends(position).objects;
                    skip_if_distant(request, &Vec::from_iter(&ends), failure)?;
                }
                (Err(failure), None) => return Err(failure.into()),
            }
        }
        drop(results);

        entries.sort_unstable_by_key(|it| (catalog.stream(it.position), it.file));
        archive.kept = kept;
        Ok(Self {
            archive,
            entries,
            unreadable_dirs,
        })
    }

    /// Leaves out the generations that are not wanted, and those of files that were uploaded again as a repair.
    pub(super) fn keep_wanted_and_unrepaired(&mut self) {
        remove_repaired(&mut self.entries);
        self.entries.retain(|entry| entry.need == Need::Wanted);
    }

    /// Puts the generations of each log file together. Until then, each generation counts as a file. Of a file that was
    /// uploaded again as a repair, only that upload remains.
    pub(super) fn group_by_file(&mut self) {
        remove_repaired(&mut self.entries);
        let catalog = &self.archive.catalog;
        let stream = |entry: &Entry| catalog.stream(entry.position);
        for entries in self
            .entries
            .chunk_by_mut(|one, other| stream(one) == stream(other))
        {
            let mut files = HashMap::new();
            for entry in entries.iter_mut() {
                if let Some(file) = entry.follows.and_then(|it| files.get(&it)) {
                    entry.file = *file;
                }
                let first_with_id = catalog.find(stream(entry), catalog.id(entry.position));
                files.insert(first_with_id.unwrap_or(entry.position), entry.file);
            }
            entries.sort_unstable_by_key(|it| (it.file, it.sequence, it.position));
        }
    }

    pub(super) fn files(&self) -> impl Iterator<Item = File<'_>> {
        let catalog = &self.archive.catalog;
        let mut names = FileNames::default();
        self.entries
            .chunk_by(Entry::shares_file)
            .map(move |entries| {
                let Entry {
                    position,
                    sequence,
                    ref name,
                    ..
                } = entries[0];
                let has_objects = entries.iter().any(|it| it.has_objects);
                File {
                    name: has_objects.then(|| {
                        names.next(
                            catalog.stream(position),
                            sequence,
                            catalog.id(position),
                            name,
                        )
                    }),
                    entries,
                }
            })
    }

    /// The number of objects in all batches.
    pub(super) fn object_count(&self) -> usize {
        self.entries
            .iter()
            .map(|entry| self.wanted_objects(entry))
            .sum()
    }

    fn wanted_objects(&self, entry: &Entry) -> usize {
        match entry.need {
            Need::Wanted => self.archive.catalog.totals(entry.position).objects,
            _ => 0,
        }
    }
}

// === impl Entry ===

impl Entry {
    pub(super) fn shares_file(&self, other: &Self) -> bool {
        self.file == other.file
    }
}
