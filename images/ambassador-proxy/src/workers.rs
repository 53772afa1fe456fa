//! Starts all workers, gives them new pools, and stops them.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use management::{Latency, NamedMutex};
use routing::config::{Listen, PoolConfig};
use routing::counters::{Counter, PoolCounters, ServerStats};
use routing::ejection::{PoolHealth, Server};
use routing::{Budget, PerServer, PoolPlan, ServerIndex};
use timestamps::MonotonicMs;
use tokio::sync::watch;

use crate::server_link::ServerLink;
use crate::source::PoolSource;
use crate::worker::{self, AddressUse, Command, Handle, Listener, Worker};

/// A pool that the workers serve.
#[derive(Clone, Debug)]
pub(crate) struct ServedPool {
    /// The pool as the configuration file describes it, with its passwords and the state of its discovery.
    pub source: PoolSource,
    /// The pool with the servers that get requests.
    pub conf: Arc<PoolConfig>,
    /// The IP address and port on which the pool listens. `None` for a Unix socket.
    pub bound_addresses: Vec<SocketAddr>,
    /// Which servers are ejected.
    pub health: Arc<PoolHealth>,
    /// The link to each server, in the order of the configuration.
    pub links: PerServer<Arc<ServerLink>>,
    /// The counters of each worker.
    pub counters: Vec<Arc<PoolCounters>>,
    /// The latency of a sample of the requests of all workers.
    pub latency: Latency,
}

/// State that changes with a reload or a shutdown.
#[derive(Debug)]
struct ServingState {
    pools: Vec<ServedPool>,
    /// Whether new clients are accepted.
    accepts_clients: bool,
    /// The [`ReloadReport::moved_share`] of the last reload that changed a pool.
    last_moved_share: Vec<(String, f64)>,
}

/// Result of a reload, for the reply of the management interface.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
pub(crate) struct ReloadReport {
    /// Names of pools that are new.
    pub added: Vec<String>,
    /// Names of pools that were removed.
    pub removed: Vec<String>,
    /// Names of the other pools, each with the share of its keys that have another server now, from 0 to 1.
    pub moved_share: Vec<(String, f64)>,
    /// If an earlier reload, such as the automatic one, has already applied these pools: its `moved_share`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier_moved_share: Vec<(String, f64)>,
}

/// Why pools cannot be served. After a failed reload, the old ones are still served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReloadError {
    /// More keys would move to other servers than `--reload-moved-max` allows.
    #[error(
        "pool {pool}: the new configuration would move {:.1} % of the keys to other servers, more \
         than the limit of {:.1} % (--reload-moved-max)",
        .share * 100.0,
        .limit * 100.0
    )]
    MovesTooMuch {
        pool: String,
        /// From 0 to 1.
        share: f64,
        /// From 0 to 1.
        limit: f64,
    },
    /// The kernel cannot create an epoll instance.
    #[error("cannot create the epoll instance of a worker thread: {0}")]
    EventQueue(io::Error),
    /// The address of a pool cannot be bound.
    #[error("pool {pool}: cannot listen on {listen}: {error}")]
    Bind {
        pool: String,
        listen: String,
        error: io::Error,
    },
}

#[derive(Debug)]
pub(crate) struct Workers {
    handles: Vec<Handle>,
    /// The lock is held while commands are sent, so that a reload and a shutdown reach all workers in the same order.
    state: NamedMutex<ServingState>,
    clock: Instant,
    /// Notified after each successful reload, and after discovery has found other servers.
    pub reloaded: watch::Sender<()>,
}

impl Workers {
    /// Creates `count` workers that share `memory_max` bytes, and binds the listeners of all pools. Clients are served
    /// when the caller runs the returned workers ([`Worker::run`]).
    ///
    /// `heartbeat` returns the function that the worker with this number calls regularly.
    ///
    /// # Errors
    /// The address of a pool cannot be bound, or the kernel cannot create an epoll instance.
    pub(crate) fn bind(
        count: usize,
        memory_max: usize,
        pools: Vec<PoolSource>,
        heartbeat: impl Fn(usize) -> Box<dyn Fn() + Send>,
    ) -> Result<(Workers, Vec<Worker>), ReloadError> {
        let clock = Instant::now();
        let budgets = Budget::divide(memory_max, count);
        let mut threads = Vec::with_capacity(count);
        let mut handles = Vec::with_capacity(count);
        for (index, budget) in budgets.into_iter().enumerate() {
            let seed = clock.elapsed().as_nanos() as u64 + index as u64 + 1;
            let (worker, handle) = Worker::new(budget, seed, clock, heartbeat(index))
                .map_err(ReloadError::EventQueue)?;
            threads.push(worker);
            handles.push(handle);
        }
        let state = ServingState {
            pools: Vec::new(),
            accepts_clients: true,
            last_moved_share: Vec::new(),
        };
        let workers = Workers {
            handles,
            state: NamedMutex::new("pools", state),
            clock,
            reloaded: watch::Sender::new(()),
        };
        let listeners = workers.bind_missing_listeners(&pools, &[])?;
        // The threads do not run yet. They will find the pools in their queues of commands.
        let _ = workers.send_pools(&mut workers.state.lock(), pools, listeners);
        Ok((workers, threads))
    }

