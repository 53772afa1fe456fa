//! Restores a lost or damaged journal from the objects in the store.
//!
//! The id of a generation has the inode number of its file, so the generations of existing files are found by their
//! ids. The generation of a copy that rotation has made is searched for near the time of its last write. In both cases,
//! the file must have the same content as the objects, because other machines may save similar logs to the same place.
//!
//! Recovery only avoids duplicates. A file that cannot be compared is saved, and reported as a possible duplicate.

mod catalog;
mod comparison;
mod content;
mod known;
mod search;
mod template;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use redaction::Redaction;
use timestamps::WallNs;

use crate::archive::{GenerationKey, Saved};
use crate::disk::Destination;
use crate::disk::{Disk, File, Found, Inode, Source, WINDOW_BYTES};
use crate::generation::{Generation, GenerationId, Phase, time_in_dir};
use crate::journal::JournalState;
use crate::object::Encoder;
use crate::period::Timestamps;
use crate::store::{Failure, Reader};
use crate::tail::{HeldFile, Now, Tail, numbered};
use crate::tail::{has_spelled_timestamp, unrotated_paths};
use catalog::{Catalog, FileId};
use comparison::Common;
pub use content::same_content;
pub use known::KnownFiles;
use search::Search;
use template::Hour;

/// How many times files are searched for. Rotation may rename them meanwhile.
const PASSES: usize = 5;
/// How many directories before the known times of a file are listed, if its lines may be older.
const OLDER_DIRS: usize = 32;
/// How many of the latest generations of a stream are read for its last sequence number.
const NUMBERED: usize = 8;
/// Up to this many rounds of a file are left for its upload to try, which may still find its lines in one of them.
const TRIED_ROUNDS_MAX: u32 = 8;
/// Number of streams whose directories are listed at a time.
const STREAMS_AT_ONCE: usize = 2;

/// The settings with which objects are made, so that files can be compared with them.
#[derive(Clone, Copy)]
pub struct Encoding<'a> {
    /// Rules that replace secrets.
    pub redaction: &'a Redaction,
    /// Maximum number of bytes in an object before compression.
    pub raw: u64,
    /// Set if the times in the lines choose the directory.
    pub timestamps: Option<&'a dyn Timestamps>,
}

/// The result of a recovery.
#[derive(Default)]
pub struct Recovered {
    state: JournalState,
    unverified: BTreeMap<Inode, Unverified>,
}

/// A file whose lines from `offset` on will be saved, although the store may have them.
struct Unverified {
    path: PathBuf,
    offset: u64,
}

struct Recovery<'a, R> {
    store: &'a R,
    known: &'a KnownFiles,
    encoder: Encoder<'a>,
    timestamps: Option<&'a dyn Timestamps>,
    /// The streams that have unknown files, by the templates of their directories.
    catalogs: BTreeMap<Arc<str>, Catalog>,
    /// The files that the last search found.
    existing_files: BTreeSet<FileId>,
    decided_inodes: BTreeSet<Inode>,
    recovered: Recovered,
}

/// A file with a number in its name, in the stream of the log at `original`; see [`numbered`].
struct Alias {
    found: Found,
    original: PathBuf,
}

type HeldFiles<'a, D> = BTreeMap<Inode, &'a HeldFile<<D as Disk>::File>>;

/// How a file may be related to a generation.
#[derive(Clone, Copy, PartialEq)]
enum Relation {
    /// The id of the generation has the number of this file.
    Own,
    /// The file is a copy that rotation has made.
    Copy,
}

