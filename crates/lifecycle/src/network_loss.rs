//! Notices that a sidecar was left behind in a network namespace that has no network.
//!
//! With `network_mode: service:app`, a sidecar uses the network namespace of the application's
//! container. When that container is restarted or replaced, it gets a new namespace. The container
//! engine removes all interfaces from the old one, and only the loopback interface `lo` is left.
//! The sidecar still runs there, but no other container can reach it.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::control::Lifecycle;
use crate::health::moment;
use crate::probes::{Health, NETWORK_LOST};
use crate::sequence::Request;

#[cfg(test)]
mod tests;

/// Time between two checks of the interfaces.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long all interfaces must be missing before the network counts as lost. A container that is being moved to
/// another network has none for a moment.
const MISSING_FOR: Duration = Duration::from_secs(10);

/// The message with which `--exit-on-network-loss` begins a shutdown.
pub const SHUTTING_DOWN: &str = "this container has lost its network; shutting down, so that its restart policy connects it again";

/// The network interfaces of this process: two lines of headings, then a line for each interface.
const INTERFACES: &str = "/proc/self/net/dev";
/// A kernel setting that only the first network namespace of a machine has.
const SETTING_OF_HOST: &str = "/proc/sys/net/core/netdev_max_backlog";

/// Interfaces that do not indicate connectivity. The kernel creates `lo` in every network
/// namespace, and also the others if it supports such tunnels, as it does in Docker Desktop.
const BUILT_IN_INTERFACES: [&str; 10] = [
    "lo", "tunl0", "gre0", "gretap0", "erspan0", "ip_vti0", "ip6_vti0", "sit0", "ip6tnl0",
    "ip6gre0",
];

/// Whether the loss of the network has started the shutdown.
static HAS_ENDED_PROCESS: AtomicBool = AtomicBool::new(false);

/// Decides from repeated checks of the interfaces whether the network is lost.
#[derive(Debug, Default)]
pub struct NetworkLoss {
    /// Whether there was ever an interface. A container with `--network none` never has one, and
    /// has nothing to lose.
    was_connected: bool,
    missing_since: Option<Instant>,
}

/// Whether this process can lose its network. In Kubernetes, a pod keeps its network when a container is restarted.
/// Processes in the host's own network share it with no container.
#[must_use]
pub fn is_possible(in_kubernetes: bool) -> bool {
    !in_kubernetes && !Path::new(SETTING_OF_HOST).exists()
}

/// Polls the interfaces until the process exits, and makes the probes fail while the network is lost.
/// With `shuts_down`, a loss starts a shutdown instead.
pub async fn watch(health: Arc<Health>, shuts_down: bool) {
    let lifecycle = &health.lifecycle;
    if !is_possible(lifecycle.in_kubernetes) {
        return;
    }

    let mut loss = NetworkLoss::default();
    loop {
        let is_lost = loss.check();
        let was_lost = health.network_lost.swap(is_lost, Ordering::Relaxed);
        if is_lost && shuts_down {
            return shut_down(lifecycle);
        } else if is_lost && !was_lost {
            tracing::error!(target: "management", "{NETWORK_LOST}");
        } else if was_lost && !is_lost {
            tracing::info!(target: "management", "this container has a network again");
        }
        moment(lifecycle.started, POLL_INTERVAL).await;
    }
}

/// Starts an ordinary shutdown, so that the state is saved.
fn shut_down(lifecycle: &Lifecycle) {
    tracing::error!(target: "management", "{SHUTTING_DOWN}");
    set_has_ended_process();
    // This request is allowed in every state.
    let _ = lifecycle.request(Request::Shutdown);
}

/// Records that the process exits because of `--exit-on-network-loss`, so that its exit code is not 0.
pub fn set_has_ended_process() {
    HAS_ENDED_PROCESS.store(true, Ordering::Relaxed);
}

/// Whether the process exits because of `--exit-on-network-loss`.
pub fn has_ended_process() -> bool {
    HAS_ENDED_PROCESS.load(Ordering::Relaxed)
}

/// Whether this process has a network interface that can lead to other machines.
fn is_connected() -> io::Result<bool> {
    let table = BufReader::new(File::open(INTERFACES)?);
    has_interface(table)
}

/// Whether a table in the format of [`INTERFACES`] has an interface that is not
/// [`BUILT_IN_INTERFACES`].
fn has_interface(table: impl BufRead) -> io::Result<bool> {
    for line in table.lines().skip(2) {
        let line = line?;
        let name = line.split(':').next().unwrap_or_default().trim();
        if !name.is_empty() && !BUILT_IN_INTERFACES.contains(&name) {
            return Ok(true);
        }
    }
    Ok(false)
}

// === impl NetworkLoss ===

impl NetworkLoss {
    /// Checks the interfaces, and returns whether the network is lost. Call this every [`POLL_INTERVAL`].
    pub fn check(&mut self) -> bool {
        // If the interfaces cannot be read, the network is assumed to be there.
        let connected = is_connected().unwrap_or(true);
        self.update(connected, Instant::now())
    }

    /// Records the result of a check at the time `now`, and returns whether the network is lost.
    fn update(&mut self, connected: bool, now: Instant) -> bool {
        if connected {
            self.was_connected = true;
            self.missing_since = None;
            return false;
        }
        if !self.was_connected {
            return false;
        }

        let missing_since = *self.missing_since.get_or_insert(now);
        now.duration_since(missing_since) >= MISSING_FOR
    }
}
