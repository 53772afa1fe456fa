//! Lists the generations in a store with their objects. Needs only read permission.
//!
//! Keys are read from their end, so logs are found below any directory of the store:
//! `…/STREAM/GENERATION/START.zst`, and the seal beside them.

use std::collections::BTreeMap;

use crate::generation::{Compression, GenerationId};
use crate::object::{Label, Seal};
use crate::seal;
use crate::store::{Failure, Listed, Reader};

/// Number of concurrent requests to the store.
pub const REQUESTS: usize = 16;

/// The objects of one generation, as the store lists them.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    /// The objects with log lines, in the order of their content.
    pub objects: Vec<Object>,
    /// Keys of the seals. There are two if the layout was changed after a crash that interrupted the sealing.
    pub seal_keys: Vec<String>,
}

/// An object with content.
#[derive(Clone, Debug)]
pub struct Object {
    /// Offset of the object's first byte in the log file.
    pub start: u64,
    /// The entry of the object in the list of the store.
    pub listed: Listed,
}

/// A generation as it was saved.
#[derive(Clone, Debug)]
pub struct Saved {
    /// Directory of the generation's objects in the store.
    pub dir: String,
    /// The seal of the generation. Without one, the last object has the same information.
    pub seal: Seal,
    /// Objects with log lines, in the order of their content.
    pub objects: Vec<Object>,
    /// Keys of objects without a readable label, as after an upload that was cut off.
    pub damaged: Vec<String>,
    /// Number of further objects that the store has, and that a reader has left out of `objects`.
    pub omitted: u64,
    /// Whether the generation has a seal, so that nothing is added to it.
    pub sealed: bool,
    /// Keys of the objects that hold the seal.
    pub seal_keys: Vec<String>,
}

/// Identifies a generation in the store. Keys sort in the order of their fields.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct GenerationKey {
    /// The name of the stream.
    pub stream: String,
    /// The name of the generation.
    pub id: GenerationId,
    /// The directory with its objects.
    pub dir: String,
}

// === impl Saved ===

impl Saved {
    /// Returns each object with the offset in the log file at which its content ends.
    pub fn parts(&self) -> impl Iterator<Item = (&Object, u64)> {
        let ends = self.objects.iter().skip(1).map(|next| next.start);
        self.objects.iter().zip(ends.chain([self.seal.end]))
    }

    /// Number of objects that were saved but are missing from the store.
    #[must_use]
    pub fn missing(&self) -> u64 {
        // A lifecycle rule deletes the older objects first, so the seal of an expired generation may be left.
        if self.objects.is_empty() {
            return 0;
        }
        u64::from(self.seal.objects).saturating_sub(self.objects.len() as u64 + self.omitted)
    }
}

/// Parses a key into its generation and the object's offset in the log file. A seal has no offset.
#[must_use]
pub fn parse(key: &str) -> Option<(GenerationKey, Option<u64>)> {
    let (dir, file) = key.rsplit_once('/')?;
    let mut parts = dir.rsplit('/');
    let id = parts.next()?.parse().ok()?;
    // `restore` gives a directory the name of the stream. These names would lead elsewhere.
    let stream = parts
        .next()
        .filter(|stream| !["", ".", ".."].contains(stream))?;
    let generation_key = GenerationKey {
        stream: stream.to_owned(),
        id,
        dir: dir.to_owned(),
    };
    if seal::NAMES.contains(&file) {
        return Some((generation_key, None));
    }
    Compression::of_key(file)?;
    let (start, _) = file
        .split_once('.')
        .filter(|(start, _)| start.len() == 20)?;
    Some((generation_key, Some(start.parse().ok()?)))
}

/// Lists the generations below a directory of the store.
///
/// # Errors
/// The store does not respond.
pub async fn list(
    store: &impl Reader,
    root: &str,
) -> Result<BTreeMap<GenerationKey, Objects>, Failure> {
    let mut all = BTreeMap::<GenerationKey, Objects>::new();
    for listed in store.list(root).await? {
        let Some((generation_key, start)) = parse(&listed.key) else {
            continue;
        };
        let objects = all.entry(generation_key).or_default();
        match start {
            Some(start) => objects.objects.push(Object { start, listed }),
            None => objects.seal_keys.push(listed.key),
        }
    }
    Ok(all)
}

/// Reads the seal of a generation, or its last object with a readable label. `None` if it has neither.
///
/// # Errors
/// The store does not respond.
pub async fn open(
    store: &impl Reader,
    GenerationKey {
        stream,
        id: generation,
        dir,
    }: GenerationKey,
    Objects {
        mut objects,
        seal_keys,
    }: Objects,
) -> Result<Option<Saved>, Failure> {
    let mut seal: Option<Seal> = None;
    let mut damaged = Vec::new();
    for key in &seal_keys {
        let object = store.read(key).await?;
        match object.and_then(|object| Seal::parse(&object)) {
            Some(readable_seal) => seal = Some(readable_seal),
            None => damaged.push(key.clone()),
        }
    }

    while seal.is_none()
        && let Some(last) = objects.last()
    {
        match store.label(&last.listed.key, last.listed.bytes).await? {
            Some(label) => {
                let start = objects.first().map_or(0, |first| first.start);
                seal = Some(so_far(label, start, last.listed.bytes));
            }
            None => damaged.extend(objects.pop().map(|last| last.listed.key)),
        }
    }

    // `restore` makes names of files from the seal, so it must belong to this directory.
    let belongs_to_dir =
        |seal: &Seal| (&seal.origin.stream, seal.origin.generation) == (&stream, generation);
    Ok(seal.filter(belongs_to_dir).map(|seal| Saved {
        dir,
        seal,
        objects,
        damaged,
        omitted: 0,
        sealed: !seal_keys.is_empty(),
        seal_keys,
    }))
}

/// The seal that a generation would get after the object with this label.
fn so_far(label: Label, start: u64, bytes: u64) -> Seal {
    Seal {
        origin: label.origin,
        start,
        end: label.end,
        objects: label.number + 1,
        stored: label.stored + bytes,
        chain: label.chain,
        timeline: label.timeline,
        modified_at: label.modified_at,
        gaps: Vec::new(),
    }
}
