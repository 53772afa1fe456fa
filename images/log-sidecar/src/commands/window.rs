//! Decides which objects must be downloaded for the lines between `--since` and `--until`.
//!
//! An object is skipped only with proof: it was uploaded before the window, or the labels around it record other
//! times. A later upload proves nothing, because it may be a backlog. Nor does the date in a key, because `date-from`
//! may have changed. Both count only with `--ordered`.

mod labels;
mod ordered;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use tailing::archive::{Object, Objects, Saved, by_file};
use tailing::generation::Origin;
use tailing::store::Reader as _;
use timestamps::WallNs;

use super::keys::KeyPattern;
use super::read::{Part, names, objects, report_missing, stored};
use super::request::Request;
use super::{StoreCommand, print_note};
use crate::times::{LineTimes, TimeFormat};
use labels::Times;

/// Tolerated skew between the clocks of an application and a store. Stores also truncate times to whole
/// seconds.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How much two time zones differ at most.
const ZONE_DIFFERENCE_MAX: SignedDuration = SignedDuration::from_hours(26);
/// Number of objects from which `--ordered` is worth a note.
const MANY_OBJECTS: usize = 100;
/// Number of files that are sampled at the same time. Each sample is a whole object in memory.
const CONCURRENT_FILES: usize = 4;

/// The objects that a command must download.
pub(super) struct Plan<'s> {
    pub(super) files: Vec<PlannedFile<'s>>,
    /// Whether objects that may have wanted lines are missing or damaged.
    pub(super) is_incomplete: bool,
}

/// A log file, with its objects that may have wanted lines.
pub(super) struct PlannedFile<'s> {
    /// The name under which the file is restored.
    pub(super) name: PathBuf,
    pub(super) origin: &'s Origin,
    /// Time of the last write to the file.
    pub(super) modified_at: WallNs,
    pub(super) objects: Vec<&'s Object>,
}

struct Planner<'a> {
    command: &'a StoreCommand<'a>,
    request: &'a Request<'a>,
    keys: KeyPattern,
}

/// The timestamps of one object.
struct Sample {
    /// The earliest and the latest time.
    span: RangeInclusive<Timestamp>,
    has_zones: bool,
}

impl StoreCommand<'_> {
    /// Chooses the objects for a request, and reports those that are missing.
    pub(super) async fn plan<'s>(
        &self,
        request: &Request<'_>,
        saved: &'s [Saved],
        unreadable_prefixes: &[String],
    ) -> Result<Plan<'s>> {
        let planner = &Planner {
            command: self,
            request,
            keys: KeyPattern::new(&self.config.store.prefix)?,
        };
        let files = by_file(saved);
        let mut choices = stream::iter(&files)
            .map(|generations| planner.choose(generations))
            .buffered(CONCURRENT_FILES)
            .boxed_local();

        let mut planned_files = Vec::new();
        let mut later_objects = 0;
        for (generations, name) in files.iter().zip(names(&files)) {
            let (objects, later_count) = choices.try_next().await?.unwrap_or_default();
            later_objects += later_count;
            if let (Some(first), Some(last)) = (generations.first().copied(), generations.last()) {
                planned_files.push(PlannedFile {
                    name,
                    origin: &first.seal.origin,
                    modified_at: last.seal.modified_at,
                    objects,
                });
            }
        }
        if later_objects >= MANY_OBJECTS {
            print_note(&format!(
                "downloading {later_objects} objects that were uploaded long after --until; if timestamps never go \
                 back by more than a day, --ordered is faster"
            ));
        }

        let mut relevant = Vec::new();
        for generation in saved {
            if !planner.has_only_expired(generation).await? {
                relevant.push(generation);
            }
        }
        Ok(Plan {
            files: planned_files,
            is_incomplete: report_missing(&relevant, unreadable_prefixes),
        })
    }
}

/// Whether the listing shows that a generation ended before the window, so that not even its seal must be read.
pub(super) fn is_before_window(request: &Request<'_>, generation: &Objects) -> bool {
    let earliest = shifted(request.since.min(Timestamp::now()), -ZONE_DIFFERENCE_MAX);
    let last_upload = generation.objects.iter().map(stored).max();
    last_upload.unwrap_or(Timestamp::MIN) < earliest
}

// === impl Plan ===

impl<'s> Plan<'s> {
    /// The objects of all files, in order.
    pub(super) fn objects(&self) -> impl Iterator<Item = &'s Object> {
        self.files.iter().flat_map(|file| &file.objects).copied()
    }
}

// === impl Planner ===

