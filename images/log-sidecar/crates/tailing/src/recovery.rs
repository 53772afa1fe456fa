//! Restores a lost or damaged journal from the objects in the store.
//!
//! The id of a generation has the inode number of its file, so the generations of existing files are found by their
//! ids. The generation of a copy that rotation has made is searched for among the last ones of its stream. In both
//! cases, the file must have the same content as the objects, because other machines may save similar logs to the same
//! place.

mod content;
mod earlier_pods;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use redaction::Redaction;

use crate::archive::{self, GenerationKey, Object, Objects, REQUESTS, Saved};
use crate::disk::{Disk, File, Found, Inode, Source, WINDOW_BYTES};
use crate::generation::{Generation, GenerationId, Origin, Phase, time_in_dir, unescaped};
use crate::journal::JournalState;
use crate::object::Encoder;
use crate::prefix::Prefix;
use crate::store::{Failure, Reader};
use crate::tail::{may_be_copy, may_be_heir};
pub use content::same_content;

/// How many of the latest generations of its stream a possible copy is compared with.
const COMPARED: usize = 32;
/// How many times files are searched for. Rotation may rename them meanwhile.
const PASSES: usize = 5;

/// The files that the journal knows, and that need no recovery from the store.
pub struct KnownFiles {
    /// Whether the journal may lack logs that this sidecar has saved.
    is_journal_lost: bool,
    inodes: BTreeSet<Inode>,
}

/// The settings with which objects are made, so that files can be compared with them.
#[derive(Clone, Copy)]
pub struct Encoding<'a> {
    /// Rules that replace secrets.
    pub redaction: &'a Redaction,
    /// Maximum number of bytes in an object before compression.
    pub raw: u64,
}

/// Generations in the store, and the ones that were found in files of this machine.
struct Recovery<'a, R> {
    store: &'a R,
    encoding: Encoding<'a>,
    /// Generations that were not found in any file yet.
    open: BTreeMap<GenerationKey, Objects>,
    /// The generations of `open` in each stream, beginning with the one that was uploaded last.
    latest: BTreeMap<String, BTreeSet<LatestFirst>>,
    /// Number and time of birth of each file that the last search found.
    existing_files: BTreeSet<(u64, u64)>,
    recovered: JournalState,
}

/// A generation, preceded by the time of its last upload, so that the latest one sorts first.
type LatestFirst = (Reverse<Option<u64>>, GenerationKey);

/// How a file is related to a generation.
#[derive(Clone, Copy, PartialEq)]
enum Relation {
    /// The id of the generation has the number of this file.
    Own,
    /// The file may be a copy that rotation has made.
    Copy,
}

