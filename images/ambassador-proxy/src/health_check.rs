//! Checks whether servers that have failed work again, and queries the version of all servers.
//!
//! Without these checks, the request of a client would have to try whether an ejected server works. The proxy needs the
//! version of Redis servers for its replies to `HELLO` and `INFO`. The version of memcached decides which commands a
//! server gets.

mod logins;
mod replica;
mod silence;

use std::sync::Arc;
use std::time::Duration;

use cache_protocol::Protocol;
use management::lifecycle::moment;
use routing::config::PoolConfig;
use routing::ejection::Version;
use routing::{Failure, ServerIndex};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info};

use crate::access::ServerError;
use crate::server_link::is_about_tls;
use crate::session::{Reply, Role, Target};
use crate::workers::{ServedPool, Workers};

/// Minimum time between the starts of two checks of a server.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest wait for a reply if the pool has no timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two checks of a server that fails and is not ejected.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a memcached server without recent commands is queried for its version again. It may have been updated.
const OLD_VERSION_PAUSE: Duration = Duration::from_secs(10);

/// The request that a health check sends to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    /// Any server that works replies without an error.
    Ping,
    Version,
}

/// Repeats failed checks at multiples of [`RETRY_PAUSE`], so that all of them together wake their thread only once.
#[derive(Clone, Copy)]
struct Rounds {
    timer_origin: Instant,
}

impl Rounds {
    async fn next(self) {
        moment(self.timer_origin, RETRY_PAUSE).await;
    }
}

/// Checks all servers for as long as the process runs. Each server has its own task, so a slow one does not delay
/// the others.
pub(crate) async fn run(workers: Arc<Workers>, timer_origin: Instant) {
    let rounds = Rounds { timer_origin };
    let mut reloaded = workers.reloaded.subscribe();
    loop {
        // The tasks are cancelled when `tasks` is dropped, which happens after each reload.
        let mut tasks = tokio::task::JoinSet::new();
        for pool in workers.pools() {
            tasks.spawn(logins::watch(pool.clone()));
            for (index, server) in pool.health.servers.iter_enumerated() {
                if pool.conf.is_replica(index) {
                    tasks.spawn(replica::watch(Arc::clone(&workers), pool.clone(), index));
                } else if !pool.health.has_health_checks() {
                    tasks.spawn(watch_replies(pool.clone(), index));
                } else if !server.address.is_unknown_primary() {
                    tasks.spawn(watch_server(
                        Arc::clone(&workers),
                        pool.clone(),
                        index,
                        rounds,
                    ));
                }
            }
        }
        if reloaded.changed().await.is_err() {
            return;
        }
    }
}

/// Checks a server while it fails or is ejected, and finds out its version.
async fn watch_server(workers: Arc<Workers>, pool: ServedPool, index: ServerIndex, rounds: Rounds) {
    let server = &pool.health.servers[index];
    let link = &pool.links[index];
    loop {
        let pause_end = Instant::now() + PAUSE_MIN;
        if let Some(until) = server.ejected_until() {
            sleep(until.since(workers.now())).await;
            check_ejected(&pool, index, &workers).await;
        } else if server.version().is_none() {
            query_version(&pool, index, rounds).await;
        } else if link.is_failing() {
            check_failing(&pool, index, rounds).await;
        } else if pool.conf.passthrough {
            tokio::select! {
                () = link.check_wanted.notified() => {}
                error = silence::detect_hang(&pool, index) => link.note_error(&error),
            }
            continue;
        } else {
            let is_old = pool.conf.protocol == Protocol::Memcache
                && server.version() < Some(Version::META_SET);
            let pause = if is_old {
                OLD_VERSION_PAUSE
            } else {
                Duration::MAX
            };
            if timeout(pause, link.check_wanted.notified()).await.is_err() {
                query_version(&pool, index, rounds).await;
            }
            continue;
        }
        sleep_until(pause_end).await;
    }
}

/// Notices that a server works again by its replies to clients, for pools whose servers get no health checks.
async fn watch_replies(pool: ServedPool, index: ServerIndex) {
    let link = &pool.links[index];
    loop {
        if !link.is_failing() {
            link.check_wanted.notified().await;
        } else if replies_to_clients(&pool, index, sleep(RETRY_PAUSE)).await {
            link.note_recovery();
        }
    }
}

/// Waits for `pause`. Returns whether the server has replied to a client meanwhile, and has not failed since.
async fn replies_to_clients(
    pool: &ServedPool,
    index: ServerIndex,
    pause: impl Future<Output = ()>,
) -> bool {
    let previous_replies = reply_count(pool, index);
    pause.await;
    serves_clients(pool, index, previous_replies)
}

/// The number of replies that a server has sent to clients.
fn reply_count(pool: &ServedPool, index: ServerIndex) -> u64 {
    pool.server_total(index, |it| &it.responses)
}

/// Whether a server has sent more than `previous_replies` replies to clients, and has not failed since.
fn serves_clients(pool: &ServedPool, index: ServerIndex, previous_replies: u64) -> bool {
    let server = &pool.health.servers[index];
    reply_count(pool, index) > previous_replies
        && server.is_live()
        && server.failures_in_a_row() == 0
}

