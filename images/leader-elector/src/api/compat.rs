//! Endpoints of the Kubernetes leader-elector and of its successors.
//!
//! The original returns `{"name": …}` at `/`, and has `/isLeader`. Newer ones stream the name and the time of the last
//! change at `/sse`. The name is empty here if the leader is not confirmed, while the originals name a leader that has
//! ended long ago.

use std::sync::Arc;
use std::time::SystemTime;

use hyper::body::Bytes;
use management::rfc3339;
use raft_leases::Boottime;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::sse::event;
use crate::agent::ObservedElection;

/// The response of the Kubernetes leader-elector.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Name<'s> {
    name: &'s str,
}

/// An event of the successors.
#[derive(Debug, Serialize)]
struct Update<'s> {
    name: &'s str,
    last_update: String,
}

/// A stream of names.
pub(super) struct Names {
    seen: watch::Receiver<ObservedElection>,
    /// The name in the last event.
    last_name: Option<Arc<str>>,
    _place: OwnedSemaphorePermit,
}

// === impl Name ===

impl<'s> Name<'s> {
    pub(super) fn of(seen: &'s ObservedElection) -> Self {
        let name = seen.leader().map_or("", |lease| &lease.holder);
        Self { name }
    }
}

/// The text of the original, with the space after the colon.
pub(super) fn is_leader(leads: bool) -> &'static str {
    if leads {
        r#"{"isLeader": true}"#
    } else {
        r#"{"isLeader": false}"#
    }
}

// === impl Names ===

impl Names {
    pub(super) fn new(
        seen: watch::Receiver<ObservedElection>,
        place: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            seen,
            last_name: None,
            _place: place,
        }
    }

    /// Returns the current name, and then each new one.
    pub(super) async fn event(&mut self) -> Option<Bytes> {
        loop {
            if self.last_name.is_some() {
                self.seen.changed().await.ok()?;
            }
            let seen = self.seen.borrow_and_update().clone();
            let Name { name } = Name::of(&seen);
            if self.last_name.as_deref() == Some(name) {
                continue;
            }
            self.last_name = Some(name.into());
            let age = Boottime::now().since(seen.view.observed);
            // The originals leave out fractions of a second.
            let last_update = format!("{}Z", &rfc3339(SystemTime::now() - age)[..19]);
            return Some(event(None, None, &Update { name, last_update }));
        }
    }
}
