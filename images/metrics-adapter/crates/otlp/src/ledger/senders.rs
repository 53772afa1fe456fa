//! Recognises the requests of one process.
//!
//! An instance id is not enough: it may be missing, or be shared by the workers of a pod. And a process has no single
//! start time: SDKs use one for each instrument or series, and a delta starts where the previous one has ended. So each
//! request leaves *marks* with such times, and a request that has a marked start time comes from the same process.

use std::time::Duration;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use statsd::registry::MonotonicSecs;
use timestamps::WallNs;

use super::{Now, has_expired, table_bytes};
use crate::key::Key;
use crate::point::Period;

/// The identity of a sender, from the attributes of its resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) service: Key,
    pub(crate) instance: Option<Key>,
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize,
)]
pub(super) struct SenderId(u64);

/// The sender of the present request.
pub(crate) struct Sender {
    pub(super) id: SenderId,
    pub(crate) identity: Identity,
    /// The first start time that was seen, or zero. It stands in for a missing instance id.
    pub(crate) first_start: WallNs,
    /// The time of the first export that was seen.
    pub(super) first_export: WallNs,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Record {
    first_start: WallNs,
    first_export: WallNs,
    /// The latest start time of a stream that has a baseline.
    latest_start: Option<WallNs>,
}

/// A value, and when it was last confirmed.
pub(super) type Seen<T> = (T, MonotonicSecs);

#[derive(Debug, Default)]
pub(super) struct Senders {
    last_id: SenderId,
    pub(super) records: HashMap<SenderId, Seen<Record>>,
    /// By service, instance and time. The time zero only shows that the instance is alive.
    pub(super) marks: HashMap<Key, Seen<SenderId>>,
    /// The first instance with each start time of a service.
    starts: HashMap<Key, Seen<Key>>,
}

impl Identity {
    pub(super) fn instance_key(self) -> Key {
        self.instance.unwrap_or_default()
    }

    fn mark(self, time: WallNs) -> Key {
        self.service.and(self.instance_key()).at(time)
    }
}

impl Senders {
    pub(super) fn bytes(&self) -> usize {
        table_bytes(&self.records) + table_bytes(&self.marks) + table_bytes(&self.starts)
    }

    pub(super) fn contains(&self, id: SenderId) -> bool {
        self.records.contains_key(&id)
    }

    pub(super) fn is_alive(&self, identity: Identity) -> bool {
        self.marks.contains_key(&identity.mark(WallNs::ZERO))
    }

    /// Returns `None` for a new sender if there is no room.
    pub(super) fn identify(
        &mut self,
        identity: Identity,
        periods: impl Iterator<Item = Period>,
        has_room: bool,
        now: Now,
    ) -> Option<Sender> {
        let mut record = Record {
            first_start: WallNs::ZERO,
            first_export: WallNs::ZERO,
            latest_start: None,
        };
        let mut known = None;
        for Period { start, end } in periods {
            record.first_export = record.first_export.max(end);
            if start == WallNs::ZERO {
                continue;
            }
            if record.first_start == WallNs::ZERO {
                record.first_start = start;
            }
            let mark = self.marks.get(&identity.mark(start));
            known = mark.and_then(|(id, _)| Some((*id, self.records.get(id)?.0)));
            if known.is_some() {
                break;
            }
        }

        let (id, record) = match known {
            Some(known) => known,
            None if has_room => (SenderId(self.last_id.0.saturating_add(1)), record),
            None => return None,
        };
        self.insert(id, record, now);
        let sender = Sender {
            id,
            identity,
            first_start: record.first_start,
            first_export: record.first_export,
        };
        self.mark(&sender, WallNs::ZERO, now);
        Some(sender)
    }

    pub(super) fn insert(&mut self, id: SenderId, record: Record, now: Now) {
        self.last_id = self.last_id.max(id);
        self.records.insert(id, (record, now.monotonic));
    }

    pub(super) fn mark(&mut self, sender: &Sender, time: WallNs, now: Now) {
        self.marks
            .insert(sender.identity.mark(time), (sender.id, now.monotonic));
    }

    /// Marks a start time. Returns true if another instance has it too, which means that both were forked from one process.
    pub(super) fn mark_start(
        &mut self,
        sender: &Sender,
        start: WallNs,
        has_room: bool,
        now: Now,
    ) -> bool {
        if !has_room && !self.marks.contains_key(&sender.identity.mark(start)) {
            return false;
        }
        self.mark(sender, start, now);

        let Some(instance) = sender.identity.instance else {
            return false;
        };
        let entry = self.starts.entry(sender.identity.service.at(start));
        let (first, seen) = entry.or_insert((instance, now.monotonic));
        *seen = now.monotonic;
        *first != instance && start != WallNs::ZERO
    }

    /// Records that the sender has a baseline for a stream with this start time.
    pub(super) fn note_stream(&mut self, id: SenderId, start: WallNs) {
        if let Some((record, _)) = self.records.get_mut(&id) {
            record.latest_start = record.latest_start.max(Some(start));
        }
    }

    /// Forgets silent senders. Returns the latest start time among their baselines, if they had any.
    pub(super) fn sweep(&mut self, ttl: Duration, now: Now) -> Option<WallNs> {
        let gone = self
            .records
            .extract_if(|_, (_, seen)| has_expired(*seen, ttl, now));
        let latest_start = gone
            .filter_map(|(_, (record, _))| record.latest_start)
            .max();
        self.marks
            .retain(|_, (_, seen)| !has_expired(*seen, ttl, now));
        self.starts
            .retain(|_, (_, seen)| !has_expired(*seen, ttl, now));

        self.records.shrink_to(2 * self.records.len());
        self.marks.shrink_to(2 * self.marks.len());
        self.starts.shrink_to(2 * self.starts.len());
        latest_start
    }
}
