//! Finds the generations of one stream by the names of their directories, from the latest date backwards and only as
//! far as the caller needs them. Objects are not listed for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use timestamps::WallNs;
use tracing::warn;

use super::OLDER_DIRS;
use super::template::{Hour, names_pod};
use crate::archive::{self, GenerationKey, REQUESTS};
use crate::generation::{GenerationId, PLACE_NAMES};
use crate::object::Label;
use crate::store::{Failure, Listed, Reader};

/// Number of generations that are sampled at a time. Each needs the memory for a page of a listing.
pub(super) const SAMPLED_AT_ONCE: usize = 4;
/// Number of keys in one page of a listing.
const PAGE_KEYS: usize = 1000;
/// Maximum number of generations that are sampled only because neither their ids nor their directories name a time.
const TIMELESS_MAX: usize = 1024;

/// A segment that matches no name, so that each directory is either the stream or a further part of a date.
const ANY_NOTATION: &str = "/";

/// Inode number and time of birth of a file.
pub(super) type FileId = (u64, WallNs);

/// The generations of a stream that were found so far.
#[derive(Default)]
pub(super) struct Catalog {
    stream: String,
    unlisted: BTreeSet<Dir>,
    /// The time of each directory of the stream that was listed.
    listed: Vec<Hour>,
    generations: BTreeMap<GenerationKey, Dir>,
    /// The generations that were not found in any file yet, in two orders. The time of an upload may stand in for an
    /// unknown time of birth.
    by_birth: BTreeSet<(WallNs, GenerationKey)>,
    by_hour: BTreeSet<(Hour, WallNs, GenerationKey)>,
    /// The generations of existing files, each preceded by the number of later rounds of its file.
    emptied: BTreeSet<(usize, GenerationKey)>,
    claimed: BTreeSet<GenerationKey>,
    samples: BTreeMap<GenerationKey, Sample>,
    /// Number of keys that were listed for the samples.
    sampled_keys: usize,
    /// The first bytes of the samples that were downloaded.
    pub(super) first_saved_bytes: BTreeMap<GenerationKey, Vec<u8>>,
}

/// A directory of the stream, or one on the way there.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
struct Dir {
    hour: Hour,
    path: String,
    /// The segments of the template below this directory.
    rest: Vec<String>,
    owner: Owner,
}

#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
enum Owner {
    ThisPod,
    AnyPod,
    /// The pod whose directories have this name.
    Pod(String),
}

/// One object of a generation, which is enough to rule out most files.
pub(super) enum Sample {
    Object(Box<(Listed, Label)>),
    Unreadable,
    Missing,
}

// === impl Catalog ===

impl Catalog {
    /// `place` is the template of the stream's directories, and `shared_place` that of earlier pods.
    pub(super) fn new(stream: &str, place: &str, shared_place: Option<&str>) -> Self {
        let mut unlisted = BTreeSet::from([Dir::root(place, Owner::ThisPod)]);
        unlisted.extend(shared_place.map(|place| Dir::root(place, Owner::AnyPod)));
        Self {
            stream: stream.to_owned(),
            unlisted,
            ..Self::default()
        }
    }

    /// Lists the latest directories, and further ones if these have no generation.
    pub(super) async fn list_latest(&mut self, store: &impl Reader) -> Result<(), Failure> {
        self.list_since(store, Hour::UNKNOWN, 1).await?;
        if self.is_empty() {
            self.list_since(store, Hour::UNKNOWN, OLDER_DIRS).await?;
        }
        Ok(())
    }

    /// Lists the directories of this hour and later ones, and then `older` more.
    pub(super) async fn list_since(
        &mut self,
        store: &impl Reader,
        since: Hour,
        older: usize,
    ) -> Result<(), Failure> {
        while self.list_next(store, since).await? {}
        while self.listed.iter().filter(|hour| **hour < since).count() < older
            && self.list_next(store, Hour::at(WallNs::ZERO)).await?
        {}
        Ok(())
    }

