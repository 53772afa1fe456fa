//! Releases the leases of this sidecar for a pause, a drain or a shutdown. A drain or a shutdown also hands over its
//! Raft vote.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use management::{Drain, Listener, Load, State};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::agent::Agent;
use crate::api::Api;
use crate::driver::{Input, Mailbox, Shared};

/// Longest time for which a shutdown waits until the group has taken over the vote of this member. A new pod usually
/// starts within this time.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(15);
/// How often a shutdown checks whether the port of the API can be closed.
const CLOSE_POLL: Duration = Duration::from_millis(10);

/// The work that the management interface pauses and drains.
pub(super) struct Work {
    pub(super) agent: Arc<Agent>,
    pub(super) api: Arc<Api>,
    /// Present with `--backend raft`.
    pub(super) member: Option<Member>,
    /// The lifecycle state of the process.
    pub(super) states: watch::Receiver<State>,
    /// Cancelled when the process shuts down and acquires no further leases.
    pub(super) stop_begun: CancellationToken,
}

/// This process as a member of the group.
pub(super) struct Member {
    mailbox: Mailbox,
    shared: Arc<Shared>,
    /// Set when the shutdown begins. After this time, the process exits even if it still has its vote.
    handover_deadline: OnceLock<Instant>,
}

// === impl Member ===

impl Member {
    pub(super) fn new(mailbox: Mailbox, shared: Arc<Shared>) -> Self {
        Self {
            mailbox,
            shared,
            handover_deadline: OnceLock::new(),
        }
    }

    /// Whether the shutdown waits for the group to take over the vote of this member.
    fn is_handing_over(&self) -> bool {
        let deadline = self.handover_deadline.get();
        deadline.is_some_and(|it| Instant::now() < *it) && self.shared.is_vote_needed()
    }
}

// === impl Work ===

impl Work {
    /// Releases all leases as soon as the process gets a stop request, without waiting for `--pre-drain`. Allows leases
    /// again if the stop is cancelled.
    pub(super) async fn follow_states(self: Arc<Self>) {
        let mut states = self.states.clone();
        loop {
            self.apply_state();
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Closes the port of the API when a shutdown has released all leases and handed over the vote. Until then, the
    /// application may have to resign or query the leader. If the port stayed open, the process would exit in the
    /// middle of requests.
    pub(super) async fn close_at_end(self: Arc<Self>, listener: Arc<Listener>) {
        self.stop_begun.cancelled().await;
        while self.load().in_flight > 0 {
            tokio::time::sleep(CLOSE_POLL).await;
        }
        listener.close();
    }

    /// Allows or forbids leases, as the present state of the process demands.
    fn apply_state(&self) {
        // The state cannot change while it is borrowed, so two threads never apply different states.
        let state = self.states.borrow();
        match *state {
            State::Starting | State::Running => self.agent.resume(),
            State::Paused => self.agent.pause(),
            State::Draining | State::Saving => self.agent.stop(),
            _ => return,
        }
        if let Some(member) = &self.member {
            let is_stopping = matches!(*state, State::Draining | State::Saving);
            member.shared.set_stopping(is_stopping);
        }
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        let taken = self.api.counters().requests.load(Ordering::Relaxed);
        let is_handing_over = self.member.as_ref().is_some_and(Member::is_handing_over);
        Load {
            in_flight: self.agent.in_flight() + u64::from(is_handing_over),
            taken,
        }
    }

    fn stop_accepting(&self) {
        self.agent.stop();
        if let Some(member) = &self.member {
            // The Raft leader hands over the leadership of the group. If this input is lost, the members elect
            // a new leader.
            let _ = member.mailbox.send(Input::TransferLeadership);
        }
    }

    fn begin_stop(&self, within: Duration) {
        if let Some(member) = &self.member {
            // The wait ends before the drain does, because a vote that stays is not work that was cut off.
            let wait = HANDOVER_WAIT_MAX.min(within.mul_f32(0.8));
            member
                .handover_deadline
                .get_or_init(|| Instant::now() + wait);
        }
        self.stop_begun.cancel();
    }

    fn pause(&self) {
        self.apply_state();
    }

    fn resume(&self) {
        // A drain also ends a pause, and then leases must stay forbidden.
        self.apply_state();
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.agent.resume();
        Ok(())
    }
}
