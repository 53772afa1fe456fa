//! Decides which objects must be downloaded for the lines between `--since` and `--until`.
//!
//! An object is skipped only with proof: it was uploaded before the window, or the labels around it record other
//! times. A later upload proves nothing, because it may be a backlog. Nor does the date in a key, because `date-from`
//! may have changed. Both count only with `--ordered`.

mod labels;
mod ordered;
mod uploads;

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use tailing::archive::{Object, Saved, by_file};
use tailing::generation::Origin;
use tailing::store::{Failure, Reader as _};
use timestamps::WallNs;

use super::keys::KeyPattern;
use super::margins::{CLOCK_SKEW_MAX, ZONE_DIFFERENCE_MAX, earliest_upload, shifted};
use super::read::{Part, names, objects, report_missing, stored};
use super::request::Request;
use super::{StoreCommand, print_note};
use crate::times::{Description, LineTimes, TimeFormat};
use labels::Times;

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
    pub(super) description: &'s Description,
    /// Whether objects without timestamps were left out only because they were uploaded after the window.
    pub(super) has_unjudged_lines: bool,
    /// Time of the last write to the file.
    pub(super) modified_at: WallNs,
    pub(super) objects: Vec<&'s Object>,
}

/// The objects of a file that may have wanted lines.
#[derive(Default)]
struct Choice<'s> {
    objects: Vec<&'s Object>,
    /// The number of those that `--ordered` might skip.
    later_count: usize,
    has_unjudged_lines: bool,
}

