//! Finds the addresses of the other members.
//!
//! Host names are resolved again for each connection. Only the common name of all members (`--peers-dns`) is resolved
//! here, at intervals.

mod list;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use management::{LoggedReasons, read_text};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::config::{DiscoveryConfig, PEERS_MAX};
use crate::names::join_host_port;
pub(crate) use list::parse;

/// Pause between two reads of the file. Kubernetes updates files in volumes about once a minute.
const FILE_READ_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two lookups of the common name.
const LOOKUP_PAUSE: Duration = Duration::from_secs(3);
/// Maximum size of the file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// An address at which a member may listen.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    /// Name of the member, if it is known.
    pub name: Option<Arc<str>>,
    /// host:port. The host may be a name, and an IPv6 address has brackets.
    pub address: String,
}

/// A source of addresses.
#[derive(Debug)]
pub(crate) struct Discovery {
    targets: watch::Sender<Vec<Target>>,
    config: DiscoveryConfig,
}

// === impl Discovery ===

impl Discovery {
    /// Creates the source that the configuration names. A template gets `expect` members.
    #[must_use]
    pub(crate) fn new(config: &DiscoveryConfig, expect: u16) -> Self {
        let targets = match config {
            DiscoveryConfig::Static(peers) => {
                let target = |peer: &crate::config::PeerConfig| Target {
                    name: Some(Arc::clone(&peer.name)),
                    address: peer.address.clone(),
                };
                peers.iter().map(target).collect()
            }
            DiscoveryConfig::Template(template) => template_targets(template, expect),
            DiscoveryConfig::Dns { .. } | DiscoveryConfig::File(_) => Vec::new(),
        };
        Self {
            targets: watch::Sender::new(targets),
            config: config.clone(),
        }
    }

    /// Follows the addresses. The list is empty until the first lookup.
    #[must_use]
    pub(crate) fn targets(&self) -> watch::Receiver<Vec<Target>> {
        self.targets.subscribe()
    }

    /// Keeps the addresses up to date. Never returns.
    pub(crate) async fn run(self) {
        let Self { targets, config } = self;
        match config {
            DiscoveryConfig::Static(_) | DiscoveryConfig::Template(_) => {
                std::future::pending().await
            }
            DiscoveryConfig::Dns { host, port } => {
                let target = |address: SocketAddr| Target {
                    name: None,
                    address: address.to_string(),
                };
                let publish_addresses = |mut addresses: Vec<SocketAddr>| {
                    // All members must choose the same addresses from a long response.
                    addresses.sort();
                    let addresses = addresses.into_iter().take(PEERS_MAX);
                    publish(&targets, addresses.map(target).collect());
                };
                resolver::Name::new(&join_host_port(&host, port))
                    .follow(LOOKUP_PAUSE, publish_addresses)
                    .await;
            }
            DiscoveryConfig::File(path) => follow_file(&path, &targets).await,
        }
    }
}

async fn follow_file(path: &Path, targets: &watch::Sender<Vec<Target>>) {
    let mut tick = interval(FILE_READ_PAUSE);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut logged_reasons = LoggedReasons::default();
    loop {
        tick.tick().await;
        match members(path).map_err(|error| error.to_string()) {
            Ok(members) => {
                logged_reasons.clear();
                publish(targets, members);
            }
            Err(error) if logged_reasons.is_new(&error) => {
                tracing::warn!(
                    target: "discovery",
                    from = %path.display(),
                    error,
                    "reading the members from the file of --peers-file failed; keeping the \
                     previous list"
                );
            }
            Err(_) => {}
        }
    }
}

fn members(path: &Path) -> anyhow::Result<Vec<Target>> {
    let text = read_text(path, FILE_BYTES_MAX)?;
    Ok(parse(&text)?)
}

/// The members of a template, numbered from 0. A pod of a StatefulSet is named like the first label of its host.
fn template_targets(template: &str, count: u16) -> Vec<Target> {
    let name = template
        .split(['.', ':'])
        .next()
        .filter(|label| label.contains("{i}"));
    (0..count)
        .map(|number| number.to_string())
        .map(|number| Target {
            name: name.map(|name| name.replace("{i}", &number).into()),
            address: template.replace("{i}", &number),
        })
        .collect()
}

/// Publishes a list if it has other addresses than the last one.
fn publish(targets: &watch::Sender<Vec<Target>>, mut new_targets: Vec<Target>) {
    new_targets.sort();
    new_targets.dedup();
    targets.send_if_modified(|previous_targets| {
        let has_changed = *previous_targets != new_targets;
        if has_changed {
            tracing::info!(
                target: "discovery",
                members = new_targets.len(),
                "the addresses of the members have changed"
            );
            *previous_targets = new_targets;
        }
        has_changed
    });
}