    /// Lists the latest few directories that are left, but none before `since`. Returns whether there were any.
    pub(super) async fn list_next(
        &mut self,
        store: &impl Reader,
        since: Hour,
    ) -> Result<bool, Failure> {
        let mut dirs = Vec::new();
        while dirs.len() < REQUESTS && self.unlisted.last().is_some_and(|dir| dir.hour >= since) {
            dirs.extend(self.unlisted.pop_last());
        }
        let listings = join_all(dirs.iter().map(|dir| store.list_dirs(&dir.path))).await;
        for (dir, names) in dirs.iter().zip(listings) {
            match names {
                // The permissions of a pod may be limited to its own directory.
                Err(Failure::Refused { reason }) if dir.owner != Owner::ThisPod => warn!(
                    folder = dir.path,
                    reason,
                    "failed to list the objects of other pods; lines that an earlier pod has saved may be saved again"
                ),
                names if dir.rest.is_empty() => self.add_generations(dir, &names?),
                names => {
                    let children = names?
                        .into_iter()
                        .filter_map(|name| dir.child(&name, &self.stream));
                    self.unlisted.extend(children);
                }
            }
        }
        Ok(!dirs.is_empty())
    }

    fn add_generations(&mut self, dir: &Dir, names: &[String]) {
        self.listed.push(dir.hour);
        for id in names
            .iter()
            .filter_map(|name| name.parse::<GenerationId>().ok())
        {
            let is_own = dir.owner == Owner::ThisPod;
            let key = GenerationKey {
                stream: self.stream.clone(),
                id,
                dir: format!("{}/{id}", dir.path),
            };
            if is_own || !self.generations.contains_key(&key) {
                self.generations.insert(key, dir.clone());
            }
        }
    }

    /// The unclaimed generations that began in a file, in the order of their rounds.
    pub(super) fn of_file(
        &self,
        (file, born_at): FileId,
    ) -> impl DoubleEndedIterator<Item = &GenerationKey> {
        let bound = |round| GenerationKey {
            stream: self.stream.clone(),
            id: GenerationId {
                file,
                born_at,
                round,
            },
            dir: String::new(),
        };
        self.generations
            .range(bound(0)..bound(u32::MAX))
            .map(|(key, _)| key)
            .filter(|key| !self.claimed.contains(key))
    }

    /// Whether the file of a generation has had another one since.
    pub(super) fn has_later_round(&self, key: &GenerationKey) -> bool {
        self.generations
            .range(key.clone()..)
            .nth(1)
            .is_some_and(|(GenerationKey { id, .. }, _)| {
                (id.file, id.born_at) == (key.id.file, key.id.born_at)
            })
    }

    /// The time that the directory of a generation names.
    pub(super) fn hour(&self, key: &GenerationKey) -> Hour {
        self.generations
            .get(key)
            .map_or(Hour::UNKNOWN, |dir| dir.hour)
    }

    /// Whether only content can show that a generation is from this volume. Without a time of birth, a file of another
    /// pod may have the same inode number.
    pub(super) fn may_be_foreign(&self, key: &GenerationKey) -> bool {
        key.id.born_at == WallNs::ZERO
            && self
                .generations
                .get(key)
                .is_some_and(|dir| matches!(dir.owner, Owner::Pod(_)))
    }

    /// The other pods that have saved one of these files, and therefore had this volume.
    pub(super) fn pods_with(&self, files: &BTreeSet<FileId>) -> impl Iterator<Item = String> {
        self.generations
            .iter()
            .filter_map(|(GenerationKey { id, .. }, dir)| match &dir.owner {
                Owner::Pod(name) if files.contains(&(id.file, id.born_at)) => Some(name.clone()),
                _ => None,
            })
    }

