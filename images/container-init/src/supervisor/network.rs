//! Carries out `--exit-on-network-loss` if there is no management interface to do that.

use std::time::Instant;

use management::lifecycle::network_loss::{self, NetworkLoss};

use super::Supervisor;
use crate::signal::Signal;

/// The repeated check of the network interfaces.
pub(super) struct NetworkWatch {
    loss: NetworkLoss,
    pub(super) next_check: Instant,
}

impl Supervisor {
    /// Makes the loss of the network begin a stop.
    pub(crate) fn stop_on_network_loss(&mut self, in_kubernetes: bool) {
        self.network = network_loss::is_possible(in_kubernetes).then(|| NetworkWatch {
            loss: NetworkLoss::default(),
            next_check: Instant::now(),
        });
    }

    /// Checks the network, if that is due.
    pub(super) fn advance_network_watch(&mut self, now: Instant) {
        let is_due = |watch: &&mut NetworkWatch| now >= watch.next_check;
        let Some(watch) = self.network.as_mut().filter(is_due) else {
            return;
        };
        watch.next_check = now + network_loss::POLL_INTERVAL;
        if watch.loss.check() && !self.is_stopping() {
            self.network = None;
            crate::error(network_loss::SHUTTING_DOWN);
            network_loss::set_has_ended_process();
            self.on_stop_signal(Signal::TERM);
            // No engine knows of this stop, so it needs a limit of its own.
            self.begin_stop(self.config.grace.map(|grace| grace.time));
        }
    }
}
