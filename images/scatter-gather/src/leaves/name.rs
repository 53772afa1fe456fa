//! Looks up one host name of leaves: at intervals, and at once for a request that has no address left to call.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};

use super::Leaves;
use crate::service;

/// Pause between two lookups of a host name while its leaves answer.
const LOOKUP_EVERY: Duration = Duration::from_secs(30);
/// Shortest pause between two lookups for requests. A shard that is down must not flood the DNS server.
const URGENT_PAUSE: Duration = Duration::from_millis(250);

/// The way to ask for lookups of a host name.
#[derive(Default)]
pub(super) struct Name {
    /// Notified to have the name looked up within a second.
    pub(super) lookup_wanted: Notify,
    urgent: watch::Sender<UrgentLookup>,
}

/// The state of the lookup for which requests wait.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum UrgentLookup {
    #[default]
    First,
    Wanted,
    /// No lookup is under way, and the next one may begin at this time.
    IdleUntil(Instant),
}

impl Name {
    /// Looks up the name again and again, and stores its addresses in `leaves`.
    pub(super) async fn follow(self: Arc<Self>, name: String, leaves: Weak<Leaves>) {
        let found = |addresses| {
            if let Some(leaves) = leaves.upgrade() {
                leaves.set_addresses(&name, addresses);
            }
        };
        let wanted = &self.lookup_wanted;
        let regular = resolver::follow_by(|| look_up(&name), &name, LOOKUP_EVERY, wanted, found);

        let urgent = async {
            let mut states = self.urgent.subscribe();
            while states.wait_for(|state| !state.has_ended()).await.is_ok() {
                let is_first = self.is_new();
                match look_up(&name).await {
                    Ok(addresses) => found(addresses),
                    // The regular lookup logs the error.
                    Err(_) => wanted.notify_one(),
                }
                self.urgent.send_modify(|state| state.end(is_first));
            }
        };
        tokio::join!(regular, urgent);
    }

    /// Begins a lookup, unless one is under way or has just ended.
    pub(super) fn begin_lookup(&self) {
        self.urgent.send_if_modified(|state| {
            let is_due = match *state {
                UrgentLookup::First => true,
                UrgentLookup::Wanted => false,
                UrgentLookup::IdleUntil(time) => Instant::now() >= time,
            };
            if is_due {
                *state = UrgentLookup::Wanted;
            }
            is_due
        });
    }

    /// Whether the first lookup is still under way.
    pub(super) fn is_new(&self) -> bool {
        *self.urgent.borrow() == UrgentLookup::First
    }

    /// Waits for the lookup that is under way, if there is one.
    pub(super) async fn lookup_ended(&self) {
        // The sender is a part of `self`, so the channel is never closed.
        let _ = self
            .urgent
            .subscribe()
            .wait_for(UrgentLookup::has_ended)
            .await;
    }
}

impl UrgentLookup {
    fn has_ended(&self) -> bool {
        matches!(self, Self::IdleUntil(_))
    }

    /// Notes the end of a lookup. The first one neither replaces nor delays a lookup that a request wants.
    fn end(&mut self, is_first: bool) {
        match self {
            Self::First => *self = Self::IdleUntil(Instant::now()),
            _ if is_first => {}
            _ => *self = Self::IdleUntil(Instant::now() + URGENT_PAUSE),
        }
    }
}

async fn look_up(name: &str) -> Result<Vec<SocketAddr>, String> {
    let is_service = name.starts_with('_');
    if is_service {
        let addresses = service::look_up(name).await;
        return addresses.map_err(|error| format!("{error:#}"));
    }
    let addresses = resolver::look_up(name).await;
    addresses.map_err(|error| error.to_string())
}
