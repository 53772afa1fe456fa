//! Uses the records of a state that commit 13b9f1e9 has saved. Its streams are keyed by the instance id instead of the
//! resource, and its retries by each metric instead of the request, so they can be found only when a request arrives.

use std::time::Duration;

use hashbrown::HashMap;
use statsd::registry::RETENTION;
use timestamps::WallNs;

use super::stream::Count;
use super::{Identity, Now, Seen, forget_expired};
use crate::key::{Key, Role};

#[derive(Debug, Default)]
pub(crate) struct Inherited {
    pub(super) baselines: HashMap<Key, Seen<Count>>,
    pub(super) deltas: HashMap<Key, Seen<()>>,
}

impl Inherited {
    /// Several workers may have shared a baseline, so it stays.
    pub(super) fn baseline(&self, identity: Identity, series: Key, start: WallNs) -> Option<Count> {
        let key = series.and(identity.instance.unwrap_or_default()).at(start);
        Some(self.baselines.get(&key)?.0.clone())
    }

    /// Whether these deltas of a metric and a resource were counted.
    pub(crate) fn has_deltas(&self, metric: Key, deltas: &[u8], resource: &[u8]) -> bool {
        let key = || {
            metric
                .and(Key::of(Role::Delta, deltas))
                .and(Key::of(Role::Resource, resource))
        };
        !self.deltas.is_empty() && self.deltas.contains_key(&key())
    }

    /// A baseline stays as long as its total, because no run is known that it could expire with.
    pub(super) fn sweep(&mut self, ttl: Duration, now: Now) {
        forget_expired(&mut self.baselines, ttl + RETENTION, now);
        forget_expired(&mut self.deltas, ttl, now);
    }
}