/// Checks a server that has failed and still gets requests. Its recovery is noted only after a pause, so that a server
/// that fails now and then does not fill the log.
async fn check_failing(pool: &ServedPool, index: ServerIndex, rounds: Rounds) {
    let previous_replies = reply_count(pool, index);
    let pause_end = Instant::now() + RETRY_PAUSE;
    let result = query(pool, index, Probe::Ping).await;
    if result.is_ok() {
        sleep_until(pause_end).await;
    } else if Instant::now() < pause_end {
        rounds.next().await;
    }

    let has_replied = serves_clients(pool, index, previous_replies);
    let link = &pool.links[index];
    match result {
        Err(error) if !has_replied => link.note_error(&error),
        Ok(_) if !pool.health.servers[index].is_live() => {}
        _ => link.note_recovery(),
    }
}

/// Restores an ejected server if it replies.
async fn check_ejected(pool: &ServedPool, index: ServerIndex, workers: &Workers) {
    let server = &pool.health.servers[index];
    match query(pool, index, Probe::Ping).await {
        Ok(_) => {
            pool.links[index].note_recovery();
            pool.health.restore(index);
            info!(server = %server.label, pool = pool.conf.name, "ejected server recovered and is back in its pool");
        }
        Err(error) => {
            pool.links[index].note_error(&error);
            pool.health.health_check_failed(index, workers.now());
            debug!(server = %server.label, pool = pool.conf.name, %error, "ejected server failed its health check; retrying later");
        }
    }
}

/// Queries the version of a server and stores it.
async fn query_version(pool: &ServedPool, index: ServerIndex, rounds: Rounds) {
    let server = &pool.health.servers[index];
    let link = &pool.links[index];
    match query(pool, index, Probe::Version).await {
        Ok(version) => {
            server.set_version(version.parse().unwrap_or(Version::UNKNOWN));
            if server.is_live() {
                link.note_recovery();
            }
        }
        // A server that replies with an error does not report its version.
        Err(error) if matches!(error.failure, Failure::Invalid | Failure::Handshake) => {
            server.set_version(Version::UNKNOWN);
        }
        Err(error) => {
            link.note_error(&error);
            if replies_to_clients(pool, index, rounds.next()).await {
                link.note_recovery();
            }
        }
    }
}

/// Whether any server of the pool has ever replied to a client, a health check or discovery.
pub(crate) fn has_replied(pool: &ServedPool) -> bool {
    pool.total(|it| &it.responses) > 0
        || pool
            .health
            .servers
            .iter()
            .any(|server| server.version().is_some())
        || pool
            .source
            .discoveries
            .iter()
            .any(|it| it.topology().is_some())
}

/// Tries all servers of the pool at once. An error reply is a reply too.
pub(crate) async fn replies_now(pool: &ServedPool) -> bool {
    let mut tasks = tokio::task::JoinSet::new();
    for (index, _) in pool.health.servers.iter_enumerated() {
        let pool = pool.clone();
        tasks.spawn(async move {
            match timeout(DEFAULT_TIMEOUT, query(&pool, index, Probe::Ping)).await {
                Ok(Ok(_)) => true,
                Ok(Err(error)) => {
                    is_about_tls(error.failure)
                        || matches!(
                            error.failure,
                            Failure::Invalid | Failure::Handshake | Failure::Rejected
                        )
                }
                Err(_) => false,
            }
        });
    }
    tasks.join_all().await.contains(&true)
}

/// Whether a server passes the health check of a pool, to which it need not belong yet.
pub(crate) async fn passes(target: Target<'_>, conf: &PoolConfig) -> bool {
    exchange(target, conf, Probe::Ping).await.is_ok()
}

fn target(pool: &ServedPool, index: ServerIndex) -> Target<'_> {
    Target {
        address: &pool.health.servers[index].address,
        access: &pool.source.access,
        timeout: pool.conf.timeout.unwrap_or(DEFAULT_TIMEOUT),
    }
}

/// Connects to a server and sends a probe. Returns the text of the reply, which for [`Probe::Version`] is the version.
async fn query(pool: &ServedPool, index: ServerIndex, probe: Probe) -> Result<String, ServerError> {
    let target = target(pool, index);
    match exchange(target, &pool.conf, probe).await {
        Ok(reply) => Ok(reply),
        Err(error) => Err(target.explain(error).await),
    }
}

async fn exchange(
    target: Target<'_>,
    conf: &PoolConfig,
    probe: Probe,
) -> Result<String, ServerError> {
    let mut session = target.open_and_log_in().await?;
    if conf.has_sentinels() && session.role().await == Role::Other {
        return Err(Failure::NotPrimary.into());
    }
    if conf.protocol == Protocol::Memcache {
        let line = session.query_line("version\r\n").await?;
        return line
            .strip_prefix("VERSION ")
            .map(str::to_owned)
            .ok_or_else(|| ServerError::unusable(format!("unexpected reply: {line}")));
    }
    match probe {
        Probe::Ping => {
            let [reply] = session.query([&["PING"]]).await?;
            let is_locked = matches!(&reply, Reply::Error(text) if text.starts_with("NOAUTH") || text.starts_with("NOPERM"));
            if conf.passthrough && is_locked {
                // The server works, and clients may have credentials that the proxy lacks.
                return Ok(String::new());
            }
            Ok(reply.checked()?.text().to_owned())
        }
        Probe::Version => {
            let [reply] = session.query([&["INFO", "server"]]).await?;
            let info = reply.checked()?;
            Ok(info.info("redis_version").unwrap_or_default().to_owned())
        }
    }
}