/// Chooses the objects of one file.
struct Planner<'a> {
    command: &'a StoreCommand<'a>,
    request: &'a Request<'a>,
    keys: &'a KeyPattern,
    description: &'a Description,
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
        request: &Request<'s>,
        saved: &'s [Saved],
        unreadable_prefixes: &[String],
    ) -> Result<Plan<'s>> {
        let keys = &KeyPattern::new(&self.config.store.prefix);
        let description_of = |saved: &Saved| request.descriptions.of((&saved.seal.origin).into());
        let planner_of = |saved: &Saved| Planner {
            command: self,
            request,
            keys,
            description: description_of(saved),
        };
        let files = by_file(saved);
        let mut choices = stream::iter(&files)
            .map(|generations| planner_of(generations[0]).choose(generations))
            .buffered(CONCURRENT_FILES)
            .boxed_local();

        let mut planned_files = Vec::new();
        let mut later_objects = 0;
        for (generations, name) in files.iter().zip(names(&files)) {
            let choice = choices.try_next().await?.unwrap_or_default();
            later_objects += choice.later_count;
            if let (Some(first), Some(last)) = (generations.first().copied(), generations.last()) {
                planned_files.push(PlannedFile {
                    name,
                    origin: &first.seal.origin,
                    description: description_of(first),
                    modified_at: last.seal.modified_at,
                    objects: choice.objects,
                    has_unjudged_lines: choice.has_unjudged_lines,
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
            if !planner_of(generation).has_only_expired(generation).await? {
                relevant.push(generation);
            }
        }
        Ok(Plan {
            files: planned_files,
            is_incomplete: report_missing(&relevant, unreadable_prefixes),
        })
    }

    /// Whether a generation may have wanted lines, judged by its seal and its first and last object.
    pub(super) async fn may_reach_window(&self, saved: &Saved, request: &Request<'_>) -> bool {
        let has_other_times = match request.times {
            Some(TimeFormat::Upload) => true,
            Some(TimeFormat::Auto) => labels::excludes(request, saved),
            _ => false,
        };
        if !has_other_times {
            return true;
        }
        let uploads =
            uploads::in_window(&self.store, &Vec::from_iter(&saved.objects), request).await;
        uploads.end > 0 && uploads.start < saved.objects.len()
    }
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
    async fn choose<'s>(self, generations: &[&'s Saved]) -> Result<Choice<'s>> {
        let store = &self.command.store;
        let mut choice = Choice {
            objects: objects(generations).collect(),
            ..Choice::default()
        };
        let objects = &mut choice.objects;
        match self.request.times {
            None => return Ok(choice),
            Some(TimeFormat::Upload) => {
                *objects = objects[uploads::in_window(store, objects, self.request).await].to_vec();
                return Ok(choice);
            }
            Some(_) => {}
        }

        // Labels record the times that `auto` reads.
        let is_auto = self.request.times == Some(TimeFormat::Auto);
        let has_timeline = |saved: &&Saved| {
            labels::timeline(self.request, saved).is_some_and(|it| !it.ends_unknown())
        };
        let count = objects.len();
        if is_auto && generations.iter().all(has_timeline) {
            objects.drain(..first_uploaded_since(objects, earliest_upload(self.request)));
        } else {
            self.skip_earlier_uploads(objects).await?;
        }
        if is_auto {
            let times = self.classify(generations, count - objects.len()).await;
            let uploads = uploads::in_window(store, objects, self.request).await;
            choice.has_unjudged_lines = times[uploads.end..].contains(&Times::Absent);
            *objects = self.near_window(objects, &times, uploads).await?;
        }
        if self.request.is_ordered {
            self.skip_earlier_days(objects).await?;
            self.skip_later_lines(objects).await?;
            return Ok(choice);
        }

        let horizon = shifted(self.request.until, 2 * ZONE_DIFFERENCE_MAX);
        choice.later_count = objects.len() - first_uploaded_since(objects, horizon);
        Ok(choice)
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
        uploads: Range<usize>,
    ) -> Result<Vec<&'s Object>> {
        let has_timestamps = times.iter().any(|it| *it != Times::Absent);
        let mut is_kept = vec![false; objects.len()];
        let mut indexes: Vec<_> = (0..objects.len()).collect();
        for _direction in 0..2 {
            let mut is_neighbour = false;
            for &index in &indexes {
                if times[index] == Times::Near || uploads.contains(&index) {
                    is_kept[index] = true;
                    is_neighbour = true;
                } else if is_neighbour {
                    // Even without timestamps, a line may begin in one object and end in the next.
                    is_kept[index] = true;
                    is_neighbour = match times[index] {
                        // `date-from: lines` gives the middle of a long stack trace a generation of its own.
                        Times::Absent => has_timestamps,
                        _ => matches!(self.try_sample(objects[index]).await, Ok(None)),
                    };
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
            // The first recent lines may continue a record, so the last earlier timestamp is needed too.
            let mut previous = first_recent;
            while first < previous && first_recent < objects.len() {
                previous -= 1;
                if !matches!(self.try_sample(objects[previous]).await, Ok(None)) {
                    break;
                }
            }
            first = previous;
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
        if u64::from(label.number) != index as u64 + saved.omitted + saved.missing() {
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

    /// Downloads an object. `None` if it has no timestamps, is damaged or is in cold storage.
    async fn sample(&self, object: &Object) -> Result<Option<Sample>> {
        match self.try_sample(object).await {
            Err(error) if matches!(error.downcast_ref(), Some(Failure::Unreadable { .. })) => {
                Ok(None)
            }
            result => result,
        }
    }

    async fn try_sample(&self, object: &Object) -> Result<Option<Sample>> {
        let Some(format) = self.request.line_times() else {
            return Ok(None);
        };
        let compressed = self.command.store.read(&object.listed.key).await?;
        let compressed = compressed.unwrap_or_default();
        let Some(part) = Part::new(object, &compressed) else {
            return Ok(None);
        };

        let mut times = LineTimes::described(format, &self.request.zone, self.description);
        let span = times.span(part.content()?, part.written()).ok().flatten();
        Ok(span.map(|span| Sample {
            span,
            has_zones: !times.lacks_zone() || self.description.zone.is_some(),
        }))
    }
}

fn first_uploaded_since(objects: &[&Object], time: Timestamp) -> usize {
    objects
        .iter()
        .position(|object| stored(object) >= time)
        .unwrap_or(objects.len())
}
