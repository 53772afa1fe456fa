//! Carries out `--exit-on-network-loss` for `exec`, which has no management interface to do that.

use management::SharedArgs;
use management::lifecycle::network_loss::{self, NetworkLoss};
use tokio::time::{Instant, sleep_until};
use tracing::error;

/// The repeated check of the network interfaces.
pub(super) struct NetworkWatch {
    is_enabled: bool,
    loss: NetworkLoss,
    next_check: Instant,
    is_lost: bool,
}

impl NetworkWatch {
    /// Makes the first check at once, because only a process that has seen a network can lose it.
    pub(super) fn new(shared: &SharedArgs) -> Self {
        let mut watch = Self {
            is_enabled: shared.exit_on_network_loss && network_loss::is_possible(shared.kubernetes),
            loss: NetworkLoss::default(),
            next_check: Instant::now(),
            is_lost: false,
        };
        if watch.is_enabled {
            watch.check();
        }
        watch
    }

    /// Waits until the network is lost, which is never without the flag. The wait can be cancelled and started again.
    pub(super) async fn lost(&mut self) {
        if !self.is_enabled {
            return std::future::pending().await;
        }
        while !self.is_lost {
            sleep_until(self.next_check).await;
            self.check();
        }
    }

    /// Whether [`Self::lost`] has returned.
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    fn check(&mut self) {
        self.next_check = Instant::now() + network_loss::POLL_INTERVAL;
        self.is_lost = self.loss.check();
        if self.is_lost {
            error!("{}", network_loss::SHUTTING_DOWN);
        }
    }
}
