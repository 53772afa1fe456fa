//! Copies the records out of a ledger and puts them back, so that totals continue exactly after a restart.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use timestamps::WallNs;

use super::ended::Starts;
use super::instances::Holder;
use super::runs::{Record, RunId};
use super::stream::{Count, Stream};
use super::{Ledger, Now};
use crate::key::Key;

/// A part of the bookkeeping in a saved state. Its form in JSON is a stored format.
#[derive(Debug, Deserialize, Serialize)]
pub struct SavedRecord(Content);

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Horizon {
        present: WallNs,
    },
    Run(RunId, Record),
    RunMark(Key, RunId),
    Stream(Key, Stream),
    Request(Key),
    Instance(Key, Holder),
    Ended(Key, Starts),
    // The others are inherited from commit 13b9f1e9.
    Baseline(Key, Count),
    Delta(Key),
    #[serde(skip_serializing, alias = "mark")]
    Sender(IgnoredAny),
}

impl Ledger {
    pub(crate) fn save(&self) -> impl Iterator<Item = SavedRecord> {
        let runs = self.runs.records.iter();
        let marks = self.runs.marks.iter();
        let streams = self.streams.iter();
        let instances = self.instances.0.iter();
        let ended = self.ended.0.iter();
        let baselines = self.inherited.baselines.iter();
        [Content::Horizon {
            present: self.horizon,
        }]
        .into_iter()
        .chain(runs.map(|(id, (record, _))| Content::Run(*id, *record)))
        .chain(marks.map(|(key, (id, _))| Content::RunMark(*key, *id)))
        .chain(streams.map(|(key, stream)| Content::Stream(*key, stream.clone())))
        .chain(self.requests.keys().copied().map(Content::Request))
        .chain(instances.map(|(key, (holder, _))| Content::Instance(*key, *holder)))
        .chain(ended.map(|(key, starts)| Content::Ended(*key, starts.clone())))
        .chain(baselines.map(|(key, (count, _))| Content::Baseline(*key, count.clone())))
        .chain(self.inherited.deltas.keys().copied().map(Content::Delta))
        .map(SavedRecord)
    }

    /// Replaces all records. Their time to live begins again, because senders could not be heard in the meantime.
    pub(crate) fn restore(&mut self, records: impl Iterator<Item = SavedRecord>, now: Now) {
        // The saved records know nothing of what this process has counted.
        let has_counted = !self.runs.records.is_empty() || !self.ended.0.is_empty();
        *self = Self::new(now.wall, self.ttl, self.bytes_max);

        let seen = now.monotonic;
        for SavedRecord(content) in records {
            match content {
                Content::Horizon { present } if !has_counted => self.horizon = present,
                Content::Horizon { .. } | Content::Sender(_) => {}
                Content::Run(id, record) => self.runs.insert(id, record, now),
                Content::RunMark(key, id) => _ = self.runs.marks.insert(key, (id, seen)),
                Content::Stream(key, stream) => self.insert(key, stream),
                Content::Request(key) => _ = self.requests.insert(key, ((), seen)),
                Content::Instance(key, holder) => _ = self.instances.0.insert(key, (holder, seen)),
                Content::Ended(key, starts) => _ = self.ended.0.insert(key, starts),
                Content::Baseline(key, count) => {
                    _ = self.inherited.baselines.insert(key, (count, seen))
                }
                Content::Delta(key) => _ = self.inherited.deltas.insert(key, ((), seen)),
            }
        }
    }
}
