//! A check for each recipe with a Redis Cluster: a replica restarts with an old address of its primary, and hears the
//! new one from a third node. Redis then corrects its list of nodes, but not the source of its replication.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::compose::Compose;
use e2e::docker::{docker, inspect};
use e2e::wait;

pub(crate) const NODES: [&str; 6] = [
    "redis-0", "redis-1", "redis-2", "redis-3", "redis-4", "redis-5",
];
const SEEN_WITHIN: Duration = Duration::from_secs(90);
/// The last byte of an address in the project's network that no container has.
const UNUSED_HOST: u8 = 250;

struct Cluster<'c> {
    compose: Compose,
    /// The command that runs redis-cli in a node.
    cli: &'c [&'c str],
}

/// Starts those services of a recipe that create its cluster, and checks that the replica finds its primary.
pub(crate) fn check(recipe: &str, services: &[&str], cli: &[&str]) -> Result<()> {
    let compose = Compose::not_started(recipe)?;
    compose.up(services)?;
    let cluster = Cluster { compose, cli };
    move_and_wait(&cluster).with_context(|| cluster.compose.logs())
}

fn move_and_wait(cluster: &Cluster) -> Result<()> {
    let compose = &cluster.compose;
    // The last node of `--cluster create` becomes a replica.
    let replica = NODES[5];
    let address = wait::until("the replica to have a copy", SEEN_WITHIN, || {
        Ok(cluster.source_of(replica))
    })?;
    let primary = cluster.node_at(address)?;
    // The other nodes must not replace the paused primary.
    for node in NODES.into_iter().filter(|node| *node != replica) {
        cluster.ask(node, &["config", "set", "cluster-node-timeout", "600000"])?;
    }

    let [a, b, c, _] = address.octets();
    let old_address = Ipv4Addr::new(a, b, c, UNUSED_HOST);
    let edit = format!("s/ {address}:/ {old_address}:/");
    compose.control("stop", replica)?;
    let run = ["run", "--rm", "--no-deps", "-T", replica];
    compose.run(&[&run[..], &["sed", "-i", &edit, "/var/tmp/nodes.conf"]].concat())?;

    compose.control("pause", primary)?;
    compose.control("start", replica)?;
    let heard = wait::until("the replica to hear the new address", SEEN_WITHIN, || {
        let nodes = cluster.ask(replica, &["cluster", "nodes"]).ok();
        Ok(nodes.filter(|nodes| has_primary_at(nodes, address)))
    });
    compose.control("unpause", primary)?;
    heard?;

    wait::until("replication from the new address", SEEN_WITHIN, || {
        Ok((cluster.source_of(replica) == Some(address)).then_some(()))
    })
}

fn has_primary_at(nodes: &str, address: Ipv4Addr) -> bool {
    nodes
        .lines()
        .any(|line| line.contains(&format!(" {address}:")) && line.contains(" master"))
}

// === impl Cluster ===

impl Cluster<'_> {
    fn ask(&self, node: &str, command: &[&str]) -> Result<String> {
        let container = self.compose.container(node)?;
        docker(&[&["exec", &container], self.cli, command].concat())
    }

    /// The address from which a node replicates, if it has a working connection.
    fn source_of(&self, node: &str) -> Option<Ipv4Addr> {
        let role = self.ask(node, &["role"]).ok()?;
        match role.lines().collect::<Vec<_>>()[..] {
            ["slave", host, _, "connected", ..] => host.parse().ok(),
            _ => None,
        }
    }

    fn node_at(&self, address: Ipv4Addr) -> Result<&'static str> {
        let template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        for node in NODES {
            if inspect(&self.compose.container(node)?, template)? == address.to_string() {
                return Ok(node);
            }
        }
        anyhow::bail!("no node has the address {address}")
    }
}
