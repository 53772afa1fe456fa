//! Reads how one node sees its cluster, and judges how far that view can be believed.
//!
//! `CLUSTER SLOTS` has the addresses as `MOVED` writes them, but only for primaries with slots. `CLUSTER NODES` adds
//! the other nodes, and marks the failed ones. A user who may only send `CLUSTER SLOTS` gets a view too.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use routing::config::{Address, SlotRange};
use routing::slots::SLOTS;
use routing::{ServerIndex, TableIndex};

use crate::access::ServerError;
use crate::session::Reply;
use crate::topology::{Replica, Topology};

/// The cluster as one node sees it.
#[derive(Debug)]
pub(super) struct View {
    pub topology: Topology,
    /// Whether the node reports the cluster as down.
    is_down: bool,
    /// Number of primaries with slots that the node cannot reach.
    unreachable: usize,
}

/// A line of `CLUSTER NODES`.
#[derive(Debug)]
struct Node<'a> {
    id: &'a str,
    ip: &'a str,
    port: u16,
    /// Empty if the node announces none.
    hostname: &'a str,
    flags: Vec<&'a str>,
    has_slots: bool,
}

/// How the queried node writes hosts (`cluster-preferred-endpoint-type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Endpoints {
    Ip,
    Hostname,
    /// Clients are to use the host that they have connected to.
    Unknown,
}

// === impl View ===

impl View {
    /// Reads the replies of the node at `queried` to `CLUSTER INFO`, `CLUSTER NODES` and `CLUSTER SLOTS`.
    pub(super) fn read(
        queried: &Address,
        info: &Reply,
        nodes: &str,
        slots: &Reply,
    ) -> Result<View, ServerError> {
        let nodes: Vec<Node<'_>> = nodes.lines().filter_map(Node::parse).collect();
        let mut endpoints = Endpoints::Ip;
        let mut ranges = Vec::new();
        let mut replicas = Vec::new();
        for entry in slots.items() {
            let invalid = || ServerError::unusable("the reply to CLUSTER SLOTS is not valid");
            let [first, last, primary, followers @ ..] = entry.items() else {
                return Err(invalid());
            };
            let [host, port, ..] = primary.items() else {
                return Err(invalid());
            };
            let is_slot = |number: &u16| usize::from(*number) < SLOTS;
            let slot = |reply: &Reply| reply.text().parse().ok().filter(is_slot);
            let (first, last) = slot(first).zip(slot(last)).ok_or_else(invalid)?;
            let port: u16 = port.text().parse().map_err(|_| invalid())?;

            if *host == Reply::Nil {
                endpoints = Endpoints::Unknown;
            } else if nodes.iter().any(|node| node.has_hostname(host.text())) {
                endpoints = Endpoints::Hostname;
            }
            // A primary whose address was lost has the port 0.
            if port > 0 {
                let primary = address(host.text(), port, queried);
                replicas.extend(
                    followers
                        .iter()
                        .filter_map(|it| replica(it, &primary, queried)),
                );
                ranges.push((first..=last, primary));
            }
        }
        if ranges.is_empty() {
            return Err(ServerError::unusable(
                "the node knows no slots, because it was reset or the cluster is not created yet",
            ));
        }

        let mut primaries: Vec<Address> = ranges.iter().map(|(_, it)| it.clone()).collect();
        let mut to_query = vec![queried.clone()];
        for node in nodes.iter().filter(|node| node.is_usable()) {
            let address = address(node.host(endpoints), node.port, queried);
            // A primary without slots may be importing its first one.
            if node.has_flag("master") && !node.has_slots {
                primaries.push(address.clone());
            }
            if !to_query.contains(&address) {
                to_query.push(address);
            }
        }
        // The order must not depend on the queried node.
        primaries.sort_by_cached_key(ToString::to_string);
        primaries.dedup();
        ranges.sort_by_key(|(slots, _)| *slots.start());
        for primary in &primaries {
            if !to_query.contains(primary) {
                to_query.push(primary.clone());
            }
        }

        let slots = ranges.into_iter().filter_map(|(slots, owner)| {
            let server = primaries
                .iter()
                .position(|primary| *primary == owner)
                .map(ServerIndex::new)?;
            Some(SlotRange { slots, server })
        });
        let epoch = info.info("cluster_current_epoch");
        let is_unreachable = |node: &&Node<'_>| node.has_flag("fail") || node.has_flag("fail?");
        let owners = nodes.iter().filter(|node| node.has_slots);
        Ok(View {
            is_down: info.info("cluster_state") == Some("fail"),
            unreachable: owners.filter(is_unreachable).count(),
            topology: Topology {
                slots: slots.collect(),
                primaries,
                replicas,
                epoch: epoch.and_then(|text| text.parse().ok()).unwrap_or(0),
                contender: None,
                nodes: to_query,
                node_ids: nodes.iter().map(|node| node.id.to_owned()).collect(),
            },
        })
    }

