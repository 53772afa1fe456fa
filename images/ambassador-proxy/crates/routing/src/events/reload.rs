//! Replaces the pools of a running core.
//!
//! Clients stay connected if their pool stays. A connection to a server stays if the server has the same
//! name and address as before, and the login is the same. Other connections finish the requests that
//! were sent, and close. A dedicated connection stays until its keys move to another server.

use std::sync::Arc;

use super::Core;
use crate::client::shards::UsedShards;
use crate::config::PoolConfig;
use crate::connection::upstream::ConnectionState;
use crate::counters::ServerStats;
use crate::ejection::Server;
use crate::pool::{Generation, Pool, PoolPlan};
use crate::table::{PerServer, PoolIndex, ServerIndex, UpstreamIndex};

/// Whether abandoning some of a pool's server connections also abandons the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Others {
    Keep,
    Abandon,
}

impl Core {
    /// Serves the pools in `plans`, and no others. Returns the index that each pool has in the core, in
    /// the order of `plans`.
    pub fn reload(&mut self, plans: Vec<PoolPlan>, seed: u64) -> Vec<PoolIndex> {
        let mut indices = Vec::with_capacity(plans.len());
        for plan in plans {
            let index = match self.find_pool(&plan) {
                Some(index) => {
                    self.replace_pool(index, plan, seed);
                    index
                }
                None => self.add_pool(plan, seed),
            };
            indices.push(index);
        }
        for index in self.upstreams.pools.indices() {
            if !indices.contains(&index) && self.upstreams.pools[index].is_some() {
                self.remove_pool(index);
            }
        }
        self.check_for_abandoned_requests();
        indices
    }

    /// Finds the pool whose clients can stay connected when it gets this plan.
    fn find_pool(&self, plan: &PoolPlan) -> Option<PoolIndex> {
        self.upstreams.pools.position(|pool| {
            pool.as_ref().is_some_and(|pool| {
                !pool.is_removed
                    && pool.plan.conf.name == plan.conf.name
                    && pool.plan.conf.protocol == plan.conf.protocol
                    && pool.plan.conf.listen == plan.conf.listen
            })
        })
    }

    fn add_pool(&mut self, plan: PoolPlan, seed: u64) -> PoolIndex {
        let pool = Some(Pool::new(plan, seed));
        match self.upstreams.pools.position(Option::is_none) {
            Some(index) => {
                self.upstreams.pools[index] = pool;
                index
            }
            None => self.upstreams.pools.push(pool),
        }
    }

    /// Gives a pool a new plan, and keeps the connections that fit the plan.
    fn replace_pool(&mut self, index: PoolIndex, plan: PoolPlan, seed: u64) {
        let old_pool = self.upstreams.pool(index);
        let old_conf = Arc::clone(&old_pool.plan.conf);
        let keeps_connections = has_same_login(&old_pool.plan, &plan);
        let keeps_database = old_pool.plan.conf.redis_db == plan.conf.redis_db;
        let old_servers = old_pool.plan.health.servers.clone();
        let keeps_server =
            position_of(&plan.health.servers, &old_servers[ServerIndex::FIRST]).is_some();
        let is_passthrough = plan.conf.passthrough;
        let keeps_passthrough = keeps_server && is_passthrough;
        let had_primary = old_pool.plan.conf.sentinel.is_some()
            && !old_servers[ServerIndex::FIRST].address.is_unknown_primary();
        let old_connections: Vec<_> = old_servers
            .indices()
            .map(|server| old_pool.take_connections(server))
            .collect();
        let mut pool = Pool::new(plan, seed);
        pool.clients = old_pool.clients;
        let timeout = pool.timeout;

        let mut abandoned = Vec::new();
        for (connections, server) in old_connections.into_iter().zip(&old_servers) {
            let new_index = position_of(&pool.plan.health.servers, server);
            let Some(new_index) = new_index.filter(|_| keeps_connections) else {
                abandoned.extend(connections.all());
                continue;
            };
            for upstream in connections.all() {
                let up = &mut self.upstreams.connections[upstream];
                up.server_index = Some(new_index);
                up.pending.set_timeout(timeout);
                let stats = Arc::clone(&pool.plan.counters.servers[new_index]);
                if up.link.state() == ConnectionState::Up {
                    move_open_connection(&up.stats, &stats);
                }
                up.stats = stats;
            }
            pool.connections[new_index] = connections;
        }

        self.renumber_shards(index, &old_conf, &pool.plan.conf);
        let clients = u64::from(pool.clients);
        pool.plan.counters.pool.client_connections.set(clients);
        self.upstreams.pools[index] = Some(pool);
        self.wait_for_earlier_replies(index);
        let others = if keeps_connections {
            Others::Keep
        } else {
            Others::Abandon
        };
        self.abandon_connections(index, &abandoned, others);
        self.disconnect_clients(index, |client| {
            if client
                .passthrough
                .as_ref()
                .is_some_and(|it| it.awaits_resume)
            {
                return !is_passthrough;
            }
            (had_primary && !keeps_server)
                || (client.passthrough.is_some() && !keeps_passthrough)
                || (client.has_dedicated_connection() && !keeps_database)
        });
        self.check_dedicated_connections(index);
    }