    /// The pools that are served.
    pub(crate) fn pools(&self) -> Vec<ServedPool> {
        self.state.lock().pools.clone()
    }

    /// The pool with this name, if it is served.
    pub(crate) fn pool(&self, name: &str) -> Option<ServedPool> {
        let pools = &self.state.lock().pools;
        pools.iter().find(|pool| pool.conf.name == name).cloned()
    }

    /// For each worker the handle that sends commands to it.
    pub(crate) fn handles(&self) -> &[Handle] {
        &self.handles
    }

    /// The time on the clock of the process. [`PoolHealth`] uses this clock.
    pub(crate) fn now(&self) -> MonotonicMs {
        MonotonicMs::after_origin(self.clock.elapsed())
    }

    /// Serves these pools and no others, and waits until all workers do so. `moved_max` does not apply to the
    /// `exempt_pools`.
    ///
    /// # Errors
    /// A pool would move a larger share of its keys than `moved_max`, or the address of a new pool cannot be bound. The
    /// old pools are then still served.
    pub(crate) fn reload(
        &self,
        pools: Vec<PoolSource>,
        moved_max: f64,
        exempt_pools: &[String],
    ) -> Result<ReloadReport, ReloadError> {
        let old_pools = self.pools();
        let mut report = ReloadReport::default();
        for source in &pools {
            let pool = &source.configured;
            let Some(old) = old_pools.iter().find(|old| old.conf.name == pool.name) else {
                report.added.push(pool.name.clone());
                continue;
            };
            let share = old.source.moved_share(source);
            if share > moved_max && !exempt_pools.contains(&pool.name) {
                return Err(ReloadError::MovesTooMuch {
                    pool: pool.name.clone(),
                    share,
                    limit: moved_max,
                });
            }
            report.moved_share.push((pool.name.clone(), share));
        }
        for old in &old_pools {
            let name = &old.conf.name;
            if pools.iter().all(|pool| pool.configured.name != *name) {
                report.removed.push(name.clone());
            }
        }

        let listeners = self.bind_missing_listeners(&pools, &old_pools)?;
        let old_configs = old_pools.iter().map(|old| &old.source.configured);
        let is_unchanged = old_configs.eq(pools.iter().map(|new| &new.configured));
        let mut state = self.state.lock();
        if is_unchanged {
            report
                .earlier_moved_share
                .clone_from(&state.last_moved_share);
        } else {
            state.last_moved_share.clone_from(&report.moved_share);
        }
        let receivers = self.send_pools(&mut state, pools, listeners);
        drop(state);

        for done in receivers {
            // An error means that the worker has stopped. The process then exits anyway.
            let _ = done.recv();
        }
        self.reloaded.send_replace(());
        Ok(report)
    }

    /// Gives the workers the servers that discovery has found. Returns the servers that have left their pools.
    pub(crate) fn apply_discovery(&self) -> Vec<Arc<Server>> {
        let mut state = self.state.lock();
        let old_pools = state.pools.clone();
        let sources = old_pools.iter().map(|pool| pool.source.clone()).collect();
        let listeners = old_pools.iter().map(|_| None).collect();
        let _ = self.send_pools(&mut state, sources, listeners);

        let mut removed = Vec::new();
        for (old, new) in old_pools.iter().zip(&state.pools) {
            for (server, link) in old.servers() {
                if !new.links.iter().any(|kept| Arc::ptr_eq(kept, link)) {
                    link.set_replaced();
                    removed.push(Arc::clone(server));
                }
            }
        }
        self.reloaded.send_replace(());
        removed
    }

