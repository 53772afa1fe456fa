//! Chooses the generations with which one file is compared. Their number does not depend on the size of the archive.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::time::Duration;

use timestamps::{WallMs, WallNs};

use super::catalog::{Catalog, FileId, SAMPLED_AT_ONCE, Sample};
use super::comparison::{Common, Comparison};
use super::content::{end_within, first_saved_bytes};
use super::template::Hour;
use super::{NUMBERED, OLDER_DIRS, Relation, file_id, same_content};
use crate::archive::GenerationKey;
use crate::disk::{File, Found, Source, WINDOW_BYTES};
use crate::generation::{escaped, unescaped};
use crate::object::{Encoder, Label};
use crate::period::Timestamps;
use crate::store::{Failure, Listed, Reader};
use crate::tail::{may_be_copy, may_take_over};
use crate::timeline::LogName;

/// Minimum number of generations that a file is compared with, for each sign by which they are chosen.
const COMPARED: usize = 32;
/// Each file of the volume adds one to that number, up to this limit.
const COMPARED_MAX: usize = 256;
/// How many other rounds of a file may lie between a generation and its successor.
const ROUNDS_BETWEEN_MAX: usize = 4;
/// How far the clock of a file system may be ahead of that of the process.
const CLOCK_SKEW: Duration = Duration::from_hours(1);
/// Bytes at the beginning of a file in which the earliest timestamp is sought.
const DATED_BYTES: usize = 256 * 1024;

/// The search for the generation whose content one file has.
pub(super) struct Search<'a, 'e, R, F> {
    pub(super) store: &'a R,
    pub(super) catalog: &'a mut Catalog,
    pub(super) encoder: &'a mut Encoder<'e>,
    pub(super) timestamps: Option<&'a dyn Timestamps>,
    pub(super) existing_files: &'a BTreeSet<FileId>,
    pub(super) found: &'a Found,
    pub(super) file: &'a Source<F>,
    /// Whether a generation that may have lines of the file could not be compared or continued.
    pub(super) is_incomplete: bool,
}

/// A generation and its successors in the same file.
struct Chain {
    keys: Vec<GenerationKey>,
    /// Whether later rounds of the file were not checked.
    may_go_on: bool,
}

impl<R: Reader, F: File> Search<'_, '_, R, F> {
    pub(super) async fn run(&mut self, relation: Relation) -> Result<Option<Common>, Failure> {
        match relation {
            Relation::Own => self.as_original().await,
            Relation::Copy => self.as_copy().await,
        }
    }

    /// Searches among the generations whose ids name the file. If none matches, lists the directories that
    /// [`Search::as_copy`] needs.
    async fn as_original(&mut self) -> Result<Option<Common>, Failure> {
        let id = file_id(self.found);
        let born_at = self.found.stat.inode.born_at;
        let since = self.earliest_hour(born_at);
        if self.timestamps.is_some() || born_at == WallNs::ZERO {
            self.catalog
                .list_since(self.store, since, OLDER_DIRS)
                .await?;
        }
        while self.catalog.of_file(id).next().is_none()
            && self.catalog.list_next(self.store, since).await?
        {}
        if let Some(latest) = self
            .catalog
            .of_file(id)
            .map(|key| self.catalog.hour(key))
            .max()
        {
            // Another directory of the same time may have a later generation, and so may any date if this one has none.
            let latest = if latest == Hour::UNKNOWN {
                since
            } else {
                latest
            };
            self.catalog.list_since(self.store, latest, 0).await?;
        }

        let mut keys: Vec<_> = self.catalog.of_file(id).cloned().collect();
        if self.timestamps.is_none() {
            // Rounds may begin anew in the directory of a later day.
            keys.sort_by_key(|key| {
                Some(self.catalog.hour(key)).filter(|hour| *hour != Hour::UNKNOWN)
            });
        }
        for key in keys.iter().rev().take(COMPARED) {
            if let Some(common) = self.compare(key, &|_| true).await? {
                return Ok(Some(common));
            }
        }
        if self.may_replace_original() {
            self.catalog
                .list_since(self.store, since, OLDER_DIRS)
                .await?;
        }
        Ok(None)
    }

    /// Searches among the generations of which rotation may have made this copy.
    async fn as_copy(&mut self) -> Result<Option<Common>, Failure> {
        let likely = self.originals();
        let earlier = self.earlier_originals(&likely);
        let mut may_repeat = false;
        let mut compared = 0;
        for keys in likely
            .chunks(SAMPLED_AT_ONCE)
            .chain(earlier.chunks(SAMPLED_AT_ONCE))
        {
            // The generations before unreadable ones are in cold storage too.
            if may_repeat && compared >= likely.len() {
                break;
            }
            compared += keys.len();
            self.catalog.take_samples(self.store, keys).await?;
            for key in keys {
                may_repeat |= matches!(self.catalog.sample(key), Sample::Unreadable);
                if !self.has_sample(key).await? {
                    continue;
                }
                if let Some(common) = self.compare_copy(key).await? {
                    return Ok(Some(common));
                }
                // The file repeats saved lines, although its name or its other lines are not those of a copy.
                may_repeat = true;
            }
        }
        let has_skipped = self.may_replace_original() && self.catalog.has_more_than(compared);
        self.is_incomplete |= may_repeat || has_skipped || self.repeats_namesake().await?;
        Ok(None)
    }

