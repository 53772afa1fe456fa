//! Starts a real Redis Cluster in a few seconds, with or without TLS.

use testing::free_port;
use testing::redis::Redis;

use super::{Authority, wait_until};

const SLOTS: usize = 16384;

/// A running cluster, which is killed when this value is dropped.
pub(crate) struct Cluster {
    /// First the primaries with equal shares of the slots, in their order. Replica `n` follows primary `n`.
    pub(crate) nodes: Vec<Node>,
    /// `Redis::start` or `Redis::valkey`.
    start: fn(&[&str]) -> Redis,
    options: Vec<String>,
    authority: Option<Authority>,
}

/// A server of a cluster.
pub(crate) struct Node {
    /// The process. Its port has no TLS, so that a test can query it directly.
    pub(crate) redis: Redis,
    /// The port that the cluster announces, which has TLS if the cluster has.
    pub(crate) port: u16,
    pub(crate) id: String,
    bus_port: u16,
}

impl Cluster {
    /// Starts the nodes with `start`, which is `Redis::start` or `Redis::valkey`, and waits until they agree. With an
    /// `authority`, the nodes use TLS and want client certificates.
    ///
    /// A failover begins after 5 seconds, unless `options` have `--cluster-node-timeout`.
    pub(crate) fn start(
        start: fn(&[&str]) -> Redis,
        primaries: usize,
        replicas: usize,
        authority: Option<Authority>,
        options: &[&str],
    ) -> Cluster {
        let mut cluster = Cluster {
            nodes: Vec::new(),
            start,
            options: options.iter().map(ToString::to_string).collect(),
            authority,
        };
        for index in 0..primaries + replicas {
            let node = cluster.start_node();
            if index < primaries {
                let first = (index * SLOTS / primaries).to_string();
                let last = ((index + 1) * SLOTS / primaries - 1).to_string();
                node.order(&["cluster", "addslotsrange", &first, &last]);
            }
            node.order(&["cluster", "set-config-epoch", &(index + 1).to_string()]);
            cluster.join(node);
        }
        cluster.wait_until_agreed();

        for (index, replica) in cluster.nodes[primaries..].iter().enumerate() {
            replica.order(&["cluster", "replicate", &cluster.nodes[index % primaries].id]);
        }
        wait_until("all replicas follow, and all nodes know that", || {
            let knows = |node: &Node| {
                node.redis
                    .query(&["cluster", "nodes"])
                    .matches("slave")
                    .count()
                    == replicas
            };
            cluster.nodes[primaries..]
                .iter()
                .all(|node| node.redis.follows())
                && cluster.nodes.iter().all(knows)
        });
        cluster
    }

    /// Adds a primary without slots, and returns its index. All nodes must be running.
    pub(crate) fn add_node(&mut self) -> usize {
        let node = self.start_node();
        self.join(node);
        self.wait_until_agreed();
        self.nodes.len() - 1
    }

    /// A pool `db` that listens on this port, and has the first node as its only server. `keys` are further lines.
    pub(crate) fn pool(&self, listen: u16, keys: &str) -> String {
        let tls = self
            .authority
            .as_ref()
            .map_or("false".to_owned(), Authority::pool_value);
        let first = self.nodes[0].port;
        format!(
            "db:\n  listen: 127.0.0.1:{listen}\n  redis: true\n  cluster: true\n  tls: {tls}\n  \
             servers: [127.0.0.1:{first}]\n{keys}"
        )
    }

    fn start_node(&self) -> Node {
        let bus_port = free_port();
        let tls_port = free_port();
        let [bus_text, tls_text] = [bus_port, tls_port].map(|port| port.to_string());
        let mut options = [
            ["--cluster-enabled", "yes"],
            ["--cluster-port", &bus_text],
            ["--cluster-node-timeout", "5000"],
            // A replica may take over, no matter how long it has been disconnected from its primary.
            ["--cluster-replica-validity-factor", "0"],
            ["--cluster-allow-replica-migration", "no"],
        ]
        .concat();
        let tls = self.authority.as_ref().map(|it| (it, it.sign("127.0.0.1")));
        if let Some((authority, certificate)) = &tls {
            options.extend(authority.redis_options(certificate));
            options.extend(["--tls-port", &tls_text]);
            options.extend(["--tls-cluster", "yes", "--tls-replication", "yes"]);
        }
        options.extend(self.options.iter().map(String::as_str));

        let redis = (self.start)(&options);
        Node {
            port: if tls.is_some() { tls_port } else { redis.port },
            id: redis.query(&["cluster", "myid"]),
            bus_port,
            redis,
        }
    }

    /// Introduces a node to each of the others, which is faster than their gossip.
    fn join(&mut self, node: Node) {
        for other in &self.nodes {
            let [port, bus_port] = [other.port, other.bus_port].map(|port| port.to_string());
            node.order(&["cluster", "meet", "127.0.0.1", &port, &bus_port]);
        }
        self.nodes.push(node);
    }

    fn wait_until_agreed(&self) {
        wait_until("all nodes know each other and accept commands", || {
            self.nodes.iter().all(|node| {
                let known = node.redis.query(&["cluster", "nodes"]);
                self.nodes.iter().all(|other| known.contains(&other.id))
                    && node
                        .redis
                        .query(&["cluster", "info"])
                        .contains("cluster_state:ok")
            })
        });
    }
}

impl Node {
    /// Sends a command whose reply must be `OK`.
    pub(crate) fn order(&self, command: &[&str]) {
        assert_eq!(self.redis.query(command), "OK", "{command:?}");
    }
}
