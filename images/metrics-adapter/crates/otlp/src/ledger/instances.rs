//! Gives each process its own value of the label `service_instance_id`.
//!
//! A process takes over the name of one that had ended before it began. Beside a living one, its name gets a suffix.

use std::time::Duration;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use statsd::registry::MonotonicSecs;
use timestamps::WallNs;

use super::{Now, Run, Seen, forget_expired, table_bytes};
use crate::key::{Key, Role};

/// By the key of the service and the name.
#[derive(Debug, Default)]
pub(crate) struct Instances(pub(super) HashMap<Key, Seen<Holder>>);

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Holder {
    resource: Key,
    /// Zero if all runs of the resource are one process.
    start: WallNs,
    last_export: WallNs,
}

impl Instances {
    pub(super) fn bytes(&self) -> usize {
        table_bytes(&self.0)
    }

    /// The time of the last request with this name, unless it has expired.
    pub(crate) fn seen(&self, name: Key) -> Option<MonotonicSecs> {
        Some(self.0.get(&name)?.1)
    }

    pub(crate) fn assign(&mut self, run: &Run, wanted: String, now: Now) -> String {
        let Run {
            identity, record, ..
        } = run;
        let is_one_process = identity.names_process && !record.has_twin;
        let mut own = Holder {
            resource: identity.resource,
            start: if is_one_process {
                WallNs::ZERO
            } else {
                record.first_start
            },
            last_export: record.last_export,
        };
        let key = |name: &str| {
            identity
                .service
                .and(Key::of(Role::Instance, name.as_bytes()))
        };
        let suffixed = format!("{wanted}-{:08x}", own.resource.at(own.start).short());

        let mut needs_suffix = record.has_twin || self.0.contains_key(&key(&suffixed));
        if !needs_suffix && let Some((holder, _)) = self.0.get(&key(&wanted)) {
            let is_same = holder.resource == own.resource
                && (holder.start == own.start || holder.start.min(own.start) == WallNs::ZERO);
            needs_suffix = !is_same && record.first_start < holder.last_export;
            if is_same {
                own.start = own.start.max(holder.start);
                own.last_export = own.last_export.max(holder.last_export);
            }
        }
        let name = if needs_suffix { suffixed } else { wanted };
        self.0.insert(key(&name), (own, now.monotonic));
        name
    }

    pub(super) fn sweep(&mut self, ttl: Duration, now: Now) {
        forget_expired(&mut self.0, ttl, now);
    }
}