    /// Sorts the generations of this pod and of `earlier_pods` by time, for [`Catalog::born_before`] and
    /// [`Catalog::saved_before`].
    pub(super) async fn sort(
        &mut self,
        store: &impl Reader,
        earlier_pods: &BTreeSet<String>,
        existing_files: &BTreeSet<FileId>,
    ) -> Result<(), Failure> {
        let is_timeless = |key: &&GenerationKey| {
            key.id.born_at == WallNs::ZERO && self.hour(key) == Hour::UNKNOWN
        };
        let timeless: Vec<_> = self
            .generations
            .keys()
            .rev()
            .filter(is_timeless)
            .take(TIMELESS_MAX)
            .cloned()
            .collect();
        self.take_samples(store, &timeless).await?;

        let mut files: BTreeSet<FileId> = self
            .generations
            .keys()
            .map(|GenerationKey { id, .. }| (id.file, id.born_at))
            .collect();
        files.retain(|file| existing_files.contains(file));
        let rounds = files
            .into_iter()
            .flat_map(|file| self.of_file(file).rev().cloned().enumerate());
        self.emptied = rounds.collect();

        self.by_birth.clear();
        self.by_hour.clear();
        for (key, dir) in &self.generations {
            let is_foreign = matches!(&dir.owner, Owner::Pod(name) if !earlier_pods.contains(name));
            if is_foreign || self.claimed.contains(key) {
                continue;
            }
            let born_at = match self.sample(key) {
                Sample::Object(object) if key.id.born_at == WallNs::ZERO => {
                    object.1.saved_at.convert()
                }
                _ => key.id.born_at,
            };
            self.by_birth.insert((born_at, key.clone()));
            if dir.hour != Hour::UNKNOWN {
                self.by_hour.insert((dir.hour, born_at, key.clone()));
            }
        }
        Ok(())
    }

    /// The unclaimed generations whose first files existed at a time, beginning with the youngest.
    pub(super) fn born_before(&self, time: WallNs) -> impl Iterator<Item = &GenerationKey> {
        self.by_birth
            .range(..(time + Duration::from_nanos(1), lowest_key()))
            .rev()
            .map(|(_, key)| key)
    }

    /// The unclaimed generations in the directories up to this hour, beginning with the latest.
    pub(super) fn saved_before(&self, hour: Hour) -> impl Iterator<Item = &GenerationKey> {
        self.by_hour
            .range(..(hour, WallNs::NEVER, lowest_key()))
            .rev()
            .map(|(_, _, key)| key)
    }

    /// The unclaimed generations whose files exist with other content, beginning with the last round of each file.
    pub(super) fn emptied(&self) -> impl Iterator<Item = &GenerationKey> {
        self.emptied
            .iter()
            .map(|(_, key)| key)
            .filter(|key| !self.claimed.contains(key))
    }

    /// Whether the store may have unclaimed generations beside this many.
    pub(super) fn has_more_than(&self, count: usize) -> bool {
        self.by_birth.len() > count || !self.unlisted.is_empty()
    }

    /// Notes that a generation was found in a file, so that no other file is compared with it.
    pub(super) fn claim(&mut self, key: GenerationKey) {
        let uploaded_at = self.label(&key).map(|label| label.saved_at.convert());
        for born_at in uploaded_at.into_iter().chain([key.id.born_at]) {
            self.by_birth.remove(&(born_at, key.clone()));
            self.by_hour
                .remove(&(self.hour(&key), born_at, key.clone()));
        }
        self.claimed.insert(key);
    }

    /// Reads a label of each of these generations, unless that was done before.
    pub(super) async fn take_samples(
        &mut self,
        store: &impl Reader,
        keys: &[GenerationKey],
    ) -> Result<(), Failure> {
        for keys in keys.chunks(SAMPLED_AT_ONCE) {
            let keys: Vec<_> = keys
                .iter()
                .filter(|key| !self.samples.contains_key(key))
                .cloned()
                .collect();
            let samples =
                try_join_all(keys.iter().map(|key| Sample::read(store, &key.dir))).await?;
            for (key, (sample, key_count)) in keys.into_iter().zip(samples) {
                self.samples.insert(key, sample);
                self.sampled_keys += key_count;
            }
        }
        Ok(())
    }

