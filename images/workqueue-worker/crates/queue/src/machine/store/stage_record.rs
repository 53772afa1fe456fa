//! The stored state of a stage: its item counts and its rate limit.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use timestamps::WallMs;

use crate::id::StageName;
use crate::item::{Item, State};

/// Counters and clocks of a stage.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct StageRecord {
    pub(crate) name: StageName,
    /// The clock of fair queueing: the `turn` of the item that was started last.
    pub(crate) turn: u64,
    /// Why the stage is paused.
    pub(crate) paused: Option<String>,
    /// Number of items in each state, in the order of [`State::ALL`].
    #[serde(deserialize_with = "read_counts")]
    counts: [u64; State::ALL.len()],
    /// Number of files that no route of the stage has taken.
    #[serde(default)]
    pub(crate) unrouted: u64,
    /// Number of done items by the version of the stage that has made them. Items of queues that do not
    /// store versions are left out.
    #[serde(default)]
    made_by: BTreeMap<String, u64>,
    /// The directory of the last publication, if it is deleted with the worker's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ephemeral_directory: Option<String>,
    /// For a stage with a `rate`: how many items may start, and the time of this number.
    tokens: f64,
    #[serde(rename = "tokens_ms")]
    tokens_at: WallMs,
}

impl StageRecord {
    pub(crate) fn new(name: &StageName) -> Self {
        Self {
            name: name.clone(),
            ..Self::default()
        }
    }

    /// Number of items in a state.
    pub(crate) fn count(&self, state: State) -> u64 {
        self.counts[state as usize]
    }

    /// Number of items in each state, in the order of [`State::ALL`].
    pub(crate) fn counts(&self) -> &[u64; State::ALL.len()] {
        &self.counts
    }

    pub(crate) fn unfinished(&self) -> u64 {
        self.counts[..State::Done as usize].iter().sum()
    }

    pub(crate) fn has_items(&self) -> bool {
        self.counts.iter().any(|count| *count > 0)
    }

    /// Counts an item that has entered its state.
    pub(crate) fn add(&mut self, item: &Item) {
        if item.state == State::Done {
            self.count_version(item);
        }
        self.counts[item.state as usize] += 1;
    }

    /// Stops counting an item that leaves its state.
    pub(crate) fn remove(&mut self, item: &Item) {
        self.forget_version(item);
        self.counts[item.state as usize] -= 1;
    }

    /// Adds the starts that `rate` has allowed since the last call. Returns whether an item may start.
    pub(crate) fn refill(&mut self, rate: f64, now: WallMs) -> bool {
        let passed = now.since(self.tokens_at).as_millis() as f64 / 1000.0;
        self.tokens = (self.tokens + passed * rate).min(rate.max(1.0));
        self.tokens_at = now;
        self.tokens >= 1.0
    }

    /// Counts the start of an item towards the rate.
    pub(crate) fn count_start(&mut self) {
        self.tokens -= 1.0;
    }

    /// When `rate` allows the next start. `None` if it does already.
    pub(crate) fn next_start(&self, rate: f64) -> Option<WallMs> {
        (self.tokens < 1.0).then(|| {
            let missing_ms = (1.0 - self.tokens) / rate * 1000.0;
            self.tokens_at + Duration::from_millis(missing_ms.ceil() as u64)
        })
    }

    /// Counts an item that is done for its version of the stage.
    fn count_version(&mut self, item: &Item) {
        if let Some(count) = self.made_by.get_mut(&item.made_by) {
            *count += 1;
        } else {
            self.made_by.insert(item.made_by.clone(), 1);
        }
    }

    /// Takes an item that is or was done out of the numbers of its version.
    pub(crate) fn forget_version(&mut self, item: &Item) {
        if item.state != State::Done {
            return;
        }
        if let Some(count) = self.made_by.get_mut(&item.made_by) {
            *count -= 1;
            if *count == 0 {
                self.made_by.remove(&item.made_by);
            }
        }
    }

    /// Number of done items that an earlier version of the stage has made.
    pub(crate) fn outdated(&self, version: &str) -> u64 {
        self.made_by
            .iter()
            .filter(|(other, _)| *other != version)
            .map(|(_, count)| count)
            .sum()
    }
}

/// Reads the numbers of items of a stage. An older binary has stored fewer states.
fn read_counts<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<[u64; State::ALL.len()], D::Error> {
    let stored = Vec::<u64>::deserialize(deserializer)?;
    let mut counts = [0; State::ALL.len()];
    if stored.len() > counts.len() {
        return Err(D::Error::custom(
            "a later version of workqueue-worker has written this queue; use that version",
        ));
    }
    counts[..stored.len()].copy_from_slice(&stored);
    Ok(counts)
}
