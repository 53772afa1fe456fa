//! Decides which objects must be downloaded for the lines between `--since` and `--until`.
//!
//! An object is skipped only with proof: it was uploaded before the window, or the labels around it record other
//! times. A later upload proves nothing, because it may be a backlog. Nor does the date in a key, because `date-from`
//! may have changed. Both count only with `--ordered`.

mod generations;
mod labels;
mod ordered;
mod uploads;

use std::ops::{Range, RangeInclusive};
use std::path::Path;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use tailing::archive::{Object, Saved};
use tailing::store::{Failure, Reader as _};

use super::keys::KeyPattern;
use super::margins::{CLOCK_SKEW_MAX, ZONE_DIFFERENCE_MAX, earliest_upload, shifted};
use super::read::{Part, report_missing, stored};
use super::request::Request;
use super::select::Selection;
use super::walk::{Entry, Opened, Piece, Section, Walk};
use super::{StoreCommand, print_note};
use crate::times::{Description, LineTimes, TimeFormat};
use labels::Times;

/// Number of objects from which `--ordered` is worth a note.
const MANY_OBJECTS: usize = 100;
/// Number of files that are sampled at the same time. Each sample is a whole object in memory.
const CONCURRENT_FILES: usize = 4;

/// The objects that a command must download of one batch.
pub(super) struct Plan<'s> {
    pub(super) files: Vec<PlannedFile<'s>>,
    /// The number of objects that `--ordered` might skip.
    later_count: usize,
}

/// A section of a log file, with its objects that may have wanted lines.
pub(super) struct PlannedFile<'s> {
    /// The name under which the file is restored.
    pub(super) name: &'s Path,
    pub(super) section: &'s Section<'s>,
    /// Whether objects without timestamps were left out only because they were uploaded after the window.
    pub(super) has_unjudged_lines: bool,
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

/// Chooses the objects of one section of a file.
struct Planner<'a> {
    command: &'a StoreCommand<'a>,
    request: &'a Request<'a>,
    keys: &'a KeyPattern,
    section: &'a Section<'a>,
    description: &'a Description,
}

/// The timestamps of one object.
struct Sample {
    /// The earliest and the latest time.
    span: RangeInclusive<Timestamp>,
    has_zones: bool,
}

impl StoreCommand<'_> {
    /// Opens the files that may have lines of a request.
    pub(super) async fn walk_window(
        &self,
        selection: Selection,
        request: &Request<'_>,
    ) -> Result<Walk<'_>> {
        let judge = |opened: &Opened| Some(generations::need(request, &opened.saved));
        let mut walk = Walk::open(&self.store, selection, Some(request), judge).await?;
        walk.group_by_file();
        stream::iter(walk.entries.chunk_by_mut(Entry::shares_file))
            .for_each_concurrent(CONCURRENT_FILES, |file| {
                generations::widen(&self.store, &walk.archive, request, file)
            })
            .await;
        Ok(walk)
    }

    /// Passes the plan of each batch to `visit`. Reports and returns whether objects that may have wanted lines are
    /// missing or damaged.
    pub(super) async fn for_each_plan(
        &self,
        walk: &Walk<'_>,
        request: &Request<'_>,
        mut visit: impl AsyncFnMut(&Plan<'_>) -> Result<()>,
    ) -> Result<bool> {
        for dir in &walk.unreadable_dirs {
            print_note(&format!(
                "{dir}: skipping these logs: their last object is damaged"
            ));
        }

        let keys = KeyPattern::new(&self.config.store.prefix);
        let mut is_incomplete = !walk.unreadable_dirs.is_empty();
        let mut has_only_expired = false;
        let has_vanished = walk
            .for_each_batch(async |batch| {
                let plan = self.plan(request, batch).await?;
                plan.suggest_ordered();
                for section in batch {
                    let planner = self.planner(request, &keys, section);
                    for piece in &section.pieces {
                        has_only_expired =
                            has_only_expired || planner.has_only_expired(piece).await?;
                        if piece.is_last() && !std::mem::take(&mut has_only_expired) {
                            is_incomplete |= report_missing(&piece.saved);
                        }
                    }
                }
                visit(&plan).await
            })
            .await?;
        Ok(is_incomplete || has_vanished)
    }

    /// Chooses the objects of a batch.
    pub(super) async fn plan<'s>(
        &self,
        request: &Request<'_>,
        batch: &'s [Section<'s>],
    ) -> Result<Plan<'s>> {
        let keys = KeyPattern::new(&self.config.store.prefix);
        let mut choices = stream::iter(batch)
            .map(|section| {
                self.planner(request, &keys, section)
                    .choose(section.objects().collect())
            })
            .buffered(CONCURRENT_FILES)
            .boxed_local();

        let mut plan = Plan {
            files: Vec::new(),
            later_count: 0,
        };
        for section in batch {
            let choice = choices.try_next().await?.unwrap_or_default();
            plan.later_count += choice.later_count;
            if let Some(name) = &section.name {
                plan.files.push(PlannedFile {
                    name,
                    section,
                    objects: choice.objects,
                    has_unjudged_lines: choice.has_unjudged_lines || section.has_unjudged_lines(),
                });
            }
        }
        Ok(plan)
    }

    fn planner<'a>(
        &'a self,
        request: &'a Request<'a>,
        keys: &'a KeyPattern,
        section: &'a Section<'a>,
    ) -> Planner<'a> {
        Planner {
            command: self,
            request,
            keys,
            section,
            description: request.descriptions.of(section.log),
        }
    }
}