    /// Whether all samples together have listed less than one page of keys.
    pub(super) fn are_samples_cheap(&self) -> bool {
        self.sampled_keys < PAGE_KEYS
    }

    pub(super) fn sample(&self, key: &GenerationKey) -> &Sample {
        self.samples.get(key).unwrap_or(&Sample::Missing)
    }

    /// The label of a generation's sample.
    pub(super) fn label(&self, key: &GenerationKey) -> Option<&Label> {
        match self.sample(key) {
            Sample::Object(object) => Some(&object.1),
            Sample::Unreadable | Sample::Missing => None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.generations.is_empty()
    }
}

fn lowest_key() -> GenerationKey {
    let id = GenerationId {
        file: 0,
        born_at: WallNs::ZERO,
        round: 0,
    };
    GenerationKey {
        stream: String::new(),
        id,
        dir: String::new(),
    }
}

// === impl Dir ===

impl Dir {
    fn root(place: &str, owner: Owner) -> Self {
        let rest = place.split('/').map(str::to_owned).collect();
        let root = Self {
            hour: Hour::UNKNOWN,
            path: String::new(),
            rest,
            owner,
        };
        root.at_next_placeholder()
    }

    /// The directory of this name in this one, if it may lead to the stream.
    fn child(&self, name: &str, stream: &str) -> Option<Self> {
        let mut child = self.clone();
        let segment = child.rest.remove(0);
        child.enter(name);
        match self.hour.refined(&segment, name) {
            Some(hour) => child.hour = hour,
            // An earlier `store.url` has ended before this segment.
            None if name == stream => child.rest.clear(),
            // An earlier `store.url` may have used another date format.
            None => {
                child.hour = self.hour.refined_by_numbers(name)?;
                child.rest = vec![ANY_NOTATION.to_owned()];
                return Some(child);
            }
        }
        // Below a date, all pods share the stream, as they do without a directory of their own.
        if names_pod(&segment) && self.owner == Owner::AnyPod && child.hour == Hour::UNKNOWN {
            child.owner = Owner::Pod(name.to_owned());
        }
        Some(child.at_next_placeholder())
    }

    /// Enters the directories whose names are fixed, which needs no request.
    fn at_next_placeholder(mut self) -> Self {
        let is_fixed = |segment: &String| {
            !names_pod(segment)
                && !PLACE_NAMES
                    .iter()
                    .any(|name| segment.contains(&format!("{{{name}}}")))
        };
        while self.rest.first().is_some_and(is_fixed) {
            let name = self.rest.remove(0);
            self.enter(&name);
        }
        self
    }

    fn enter(&mut self, name: &str) {
        if !self.path.is_empty() {
            self.path.push('/');
        }
        self.path.push_str(name);
    }
}

// === impl Sample ===

impl Sample {
    /// Also returns the number of keys that were listed.
    async fn read(store: &impl Reader, dir: &str) -> Result<(Self, usize), Failure> {
        let mut objects = store.list_first(dir, PAGE_KEYS).await?;
        let key_count = objects.len();
        objects
            .retain(|object| archive::parse(&object.key).is_some_and(|(_, start)| start.is_some()));
        // Lifecycle rules take the oldest objects first, so a later one may still be readable.
        let last = objects.pop();
        let mut sample = Self::Missing;
        for object in objects.into_iter().take(1).chain(last) {
            match store.label(&object.key, object.bytes).await {
                Ok(Some(label)) => return Ok((Self::Object(Box::new((object, label))), key_count)),
                Ok(None) => {}
                Err(Failure::Unreadable { .. }) => sample = Self::Unreadable,
                Err(failure) => return Err(failure),
            }
        }
        Ok((sample, key_count))
    }
}