/// Finds the generations of existing files that the journal does not know. `pod_parents` are the directories of the
/// store in which each pod has a directory of its own.
///
/// # Errors
/// The store does not respond.
pub async fn recover(
    store: &impl Reader,
    disk: &impl Disk,
    encoding: Encoding<'_>,
    known: &KnownFiles,
    pod_parents: &BTreeSet<Arc<str>>,
) -> Result<JournalState, Failure> {
    let is_journal_lost = known.is_journal_lost;
    let mut decided_inodes = known.inodes.clone();
    let mut recovery = Recovery {
        store,
        encoding,
        open: BTreeMap::new(),
        latest: BTreeMap::new(),
        existing_files: BTreeSet::new(),
        recovered: JournalState::default(),
    };
    for pass in 0..PASSES {
        let (mut found, _) = disk.find();
        let inodes = found.iter().map(|found| found.stat.inode);
        recovery.existing_files = inodes.map(|inode| (inode.number, inode.born_ns)).collect();
        // With an intact journal, an upload finds existing objects by itself, unless the directory has a
        // placeholder such as the date.
        found.retain(|candidate| is_journal_lost || candidate.dir.contains('{'));
        found.retain(|candidate| !decided_inodes.contains(&candidate.stat.inode));
        if pass == 0 {
            for dir in dirs(&found) {
                let listed = archive::list(store, dir, None).await?;
                recovery.open.extend(listed);
            }
            for parent in pod_parents.iter().filter(|_| is_journal_lost) {
                let listed = earlier_pods::list(store, parent, &found).await?;
                recovery.open.extend(listed);
            }
        }
        if recovery.open.is_empty() || found.is_empty() {
            break;
        }

        recovery.sort_by_upload();
        found.sort_by_key(|found| found.stat.modified_ns);
        let mut may_be_copies = Vec::new();
        for found in found {
            let Some(views) = open(disk, &found) else {
                continue;
            };
            if recovery.find(&found, &views, Relation::Own).await? {
                decided_inodes.insert(found.stat.inode);
            } else {
                may_be_copies.push(found);
            }
        }
        for found in may_be_copies {
            if let Some(views) = open(disk, &found) {
                decided_inodes.insert(found.stat.inode);
                recovery.find(&found, &views, Relation::Copy).await?;
            }
        }
    }
    recovery.recovered.sequences = sequences(store, recovery.open).await?;
    Ok(recovery.recovered)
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

/// Returns the directories in the store that may have objects of these files. Listing only these directories saves
/// time, because other writers may have saved much more beside them.
fn dirs(found: &[Found]) -> BTreeSet<&str> {
    let dir = |found: &'_ Found| match found.dir.find('{') {
        Some(placeholder_start) => found.dir[..placeholder_start].rfind('/').unwrap_or(0),
        None => found.dir.len(),
    };
    let all: BTreeSet<&str> = found.iter().map(|file| &file.dir[..dir(file)]).collect();
    let is_outermost = |dir: &&str| {
        let outer_ends = dir.match_indices('/').map(|(end, _)| end).chain([0]);
        let mut outer_dirs = outer_ends.map(|end| &dir[..end]);
        dir.is_empty() || !outer_dirs.any(|outer| all.contains(outer))
    };
    all.iter().copied().filter(is_outermost).collect()
}

// === impl KnownFiles ===

impl KnownFiles {
    /// Takes the files from the content of a journal.
    #[must_use]
    pub fn new(recorded: &JournalState) -> Self {
        let generations = recorded.generations.values();
        // A process that exited before the store had responded has left a journal that only lists files.
        let has_uploads = generations.clone().any(|generation| generation.is_begun());
        let is_decided = |generation: &&Generation| has_uploads || generation.id.round > 0;
        let decided = generations.filter(is_decided);
        Self {
            is_journal_lost: !has_uploads || recorded.damaged_lines > 0,
            inodes: decided.map(|generation| generation.inode).collect(),
        }
    }
}

// === impl Recovery ===

impl<R: Reader> Recovery<'_, R> {
    /// Searches for the generation whose content a file has. Returns whether there is one.
    async fn find(
        &mut self,
        found: &Found,
        views: &[Source<impl File>],
        relation: Relation,
    ) -> Result<bool, Failure> {
        let candidates = match relation {
            Relation::Own => self.named_after(found),
            Relation::Copy => self.last_of_stream(&found.stream),
        };
        let pairs: Vec<_> = candidates
            .iter()
            .flat_map(|key| views.iter().map(move |file| (key.clone(), file)))
            .collect();
        for (key, file) in pairs {
            let stat = file.stat().unwrap_or_default();
            // If the file of a generation still exists and has other content, it was emptied.
            let is_emptied = self.existing_files.contains(&(key.1.file, key.1.born_ns));
            let is_related = |name: &str| {
                let name = unescaped(name);
                let is_copy = may_be_copy(&name, &found.path, &stat)
                    && (is_emptied || may_be_heir(&name, &found.path, &stat, false));
                relation == Relation::Own || is_copy
            };
            let comparison = compare(
                self.store,
                self.encoding,
                file,
                &key,
                &is_related,
                &self.open,
            );
            let Some(common) = comparison.await? else {
                continue;
            };
            let Some(objects) = self.open.get(&key) else {
                continue;
            };
            let saved = archive::open(self.store, key.clone(), objects.clone()).await?;
            if let Some(saved) = saved {
                if let Some(objects) = self.open.remove(&key)
                    && let Some(latest) = self.latest.get_mut(&key.0)
                {
                    latest.remove(&(Reverse(last_upload_ms(&objects)), key));
                }
                let Some(generation) = generation(found, file, saved, common) else {
                    return Ok(false);
                };
                let dir = generation.dir();
                self.recovered.generations.insert(dir, generation);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The generations of a file, by the number and the birth in their ids. The last one comes first.
    fn named_after(&self, found: &Found) -> Vec<GenerationKey> {
        let Inode {
            number, born_ns, ..
        } = found.stat.inode;
        let first_id = GenerationId {
            file: number,
            born_ns,
            round: 0,
        };
        let is_of_file = |(stream, id, _): &&GenerationKey| {
            **stream == *found.stream && id.file == number && id.born_ns == born_ns
        };
        let first_key = (found.stream.to_string(), first_id, String::new());
        let keys = self.open.range(first_key..).map(|(key, _)| key);
        let mut keys: Vec<GenerationKey> = keys.take_while(is_of_file).cloned().collect();
        keys.reverse();
        keys
    }

    fn sort_by_upload(&mut self) {
        for (key, objects) in &self.open {
            let latest = self.latest.entry(key.0.clone()).or_default();
            latest.insert((Reverse(last_upload_ms(objects)), key.clone()));
        }
    }

    /// The generations of a stream that were uploaded last, as many as a copy is compared with.
    fn last_of_stream(&self, stream: &str) -> Vec<GenerationKey> {
        let latest = self.latest.get(stream).into_iter().flatten();
        latest.take(COMPARED).map(|(_, key)| key.clone()).collect()
    }
}

fn last_upload_ms(listing: &Objects) -> Option<u64> {
    listing.objects.last().map(|last| last.listed.stored_ms)
}

/// How much of a file equals a saved generation.
struct Common {
    /// End offset of the last object whose content is also in the file.
    end: u64,
    /// Fingerprint of the file's content before `end`. `None` if the first objects are gone.
    content: Option<Prefix>,
}

/// Compares a file with all objects of a generation, if the name of the log in which it began is related to
/// that of the file. A copy may lack the last lines, and so the last object.
async fn compare(
    store: &impl Reader,
    encoding: Encoding<'_>,
    file: &Source<impl File>,
    place: &GenerationKey,
    is_related: &(dyn Fn(&str) -> bool + Sync),
    all: &BTreeMap<GenerationKey, Objects>,
) -> Result<Option<Common>, Failure> {
    let mut encoder = Encoder::new(encoding.redaction, encoding.raw, &|_| ());
    let label =
        |object: Object| async move { store.label(&object.listed.key, object.listed.bytes).await };
    let Some(listing) = all.get(place) else {
        return Ok(None);
    };
    let mut objects = listing.objects.clone();
    // The last two objects are compared first, because most unrelated files differ there.
    let mut end = None;
    for _ in 0..2 {
        let Some(last) = objects.last() else { break };
        if let Some(label) = label(last.clone())
            .await?
            .filter(|label| is_related(&label.origin.name))
        {
            let object = (&last.listed, &label);
            let content = same_content(store, &mut encoder, file, object, None).await?;
            end = content.map(|_| label.end);
        }
        if end.is_some() {
            break;
        }
        objects.pop();
    }

    let Some(end) = end else { return Ok(None) };
    let is_shorter = listing.objects.len() > objects.len();
    if is_shorter && file.stat().is_ok_and(|stat| stat.size > end) {
        // The rest of the file may have other lines than the store.
        return Ok(None);
    }

    // Generations that had the same file before come first.
    while let Some(first) = objects.first().filter(|first| first.start > 0).cloned() {
        let Some(first_label) = label(first.clone()).await? else {
            break;
        };
        let Some(predecessor) = predecessor(store, &first_label.origin, all).await? else {
            break;
        };
        let is_earlier = |object: &&Object| object.start < first.start;
        let earlier: Vec<Object> = predecessor
            .objects
            .iter()
            .filter(is_earlier)
            .cloned()
            .collect();
        if earlier.is_empty() {
            break;
        }
        objects.splice(0..0, earlier);
    }

    let mut content = Some(Prefix::default());
    let labels = stream::iter(objects.clone()).map(label).buffered(REQUESTS);
    let mut labels = stream::iter(&objects).zip(labels);
    while let Some((object, label)) = labels.next().await {
        let Some(label) = label? else {
            content = None;
            continue;
        };
        let object = (&object.listed, &label);
        match same_content(store, &mut encoder, file, object, content).await? {
            Some(found) => content = found.original,
            None => return Ok(None),
        }
    }
    Ok(Some(Common { end, content }))
}

/// Finds the objects of the generation that had the same file before this one.
async fn predecessor<'a>(
    store: &impl Reader,
    origin: &Origin,
    all: &'a BTreeMap<GenerationKey, Objects>,
) -> Result<Option<&'a Objects>, Failure> {
    let Some(id) = origin.follows else {
        return Ok(None);
    };
    let first_key = (origin.stream.clone(), id, String::new());
    let candidates = all
        .range(first_key..)
        .take_while(|(key, _)| key.0 == origin.stream && key.1 == id);
    let candidates: Vec<&Objects> = candidates.map(|(_, objects)| objects).collect();

    // Another log may have the same id in the directory of another day.
    if candidates.len() > 1 {
        for candidate in &candidates {
            if let Some(Object { listed, .. }) = candidate.objects.last()
                && let Some(label) = store.label(&listed.key, listed.bytes).await?
                && label.origin.sequence == origin.sequence
            {
                return Ok(Some(candidate));
            }
        }
    }
    Ok(candidates.first().copied())
}

/// The state of the generation, as the journal would record it.
fn generation(
    found: &Found,
    file: &Source<impl File>,
    saved: Saved,
    common: Common,
) -> Option<Generation> {
    let Saved {
        seal, sealed, dir, ..
    } = saved;
    let origin = seal.origin;
    let window = |end| file.window(end).ok().flatten();
    let (day, hour) = time_in_dir(&found.dir, &origin.name, &dir);
    let mut generation = Generation {
        id: origin.generation,
        stream: Arc::clone(&found.stream),
        sequence: origin.sequence,
        follows: origin.follows.map(Box::new),
        replaces: None,
        name: origin.name.into(),
        place: Arc::clone(&found.dir),
        inode: found.stat.inode,
        path: found.path.clone(),
        day,
        hour,
        start: seal.start,
        saved: seal.end,
        seen: seal.end,
        head: window(common.end.min(WINDOW_BYTES))?,
        tail: window(common.end)?,
        content: common.content,
        modified_ns: found.stat.modified_ns,
        closed_ns: None,
        objects: seal.objects,
        stored: seal.stored,
        chain: seal.chain,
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

/// Number of the last generation in each stream.
async fn sequences(
    store: &impl Reader,
    all: BTreeMap<GenerationKey, Objects>,
) -> Result<BTreeMap<String, u32>, Failure> {
    let mut by_upload: Vec<_> = all.iter().collect();
    by_upload.sort_by_key(|(_, listing)| last_upload_ms(listing));
    let mut last_of_streams = BTreeMap::new();
    for (place, objects) in by_upload {
        last_of_streams.insert(&place.0, (place, objects));
    }

    let mut sequences = BTreeMap::new();
    for (stream, (place, objects)) in last_of_streams {
        if let Some(saved) = archive::open(store, place.clone(), objects.clone()).await? {
            sequences.insert(stream.clone(), saved.seal.origin.sequence);
        }
    }
    Ok(sequences)
}
