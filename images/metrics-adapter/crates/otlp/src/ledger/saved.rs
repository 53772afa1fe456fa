//! Copies the records out of a ledger and puts them back, so that totals continue exactly after a restart.

use serde::{Deserialize, Serialize};
use timestamps::WallNs;

use super::senders::{Record, SenderId};
use super::{Baseline, Ledger, Now};
use crate::key::Key;

/// A part of the bookkeeping in a saved state. Its form in JSON is a stored format.
#[derive(Debug, Deserialize, Serialize)]
pub struct SavedRecord(Content);

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Horizon { present: WallNs, first: WallNs },
    Sender(SenderId, Record),
    Mark(Key, SenderId),
    Baseline(Key, Baseline),
    Delta(Key),
}

impl Ledger {
    pub(crate) fn save(&self) -> impl Iterator<Item = SavedRecord> {
        let horizon = Content::Horizon {
            present: self.horizon,
            first: self.first_horizon,
        };
        let senders = self.senders.records.iter();
        let marks = self.senders.marks.iter();
        let baselines = self.baselines.iter();
        [horizon]
            .into_iter()
            .chain(senders.map(|(id, (record, _))| Content::Sender(*id, *record)))
            .chain(marks.map(|(key, (id, _))| Content::Mark(*key, *id)))
            .chain(baselines.map(|(key, baseline)| Content::Baseline(*key, baseline.clone())))
            .chain(self.deltas.keys().map(|key| Content::Delta(*key)))
            .map(SavedRecord)
    }

    /// Replaces all records. Their time to live begins again, because senders could not be heard in the meantime.
    pub(crate) fn restore(&mut self, records: impl Iterator<Item = SavedRecord>, now: Now) {
        // The saved records know nothing of what this process has counted.
        let has_counted = !self.senders.records.is_empty() || self.horizon > self.first_horizon;
        *self = Self::new(now.wall, self.bytes_max);

        for SavedRecord(content) in records {
            match content {
                Content::Horizon { .. } if has_counted => {}
                Content::Horizon { present, first } => {
                    self.horizon = present;
                    self.first_horizon = first;
                }
                Content::Sender(id, record) => self.senders.insert(id, record, now),
                Content::Mark(key, id) => {
                    self.senders.marks.insert(key, (id, now.monotonic));
                }
                Content::Baseline(key, baseline) => self.insert(key, WallNs::ZERO, baseline),
                Content::Delta(key) => {
                    self.deltas.insert(key, now.monotonic);
                }
            }
        }
    }
}