    /// Lets each client of one shard keep that shard. If its keys may have moved, its next request tells the new one.
    fn renumber_shards(&mut self, pool: PoolIndex, old: &PoolConfig, new: &PoolConfig) {
        let slots_of = |conf: &PoolConfig, server| {
            Vec::from_iter(
                conf.slots
                    .iter()
                    .filter(|it| it.server == server)
                    .map(|it| it.slots.clone()),
            )
        };
        let keeps_placement = new.cluster || old.primaries().len() == new.primaries().len();
        let mut successors = Vec::new();
        for (index, server) in old.servers.iter_enumerated() {
            let successor = new.find_primary(|it| it.label == server.label);
            successors.push(
                successor
                    .filter(|&it| keeps_placement && slots_of(old, index) == slots_of(new, it)),
            );
        }
        let successors = PerServer::from(successors);

        for (_, client) in self.clients.iter_mut() {
            if let UsedShards::One(shard) = client.shards
                && client.pool == pool
            {
                client.shards = successors[shard].map_or(UsedShards::None, UsedShards::One);
            }
        }
    }

    /// Moves the requests for a server whose address has changed to new connections. `is_old` is true if a connection
    /// leads to the old address. Those finish the requests that were sent, and close.
    pub fn leave_address(&mut self, server: &Arc<Server>, is_old: impl Fn(UpstreamIndex) -> bool) {
        for pool in self.upstreams.pools.iter_mut().flatten() {
            if let Some(index) = position_of(&pool.plan.health.servers, server) {
                // The new address is tried without a pause.
                pool.connected(index);
            }
        }
        for upstream in self.retire_connections(server, is_old) {
            self.end_dedicated_connection(upstream);
        }
    }

    /// Sends no further requests on the chosen connections to a server, and closes them when they are idle. Returns
    /// these connections.
    pub(super) fn retire_connections(
        &mut self,
        server: &Arc<Server>,
        is_chosen: impl Fn(UpstreamIndex) -> bool,
    ) -> Vec<UpstreamIndex> {
        let mut retired = Vec::new();
        for (upstream, up) in self.upstreams.connections.iter() {
            if Arc::ptr_eq(&up.server, server) && !up.link.is_closed() && is_chosen(upstream) {
                retired.push(upstream);
            }
        }
        let Some(&first) = retired.first() else {
            return retired;
        };

        let index = self.upstreams.connections[first].pool;
        let pool = self.upstreams.pool(index);
        if let Some(server) = position_of(&pool.plan.health.servers, server) {
            pool.connections[server].generation = Generation::default();
            for &upstream in &retired {
                pool.forget_connection(server, upstream);
            }
        }
        self.wait_for_earlier_replies(index);
        self.abandon_connections(index, &retired, Others::Keep);
        retired
    }