// === impl Plan ===

impl<'s> Plan<'s> {
    fn suggest_ordered(&self) {
        let count = self.later_count;
        if count >= MANY_OBJECTS {
            print_note(&format!(
                "downloading {count} objects that were uploaded long after --until; if timestamps never go back by \
                 more than a day, --ordered is faster"
            ));
        }
    }

    /// The objects of all files, in order.
    pub(super) fn objects(&self) -> impl Iterator<Item = &'s Object> {
        self.files.iter().flat_map(|file| &file.objects).copied()
    }
}

// === impl Planner ===

impl Planner<'_> {
    async fn choose<'s>(self, objects: Vec<&'s Object>) -> Result<Choice<'s>> {
        let generations: Vec<_> = self.section.pieces.iter().map(|it| &it.saved).collect();
        let store = &self.command.store;
        let mut choice = Choice {
            objects,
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
            let times = self.classify(&generations, count - objects.len()).await;
            let mut uploads = uploads::in_window(store, objects, self.request).await;
            uploads.end = self.end_of_late_uploads(objects, &times, uploads.end);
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

    /// A line from the end of the window is uploaded after it. Returns the end of the objects that can have such lines
    /// without a timestamp, given the `first` one that was uploaded after the window.
    fn end_of_late_uploads(&self, objects: &[&Object], times: &[Times], first: usize) -> usize {
        let Some(object) = objects.get(first) else {
            return first;
        };
        let begins_late = first == 0 && !uploads::may_have_banner(object, self.request);
        if begins_late && times[first] != Times::Absent {
            return first;
        }
        let backlog = (first..objects.len() - 1).take_while(|&index| {
            let bytes = objects[index + 1]
                .start
                .saturating_sub(objects[index].start);
            times[index] == Times::Absent && self.request.may_be_of_backlog(bytes)
        });
        first + backlog.count() + 1
    }

    /// Keeps the objects that may have a timestamp in the window, and those of `uploads`. Lines without a timestamp lie
    /// between two that have one, so the neighbours up to the next timestamp are kept too.
    async fn near_window<'s>(
        &self,
        objects: &[&'s Object],
        times: &[Times],
        uploads: Range<usize>,
    ) -> Result<Vec<&'s Object>> {
        // A wanted record may begin or go on in another batch, and a short section may have nothing else.
        let cuts = [!self.section.begins_file, !self.section.ends_file];
        let may_be_within_record = cuts.contains(&true) && objects.len() < MANY_OBJECTS;
        let has_timestamps = may_be_within_record || times.iter().any(|it| *it != Times::Absent);
        let mut is_kept = vec![false; objects.len()];
        let mut is_wanted: Vec<bool> = (0..objects.len())
            .map(|index| times[index] == Times::Near || uploads.contains(&index))
            .collect();
        // In a backlog, the window may lie between the timestamps of two objects.
        let timed = (uploads.start..objects.len()).filter(|index| times[*index] != Times::Absent);
        let mut is_next_before = false;
        for index in timed.rev() {
            is_wanted[index] |= times[index] == Times::Before && !is_next_before;
            is_next_before = times[index] == Times::Before;
        }

        let mut indexes: Vec<_> = (0..objects.len()).collect();
        for mut is_neighbour in cuts {
            for &index in &indexes {
                if is_wanted[index] {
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
        let mut end = objects.len();
        for piece in self.section.pieces.iter().rev() {
            if end > 0 && piece.is_last() && labels::ends_early(self.request, &piece.saved) {
                is_kept[end - 1] = true;
            }
            end = end.saturating_sub(piece.saved.objects.len());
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
            while first < previous && (first_recent < objects.len() || !self.section.ends_file) {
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

    /// Whether a piece proves that all missing objects of its generation came before the window, as after expiry.
    async fn has_only_expired(&self, piece: &Piece) -> Result<bool> {
        let saved = &piece.saved;
        let since = self.request.since;
        if saved.missing() == 0 || !saved.damaged.is_empty() || since == Timestamp::MIN {
            return Ok(false);
        }

        let earliest = shifted(since, -CLOCK_SKEW_MAX);
        let last_old = saved
            .objects
            .iter()
            .rposition(|object| stored(object) < earliest);
        let Some(index) = last_old.or(piece.is_first().then_some(0)) else {
            return Ok(false);
        };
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
        if u64::from(label.number) != (piece.earlier_objects + index) as u64 + saved.missing() {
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