    /// Whether the file has lines of an earlier file of its name. A file that was restored with its modification time
    /// continues that file's log, and no longer looks like a copy once it is written to.
    async fn repeats_namesake(&mut self) -> Result<bool, Failure> {
        if self.may_replace_original() {
            return Ok(false);
        }
        let keys: Vec<_> = self
            .catalog
            .born_before(self.found.stat.modified_at)
            .take(self.compared_count())
            .cloned()
            .collect();

        let name = self.found.path.file_name().unwrap_or_default();
        // The logs of replicas often begin with the same few lines.
        let is_namesake = |label: &Label| {
            label.end >= WINDOW_BYTES && unescaped(&label.origin.name) == name.as_encoded_bytes()
        };
        for keys in keys.chunks(NUMBERED) {
            self.catalog.take_samples(self.store, keys).await?;
            for key in keys {
                if self.catalog.label(key).is_some_and(is_namesake) && self.has_sample(key).await? {
                    return Ok(true);
                }
            }
            // Every new pod gets here, and only the latest generations must be read anyway.
            if !self.catalog.are_samples_cheap() {
                break;
            }
        }
        Ok(false)
    }

    fn compared_count(&self) -> usize {
        (COMPARED + self.existing_files.len()).min(COMPARED_MAX)
    }

    /// Whether the file may be the copy of a file that is gone. [`may_take_over`] accepts no other file for that.
    fn may_replace_original(&self) -> bool {
        let stat = self.file.stat().unwrap_or_default();
        let path = self.found.path.as_os_str().as_encoded_bytes();
        stat.is_compressed || stat.has_kept_time() || path.last().is_some_and(u8::is_ascii_digit)
    }

    /// The generations that are nearest to the last write of the file, and then the latest ones.
    fn originals(&self) -> Vec<GenerationKey> {
        let count = self.compared_count();
        let count_by_time = if self.may_replace_original() {
            count
        } else {
            0
        };
        let written_at = self.found.stat.modified_at;
        let day = Hour::at(written_at).end_of_day();

        let mut keys: Vec<_> = self
            .catalog
            .born_before(written_at)
            .take(count_by_time)
            .collect();
        keys.extend(self.catalog.emptied().take(count));
        keys.extend(self.catalog.saved_before(day).take(count_by_time));
        keys.extend(self.catalog.born_before(WallNs::NEVER).take(count_by_time));
        let mut seen = BTreeSet::new();
        keys.into_iter()
            .filter(|key| seen.insert(*key))
            .cloned()
            .collect()
    }

    /// Further candidates, because many short logs may have begun during the life of the original.
    fn earlier_originals(&self, likely: &[GenerationKey]) -> Vec<GenerationKey> {
        if !self.may_replace_original() {
            return Vec::new();
        }
        let earlier = self
            .catalog
            .born_before(self.found.stat.modified_at)
            .take(COMPARED_MAX);
        earlier
            .filter(|key| !likely.contains(key))
            .cloned()
            .collect()
    }

    /// Whether the file has the lines of a generation's sample.
    async fn has_sample(&mut self, key: &GenerationKey) -> Result<bool, Failure> {
        let Sample::Object(object) = self.catalog.sample(key) else {
            return Ok(false);
        };
        let (listed, label) = &**object;
        let content =
            same_content(self.store, self.encoder, self.file, (listed, label), None).await;
        let stat = self.file.stat().unwrap_or_default();
        let has_name_of_copy = may_be_copy(&unescaped(&label.origin.name), &self.found.path, &stat);
        if matches!(content, Ok(None)) && has_name_of_copy {
            let object = object.clone();
            let end = self.end_within_sample(key, &object).await;
            return Ok(self.unless_unreadable(end)?.is_some());
        }
        Ok(self.unless_unreadable(content)?.is_some())
    }