/// Finds the generations of existing and `held` files that the journal does not know. `pod_prefix` returns the prefix of
/// `store.url` for a file that an earlier pod may have saved in its own directory.
///
/// # Errors
/// The store does not respond, or denies access.
pub async fn recover<'a, D: Disk>(
    store: &impl Reader,
    disk: &D,
    held: &[HeldFile<D::File>],
    encoding: Encoding<'_>,
    known: &KnownFiles,
    pod_prefix: &dyn Fn(&Found) -> Option<&'a str>,
) -> Result<Recovered, Failure> {
    let mut recovery = Recovery {
        store,
        known,
        encoder: Encoder::new(encoding.redaction, encoding.raw, &|_| ()),
        timestamps: encoding.timestamps,
        catalogs: BTreeMap::new(),
        existing_files: BTreeSet::new(),
        decided_inodes: BTreeSet::new(),
        recovered: Recovered::default(),
    };
    let held: HeldFiles<'_, D> = held.iter().map(|it| (it.found.stat.inode, it)).collect();
    for _ in 0..PASSES {
        let (mut files, _) = disk.find();
        recovery.existing_files = files.iter().map(file_id).collect();
        let unnamed = held
            .values()
            .map(|it| &it.found)
            .filter(|it| !recovery.existing_files.contains(&file_id(it)));
        files.extend(unnamed.cloned());
        files.retain(|it| {
            known.needs_search(it) && !recovery.decided_inodes.contains(&it.stat.inode)
        });
        // Empty files only need the sequence numbers of their streams, so the others choose where to search.
        files.sort_unstable_by_key(|it| (it.stat.size == 0, Reverse(it.stat.modified_at)));
        for found in &files {
            let may_be_saved = known.is_journal_lost && found.stat.size > 0;
            recovery.add_stream(found, pod_prefix(found).filter(|_| may_be_saved));
        }
        let aliases = aliases(disk, &files);
        for Alias { found, .. } in &aliases {
            recovery.add_stream(found, pod_prefix(found).filter(|_| known.is_journal_lost));
        }
        recovery.list_latest().await?;

        files.retain(|found| found.stat.size > 0 && recovery.may_have_objects(found));
        recovery
            .find_all(disk, &held, &files, Relation::Own)
            .await?;
        recovery.find_aliases(disk, &aliases, Relation::Own).await?;
        recovery.sort().await?;
        recovery
            .find_all(disk, &held, &files, Relation::Copy)
            .await?;
        recovery
            .find_aliases(disk, &aliases, Relation::Copy)
            .await?;
        if files.is_empty() {
            break;
        }
    }
    recovery.read_sequences().await?;
    Ok(recovery.recovered)
}

/// The stream in which an older binary has saved a rotated file whose timestamp it did not recognise.
fn alias_by_whole_name(disk: &impl Disk, file: &Found) -> Option<Alias> {
    if !has_spelled_timestamp(&file.path) {
        return None;
    }
    let Destination { stream, dir } = disk.destination_of_whole_name(&file.path)?;
    let mut originals = unrotated_paths(&file.path).into_iter();
    let original = originals.find(|path| disk.stat(path).is_ok())?;
    (stream != file.stream).then(|| Alias {
        found: Found {
            stream,
            dir,
            ..file.clone()
        },
        original,
    })
}

fn aliases(disk: &impl Disk, files: &[Found]) -> Vec<Alias> {
    let mut aliases = Vec::new();
    for file in files.iter().filter(|it| it.stat.size > 0) {
        for mut found in numbered::aliases(disk, file).filter(|it| disk.stat(&it.path).is_ok()) {
            let original = std::mem::replace(&mut found.path, file.path.clone());
            aliases.push(Alias { found, original });
        }
        aliases.extend(alias_by_whole_name(disk, file));
    }
    aliases
}

fn file_id(found: &Found) -> FileId {
    (found.stat.inode.number, found.stat.inode.born_at)
}

/// Opens a file that was found, unless another has its name by now. Returns each view of the file that may have been
/// saved: without and with a leading hole.
fn open<D: Disk>(disk: &D, found: &Found) -> Option<Vec<Source<D::File>>> {
    let mut views = Vec::new();
    let usual = disk.open(&found.path).ok()?;
    for file in [usual].into_iter().chain(disk.open_with_hole(&found.path)) {
        if file.stat().ok()?.inode != found.stat.inode {
            return None;
        }
        views.push(Source::File(file.into()));
    }
    Some(views)
}

// === impl Recovered ===

