//! Groups the dead-lettered items of each stage by their causes.
//!
//! The groups are kept in memory. They are made when a user first requests them, some items with each
//! request, so that workers need not wait. Later requests only read the items that have failed since.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use timestamps::WallMs;

use crate::cause::CauseKind;
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::message::{Cause, CauseList};
use crate::machine::store::key::{self, StageNumber};
use crate::machine::view::View;
use crate::pipeline::StagePosition;
use crate::records::Record;

/// Failed items that one request reads to find their causes.
const ITEMS_READ_MAX: usize = 100;
/// Maximum number of distinct causes in a stage. Items with further causes are one group.
const CAUSES_MAX: usize = 1_000;
/// Causes in one response.
const CAUSES_LISTED_MAX: usize = 100;
/// Longest text of a cause, in characters.
const CAUSE_CHARS_MAX: usize = 240;
/// The cause of all items beyond that limit.
const OTHER_CAUSES: &str = "(other causes)";
/// Digits in a row from which on a number is taken for a part that differs from item to item, such as a
/// time or a process id. Exit codes and HTTP statuses are shorter.
const DIGITS_OF_AN_ID: usize = 4;

/// The groups of all stages, by the numbers that records use for stages.
#[derive(Debug, Default)]
pub(crate) struct CauseIndex(BTreeMap<StageNumber, StageCauses>);

/// Answers requests from the index, after adding the items that have failed since the last one.
pub(crate) struct Causes<'a> {
    index: &'a mut CauseIndex,
    view: View<'a>,
}

#[derive(Debug, Default)]
struct StageCauses {
    /// Items before this position were read.
    read_until: Position,
    groups: BTreeMap<String, BTreeSet<Position>>,
}

/// Place of a failed item among those of its stage: the time at which it was dead-lettered, in the upper 64
/// bits, and its number. The index of the queue has the same order.
type Position = u128;

// === impl CauseIndex ===

impl CauseIndex {
    /// Forgets an item that is retried or was cancelled.
    pub(crate) fn remove(&mut self, stage: StageNumber, item: &Item) {
        let Some(causes) = self.0.get_mut(&stage) else {
            return;
        };
        let position = position_of(item);
        for cause in [cause_of(item).as_str(), OTHER_CAUSES] {
            let Some(group) = causes.groups.get_mut(cause) else {
                continue;
            };
            group.remove(&position);
            if group.is_empty() {
                causes.groups.remove(cause);
            }
        }
    }
}

// === impl StageCauses ===

impl StageCauses {
    fn count(&self) -> u64 {
        self.groups.values().map(|group| group.len() as u64).sum()
    }

    fn insert(&mut self, item: &Item) {
        let mut cause = cause_of(item);
        if !self.groups.contains_key(&cause) && self.groups.len() >= CAUSES_MAX {
            OTHER_CAUSES.clone_into(&mut cause);
        }
        let group = self.groups.entry(cause).or_default();
        group.insert(position_of(item));
    }
}

// === impl Causes ===

impl Causes<'_> {
    /// Lists the causes of all failed items that were read so far.
    pub(crate) fn list(&mut self) -> Result<CauseList> {
        let mut list = CauseList::default();
        let mut items_left = ITEMS_READ_MAX;
        for stage in self.view.layout.stages.positions() {
            items_left -= self.read_failed(stage, items_left)?;
            list.dead += self.view.stage_record(stage).count(State::Dead);

            let Some(causes) = self.index.0.get(&self.view.layout.number(stage)) else {
                continue;
            };
            list.counted += causes.count();
            for (cause, group) in &causes.groups {
                list.causes.push(Cause {
                    stage: self.view.layout.stage_name(stage).clone(),
                    cause: cause.clone(),
                    items: group.len() as u64,
                    first_at: group.first().map_or(WallMs::ZERO, failed_at),
                    last_at: group.last().map_or(WallMs::ZERO, failed_at),
                });
            }
        }
        list.causes
            .sort_by_key(|cause| std::cmp::Reverse(cause.items));
        list.causes.truncate(CAUSES_LISTED_MAX);
        Ok(list)
    }

    /// Finds the failed items of a stage with this cause, from a key of the queue's index on. Returns the
    /// entries of the index. If more items must be read to find all, the second value is the key from
    /// which the next request continues.
    pub(super) fn failed_with_cause(
        &mut self,
        stage: StagePosition,
        cause: &str,
        from: &[u8],
        limit: usize,
    ) -> Result<(Vec<Record>, Option<Vec<u8>>)> {
        let items_read = self.read_failed(stage, ITEMS_READ_MAX)?;
        let [prefix, _] = key::items_in_state(self.view.layout.number(stage), State::Dead, "");
        let from = from
            .strip_prefix(prefix.as_slice())
            .map_or(0, position_from_bytes);

        let mut entries = Vec::new();
        let Some(causes) = self.index.0.get(&self.view.layout.number(stage)) else {
            return Ok((entries, None));
        };
        let group = causes.groups.get(cause).into_iter().flatten();
        for position in group.filter(|position| **position >= from).take(limit) {
            let key = [prefix.as_slice(), &position.to_be_bytes()].concat();
            if let Some(id) = self.view.records.get(&key)? {
                entries.push((key, id));
            }
        }

        let all_were_read = items_read < ITEMS_READ_MAX;
        let next = [prefix.as_slice(), &causes.read_until.to_be_bytes()].concat();
        Ok((entries, (!all_were_read).then_some(next)))
    }

    /// Reads items of a stage that have failed since the last request, and returns their number.
    fn read_failed(&mut self, stage: StagePosition, limit: usize) -> Result<usize> {
        let number = self.view.layout.number(stage);
        let failed = self.view.stage_record(stage).count(State::Dead);
        let mut causes = self.index.0.remove(&number).unwrap_or_default();
        if causes.count() > failed {
            causes = StageCauses::default();
        }

        let [prefix, end] = key::items_in_state(number, State::Dead, "");
        let from = [prefix.as_slice(), &causes.read_until.to_be_bytes()].concat();
        let entries = self.view.records.scan(&from, &end, limit)?;
        for (_, id) in &entries {
            let item = self.view.indexed_item(id)?;
            causes.insert(&item);
            // An item with a lower number may still fail in this millisecond, so its items are read again.
            let this_millisecond = Position::from(self.view.now.ticks()) << 64;
            causes.read_until = (position_of(&item) + 1).min(this_millisecond);
        }
        self.index.0.insert(number, causes);
        Ok(entries.len())
    }
}