    /// Whether no other node needs to be queried: this one reaches all primaries, and knows as much as the proxy.
    pub(super) fn is_sound(&self, known: Option<&Topology>) -> bool {
        let is_behind = known.is_some_and(|known| {
            self.topology.epoch < known.epoch || slot_count(&self.topology) < slot_count(known)
        });
        !self.is_down && self.unreachable == 0 && !is_behind
    }

    /// Orders views that are not sound. The greatest one is the best.
    pub(super) fn rank(&self) -> impl Ord {
        (
            !self.is_down,
            Reverse(self.unreachable),
            self.topology.epoch,
            slot_count(&self.topology),
        )
    }

    /// Whether the node has missed a change that the proxy knows of.
    pub(super) fn is_older_than(&self, known: &Topology) -> bool {
        self.topology.epoch < known.epoch && !self.topology.node_ids.is_disjoint(&known.node_ids)
    }

    /// Whether the node knows none of the nodes that the proxy knows.
    pub(super) fn is_of_another_cluster(&self, known: Option<&Topology>) -> bool {
        let ids = &self.topology.node_ids;
        known.is_some_and(|known| {
            !ids.is_empty() && !known.node_ids.is_empty() && ids.is_disjoint(&known.node_ids)
        })
    }
}

// === impl Node ===

impl<'a> Node<'a> {
    /// Reads `ID IP:PORT@BUS[,HOSTNAME] FLAGS PRIMARY PING PONG EPOCH LINK SLOTS…`.
    fn parse(line: &'a str) -> Option<Node<'a>> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [id, addresses, flags, _, _, _, _, _, slots @ ..] = &fields[..] else {
            return None;
        };
        let mut addresses = addresses.split(',');
        let (ip, port) = addresses.next()?.split('@').next()?.rsplit_once(':')?;
        Some(Node {
            id,
            ip,
            port: port.parse().ok()?,
            hostname: addresses.next().unwrap_or_default(),
            flags: flags.split(',').collect(),
            // Slots that are being imported or migrated stand in brackets.
            has_slots: slots.iter().any(|range| !range.starts_with('[')),
        })
    }

    fn has_flag(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    fn has_hostname(&self, host: &str) -> bool {
        !host.is_empty() && self.hostname == host
    }

    fn is_usable(&self) -> bool {
        let flags = ["fail", "handshake", "noaddr"];
        self.port > 0 && !flags.iter().any(|flag| self.has_flag(flag))
    }

    fn host(&self, endpoints: Endpoints) -> &'a str {
        match endpoints {
            Endpoints::Ip => self.ip,
            Endpoints::Hostname => self.hostname,
            Endpoints::Unknown => "",
        }
    }
}

/// The address of a node. An empty or unknown host means the queried host.
fn address(host: &str, port: u16, queried: &Address) -> Address {
    let host = match (host, queried) {
        ("" | "?", Address::Tcp { host, .. }) => host,
        ("" | "?", Address::Unix(_)) => "127.0.0.1",
        _ => host,
    };
    Address::Tcp {
        host: host.to_owned(),
        port,
    }
}

/// Reads a replica in the reply to `CLUSTER SLOTS`.
fn replica(entry: &Reply, primary: &Address, queried: &Address) -> Option<Replica> {
    let [host, port, ..] = entry.items() else {
        return None;
    };
    let port = port.text().parse().ok().filter(|port| *port > 0)?;
    Some(Replica {
        address: address(host.text(), port, queried),
        primary: primary.clone(),
    })
}

fn slot_count(topology: &Topology) -> usize {
    topology.slots.iter().map(|range| range.slots.len()).sum()
}