impl Recovered {
    /// The result for a store that may not be read: each file that the journal cannot vouch for may repeat lines.
    #[must_use]
    pub fn without_store(disk: &impl Disk, known: &KnownFiles) -> Self {
        let mut recovered = Self::default();
        let (files, _) = disk.find();
        for found in files
            .iter()
            .filter(|it| known.would_save(it) && known.needs_search(it))
        {
            recovered.mark_unverified(found, 0);
        }
        recovered
    }

    /// Continues the recovered logs, and counts the files that may be saved twice.
    pub fn apply<D: Disk>(self, tail: &mut Tail<D>, now: Now) {
        tail.learn(self.state, now);
        for (inode, Unverified { path, offset }) in self.unverified {
            tail.report_unverified(inode, offset, &path);
        }
    }

    fn mark_unverified(&mut self, found: &Found, offset: u64) {
        let path = found.path.clone();
        self.unverified
            .insert(found.stat.inode, Unverified { path, offset });
    }
}

// === impl Recovery ===

impl<R: Reader> Recovery<'_, R> {
    fn add_stream(&mut self, found: &Found, pod_prefix: Option<&str>) {
        self.catalogs
            .entry(Arc::clone(&found.dir))
            .or_insert_with(|| {
                let shared_place =
                    pod_prefix.map(|prefix| template::of_all_pods(&found.dir, prefix));
                Catalog::new(&found.stream, &found.dir, shared_place.as_deref())
            });
    }

    async fn list_latest(&mut self) -> Result<(), Failure> {
        let store = self.store;
        let listings =
            stream::iter(self.catalogs.values_mut()).map(|catalog| catalog.list_latest(store));
        listings
            .buffer_unordered(STREAMS_AT_ONCE)
            .try_collect()
            .await
    }

    fn may_have_objects(&self, found: &Found) -> bool {
        self.catalogs
            .get(&found.dir)
            .is_some_and(|it| !it.is_empty() || it.has_more_than(0))
    }

    async fn sort(&mut self) -> Result<(), Failure> {
        let earlier_pods = self
            .catalogs
            .values()
            .flat_map(|it| it.pods_with(&self.existing_files))
            .collect();
        for catalog in self.catalogs.values_mut() {
            catalog
                .sort(self.store, &earlier_pods, &self.existing_files)
                .await?;
        }
        Ok(())
    }

    async fn find_all<D: Disk>(
        &mut self,
        disk: &D,
        held: &HeldFiles<'_, D>,
        files: &[Found],
        relation: Relation,
    ) -> Result<(), Failure> {
        for found in files {
            let held_view = || {
                Some(vec![Source::File(Arc::clone(
                    &held.get(&found.stat.inode)?.file,
                ))])
            };
            if !self.decided_inodes.contains(&found.stat.inode)
                && let Some(views) = open(disk, found).or_else(held_view)
                && (self.find(found, &views, relation).await? || relation == Relation::Copy)
            {
                self.decided_inodes.insert(found.stat.inode);
            }
        }
        Ok(())
    }

    /// Searches for the files that were not found in their own streams.
    async fn find_aliases(
        &mut self,
        disk: &impl Disk,
        aliases: &[Alias],
        relation: Relation,
    ) -> Result<(), Failure> {
        let generations = &mut self.recovered.state.generations;
        let mut found_inodes: BTreeSet<_> = generations.values().map(|it| it.inode).collect();
        for Alias { found, original } in aliases {
            let inode = found.stat.inode;
            let Some(catalog) = self.catalogs.get_mut(&found.dir) else {
                continue;
            };
            for file in &open(disk, found).unwrap_or_default() {
                if found_inodes.contains(&inode) {
                    break;
                }
                let mut search = Search {
                    store: self.store,
                    catalog,
                    encoder: &mut self.encoder,
                    timestamps: self.timestamps,
                    existing_files: &self.existing_files,
                    found,
                    file,
                    is_incomplete: false,
                };
                let is_proven = |common: &Common| {
                    relation == Relation::Own && inode.born_at > WallNs::ZERO
                        || common.end >= common.saved.seal.end
                            && numbered::is_more_than_header(disk, original, file, common.end)
                };
                let common = search.run(relation).await?.filter(is_proven);
                if let Some(generation) = common.and_then(|common| generation(found, file, common))
                {
                    generations.insert(generation.dir(), generation);
                    found_inodes.insert(inode);
                    self.decided_inodes.insert(inode);
                }
            }
        }
        Ok(())
    }

    /// Searches for the generation whose content a file has. Returns whether there is one.
    async fn find(
        &mut self,
        found: &Found,
        views: &[Source<impl File>],
        relation: Relation,
    ) -> Result<bool, Failure> {
        let Some(catalog) = self.catalogs.get_mut(&found.dir) else {
            return Ok(false);
        };
        // A new log in this file would otherwise try each round that is taken, with a request for each.
        if let Some(GenerationKey { id: last, .. }) = catalog.of_file(file_id(found)).next_back()
            && last.round > TRIED_ROUNDS_MAX
        {
            let first = (
                Arc::clone(&found.stream),
                GenerationId { round: 0, ..*last },
            );
            self.recovered
                .state
                .last_rounds
                .entry(first)
                .or_insert(last.round);
        }
        for file in views {
            let mut search = Search {
                store: self.store,
                catalog,
                encoder: &mut self.encoder,
                timestamps: self.timestamps,
                existing_files: &self.existing_files,
                found,
                file,
                is_incomplete: false,
            };
            let common = search.run(relation).await?;
            let generation = common.and_then(|common| generation(found, file, common));
            // `ignore-older` must not skip a file that has objects, because they may lack its end.
            let has_objects = generation.is_some() || relation == Relation::Own;
            if search.is_incomplete && (has_objects || self.known.would_save(found)) {
                self.recovered
                    .mark_unverified(found, generation.as_ref().map_or(0, |it| it.saved));
            }
            if let Some(generation) = generation {
                self.recovered
                    .state
                    .generations
                    .insert(generation.dir(), generation);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds the number of the last generation in each stream.
    async fn read_sequences(&mut self) -> Result<(), Failure> {
        for catalog in self.catalogs.values_mut() {
            let youngest = catalog.born_before(WallNs::NEVER).take(NUMBERED);
            let latest = catalog.saved_before(Hour::UNKNOWN).take(NUMBERED);
            let emptied = catalog.emptied().take(NUMBERED);
            let keys: Vec<GenerationKey> = youngest.chain(latest).chain(emptied).cloned().collect();
            catalog.take_samples(self.store, &keys).await?;

            let sequences = &mut self.recovered.state.sequences;
            for label in keys.iter().filter_map(|key| catalog.label(key)) {
                let last = sequences.entry(label.origin.stream.clone()).or_default();
                *last = label.origin.sequence.max(*last);
            }
        }
        Ok(())
    }
}

/// The state of the generation, as the journal would record it.
fn generation(found: &Found, file: &Source<impl File>, common: Common) -> Option<Generation> {
    let Saved {
        seal, sealed, dir, ..
    } = common.saved;
    let origin = seal.origin;
    let window = |end| file.window(end).ok().flatten();
    let (day, hour) = time_in_dir(&found.dir, &origin.name, &dir);
    let mut generation = Generation {
        id: origin.generation,
        stream: Arc::clone(&found.stream),
        sequence: origin.sequence,
        follows: origin.follows.map(Box::new),
        replaces: None,
        repairs: origin.repairs.map(Box::new),
        name: origin.name.into(),
        place: Arc::clone(&found.dir),
        inode: found.stat.inode,
        path: found.path.clone(),
        day,
        hour,
        start: seal.start,
        saved: seal.end,
        seen: seal.end,
        signature: window(common.end.min(WINDOW_BYTES))?,
        tail: window(common.end)?,
        content: common.content,
        modified_at: found.stat.modified_at,
        closed_at: None,
        objects: seal.objects,
        stored: seal.stored,
        chain: seal.chain,
        timeline: seal.timeline,
        intent: None,
        gaps: seal.gaps,
        phase: if sealed { Phase::Sealed } else { Phase::Open },
    };
    // An earlier pod or an earlier `store.url` may have put the objects into another directory.
    if generation.dir() != dir {
        let (place, _) = dir.rsplit_once('/')?;
        generation.place = place.into();
    }
    Some(generation)
}
