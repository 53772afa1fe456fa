//! Breaks and repairs servers, and tells the core about failovers as discovery does.

use std::sync::Arc;

use super::nodes::{Mode, Node, Role};
use super::{FAILING_SHARD, SHARDS, Topology, World};
use crate::PoolPlan;
use crate::config::{PoolConfig, SlotRange};
use crate::counters::PoolCounters;
use crate::ejection::PoolHealth;
use crate::events::tests::pools::{pool_config, server_config};
use crate::simulation::no_hooks;
use crate::slots::slot_of;
use crate::table::{ServerIndex, TableIndex, UpstreamIndex};

/// A pool of fixed servers that have the names of the shards.
fn fixed_pool() -> PoolConfig {
    let mut conf = pool_config("redis: true, servers: [s0, s1, s2]");
    conf.rules.hash_tag = Some(*b"{}");
    conf
}

/// For each shard, a hash tag that a pool without Sentinel and replicas places there.
pub(super) fn tags_of_shards() -> Vec<String> {
    let placement = fixed_pool().placement();
    let tag_of = |shard| {
        (0..1000)
            .map(|number| format!("{number}-shard-tag"))
            .find(|tag| placement.locate(tag.as_bytes(), || 0).unwrap() == ServerIndex::new(shard))
            .unwrap()
    };
    (0..SHARDS).map(tag_of).collect()
}

impl World {
    pub(super) fn cause_fault(&mut self) {
        let loses_primaries = self.setting.loses_primaries;
        match self.rng.below(50) {
            0..8 => self.change_replica(),
            8..11 => {
                // A health check may have succeeded just before the replica failed again.
                for server in &self.plan.as_ref().unwrap().health.servers {
                    server.set_bypassed(false);
                }
            }
            11..14 => self.discover(),
            14 | 15 => self.repair_primaries(),
            16 | 17 if loses_primaries => {
                let primary = self.nodes.find(FAILING_SHARD, Role::Primary).unwrap();
                self.nodes.all[primary].mode = self.draw_outage();
                self.has_lost_primary = true;
            }
            18 if loses_primaries && self.setting.topology != Topology::Fixed => self.fail_over(),
            _ => {}
        }
    }

    fn draw_outage(&mut self) -> Mode {
        match self.rng.below(3) {
            0 if self.setting.timeout.is_some() => Mode::Hangs,
            1 if self.setting.topology == Topology::Cluster => Mode::ClusterDown,
            _ => Mode::Dead,
        }
    }

    fn change_replica(&mut self) {
        let outage = self.draw_outage();
        // Chance alone would seldom hit a server in the middle of a large reply.
        let upstreams = &self.core.upstreams.connections;
        let replying = self
            .connections
            .iter()
            .find(|(index, _)| upstreams[**index].reader.streams_reply());
        let index = match replying {
            Some((_, connection)) => connection.node,
            None => self.rng.below(self.nodes.all.len()),
        };
        let node = &mut self.nodes.all[index];
        if node.role == Role::Replica {
            node.mode = *self
                .rng
                .pick(&[Mode::Serves, Mode::Lags, Mode::Loads, outage, outage]);
        }
    }

    fn fail_over(&mut self) {
        self.has_lost_primary = true;
        let old = self.nodes.find(FAILING_SHARD, Role::Primary).unwrap();
        self.nodes.all[old].role = Role::Demoted;
        let primary = Node {
            shard: FAILING_SHARD,
            role: Role::Primary,
            mode: Mode::Serves,
        };
        match self.nodes.find(FAILING_SHARD, Role::Replica) {
            Some(replica) => self.nodes.all[replica] = primary,
            None => self.nodes.all.push(primary),
        }
        self.note(
            "failover in a cluster",
            self.setting.topology == Topology::Cluster,
        );
        self.note(
            "failover with Sentinel",
            self.setting.topology == Topology::Sentinel,
        );
    }

    pub(super) fn repair_primaries(&mut self) {
        let primary = self.nodes.find(FAILING_SHARD, Role::Primary).unwrap();
        self.nodes.all[primary].mode = Mode::Serves;
        self.discover();
    }

    /// Reloads the pool with the present primaries and replicas.
    pub(super) fn discover(&mut self) {
        let conf = self.discovered_pool();
        let previous = self.plan.as_ref();
        let health = PoolHealth::new(&conf, previous.map(|plan| &*plan.health), no_hooks);
        let counted = previous.map(|plan| (&*plan.health, &*plan.counters));
        let plan = PoolPlan {
            other_counters: Vec::new(),
            counters: Arc::new(PoolCounters::new(&health, counted)),
            latency: None,
            connections_per_server: 1,
            conf: Arc::new(conf),
            health: Arc::new(health),
        };
        self.plan = Some(plan.clone());

        let connections = self.connections_of_healthy_shards();
        self.core.reload(vec![plan], self.rng.draw());
        assert_eq!(
            self.connections_of_healthy_shards(),
            connections,
            "a reload touches another shard"
        );
    }

    fn connections_of_healthy_shards(&self) -> Vec<UpstreamIndex> {
        let is_in_use = |index: &UpstreamIndex| {
            let up = &self.core.upstreams.connections[*index];
            let shard = self.nodes.all[self.connections[index].node].shard;
            shard != FAILING_SHARD && !up.link.is_closed() && up.server_index.is_some()
        };
        self.connections.keys().copied().filter(is_in_use).collect()
    }

    fn discovered_pool(&self) -> PoolConfig {
        let mut conf = fixed_pool();
        conf.timeout = self.setting.timeout;
        conf.disconnect_on_server_loss = self.setting.disconnects;
        conf.cluster = self.setting.topology == Topology::Cluster;
        if self.setting.topology == Topology::Sentinel {
            conf.sentinel_shards = conf.servers.clone();
        }

        for (shard, server) in conf.servers.iter_mut().enumerate() {
            let node = self.nodes.find(shard, Role::Primary).unwrap();
            let primary = server_config(&format!("n{node}"));
            server.address = primary.address;
            if conf.cluster {
                server.label = primary.label;
                let slot = slot_of(self.tags[shard].as_bytes());
                conf.slots.push(SlotRange {
                    slots: slot..=slot,
                    server: ServerIndex::new(shard),
                });
            }
        }
        for (index, node) in self.nodes.all.iter().enumerate() {
            if node.role == Role::Replica {
                let mut replica = server_config(&format!("n{index}"));
                replica.label.insert_str(0, "replica:");
                conf.servers.push(replica);
                conf.replica_of.push(ServerIndex::new(node.shard));
            }
        }
        conf
    }
}
