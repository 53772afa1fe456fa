//! Lists and opens the generations that a command needs.
//!
//! For a time window in a large archive, only the first and the last key of each generation stay in memory. The few
//! generations that may have lines of the window are then listed again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use tailing::archive::{self, GenerationKey, Object, Objects, REQUESTS, Saved};
use tailing::store::{Failure, Listed};

use super::StoreCommand;
use super::margins::earliest_upload;
use super::read::{skip_if_distant, stored, timestamp};
use super::request::Request;

/// A listing for a window is abridged whenever it has grown by this many keys.
const KEYS_MAX: usize = 10_000;
/// Each listing has a page of keys in memory.
const LISTINGS_AT_ONCE: usize = 4;

#[derive(Clone, Default)]
pub(super) struct Listing {
    pub(super) generations: BTreeMap<GenerationKey, ListedGeneration>,
    /// The directories that have generations of the selected streams, whatever their time.
    pub(super) stream_dirs: BTreeSet<String>,
    all_streams: BTreeSet<String>,
    new_keys: usize,
    is_abridged: bool,
}

#[derive(Clone, Default)]
pub(super) struct ListedGeneration {
    kept: Objects,
    omitted: u64,
    /// The last upload of an object or a seal.
    changed_at: Timestamp,
}

enum Opened {
    Readable(Box<Saved>),
    /// No object in this directory has a valid label.
    Damaged(String),
    Skipped,
}

impl StoreCommand<'_> {
    /// Lists the generations of the streams that `--stream` names, or of all streams.
    pub(super) async fn listed(&self, request: Option<&Request<'_>>) -> Result<Listing> {
        let window = request.filter(|it| (it.since, it.until) != (Timestamp::MIN, Timestamp::MAX));
        let earliest = window.map(earliest_upload);
        let keys_max = if management::for_tests::is_set("LARGE_ARCHIVE") {
            1
        } else {
            KEYS_MAX
        };
        let add = |listing: &mut Listing, listed| {
            listing.add(listed, self.streams);
            if let Some(earliest) = earliest.filter(|_| listing.new_keys >= keys_max) {
                listing.abridge(earliest);
            }
        };
        let mut listing = self
            .store
            .fold(self.config.store.root(), &Listing::default(), add)
            .await?;
        self.require_streams(&listing.all_streams)?;
        if let Some(earliest) = request.map(earliest_upload) {
            let last_upload = |it: &ListedGeneration| {
                it.kept
                    .objects
                    .iter()
                    .map(stored)
                    .max()
                    .unwrap_or(Timestamp::MIN)
            };
            listing
                .generations
                .retain(|_, it| last_upload(it) >= earliest);
        }
        Ok(listing)
    }

    /// Returns the generations in the order in which they were written, and the directories of the damaged ones.
    pub(super) async fn open(
        &self,
        listing: Listing,
        request: Option<&Request<'_>>,
    ) -> Result<(Vec<Saved>, Vec<String>)> {
        let mut opened = stream::iter(listing.generations)
            .map(|(key, listed)| self.open_one(key, listed, request))
            .buffered(REQUESTS)
            .boxed_local();
        let mut all = Vec::new();
        let mut damaged_dirs = Vec::new();
        while let Some(generation) = opened.try_next().await? {
            match generation {
                Opened::Readable(saved) => all.push(*saved),
                Opened::Damaged(dir) => damaged_dirs.push(dir),
                Opened::Skipped => {}
            }
        }
        if let Some(request) = request.filter(|_| listing.is_abridged) {
            stream::iter(all.iter_mut().map(Ok))
                .try_for_each_concurrent(LISTINGS_AT_ONCE, |saved| self.complete(saved, request))
                .await?;
        }
        all.sort_by_cached_key(|saved| {
            let origin = &saved.seal.origin;
            (origin.stream.clone(), origin.sequence, origin.generation)
        });
        Ok((all, damaged_dirs))
    }

    async fn open_one(
        &self,
        key: GenerationKey,
        mut listed: ListedGeneration,
        request: Option<&Request<'_>>,
    ) -> Result<Opened, Failure> {
        let dir = key.dir.clone();
        listed.sort();
        let objects = &listed.kept.objects;
        let ends: Vec<_> = objects
            .first()
            .into_iter()
            .chain(objects.last())
            .cloned()
            .collect();
        match (archive::open(&self.store, key, listed.kept).await, request) {
            (Ok(Some(saved)), _) => Ok(Opened::Readable(Box::new(Saved {
                omitted: listed.omitted,
                ..saved
            }))),
            (Ok(None), _) => Ok(Opened::Damaged(dir)),
            (Err(failure), Some(request)) => {
                skip_if_distant(request, &Vec::from_iter(&ends), failure).map(|()| Opened::Skipped)
            }
            (Err(failure), None) => Err(failure),
        }
    }

    /// Lists an abridged generation again if the window may need its other objects.
    async fn complete(&self, saved: &mut Saved, request: &Request<'_>) -> Result<(), Failure> {
        let is_intact = saved.missing() == 0 && saved.damaged.is_empty();
        if is_intact && (saved.omitted == 0 || !self.may_reach_window(saved, request).await) {
            return Ok(());
        }

        let earliest = earliest_upload(request);
        let add = |generation: &mut ListedGeneration, listed: Listed| {
            if let Some((key, Some(start))) = archive::parse(&listed.key)
                && key.dir == saved.dir
                && !saved.damaged.contains(&listed.key)
            {
                generation.kept.objects.push(Object { start, listed });
                if generation.kept.objects.len().is_multiple_of(KEYS_MAX) {
                    generation.omit_before(earliest);
                }
            }
        };
        let mut generation = self
            .store
            .fold(&saved.dir, &ListedGeneration::default(), add)
            .await?;
        generation.omit_before(earliest);
        saved.objects = generation.kept.objects;
        saved.omitted = generation.omitted;
        Ok(())
    }
}

