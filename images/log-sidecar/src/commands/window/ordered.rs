//! `--ordered`: skips objects by their keys and upload times, if samples from the same file confirm them.

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use tailing::archive::Object;

use super::{CLOCK_SKEW_MAX, Planner, ZONE_DIFFERENCE_MAX, shifted};
use crate::commands::read::stored;
use crate::config::DateFrom;

/// How far timestamps may go back within a file, as with slow requests or writers in several time zones.
const DISORDER_MAX: SignedDuration = SignedDuration::from_hours(24);

impl Planner<'_> {
    /// Skips a backlog whose keys name days before the window.
    pub(super) async fn skip_earlier_days(&self, objects: &mut Vec<&Object>) -> Result<()> {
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
    pub(super) async fn skip_later_lines(&self, objects: &mut Vec<&Object>) -> Result<()> {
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

    /// The time under which an object was saved: its upload, or the end of its key's day if that is earlier.
    fn filed(&self, object: &Object) -> Timestamp {
        let day_end = self.keys.day_end(&object.listed.key);
        stored(object).min(day_end.unwrap_or(Timestamp::MAX))
    }
}