    /// Lets each client of a pool wait for the replies to its earlier requests before the next request is
    /// sent. The next request may take another connection and would overtake them.
    fn wait_for_earlier_replies(&mut self, pool: PoolIndex) {
        for (_, client) in self.clients.iter_mut() {
            if client.pool == pool {
                client.flow.await_replies();
            }
        }
    }

    /// Takes connections away from the servers of a pool: those in `abandoned`, those whose server is no
    /// longer in the pool, and all of them with [`Others::Abandon`]. They close when they are idle.
    fn abandon_connections(
        &mut self,
        pool_index: PoolIndex,
        abandoned: &[UpstreamIndex],
        others: Others,
    ) {
        let pool = self.upstreams.pools[pool_index].as_ref();
        let mut idle = Vec::new();
        for (upstream, up) in self.upstreams.connections.iter_mut() {
            if up.pool != pool_index || up.link.is_closed() {
                continue;
            }
            let is_kept = others == Others::Keep
                && up.server_index.is_some()
                && !abandoned.contains(&(upstream));
            // The index may have changed. `replace_pool` has not updated the connections that large
            // requests use alone, because the pool has no list of them.
            up.server_index = pool
                .and_then(|pool| position_of(&pool.plan.health.servers, &up.server))
                .filter(|_| is_kept);
            if up.server_index.is_none() && up.is_idle() {
                idle.push(upstream);
            }
        }
        for upstream in idle {
            self.upstreams.close_upstream(upstream);
        }
    }

    /// Removes a pool that is not in the configuration any more. Its clients get the replies to the
    /// requests that they have sent, and are disconnected.
    fn remove_pool(&mut self, index: PoolIndex) {
        self.disconnect_clients(index, |_| true);

        let pool = self.upstreams.pool(index);
        pool.is_removed = true;
        for server in pool.connections.indices() {
            pool.take_connections(server);
        }
        self.abandon_connections(index, &[], Others::Abandon);
        self.drop_pool_if_unused(index);
    }

    /// Frees the place of a removed pool when it has no clients and no connections left.
    pub(super) fn drop_pool_if_unused(&mut self, index: PoolIndex) {
        let pool = self.upstreams.pools[index].as_ref();
        if !pool.is_some_and(|pool| pool.is_removed) {
            return;
        }
        let is_used = self
            .upstreams
            .connections
            .iter()
            .any(|(_, up)| up.pool == index)
            || self.clients.iter().any(|(_, client)| client.pool == index);
        if !is_used {
            self.upstreams.pools[index] = None;
        }
    }
}

/// Whether connections to the servers begin with the same commands under both plans, and each server has
/// the same number of them.
fn has_same_login(old: &PoolPlan, new: &PoolPlan) -> bool {
    old.conf.redis_db == new.conf.redis_db
        && old.conf.redis_auth == new.conf.redis_auth
        && old.conf.redis_user == new.conf.redis_user
        && old.conf.server_user == new.conf.server_user
        && old.conf.server_password_file.is_some() == new.conf.server_password_file.is_some()
        && old.conf.tls == new.conf.tls
        && old.conf.cluster == new.conf.cluster
        && old.conf.sentinel == new.conf.sentinel
        && old.conf.has_sentinels() == new.conf.has_sentinels()
        && old.conf.resp3 == new.conf.resp3
        && old.connections_per_server == new.connections_per_server
}

/// Finds the index of a server. A server that stays in the configuration keeps its `Arc`.
fn position_of(servers: &PerServer<Arc<Server>>, server: &Arc<Server>) -> Option<ServerIndex> {
    servers.position(|other| Arc::ptr_eq(other, server))
}

/// Counts an open connection in other statistics than before.
fn move_open_connection(from: &ServerStats, to: &ServerStats) {
    if !std::ptr::eq(from, to) {
        from.server_connections.sub(1);
        to.server_connections.add(1);
    }
}
