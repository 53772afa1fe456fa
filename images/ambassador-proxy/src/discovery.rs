//! Finds the primaries of pools with Sentinels or a cluster, and gives them to the workers.
//!
//! Each such pool or shard has a task that polls at intervals, and at once when a worker or a Sentinel has seen a sign
//! of a change. Workers never wait for it: they use the servers that were found last.

mod cluster;
mod sentinel;
mod view;

use std::sync::Arc;
use std::time::Duration;

use routing::Failure;
use routing::config::Address;
use routing::ejection::Server;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::access::ServerError;
use crate::addresses;
use crate::config::Pools;
use crate::server_link::ServerLink;
use crate::session::Target;
use crate::source::PoolSource;
use crate::topology::Discovery;
use crate::workers::{ServedPool, Workers};

/// Longest time to connect to a Sentinel, a node or a primary, and to wait for each reply.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the first discovery result, before a pool is served without it.
const FIRST_RESULT_WITHIN: Duration = Duration::from_secs(5);
/// Minimum pause between two rounds of discovery.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Pause while a change is expected.
const PAUSE_EXPECTING: Duration = Duration::from_millis(250);
/// How long a change is expected after a sign of it. The nodes of a cluster learn of a change one after the other.
const EXPECTING_FOR: Duration = Duration::from_secs(3);
/// Pause while there is no usable result, or a primary fails.
const PAUSE_FAILING: Duration = Duration::from_secs(1);
/// Pause while everything works.
const PAUSE_AT_REST: Duration = Duration::from_secs(10);
/// How long a server that has stopped being a primary may still reply to the requests that it has got.
const LAST_REPLIES_WITHIN: Duration = Duration::from_secs(1);

/// Makes the sources for the pools of a file, and discovers the primaries of those that are new. `served` are the pools
/// that the workers have at present.
pub(crate) async fn prepare(pools: Pools, served: &[ServedPool]) -> Vec<PoolSource> {
    let mut sources = Vec::new();
    let mut tasks = JoinSet::new();
    for conf in pools.0 {
        let previous = served
            .iter()
            .find(|old| old.conf.name == conf.name)
            .map(|old| old.source.clone());
        let source = PoolSource::new(conf, previous.as_ref());
        for discovery in source.discoveries.iter() {
            tasks.spawn(initial_refresh(
                source.clone(),
                Arc::clone(discovery),
                previous.clone(),
            ));
        }
        sources.push(source);
    }
    tasks.join_all().await;
    sources
}

async fn initial_refresh(
    source: PoolSource,
    discovery: Arc<Discovery>,
    previous: Option<PoolSource>,
) {
    if discovery.topology().is_some() {
        return;
    }
    let first_result = timeout(FIRST_RESULT_WITHIN, refresh(&source, &discovery)).await;
    if first_result.is_err() {
        note_error(&source, &discovery, Failure::TimedOut.into());
    }

    // If the file names other Sentinels or nodes and they do not respond yet, the known primaries still work.
    if discovery.topology().is_none()
        && let Some(previous) = previous
        && let Some(old) = previous
            .discoveries
            .iter()
            .find(|old| old.primary_name == discovery.primary_name)
        && let Some(topology) = old.topology()
    {
        discovery.set_topology(topology);
    }
}

/// Follows the primaries of all pools for as long as the process runs.
pub(crate) async fn run(workers: Arc<Workers>) {
    let mut reloaded = workers.reloaded.subscribe();
    // The tasks of a pool are cancelled when its `JoinSet` is dropped.
    let mut running: Vec<(PoolSource, JoinSet<()>)> = Vec::new();
    loop {
        let mut previous = std::mem::take(&mut running);
        for ServedPool { source, .. } in workers.pools() {
            let position = previous
                .iter()
                .position(|(old, _)| old.has_discoveries_of(&source));
            if let Some(position) = position {
                running.push(previous.swap_remove(position));
                continue;
            }
            let mut tasks = JoinSet::new();
            if source.configured.has_sentinels() {
                for server in &source.configured.servers {
                    tasks.spawn(sentinel::listen(source.clone(), server.address.clone()));
                }
            }
            for discovery in source.discoveries.iter() {
                tasks.spawn(follow(
                    Arc::clone(&workers),
                    source.clone(),
                    Arc::clone(discovery),
                ));
            }
            running.push((source, tasks));
        }
        drop(previous);
        if reloaded.changed().await.is_err() {
            return;
        }
    }
}

