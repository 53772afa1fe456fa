//! The counters and clocks of the whole queue.
//!
//! The queue's time, sequence numbers and epochs are monotonic, and each stage keeps the number in its storage keys.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::key::StageNumber;
use super::stage_record::StageRecord;
use crate::id::StageName;
use crate::item::{Epoch, Item, ShapeId};
use crate::notify::EventNumber;

/// Most events that wait for their delivery. Further ones are not stored, so that a webhook that never responds cannot
/// fill the disk.
const WAITING_EVENTS_MAX: u64 = 10_000;

/// The record with the counters and clocks of the whole queue.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Summary {
    /// Number of the last item.
    next: u64,
    /// The latest time that the queue has seen. After a restart, time continues from here, even if the
    /// clock was set back.
    #[serde(rename = "now_ms")]
    now: WallMs,
    /// All stages that the queue has ever had. The position of a stage is its number in the records.
    stages: Vec<StageRecord>,
    /// New items begin with this epoch. An item that is made again has the id of the one before it, and
    /// must not accept the report of a worker that still has the old one.
    #[serde(default)]
    epoch_min: Epoch,
    /// Number of events that were not delivered yet.
    #[serde(default)]
    events: u64,
    /// The shape of the pipeline that was last in use. Older binaries do not store it.
    #[serde(default)]
    shape: Option<ShapeId>,
    /// Items that ended before this time may have expired.
    #[serde(rename = "expired_ms", default)]
    expired_before: WallMs,
}

impl Summary {
    pub(crate) fn now(&self) -> WallMs {
        self.now
    }

    /// Returns the time of the queue, which is later than `now` if the clock was set back.
    pub(crate) fn advance_to(&mut self, now: WallMs) -> WallMs {
        self.now = self.now.max(now);
        self.now
    }

    /// A number that is higher than all earlier ones.
    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    pub(crate) fn last_sequence(&self) -> u64 {
        self.next
    }

    /// Whether anything was ever submitted.
    pub(crate) fn is_used(&self) -> bool {
        self.next > 0
    }

    pub(crate) fn epoch_min(&self) -> Epoch {
        self.epoch_min
    }

    /// Keeps the leases of new items from getting the epoch of an item that is being removed.
    pub(crate) fn retire_epoch(&mut self, epoch: Epoch) {
        self.epoch_min = self.epoch_min.max(epoch);
    }

    pub(crate) fn expired_before(&self) -> WallMs {
        self.expired_before
    }

    /// Notes that items were removed which ended before this time.
    pub(crate) fn note_expiry(&mut self, before: WallMs) {
        self.expired_before = self.expired_before.max(before);
    }

    pub(crate) fn shape(&self) -> Option<ShapeId> {
        self.shape
    }

    /// Returns the previous shape.
    pub(crate) fn replace_shape(&mut self, shape: ShapeId) -> Option<ShapeId> {
        self.shape.replace(shape)
    }

    pub(crate) fn events(&self) -> u64 {
        self.events
    }

    /// Counts an event. Returns `None` if too many wait already.
    pub(crate) fn add_event(&mut self) -> Option<EventNumber> {
        if self.events >= WAITING_EVENTS_MAX {
            return None;
        }
        self.events += 1;
        Some(EventNumber(self.next_sequence()))
    }

    pub(crate) fn remove_event(&mut self) {
        self.events = self.events.saturating_sub(1);
    }

    /// The number of a stage in the records. A new stage gets the next one.
    pub(crate) fn number_of(&mut self, name: &StageName) -> Result<StageNumber> {
        let known = self.stages.iter().position(|record| record.name == *name);
        let number = known.unwrap_or(self.stages.len());
        if known.is_none() {
            self.stages.push(StageRecord::new(name));
        }
        StageNumber::at(number)
            .context("the queue has used all 65536 names of stages, including removed ones; reuse a name, or start a new queue")
    }

    /// All stages that the queue has ever had.
    pub(crate) fn stages(&self) -> impl Iterator<Item = (StageNumber, &StageRecord)> {
        StageNumber::all().zip(&self.stages)
    }

    pub(crate) fn stage_numbers(&self) -> impl Iterator<Item = StageNumber> + use<> {
        StageNumber::all().take(self.stages.len())
    }

    pub(crate) fn stage(&self, number: StageNumber) -> &StageRecord {
        &self.stages[number.index()]
    }

    pub(crate) fn stage_mut(&mut self, number: StageNumber) -> &mut StageRecord {
        &mut self.stages[number.index()]
    }

    /// Stops counting the files of an item that no route has taken.
    pub(crate) fn forget_unrouted(&mut self, item: &Item) {
        for name in &item.unrouted {
            if let Some(record) = self.stages.iter_mut().find(|record| record.name == *name) {
                record.unrouted = record.unrouted.saturating_sub(1);
            }
        }
    }
}