impl Transaction<'_> {
    pub(crate) fn causes(&mut self) -> Causes<'_> {
        Causes {
            index: self.causes,
            view: View {
                layout: self.layout,
                records: self.records,
                summary: self.summary,
                now: self.now,
            },
        }
    }
}

fn position_of(item: &Item) -> Position {
    Position::from(item.order) << 64 | Position::from(item.number)
}

/// Reads the position at the end of a key. The key may be longer or shorter than that of an item, because
/// keys from which a list continues lie between those of items.
fn position_from_bytes(bytes: &[u8]) -> Position {
    let mut position = [0; 16];
    let length = bytes.len().min(16);
    position[..length].copy_from_slice(&bytes[..length]);
    // A longer key lies behind the item at this position.
    Position::from_be_bytes(position) + Position::from(bytes.len() > 16)
}

fn failed_at(position: &Position) -> WallMs {
    u64::try_from(position >> 64).map_or(WallMs::NEVER, WallMs::new)
}

/// Describes why an item was dead-lettered, in the same words for all items with the same problem.
pub(crate) fn cause_of(item: &Item) -> String {
    let Some(failure) = item.attempts.last() else {
        return String::new();
    };
    let mut text = failure.cause.clone();
    // The exit code alone says little. Other causes are sentences already.
    let last_line = match failure.cause_kind() {
        CauseKind::Exit => failure.log.lines().rfind(|line| !line.trim().is_empty()),
        CauseKind::MixedRoutes | CauseKind::Other => None,
    };
    if let Some(line) = last_line {
        text.push_str(": ");
        text.push_str(line.trim());
    }
    let text = without_names(&text, item);
    let text = without_ids(&text);
    text.chars().take(CAUSE_CHARS_MAX).collect()
}

/// Replaces the names of the item's files, and absolute paths, by `…`.
fn without_names(text: &str, item: &Item) -> String {
    let mut text = text.to_owned();
    for file in item.files.iter() {
        let file_name = file.name.rsplit('/').next().unwrap_or_default();
        let stem = file_name
            .rsplit_once('.')
            .map_or(file_name, |(stem, _)| stem);
        for name in [file.name.as_str(), file_name, stem] {
            // A short name such as `a` is a part of many words.
            if name.len() > 2 {
                text = text.replace(name, "…");
            }
        }
    }
    without_paths(&text)
}

/// Replaces absolute paths by `…`. A path ends at the next space, or at the closing quote.
fn without_paths(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find('/') {
        let (before, path) = rest.split_at(start);
        result.push_str(before);

        let last = before.chars().next_back().unwrap_or(' ');
        let is_path = last.is_whitespace() || "'\"`([=‘“".contains(last);
        let end = match last {
            '\'' | '"' | '`' => path.find(last),
            _ => None,
        };
        let end = end
            .or_else(|| path.find(|c: char| c.is_whitespace() || "'\"`:,;)]>’”".contains(c)))
            .unwrap_or(path.len());
        result.push_str(if is_path { "…" } else { &path[..end] });
        rest = &path[end..];
    }
    result + rest
}

/// Replaces times, process ids, addresses and other long numbers by `…`.
fn without_ids(text: &str) -> String {
    let is_part_of_id = |c: char| c.is_ascii_hexdigit() || ":.-".contains(c);
    let mut result = String::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let length = rest.find(|c| !is_part_of_id(c)).unwrap_or(rest.len());
        let (id, after) = rest.split_at(length);
        let digits = id.chars().filter(char::is_ascii_digit).count();
        result.push_str(if digits < DIGITS_OF_AN_ID { id } else { "…" });

        let length = after.find(is_part_of_id).unwrap_or(after.len());
        let (words, after) = after.split_at(length);
        result.push_str(words);
        rest = after;
    }
    result
}

#[cfg(test)]
mod tests;
