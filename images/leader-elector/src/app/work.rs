//! Gives up the leases of this sidecar for a pause, a drain or a shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use management::{Drain, Load, State};
use tokio::sync::watch;

use crate::agent::Agent;
use crate::api::Api;
use crate::driver::{Input, Mailbox};

/// The work that the management interface pauses and drains.
pub(super) struct Work {
    pub(super) agent: Arc<Agent>,
    pub(super) api: Arc<Api>,
    /// Sends inputs to the driver. Present with `--backend raft`.
    pub(super) mailbox: Option<Mailbox>,
    /// The lifecycle state of the process.
    pub(super) states: watch::Receiver<State>,
}

impl Work {
    /// Gives up all leases as soon as the process is asked to stop, without waiting for `--pre-drain`.
    /// Allows leases again if the stop is cancelled.
    pub(super) async fn follow_states(self: Arc<Self>) {
        let mut states = self.states.clone();
        loop {
            self.apply_state();
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Allows or forbids leases, as the present state of the process demands.
    fn apply_state(&self) {
        // The state cannot change while it is borrowed, so two threads never apply different states.
        let state = self.states.borrow();
        match *state {
            State::Starting | State::Running => self.agent.resume(),
            State::Paused => self.agent.pause(),
            State::Draining | State::Saving => self.agent.stop(),
            _ => {}
        }
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        let taken = self.api.counters().requests.load(Ordering::Relaxed);
        Load {
            in_flight: self.agent.in_flight(),
            taken,
        }
    }

    fn stop_accepting(&self) {
        self.agent.stop();
        if let Some(mailbox) = &self.mailbox {
            // The Raft leader hands over the leadership of the group. If this input is lost, the members elect
            // a new leader.
            let _ = mailbox.send(Input::TransferLeadership);
        }
    }

    fn pause(&self) {
        self.apply_state();
    }

    fn resume(&self) {
        // A drain also ends a pause, and then leases must stay forbidden.
        self.apply_state();
    }

    fn undrain(&self) -> Result<(), String> {
        self.agent.resume();
        Ok(())
    }
}
