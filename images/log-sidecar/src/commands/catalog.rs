//! Keeps the listing of an archive in little memory, in whichever order the store gives its keys.
//!
//! Once the catalog has reached its limit, it keeps only the totals and the two ends of each further run of objects.

mod packed;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use tailing::archive::{self, GenerationKey, Object, Objects};
use tailing::generation::GenerationId;
use tailing::store::{Failure, Listed};

use super::limits::Limits;
use crate::store::remote::Remote;
pub(super) use packed::Totals;
use packed::{Packed, Row, TextId, Texts};

/// This many objects are not worth a second listing.
const FEW_OBJECTS: usize = 4;
/// The width of the offset in the name of an object.
const OFFSET_DIGITS: usize = 20;

/// Generations in the order of their [`GenerationKey`].
#[derive(Clone, Default)]
pub(super) struct Catalog {
    texts: Texts,
    fragments: Vec<Fragment>,
}

/// The place of a generation in a [`Catalog`].
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Position(u32);

/// Some objects of one generation.
#[derive(Clone)]
struct Fragment {
    stream: TextId,
    id: GenerationId,
    /// The key up to the stream.
    prefix: TextId,
    packed: Packed,
}

#[derive(Clone)]
struct Builder {
    catalog: Catalog,
    /// Its `packed_bytes` count down.
    limits: Limits,
    pending: BTreeMap<GenerationKey, Pending>,
    pending_keys: usize,
}

#[derive(Clone, Default)]
struct Pending {
    rows: Vec<Row>,
    seals: Vec<TextId>,
}

// === impl Catalog ===

impl Catalog {
    /// Lists the keys below these directories. `is_wanted` gets the generation of each, and its offset unless it is a seal.
    pub(super) async fn list(
        store: &Remote,
        dirs: &[String],
        limits: Limits,
        is_wanted: impl Fn(&GenerationKey, Option<u64>) -> bool,
    ) -> Result<Self, Failure> {
        let add = |builder: &mut Builder, listed: Listed| {
            if let Some((key, start)) = archive::parse(&listed.key)
                && is_wanted(&key, start)
            {
                builder.add(key, start, &listed);
            }
        };
        Ok(store.fold(dirs, &Builder::new(limits), add).await?.finish())
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        let mut next = 0;
        self.fragments
            .chunk_by(Fragment::is_beside)
            .map(move |fragments| {
                let position = Position(next);
                next += fragments.len() as u32;
                position
            })
    }

    pub(super) fn stream(&self, position: Position) -> &str {
        self.texts.text(self.fragments[position.0 as usize].stream)
    }

    pub(super) fn id(&self, position: Position) -> GenerationId {
        self.fragments[position.0 as usize].id
    }

    pub(super) fn key(&self, position: Position) -> GenerationKey {
        GenerationKey {
            stream: self.stream(position).to_owned(),
            id: self.id(position),
            dir: self.fragments[position.0 as usize].dir(&self.texts),
        }
    }

    /// The first generation with this id. Several directories may have one.
    pub(super) fn find(&self, stream: &str, id: GenerationId) -> Option<Position> {
        let name = |fragment: &Fragment| (self.texts.text(fragment.stream), fragment.id);
        let index = self.fragments.partition_point(|it| name(it) < (stream, id));
        (name(self.fragments.get(index)?) == (stream, id)).then_some(Position(index as u32))
    }

    pub(super) fn totals(&self, position: Position) -> Totals {
        self.packs(position).map(Packed::totals).sum()
    }

    /// The first and the last object of a generation, and its seals.
    pub(super) fn ends(&self, position: Position) -> Objects {
        let dir = self.key(position).dir;
        let mut rows = self.rows(position);
        let ends = rows.next().into_iter().chain(rows.last());
        let seals = self.packs(position).flat_map(Packed::seals);
        let mut seal_keys: Vec<_> = seals
            .map(|name| format!("{dir}/{}", self.texts.text(name)))
            .collect();
        seal_keys.sort();
        Objects {
            objects: ends.map(|row| self.object(&dir, row)).collect(),
            seal_keys,
        }
    }

    /// The objects of a generation in their order, except the [omitted](Totals::omitted) ones.
    pub(super) fn objects(&self, position: Position) -> impl Iterator<Item = Object> {
        let dir = self.key(position).dir;
        self.rows(position).map(move |row| self.object(&dir, row))
    }

    fn packs(&self, position: Position) -> impl Iterator<Item = &Packed> {
        let fragments = &self.fragments[position.0 as usize..];
        fragments
            .iter()
            .take_while(move |it| it.is_beside(&fragments[0]))
            .map(|it| &it.packed)
    }

    /// Merges the fragments of a generation.
    fn rows(&self, position: Position) -> impl Iterator<Item = Row> {
        let mut runs: Vec<_> = self.packs(position).map(Packed::rows).collect();
        let mut heads = BinaryHeap::new();
        for (index, run) in runs.iter_mut().enumerate() {
            heads.extend(run.next().map(|row| Reverse((row, index))));
        }
        std::iter::from_fn(move || {
            let Reverse((row, index)) = heads.pop()?;
            if let Some(next) = runs[index].next() {
                heads.push(Reverse((next, index)));
            }
            Some(row)
        })
    }

