//! Recognises the requests of one run of a process.
//!
//! A resource is not enough: workers may share one, and PHP starts its SDK for each request. And a run has no single
//! start time: SDKs use one for each instrument or series, and a delta starts where the previous one has ended. So each
//! request leaves *marks* with such times, and a request that has a marked start time belongs to the same run.

use std::time::Duration;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use statsd::registry::MonotonicSecs;
use timestamps::WallNs;

use super::{Now, Seen, forget_expired, has_expired, table_bytes};
use crate::key::Key;
use crate::point::Period;

/// The identity of a sender, from the attributes of its resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) service: Key,
    pub(crate) instance: Option<Key>,
    pub(crate) resource: Key,
    /// Whether the attributes are meant to name one process.
    pub(crate) names_process: bool,
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize,
)]
pub(crate) struct RunId(u64);

/// The run of the present request.
pub(crate) struct Run {
    pub(crate) id: RunId,
    pub(crate) identity: Identity,
    pub(super) record: Record,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) struct Record {
    pub(super) service: Key,
    pub(super) resource: Key,
    /// The first start time that was seen, or zero.
    pub(super) first_start: WallNs,
    pub(super) first_export: WallNs,
    pub(super) last_export: WallNs,
    /// The earliest and the latest start time of its streams.
    pub(super) starts: Option<(WallNs, WallNs)>,
    /// Whether a later run of the same resource has reported at the same time.
    pub(super) has_twin: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Runs {
    last_id: RunId,
    pub(super) records: HashMap<RunId, Seen<Record>>,
    /// By resource and time.
    pub(super) marks: HashMap<Key, Seen<RunId>>,
    /// The first instance id with each start time of a service.
    starts: HashMap<Key, Seen<Key>>,
}

impl Runs {
    pub(super) fn bytes(&self) -> usize {
        table_bytes(&self.records) + table_bytes(&self.marks) + table_bytes(&self.starts)
    }

    /// The time of the last request, unless the run has expired.
    pub(crate) fn seen(&self, id: RunId) -> Option<MonotonicSecs> {
        Some(self.records.get(&id)?.1)
    }

    /// Finds the run that has used one of these periods' start times, or adds one if there is room.
    pub(crate) fn identify(
        &mut self,
        identity: Identity,
        periods: impl Iterator<Item = Period>,
        has_room: bool,
        now: Now,
    ) -> Option<Run> {
        let mut first_start = WallNs::ZERO;
        let mut export = WallNs::ZERO;
        let mut known = None;
        for Period { start, end } in periods {
            export = export.max(end);
            if first_start == WallNs::ZERO {
                first_start = start;
            }
            let mark = self.marks.get(&identity.resource.at(start));
            known = mark.and_then(|(id, _)| Some((*id, self.records.get(id)?.0)));
            if known.is_some() {
                break;
            }
        }

        let new = Record {
            service: identity.service,
            resource: identity.resource,
            first_start,
            first_export: export,
            ..Record::default()
        };
        let new_id = RunId(self.last_id.0.saturating_add(1));
        let (id, mut record) = known.or(has_room.then_some((new_id, new)))?;
        record.last_export = export;
        self.insert(id, record, now);
        Some(Run {
            id,
            identity,
            record,
        })
    }

    pub(super) fn insert(&mut self, id: RunId, record: Record, now: Now) {
        self.last_id = self.last_id.max(id);
        self.records.insert(id, (record, now.monotonic));
    }

    /// Lets later requests be recognised by a time.
    pub(crate) fn mark(&mut self, run: &Run, time: WallNs, has_room: bool, now: Now) {
        let key = run.identity.resource.at(time);
        if time != WallNs::ZERO && (has_room || self.marks.contains_key(&key)) {
            self.marks.insert(key, (run.id, now.monotonic));
        }
    }

    /// Whether another instance id has this start time too, which means that both were forked from one process.
    pub(crate) fn shares_start(&mut self, run: &Run, start: WallNs, now: Now) -> bool {
        let Some(instance) = run.identity.instance else {
            return false;
        };
        let entry = self.starts.entry(run.identity.service.at(start));
        let (first, seen) = entry.or_insert((instance, now.monotonic));
        *seen = now.monotonic;
        *first != instance && start != WallNs::ZERO
    }

    pub(crate) fn note_twin(&mut self, id: RunId) {
        if let Some((record, _)) = self.records.get_mut(&id) {
            record.has_twin = true;
        }
    }

    pub(super) fn note_stream(&mut self, id: RunId, start: WallNs) {
        if let Some((record, _)) = self.records.get_mut(&id)
            && start != WallNs::ZERO
        {
            let (earliest, latest) = record.starts.unwrap_or((start, start));
            record.starts = Some((earliest.min(start), latest.max(start)));
        }
    }

    /// Forgets silent runs, and returns them.
    pub(super) fn sweep(&mut self, ttl: Duration, now: Now) -> Vec<Record> {
        forget_expired(&mut self.marks, ttl, now);
        forget_expired(&mut self.starts, ttl, now);
        let gone = self
            .records
            .extract_if(|_, (_, seen)| has_expired(*seen, ttl, now));
        let gone = gone.map(|(_, (record, _))| record).collect();
        self.records.shrink_to(2 * self.records.len());
        gone
    }
}