/// Polls for the primaries of one pool, or for the primary of one shard.
async fn follow(workers: Arc<Workers>, source: PoolSource, discovery: Arc<Discovery>) {
    let mut expecting_until = Instant::now();
    let mut disconnects = JoinSet::new();
    loop {
        let has_failing_server = primaries(&workers, &source, &discovery)
            .iter()
            .any(|server| ServerLink::of(server).is_failing());
        let pause = if Instant::now() < expecting_until {
            PAUSE_EXPECTING
        } else if has_failing_server || discovery.error().is_some() {
            PAUSE_FAILING
        } else {
            PAUSE_AT_REST
        };
        let last_round = Instant::now();
        if timeout(pause, discovery.wanted.notified()).await.is_ok() {
            tokio::time::sleep_until(last_round + PAUSE_MIN).await;
        }
        if discovery.take_expects_change() {
            expecting_until = Instant::now() + EXPECTING_FOR;
        }

        refresh(&source, &discovery).await;
        if workers
            .pool(&source.configured.name)
            .is_some_and(|pool| *pool.conf != pool.source.effective())
        {
            let _resolved_names = addresses::resolve_new_names(std::slice::from_ref(&source)).await;
            for server in workers.apply_discovery() {
                disconnects.spawn(disconnect_later(Arc::clone(&workers), server));
            }
        }
        if let Some(error) = discovery.error()
            && error.failure == Failure::NotPrimary
            && let [primary] = &primaries(&workers, &source, &discovery)[..]
        {
            // New connections check the role themselves.
            workers.disconnect(primary);
        }
        while disconnects.try_join_next().is_some() {}
    }
}

/// The primaries that the workers have from this discovery.
fn primaries(
    workers: &Workers,
    source: &PoolSource,
    discovery: &Arc<Discovery>,
) -> Vec<Arc<Server>> {
    let Some(pool) = workers.pool(&source.configured.name) else {
        return Vec::new();
    };
    let is_own = |server: &&Arc<Server>| {
        pool.source
            .discovery_of(&server.label)
            .is_some_and(|it| Arc::ptr_eq(it, discovery))
    };
    pool.primaries().iter().filter(is_own).cloned().collect()
}

/// Runs one round of discovery, and stores the result.
async fn refresh(source: &PoolSource, discovery: &Arc<Discovery>) {
    let pool = &source.configured.name;
    let known = discovery.topology();
    let found = match &discovery.primary_name {
        Some(name) => sentinel::find(source, discovery, name, known.as_ref()).await,
        None => cluster::find(source, known.as_ref()).await,
    };
    let mut found = match found {
        Ok(found) => found,
        Err(error) => {
            note_error(source, discovery, error);
            return;
        }
    };

    if discovery.set_error(None) {
        info!(pool, "primary discovery recovered");
    }
    let known = known.unwrap_or_default();
    if found.primaries != known.primaries {
        let primaries: Vec<String> = found.primaries.iter().map(ToString::to_string).collect();
        let primaries = primaries.join(", ");
        info!(
            pool,
            sentinel = discovery.primary_name,
            primaries,
            "found the primaries of a pool; requests go to them"
        );
    }
    if let Some(contender) = found
        .contender
        .as_ref()
        .filter(|_| found.contender != known.contender)
    {
        warn!(pool, primary = %found.primaries[0], %contender, "all reachable Sentinels name another primary, but may be outdated; keeping the current one");
    }
    found
        .replicas
        .sort_by_cached_key(|it| it.address.to_string());
    found.replicas.dedup();
    discovery.set_topology(found);
}

/// How to connect to a Sentinel, a node or a primary of a pool.
fn target<'a>(source: &'a PoolSource, address: &'a Address) -> Target<'a> {
    Target {
        address,
        access: &source.access,
        timeout: QUERY_TIMEOUT,
    }
}

/// Diagnoses and logs the failure of a query to one Sentinel or node. Returns the result with the diagnosed error.
async fn log_result<T>(
    source: &PoolSource,
    discovery: &Discovery,
    address: &Address,
    result: Result<T, ServerError>,
) -> Result<T, ServerError> {
    let result = match result {
        Ok(value) => Ok(value),
        Err(error) => Err(target(source, address).explain(error).await),
    };
    discovery.note_result(&source.configured.name, address, result.as_ref().err());
    result
}

fn note_error(source: &PoolSource, discovery: &Discovery, error: ServerError) {
    if !discovery.set_error(Some(error.clone())) {
        warn!(pool = source.configured.name, %error, "primary discovery failed on all Sentinels or cluster nodes; keeping the known primaries and retrying");
    }
}

/// Closes the connections to a former primary. If it hangs, its clients would otherwise wait for ever.
async fn disconnect_later(workers: Arc<Workers>, server: Arc<Server>) {
    sleep(LAST_REPLIES_WITHIN).await;
    workers.disconnect(&server);
}