// === impl Listing ===

impl Listing {
    fn add(&mut self, listed: Listed, streams: &[String]) {
        let Some((key, start)) = archive::parse(&listed.key) else {
            return;
        };
        self.all_streams.insert(key.stream.clone());
        if !streams.is_empty() && !streams.contains(&key.stream) {
            return;
        }
        self.stream_dirs.insert(stream_dir(&key.dir).to_owned());
        self.new_keys += 1;

        let generation = self.generations.entry(key).or_default();
        generation.changed_at = generation.changed_at.max(timestamp(listed.stored_at));
        match start {
            Some(start) => generation.kept.objects.push(Object { start, listed }),
            None => generation.kept.seal_keys.push(listed.key),
        }
    }

    /// A generation that is dropped here and then continues seems to lack objects, so it is listed again.
    fn abridge(&mut self, earliest: Timestamp) {
        self.generations.retain(|_, it| it.changed_at >= earliest);
        for generation in self
            .generations
            .values_mut()
            .filter(|it| it.kept.objects.len() > 2)
        {
            generation.sort();
            generation.omit(1..generation.kept.objects.len() - 1);
        }
        self.new_keys = 0;
        self.is_abridged = true;
    }
}

/// The directory that has the directory of a generation, with its last slash.
pub(super) fn stream_dir(dir: &str) -> &str {
    dir.trim_end_matches(|character| character != '/')
}

// === impl ListedGeneration ===

impl ListedGeneration {
    /// Not every store lists its keys in order.
    fn sort(&mut self) {
        self.kept
            .objects
            .sort_by(|one, other| one.listed.cmp(&other.listed));
        self.kept.seal_keys.sort();
    }

    /// The last earlier object stays, because its label shows whether later ones are missing.
    fn omit_before(&mut self, earliest: Timestamp) {
        self.sort();
        let earlier = self
            .kept
            .objects
            .iter()
            .take_while(|it| stored(it) < earliest)
            .count();
        self.omit(0..earlier.saturating_sub(1));
    }

    fn omit(&mut self, objects: Range<usize>) {
        self.omitted += self.kept.objects.drain(objects).count() as u64;
        self.kept.objects.shrink_to_fit();
    }
}
