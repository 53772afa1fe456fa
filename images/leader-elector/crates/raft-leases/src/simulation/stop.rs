//! An operator stops, drains and pauses sidecars, with the rules of `leader-elector`'s agent in a short form.
//!
//! The sidecar refuses renewals from then on, and releases a lease only when it has expired. The application relies
//! on its deadline until then, unless it resigns by itself.

use std::time::Duration;

use super::clock::{MS, SECOND};
use super::{Event, World};

/// Simulates the release of leases by sidecars that stop, drain or pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stops {
    /// The operator leaves all sidecars alone.
    Never,
    /// As `leader-elector` does.
    AwaitExpiry,
    /// A known bug: the sidecar releases its leases at once.
    ReleaseAtOnce,
}

impl World {
    /// The operator stops, drains or pauses a random sidecar. The last two differ only in who ends them.
    pub(super) fn request_stop(&mut self) {
        if self.have_faults_ended {
            return;
        }
        let pause = self.rng.duration(200 * MS, 2 * SECOND);
        self.schedule(pause, Event::RequestStop);

        let node = self.rng.index(self.nodes.len());
        if self.nodes[node].replica.is_none() {
            return;
        }
        let what = ["stop", "drain", "pause by the operator"][self.rng.index(3)];
        self.note_fault(what, node, 0);
        self.applications_of(node, World::withdraw);
        if what == "stop" {
            // The grace may end before or after the leases.
            let grace = self.rng.duration(Duration::ZERO, 3 * SECOND);
            let epoch = self.nodes[node].epoch;
            self.schedule(grace, Event::Exit { node, epoch });
        }
    }

    fn withdraw(&mut self, client: usize) {
        let local = self.local(client);
        let holder = &self.clients[client];
        if !holder.is_valid(local) || self.hand_over_of(client).is_some() {
            return;
        }
        let wait = match self.setup.stops {
            Stops::ReleaseAtOnce => Duration::ZERO,
            _ => holder.deadline.since(local) + holder.ttl() / 10,
        };
        self.summary.withdrawals += 1;
        self.begin_hand_over(client, None, wait);
    }

    /// Ends a sidecar whose grace is over, and starts it again later.
    pub(super) fn exit(&mut self, node: usize, epoch: u64) {
        let machine = &mut self.nodes[node];
        if self.have_faults_ended || machine.epoch != epoch || machine.replica.is_none() {
            return;
        }
        machine.stop();
        let down = self.rng.duration(50 * MS, SECOND);
        self.schedule(down, Event::Start { node });
    }

    /// Whether the sidecar of a client refuses its renewals.
    pub(super) fn is_withdrawn(&self, client: usize) -> bool {
        self.hand_over_of(client).is_some() && self.successor_of(client).is_none()
    }
}