    fn object(&self, dir: &str, row: Row) -> Object {
        let Row {
            start,
            bytes,
            stored_at,
            ..
        } = row;
        let name = self.texts.text(row.name);
        let key = if name.starts_with('.') {
            format!("{dir}/{start:0OFFSET_DIGITS$}{name}")
        } else {
            format!("{dir}/{name}")
        };
        Object {
            start,
            listed: Listed {
                key,
                bytes,
                stored_at,
            },
        }
    }
}

// === impl Fragment ===

impl Fragment {
    /// Whether both belong to one generation.
    fn is_beside(&self, other: &Self) -> bool {
        self.stream == other.stream && self.id == other.id && self.prefix == other.prefix
    }

    fn dir(&self, texts: &Texts) -> String {
        let prefix = texts.text(self.prefix);
        format!("{prefix}{}/{}", texts.text(self.stream), self.id)
    }
}

// === impl Builder ===

impl Builder {
    fn new(limits: Limits) -> Self {
        let mut catalog = Catalog::default();
        // Objects with the same offset then have the order of their keys.
        for extension in [".gz", ".zst"] {
            catalog.texts.id(extension);
        }
        Self {
            catalog,
            limits,
            pending: BTreeMap::new(),
            pending_keys: 0,
        }
    }

    fn add(&mut self, key: GenerationKey, start: Option<u64>, listed: &Listed) {
        let mut name = &listed.key[key.dir.len() + 1..];
        if name.starts_with(|first: char| first.is_ascii_digit()) {
            name = &name[OFFSET_DIGITS..];
        }
        let name = self.catalog.texts.id(name);
        let pending = self.pending.entry(key).or_default();
        match start {
            Some(start) => pending.rows.push(Row {
                start,
                name,
                bytes: listed.bytes,
                stored_at: listed.stored_at,
            }),
            None => pending.seals.push(name),
        }

        self.pending_keys += 1;
        if self.pending_keys >= self.limits.keys {
            self.pack();
        }
    }

    fn pack(&mut self) {
        self.pending_keys = 0;
        let Catalog { texts, fragments } = &mut self.catalog;
        for (key, Pending { mut rows, seals }) in std::mem::take(&mut self.pending) {
            rows.sort_unstable();
            let mut totals: Totals = rows
                .iter()
                .map(|row| Totals::of_object(row.bytes, row.stored_at))
                .sum();
            if self.limits.packed_bytes == 0 && rows.len() > FEW_OBJECTS {
                totals.omitted = rows.drain(1..rows.len() - 1).len();
            }
            let packed = Packed::new(totals, &seals, &rows);
            self.limits.packed_bytes = self.limits.packed_bytes.saturating_sub(packed.size());

            let GenerationKey { stream, id, dir } = key;
            let prefix = dir
                .strip_suffix(&format!("{stream}/{id}"))
                .unwrap_or_default();
            fragments.push(Fragment {
                stream: texts.id(&stream),
                id,
                prefix: texts.id(prefix),
                packed,
            });
        }
    }

    fn finish(mut self) -> Catalog {
        self.pack();
        let Catalog { texts, fragments } = &mut self.catalog;
        fragments.sort_unstable_by(|one, other| {
            let by_stream = texts.text(one.stream).cmp(texts.text(other.stream));
            by_stream
                .then(one.id.cmp(&other.id))
                .then_with(|| one.dir(texts).cmp(&other.dir(texts)))
        });
        self.catalog
    }
}

#[cfg(test)]
mod tests {
    use timestamps::WallMs;

    use super::*;

    #[test]
    fn keys_in_any_order_come_back_sorted_and_an_abridged_catalog_has_the_same_sums() {
        let mut rng = testing::Rng::from_environment();
        let mut keys = Vec::new();
        for dir in ["b/api/9-f-0", "a/web/2-f-0", "web/2-f-0", "a/web/10-f-0"] {
            keys.push(format!("{dir}/+{:019}.old.zst", 0));
            for start in (0..64).map(|bits| 1_u64 << bits) {
                keys.extend(["gz", "zst"].map(|it| format!("{dir}/{start:020}.{it}")));
            }
        }
        let listed = |key| Listed {
            key,
            bytes: rng.below(1 << 30) as u64,
            stored_at: WallMs::new(rng.below(1 << 42) as u64),
        };
        let expected: Vec<_> = keys.into_iter().map(listed).collect();
        let mut shuffled = expected.clone();
        shuffled.sort_by_key(|it| it.bytes);

        let [whole, abridged] = [usize::MAX, 0].map(|packed_bytes| {
            let mut builder = Builder::new(Limits {
                keys: 50,
                packed_bytes,
                seals: 0,
            });
            for listed in &shuffled {
                let (key, start) = archive::parse(&listed.key).unwrap();
                builder.add(key, start, listed);
            }
            builder.finish()
        });
        let objects = whole.positions().flat_map(|it| whole.objects(it));
        assert_eq!(objects.map(|it| it.listed).collect::<Vec<_>>(), expected);
        for (position, objects) in abridged.positions().zip(expected.chunks(129)) {
            let totals = abridged.totals(position);
            assert!(totals.omitted > 0);
            assert_eq!(totals.objects, objects.len());
            assert_eq!(totals.bytes, objects.iter().map(|it| it.bytes).sum::<u64>());
            assert_eq!(
                Some(totals.last_upload),
                objects.iter().map(|it| it.stored_at).max()
            );
            let ends = abridged.ends(position).objects;
            assert_eq!(
                [&ends[0].listed, &ends[1].listed],
                [&objects[0], &objects[128]]
            );
        }
    }
}
