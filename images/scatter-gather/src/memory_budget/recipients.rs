//! Disconnects clients that keep a response in memory because they have stopped reading it.

use std::collections::BTreeMap;
use std::time::Duration;

use management::Slot;

/// The clients whose responses are being sent, by the numbers of their requests.
#[derive(Default)]
pub(super) struct Recipients(BTreeMap<u64, Recipient>);

struct Recipient {
    connection: Slot,
    stall_max: Duration,
}

impl Recipients {
    pub(super) fn add(&mut self, request: u64, connection: Slot, stall_max: Duration) {
        self.0.insert(
            request,
            Recipient {
                connection,
                stall_max,
            },
        );
    }

    pub(super) fn remove(&mut self, request: u64) {
        self.0.remove(&request);
    }

    /// Disconnects the oldest stalled client, and returns whether there is one. Until its memory is free, further calls
    /// find the same client, so no more clients are disconnected than necessary.
    pub(super) fn evict_stalled(&self) -> bool {
        for recipient in self.0.values() {
            if recipient.connection.stalled_for() > recipient.stall_max {
                recipient.connection.evict();
                return true;
            }
        }
        false
    }
}
