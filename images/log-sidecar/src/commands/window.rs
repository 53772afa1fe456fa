//! Decides which objects must be downloaded for the lines between `--since` and `--until`.
//!
//! An object that was uploaded before the window has no line of it. A later upload proves nothing, because it may be
//! a backlog. Nor does the date in a key, because `date-from` may have changed. So both count only if the lines of a
//! sample from the same file confirm them.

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
use crate::config::DateFrom;
use crate::times::{LineTimes, TimeFormat};

/// Tolerated skew between the clocks of an application and a store. Stores also truncate times to whole
/// seconds.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How much two time zones differ at most.
const ZONE_DIFFERENCE_MAX: SignedDuration = SignedDuration::from_hours(26);
/// How far timestamps may go back within a file, as with slow requests or writers in several time zones.
const DISORDER_MAX: SignedDuration = SignedDuration::from_hours(24);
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
            .map(|generations| planner.choose(objects(generations).collect()))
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
        if later_objects > 0 {
            print_note(&format!(
                "skipped {later_objects} objects whose logs were more than a day past --until; if timestamps go back \
                 further than that, add --unordered"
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
    /// Returns the objects of a file that may have wanted lines, and the number of those that follow the window.
    async fn choose<'s>(&self, mut objects: Vec<&'s Object>) -> Result<(Vec<&'s Object>, usize)> {
        match self.request.times {
            None => return Ok((objects, 0)),
            Some(TimeFormat::Upload) => {
                objects.retain(|object| self.is_uploaded_in_window(object));
                return Ok((objects, 0));
            }
            Some(_) => {}
        }

        self.skip_earlier_uploads(&mut objects).await?;
        if self.request.is_unordered {
            return Ok((objects, 0));
        }
        self.skip_earlier_days(&mut objects).await?;
        let count = objects.len();
        self.skip_later_lines(&mut objects).await?;
        let later_count = count - objects.len();
        Ok((objects, later_count))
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

    /// Skips a backlog whose keys name days before the window.
    async fn skip_earlier_days(&self, objects: &mut Vec<&Object>) -> Result<()> {
        // The keys may have been made in another time zone than that of the request.
        let earliest = shifted(self.request.since, -ZONE_DIFFERENCE_MAX);
        let is_earlier = |object: &&&Object| {
            let day_end = self.keys.day_end(&object.listed.key);
            // Lines without a timestamp are chosen by their upload.
            day_end.is_some_and(|end| end <= earliest) && !self.is_uploaded_in_window(object)
        };
        let count = objects.iter().take_while(is_earlier).count();

        // The sample stays, because the first lines of the next object may belong to its last line.
        if count > 1
            && let Some(sample) = self.sample(objects[count - 1]).await?
            && *sample.span.end() < self.request.since
        {
            objects.drain(..count - 1);
        }
        Ok(())
    }

    /// Skips the rest of a file from where its lines, its keys and its uploads are all well past the window.
    async fn skip_later_lines(&self, objects: &mut Vec<&Object>) -> Result<()> {
        let horizon = shifted(self.request.until, DISORDER_MAX);
        let Some(index) = self.find_current_object(objects, horizon).await? else {
            return Ok(());
        };

        // With `date-from: lines`, an old line has an old key wherever it is in its file.
        let has_line_dates = self.command.config.date_from == DateFrom::Lines;
        if !has_line_dates && let Some(last) = objects.last() {
            let sample = self.sample(last).await?;
            if sample.is_some_and(|sample| *sample.span.start() < horizon) {
                return Ok(());
            }
        }

        // Objects that were uploaded together may be an import, whose lines can have any order.
        let batch_end = shifted(stored(objects[index]), CLOCK_SKEW_MAX);
        let mut rest = objects.split_off(index + 1);
        rest.retain(|object| {
            self.filed(object) < horizon || !has_line_dates && stored(object) <= batch_end
        });
        objects.append(&mut rest);
        Ok(())
    }

    /// Finds an object whose lines are all past `horizon`, and are as recent as its key or its upload says. The steps
    /// double, so a long backlog costs few samples.
    async fn find_current_object(
        &self,
        objects: &[&Object],
        horizon: Timestamp,
    ) -> Result<Option<usize>> {
        let mut index = objects
            .iter()
            .position(|object| self.filed(object) >= horizon)
            .unwrap_or(objects.len());
        let mut step = 1;
        while index + 1 < objects.len() {
            if let Some(sample) = self.sample(objects[index]).await? {
                let earliest = *sample.span.start();
                let delay = self.filed(objects[index]).duration_since(earliest);
                if earliest >= horizon && delay.abs() <= ZONE_DIFFERENCE_MAX {
                    return Ok(Some(index));
                }
            }
            index += step;
            step *= 2;
        }
        Ok(None)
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

    /// The time under which an object was saved: its upload, or the end of its key's day if that is earlier.
    fn filed(&self, object: &Object) -> Timestamp {
        let day_end = self.keys.day_end(&object.listed.key);
        stored(object).min(day_end.unwrap_or(Timestamp::MAX))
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
