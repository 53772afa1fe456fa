//! A Redis Cluster whose nodes can fail and hand over their keys.

use super::Redis;
use crate::{free_port, python, wait};

/// Number of servers in a cluster: three primaries with one replica each.
const NODES: usize = 6;

/// A real cluster with append-only files.
pub struct Cluster {
    /// All servers.
    pub nodes: Vec<Redis>,
}

impl Cluster {
    /// Starts the servers, and waits until each primary has a replica.
    ///
    /// # Panics
    /// The cluster does not reach the expected state in time. This holds for all methods.
    #[must_use]
    pub fn start() -> Self {
        let nodes = (0..NODES).map(|_| start_node()).collect();
        let cluster = Self { nodes };

        let mut create = crate::needs::command("redis-cli");
        create.args(["--cluster", "create"]);
        create.args(cluster.addresses());
        create.args(["--cluster-replicas", "1", "--cluster-yes"]);
        python::checked(&mut create).unwrap();
        cluster.wait_until_whole();
        cluster
    }

    /// Waits until all nodes accept commands, and each primary has a replica that can take over.
    pub fn wait_until_whole(&self) {
        wait::until("all nodes have the same view", || {
            self.nodes.iter().all(|node| {
                let info = node.query(&["cluster", "info"]);
                info.contains("cluster_state:ok") && info.contains("cluster_known_nodes:6")
            })
        });
        wait::until("each primary has a replica that follows it", || {
            self.nodes.iter().filter(|node| node.follows()).count() == NODES / 2
        });
        // Roles spread by gossip, and a primary denies its vote to a replica that it still takes for a primary.
        wait::until("all nodes know the replicas", || {
            let replicas =
                |node: &Redis| node.query(&["cluster", "nodes"]).matches("slave").count();
            self.nodes.iter().all(|node| replicas(node) == NODES / 2)
        });
    }

    /// The addresses as `redis+cluster://127.0.0.1:PORT,…`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis+cluster://{}", self.addresses().join(","))
    }

    fn addresses(&self) -> Vec<String> {
        let address = |node: &Redis| format!("127.0.0.1:{}", node.port);
        self.nodes.iter().map(address).collect()
    }

    /// Waits until a primary has this key, and returns its position.
    #[must_use]
    pub fn primary_of(&self, key: &str) -> usize {
        let has_key = |node: &Redis| ["0", "1"].contains(&node.query(&["exists", key]).as_str());
        wait::until_some("a node has the key", || self.nodes.iter().position(has_key))
    }

    /// Waits until a replica follows this primary, and returns its position.
    #[must_use]
    pub fn replica_of(&self, primary: usize) -> usize {
        let line = format!("master_port:{}\r", self.nodes[primary].port);
        let follows =
            |node: &Redis| node.query(&["info", "replication"]).contains(&line) && node.follows();
        wait::until_some("the primary has a replica", || {
            self.nodes.iter().position(follows)
        })
    }

    /// Moves all keys with the slot of this one to another primary, a few at a time.
    pub fn move_slot(&self, key: &str) {
        let source = &self.nodes[self.primary_of(key)];
        let target = self
            .nodes
            .iter()
            .filter(|node| node.port != source.port)
            .find(|node| node.is_primary())
            .unwrap();
        let slot = source.query(&["cluster", "keyslot", key]);
        let source_id = source.query(&["cluster", "myid"]);
        let target_id = target.query(&["cluster", "myid"]);

        target.query(&["cluster", "setslot", &slot, "importing", &source_id]);
        source.query(&["cluster", "setslot", &slot, "migrating", &target_id]);
        let target_port = target.port.to_string();
        loop {
            let keys = source.query(&["cluster", "getkeysinslot", &slot, "16"]);
            if keys.is_empty() {
                break;
            }
            let mut migrate = vec![
                "migrate",
                "127.0.0.1",
                &target_port,
                "",
                "0",
                "5000",
                "keys",
            ];
            migrate.extend(keys.lines());
            assert_eq!(source.query(&migrate), "OK");
        }
        for node in [target, source] {
            node.query(&["cluster", "setslot", &slot, "node", &target_id]);
        }
    }
}

fn start_node() -> Redis {
    let bus_port = free_port().to_string();
    let options = [
        ["--cluster-enabled", "yes"],
        ["--cluster-port", &bus_port],
        ["--cluster-node-timeout", "3000"],
        // A replica may take over, no matter how long it has been disconnected from its primary.
        ["--cluster-replica-validity-factor", "0"],
        ["--cluster-allow-replica-migration", "no"],
        ["--appendonly", "yes"],
    ];
    Redis::start(options.as_flattened())
}