impl Planner<'_> {
    /// Returns the objects of a file that may have wanted lines, and the number of those that `--ordered` might skip.
    async fn choose<'s>(&self, generations: &[&'s Saved]) -> Result<(Vec<&'s Object>, usize)> {
        let mut objects: Vec<_> = objects(generations).collect();
        match self.request.times {
            None => return Ok((objects, 0)),
            Some(TimeFormat::Upload) => {
                objects.retain(|object| self.is_uploaded_in_window(object));
                return Ok((objects, 0));
            }
            Some(_) => {}
        }

        let count = objects.len();
        self.skip_earlier_uploads(&mut objects).await?;
        // Labels record the times that `auto` reads.
        if self.request.times == Some(TimeFormat::Auto) {
            let times = self.classify(generations, count - objects.len()).await;
            objects = self.near_window(&objects, &times).await?;
        }
        if self.request.is_ordered {
            self.skip_earlier_days(&mut objects).await?;
            self.skip_later_lines(&mut objects).await?;
            return Ok((objects, 0));
        }

        let horizon = shifted(self.request.until, 2 * ZONE_DIFFERENCE_MAX);
        let later_count = objects.len() - first_uploaded_since(&objects, horizon);
        Ok((objects, later_count))
    }

    /// Classifies the objects of a file, except the first `skipped` ones.
    async fn classify(&self, generations: &[&Saved], mut skipped: usize) -> Vec<Times> {
        let mut times = Vec::new();
        for saved in generations {
            let first = skipped.min(saved.objects.len());
            skipped -= first;
            times.extend(labels::classify(&self.command.store, self.request, saved, first).await);
        }
        times
    }

    /// Keeps the objects that may have a timestamp in the window, and those that were uploaded in it. Lines without a
    /// timestamp take that of an earlier line, so the neighbours up to the next timestamp are kept too.
    async fn near_window<'s>(
        &self,
        objects: &[&'s Object],
        times: &[Times],
    ) -> Result<Vec<&'s Object>> {
        let mut is_kept = vec![false; objects.len()];
        let mut indexes: Vec<_> = (0..objects.len()).collect();
        for _direction in 0..2 {
            let mut is_neighbour = false;
            for &index in &indexes {
                if times[index] == Times::Near || self.is_uploaded_in_window(objects[index]) {
                    is_kept[index] = true;
                    is_neighbour = true;
                } else if is_neighbour {
                    // Even without timestamps, a line may begin in one object and end in the next.
                    is_kept[index] = true;
                    is_neighbour = times[index] == Times::Outside
                        && self.sample(objects[index]).await?.is_none();
                }
            }
            indexes.reverse();
        }
        Ok(objects
            .iter()
            .zip(is_kept)
            .filter_map(|(object, is_kept)| is_kept.then_some(*object))
            .collect())
    }

    async fn skip_earlier_uploads(&self, objects: &mut Vec<&Object>) -> Result<()> {
        let earliest = self.request.since.min(Timestamp::now());
        let first_recent = first_uploaded_since(objects, shifted(earliest, -CLOCK_SKEW_MAX));
        let mut first = first_uploaded_since(objects, shifted(earliest, -ZONE_DIFFERENCE_MAX));

        // A time without a zone may seem to be after the upload. One object shows whether the file has any.
        if first != first_recent
            && let Some(object) = objects.get(first_recent).or(objects.last())
            && self
                .sample(object)
                .await?
                .is_some_and(|sample| sample.has_zones)
        {
            first = first_recent;
        }
        objects.drain(..first);
        Ok(())
    }

    /// Whether a generation lacks objects, and all of them came before the window, as after expiry.
    async fn has_only_expired(&self, saved: &Saved) -> Result<bool> {
        let since = self.request.since;
        if saved.missing() == 0 || !saved.damaged.is_empty() || since == Timestamp::MIN {
            return Ok(false);
        }

        let earliest = shifted(since, -CLOCK_SKEW_MAX);
        let last_old = saved
            .objects
            .iter()
            .rposition(|object| stored(object) < earliest);
        let index = last_old.unwrap_or(0);
        let object = &saved.objects[index];
        // An object that cannot be read proves nothing, and must not fail a request that does not need it.
        let Ok(Some(label)) = self
            .command
            .store
            .label(&object.listed.key, object.listed.bytes)
            .await
        else {
            return Ok(false);
        };
        if u64::from(label.number) != index as u64 + saved.missing() {
            return Ok(false);
        }
        if last_old.is_some() {
            return Ok(true);
        }
        let sample = self.sample(object).await?;
        Ok(sample.is_some_and(|sample| *sample.span.start() < since))
    }

    fn is_uploaded_in_window(&self, object: &Object) -> bool {
        self.request.contains(stored(object))
    }

    /// Downloads an object. `None` if it has no timestamps or is damaged.
    async fn sample(&self, object: &Object) -> Result<Option<Sample>> {
        let Some(format) = self.request.line_times() else {
            return Ok(None);
        };
        let compressed = self.command.store.read(&object.listed.key).await?;
        let compressed = compressed.unwrap_or_default();
        let Some(part) = Part::new(object, &compressed) else {
            return Ok(None);
        };

        let mut times = LineTimes::new(format, self.request.zone.clone());
        let span = times.span(part.content()?, part.written()).ok().flatten();
        Ok(span.map(|span| Sample {
            span,
            has_zones: !times.lacks_zone(),
        }))
    }
}

fn first_uploaded_since(objects: &[&Object], time: Timestamp) -> usize {
    objects
        .iter()
        .position(|object| stored(object) >= time)
        .unwrap_or(objects.len())
}

/// Adds a duration. The limits of an open window stay as they are.
fn shifted(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.checked_add(duration).unwrap_or(time)
}
