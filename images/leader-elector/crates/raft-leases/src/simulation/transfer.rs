//! An operator transfers leases, with the rules of `leader-elector`'s agent in a short form.
//!
//! The sidecar of the holder fixes the deadline of its application, keeps the lease alive, and resigns in favour of the
//! successor at that deadline. The application is not notified. Like one that sends no request, it relies on its
//! deadline unless it resigns by itself.

use std::sync::Arc;
use std::time::Duration;

use super::clock::MS;
use super::trace::TraceEvent;
use super::{Event, World};
use crate::election::{Command, Lease, Session};

/// How sidecars carry out transfers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfers {
    /// The operator requests no transfers.
    Never,
    /// As `leader-elector` does.
    AtDeadline,
    /// A known bug: the sidecar resigns at once, as if the application had requested it.
    AtOnce,
    /// A known bug: renewals during the transfer give the application a later deadline.
    WithMovingDeadline,
}

/// A transfer of the lease of a client.
#[derive(Debug)]
pub(super) struct Transfer {
    /// `None` if the sidecar gives the lease up because it stops.
    successor: Option<Arc<str>>,
    session: Session,
    /// The process of the sidecar that carries out the transfer.
    epoch: u64,
    is_resignation_sent: bool,
}

impl World {
    /// The operator requests a transfer from a random leader to a random candidate.
    pub(super) fn request_transfer(&mut self) {
        if self.have_faults_ended {
            return;
        }
        let pause = self.rng.duration(50 * MS, 800 * MS);
        self.schedule(pause, Event::RequestTransfer);

        let leaders: Vec<usize> = (0..self.clients.len())
            .filter(|client| self.clients[*client].is_valid(self.local(*client)))
            .collect();
        if leaders.is_empty() {
            return;
        }
        let client = leaders[self.rng.index(leaders.len())];
        let candidate = self.rng.index(self.clients.len());
        let successor = Arc::clone(&self.clients[candidate].holder);
        if self.hand_over_of(client).is_none() && self.sees_waiting(client, &successor) {
            let wait = match self.setup.transfers {
                Transfers::AtOnce => Duration::ZERO,
                _ => self.clients[client].deadline.since(self.local(client)),
            };
            self.begin_hand_over(client, Some(successor), wait);
        }
    }

    /// Whether the sidecar of a client finds a candidate in the queue. The table may be old, as if the
    /// candidate had left just after the check.
    fn sees_waiting(&self, client: usize, candidate: &str) -> bool {
        let holder = &self.clients[client];
        let election = &self.elections[holder.election];
        let replica = self.nodes[holder.node].replica.as_ref();
        replica.is_some_and(|replica| replica.table().is_waiting(election, candidate))
    }

    /// Fixes the deadline of a client, and lets its sidecar resign after `wait`.
    pub(super) fn begin_hand_over(
        &mut self,
        client: usize,
        successor: Option<Arc<str>>,
        wait: Duration,
    ) {
        let holder = &self.clients[client];
        let Some(session) = holder.session() else {
            return;
        };
        let node = holder.node;
        let token = holder.token;
        self.trace.note(
            self.now,
            TraceEvent::Transfer {
                client,
                token: token.0,
            },
        );

        self.clients[client].transfer = Some(Transfer {
            successor,
            session,
            epoch: self.nodes[node].epoch,
            is_resignation_sent: false,
        });
        let wait = self.nodes[node].clock.simulated_duration(wait);
        let epoch = self.nodes[node].epoch;
        self.schedule(
            wait,
            Event::HandOver {
                client,
                session,
                epoch,
            },
        );
    }

    /// The sidecar resigns in favour of the successor, unless its process or the lease has ended.
    pub(super) fn hand_over(&mut self, client: usize, session: Session, epoch: u64) {
        let holder = &mut self.clients[client];
        let is_same_process = self.nodes[holder.node].epoch == epoch;
        let Some(transfer) = &mut holder.transfer else {
            return;
        };
        if !is_same_process || transfer.session != session {
            return;
        }

        transfer.is_resignation_sent = true;
        if let Some(successor) = &transfer.successor {
            self.successors
                .insert(holder.election, Arc::clone(successor));
        }
        let resignation = Command::Resign {
            election: Arc::clone(&self.elections[holder.election]),
            session,
            token: holder.token,
            successor: transfer.successor.clone(),
        };
        self.send_request(client, session, resignation);
    }

    /// The successor of a client whose lease is being transferred.
    pub(super) fn successor_of(&self, client: usize) -> Option<Arc<str>> {
        self.hand_over_of(client)?.successor.clone()
    }

    /// A sidecar that restarts forgets a transfer that still waits, and its application goes on renewing.
    pub(super) fn hand_over_of(&self, client: usize) -> Option<&Transfer> {
        let holder = &self.clients[client];
        let transfer = holder.transfer.as_ref()?;
        let is_forgotten =
            transfer.epoch != self.nodes[holder.node].epoch && !transfer.is_resignation_sent;
        (!is_forgotten).then_some(transfer)
    }

    /// Whether a transfer keeps renewals from moving the deadline of a client.
    pub(super) fn is_deadline_fixed(&self, client: usize) -> bool {
        self.setup.transfers != Transfers::WithMovingDeadline && self.hand_over_of(client).is_some()
    }

    /// Counts a new lease if a transfer has chosen its holder.
    pub(super) fn count_transfer(&mut self, election: usize, lease: &Lease) {
        if self.successors.remove(&election).as_ref() == Some(&lease.holder) {
            self.summary.transfers += 1;
        }
    }
}