    /// Sends a command to every worker.
    pub(crate) fn broadcast(&self, command: impl Fn() -> Command) {
        for worker in &self.handles {
            worker.send(command());
        }
    }

    /// Closes all connections to a server that has stopped being a primary.
    pub(crate) fn disconnect(&self, server: &Arc<Server>) {
        self.broadcast(|| Command::Disconnect(Arc::clone(server)));
    }

    /// Binds one listener per worker.
    fn bind_pool(
        &self,
        pool: &PoolConfig,
        address_use: AddressUse,
    ) -> Result<Vec<Listener>, ReloadError> {
        worker::bind(pool, self.handles.len(), address_use).map_err(|error| ReloadError::Bind {
            pool: pool.name.clone(),
            listen: pool.listen.to_string(),
            error,
        })
    }

    /// Binds the addresses of pools for which the workers have no listeners. Returns for each pool a listener for each
    /// worker, or `None` if the workers keep theirs.
    fn bind_missing_listeners(
        &self,
        pools: &[PoolSource],
        old_pools: &[ServedPool],
    ) -> Result<Vec<Option<Vec<Listener>>>, ReloadError> {
        let mut bound = Vec::new();
        for source in pools {
            let pool = &source.configured;
            let previous_user = old_pools.iter().find(|old| old.conf.listen == pool.listen);
            let keeps_listeners = previous_user.is_some_and(|old| {
                old.conf.name == pool.name && old.conf.protocol == pool.protocol
            });
            if keeps_listeners {
                bound.push(None);
                continue;
            }
            // The address may still be bound for a pool that this one replaces, for example after renaming it.
            let address_use = previous_user.map_or(AddressUse::New, |_| AddressUse::Own);
            bound.push(Some(self.bind_pool(pool, address_use)?));
        }
        Ok(bound)
    }

    /// Sends the pools to all workers. Each returned receiver gets a message when its worker serves them.
    ///
    /// During a shutdown, the workers get no listeners. If the shutdown is cancelled, `rebind` binds all addresses.
    fn send_pools(
        &self,
        state: &mut ServingState,
        pools: Vec<PoolSource>,
        listeners: Vec<Option<Vec<Listener>>>,
    ) -> Vec<mpsc::Receiver<()>> {
        let workers = self.handles.len();
        let mut new_pools = Vec::with_capacity(pools.len());
        for (source, listeners) in pools.into_iter().zip(&listeners) {
            let name = &source.configured.name;
            let old = state.pools.iter().find(|old| old.conf.name == *name);
            let mut pool = ServedPool::new(source, old, workers);
            if let Some(listeners) = listeners {
                pool.bound_addresses = listeners.first().map_or_default(Listener::addresses);
            }
            new_pools.push(pool);
        }

        let mut per_worker: Vec<Vec<(PoolPlan, Option<Listener>)>> =
            (0..workers).map(|_| Vec::new()).collect();
        for (pool, listeners) in new_pools.iter().zip(listeners) {
            let connections = pool.conf.server_connections as usize;
            let mut listeners = listeners.filter(|_| state.accepts_clients);
            for (index, plans) in per_worker.iter_mut().enumerate() {
                let mut other_counters = pool.counters.clone();
                let counters = other_counters.remove(index);
                let plan = PoolPlan {
                    conf: Arc::clone(&pool.conf),
                    health: Arc::clone(&pool.health),
                    counters,
                    other_counters,
                    latency: Some(pool.latency.histogram().clone()),
                    connections_per_server: connections_of_worker(connections, workers, index),
                };
                plans.push((plan, listeners.as_mut().and_then(Vec::pop)));
            }
        }
        state.pools = new_pools;

        let mut receivers = Vec::with_capacity(workers);
        for (worker, pools) in self.handles.iter().zip(per_worker) {
            let (done, receiver) = mpsc::sync_channel(1);
            worker.send(Command::Reload { pools, done });
            receivers.push(receiver);
        }
        receivers
    }

    /// Notifies the workers that the address of a server has changed. Connections to the old address finish their
    /// requests and close.
    pub(crate) fn leave_address(&self, server: &Arc<Server>, grace: Duration) {
        self.broadcast(|| Command::LeaveAddress {
            server: Arc::clone(server),
            grace,
        });
    }

    /// Stops accepting clients. Connected clients are still served.
    pub(crate) fn drain(&self) {
        let mut state = self.state.lock();
        state.accepts_clients = false;
        self.broadcast(|| Command::Drain);
    }