    /// Calls [`end_within`] if the first bytes fit, so that a sample is not downloaded for each short file.
    async fn end_within_sample(
        &mut self,
        key: &GenerationKey,
        (listed, label): &(Listed, Label),
    ) -> Result<Option<u64>, Failure> {
        if !self.has_byte(label.start) || self.has_byte(label.end.saturating_sub(1)) {
            return Ok(None);
        }
        let saved = match self.catalog.first_saved_bytes.entry(key.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(first_saved_bytes(self.store, (listed, label)).await?)
            }
        };
        let mut bytes = vec![0; saved.len()];
        let length = self
            .file
            .read_at(&mut bytes, label.start)
            .unwrap_or_default();
        if !saved.starts_with(&bytes[..length]) {
            return Ok(None);
        }
        end_within(self.store, self.file, (listed, label)).await
    }

    fn has_byte(&self, offset: u64) -> bool {
        self.file
            .read_at(&mut [0], offset)
            .is_ok_and(|length| length > 0)
    }

    /// Whether a generation is of another file, which may have been truncated after it was copied to this one.
    fn may_end_early(&self, key: &GenerationKey) -> bool {
        let original = (key.id.file, key.id.born_at);
        let may_be_emptied =
            self.existing_files.contains(&original) || self.catalog.has_later_round(key);
        original != file_id(self.found) && may_be_emptied
    }

    /// Compares a copy with the log to which a generation belongs, beginning with its last generation.
    async fn compare_copy(&mut self, key: &GenerationKey) -> Result<Option<Common>, Failure> {
        let stat = self.file.stat().unwrap_or_default();
        let path = &self.found.path;
        // If the file of a generation still exists and has other content, it was emptied.
        let is_emptied = self.existing_files.contains(&(key.id.file, key.id.born_at));
        let is_related = |label: &Label| {
            // The size of a compressed file may not be known yet.
            let mut stat = stat;
            stat.size = stat.size.max(label.end);
            let name = unescaped(&label.origin.name);
            may_be_copy(&name, path, &stat)
                && (is_emptied || may_take_over(&name, path, &stat, false))
        };
        let chain = self.with_successors(key).await?;
        for (later_count, key) in chain.keys.iter().rev().enumerate() {
            if let Some(common) = self.compare(key, &is_related).await? {
                // The later generations did not match as a whole, but may have the rest of the file.
                self.is_incomplete |=
                    (later_count > 0 || chain.may_go_on) && self.has_byte(common.end);
                return Ok(Some(common));
            }
        }
        Ok(None)
    }

    async fn with_successors(&mut self, first: &GenerationKey) -> Result<Chain, Failure> {
        let later: Vec<_> = self
            .catalog
            .of_file((first.id.file, first.id.born_at))
            .filter(|key| key.id > first.id)
            .cloned()
            .collect();
        let mut log = vec![first.clone()];
        let mut rounds_between = 0;
        for key in later {
            self.catalog
                .take_samples(self.store, std::slice::from_ref(&key))
                .await?;
            self.is_incomplete |= matches!(self.catalog.sample(&key), Sample::Unreadable);
            let follows = self
                .catalog
                .label(&key)
                .and_then(|label| label.origin.follows);
            if log.iter().any(|earlier| Some(earlier.id) == follows) {
                log.push(key);
                rounds_between = 0;
            } else if rounds_between == ROUNDS_BETWEEN_MAX {
                return Ok(Chain {
                    keys: log,
                    may_go_on: true,
                });
            } else {
                rounds_between += 1;
            }
        }
        Ok(Chain {
            keys: log,
            may_go_on: false,
        })
    }

    /// Compares the file with a generation and its predecessors, and claims them if they match.
    async fn compare(
        &mut self,
        key: &GenerationKey,
        is_related: &dyn Fn(&Label) -> bool,
    ) -> Result<Option<Common>, Failure> {
        let since = self.earliest_hour(key.id.born_at);
        let mut comparison = Comparison {
            may_end_early: self.may_end_early(key),
            store: self.store,
            catalog: self.catalog,
            encoder: self.encoder,
            file: self.file,
        };
        let result = comparison.run(key, since, is_related).await;
        let common = self.unless_unreadable(result)?;
        if common.as_ref().is_some_and(|it| it.end < WINDOW_BYTES)
            && self.catalog.may_be_foreign(key)
        {
            // The logs of replicas often begin with the same few lines, so the file is saved and counted.
            self.is_incomplete = true;
            return Ok(None);
        }
        for key in common
            .iter()
            .flat_map(|it| it.predecessors.iter().chain([key]))
        {
            self.catalog.claim(key.clone());
        }
        Ok(common)
    }

    /// Takes an object that can never be read for one that does not match.
    fn unless_unreadable<T>(
        &mut self,
        result: Result<Option<T>, Failure>,
    ) -> Result<Option<T>, Failure> {
        if let Err(Failure::Unreadable { .. }) = result {
            self.is_incomplete = true;
            return Ok(None);
        }
        result
    }

    /// The earliest directory in which lines of the file are expected, if its log began in a file born at `born_at`.
    fn earliest_hour(&self, born_at: WallNs) -> Hour {
        let written_at = self.found.stat.modified_at;
        let earliest = Some(born_at)
            .filter(|time| *time > WallNs::ZERO)
            .into_iter()
            .chain(self.earliest_line_time())
            .fold(written_at, WallNs::min);
        Hour::at(earliest - CLOCK_SKEW)
    }

    fn earliest_line_time(&self) -> Option<WallNs> {
        let timestamps = self.timestamps?;
        let mut text = vec![0; DATED_BYTES];
        let length = self.file.read_at(&mut text, 0).ok()?;
        text.truncate(length);
        let file = &escaped(self.found.path.file_name()?.as_encoded_bytes());
        let log = LogName {
            stream: &self.found.stream,
            file,
        };
        let clock = timestamps.clock(log, &text, self.found.stat.modified_at);
        text.split_inclusive(|byte| *byte == b'\n')
            .filter_map(clock)
            .min()
            .map(WallMs::convert)
    }
}