    /// Accepts clients again after [`Workers::drain`].
    ///
    /// # Errors
    /// The address of a pool cannot be bound: another process uses it, or a worker has not closed its listener yet. No
    /// pool then accepts clients.
    pub(crate) fn rebind(&self) -> Result<(), ReloadError> {
        let mut state = self.state.lock();
        let mut per_worker: Vec<Vec<Listener>> = self.handles.iter().map(|_| Vec::new()).collect();
        for pool in &mut state.pools {
            let listeners = self.bind_pool(&pool.conf, AddressUse::New)?;
            pool.bound_addresses = listeners.first().map_or_default(Listener::addresses);
            for (worker, listener) in per_worker.iter_mut().zip(listeners) {
                worker.push(listener);
            }
        }
        for (worker, listeners) in self.handles.iter().zip(per_worker) {
            worker.send(Command::Undrain(listeners));
        }
        state.accepts_clients = true;
        Ok(())
    }

    /// Number of clients that were accepted since the start.
    pub(crate) fn accepted(&self) -> u64 {
        self.handles
            .iter()
            .map(|worker| worker.stats.accepted.get())
            .sum()
    }

    /// Number of connected clients.
    pub(crate) fn clients(&self) -> u64 {
        self.pools()
            .iter()
            .map(|pool| u64::from(pool.health.clients.load(Relaxed)))
            .sum()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.broadcast(|| Command::Stop);
        for pool in self.pools() {
            if let Listen::Unix { path, .. } = &pool.conf.listen {
                let _ = std::fs::remove_file(path);
            }
        }
    }
}

// === impl ServedPool ===

impl ServedPool {
    /// A pool with this configuration. The counters and the ejected servers of the `previous` configuration are kept.
    fn new(source: PoolSource, previous: Option<&ServedPool>, workers: usize) -> ServedPool {
        let conf = source.effective();
        let mut links = PerServer::with_capacity(conf.servers.len());
        for (index, server) in conf.servers.iter_enumerated() {
            let old_link = previous.and_then(|old| Some(&old.links[old.health.position(server)?]));
            let link = match old_link {
                Some(link) => Arc::clone(link),
                None => Arc::new(ServerLink::new(&conf, index, &source)),
            };
            link.set_source(&source);
            links.push(link);
        }
        let old_health = previous.map(|previous| &*previous.health);
        let health = PoolHealth::new(&conf, old_health, |index| links[index].clone());
        for (index, server) in conf.servers.iter_enumerated() {
            let is_new = old_health.is_none_or(|old| old.position(server).is_none());
            if is_new && conf.is_replica(index) && conf.has_sentinels() {
                // Only its first health check shows whose data a replica has.
                health.servers[index].set_bypassed(true);
            }
        }

        let mut counters = Vec::with_capacity(workers);
        for worker in 0..workers {
            let previous = previous.map(|pool| (&*pool.health, &*pool.counters[worker]));
            counters.push(Arc::new(PoolCounters::new(&health, previous)));
        }
        ServedPool {
            source,
            conf: Arc::new(conf),
            bound_addresses: previous.map_or_default(|previous| previous.bound_addresses.clone()),
            health: Arc::new(health),
            links,
            counters,
            latency: previous.map_or_default(|pool| pool.latency.clone()),
        }
    }

    /// A counter of the server with this index, summed over all workers.
    pub(crate) fn server_total(
        &self,
        index: ServerIndex,
        counter: fn(&ServerStats) -> &Counter,
    ) -> u64 {
        self.counters
            .iter()
            .map(|it| counter(&it.servers[index]).get())
            .sum()
    }

    /// A counter of the servers, summed over all servers and workers.
    pub(crate) fn total(&self, counter: fn(&ServerStats) -> &Counter) -> u64 {
        self.counters
            .iter()
            .flat_map(|it| &it.servers)
            .map(|server| counter(server).get())
            .sum()
    }

    /// The servers without the replicas.
    pub(crate) fn primaries(&self) -> &[Arc<Server>] {
        &self.health.servers.as_slice()[..self.conf.primaries().len()]
    }

    /// Each server with its link, in the order of the configuration.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (&Arc<Server>, &Arc<ServerLink>)> {
        self.health.servers.iter().zip(&self.links)
    }
}

/// How many of the connections to a server the worker `index` gets. Each worker needs at least one.
fn connections_of_worker(connections: usize, workers: usize, index: usize) -> usize {
    let has_extra = index < connections % workers;
    (connections / workers + usize::from(has_extra)).max(1)
}
