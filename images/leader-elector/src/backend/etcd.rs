//! Stores leases in etcd 3.4 or later, through its HTTP gateway.
//!
//! The session of a candidate determines the id of its lease in etcd; see `lease_id`. Waiting
//! candidates have keys in a queue, which etcd deletes when their etcd leases end. A resignation
//! grants the lease to the next candidate in the same transaction; see `table`.
//!
//! etcd measures leases with its own clock, in whole seconds, and starts them anew when its leader
//! changes. So a lease may end late there, but never early.

mod cache;
mod candidacy;
mod client;
mod expiry;
mod follow;
mod gateway;
mod lease_id;
mod lines;
mod message;
mod orphans;
mod table;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_leases::FencingToken;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::client::EtcdClient;
use self::gateway::{Error, Gateway};
use self::table::Keys;
use super::{
    Acquire, AcquireLog, Backend, Claim, ClusterStatus, Consistency, Expiry, Failure, Grant,
    NotReady, Reply, View, check_session,
};
use crate::names::is_name;

/// How often a change is repeated if other candidates have changed the election first.
const ATTEMPTS_MAX: usize = 16;
/// Longest wait until all elections were read for the first time.
const SYNC_TIMEOUT: Duration = Duration::from_secs(4);

/// Settings for etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdConfig {
    /// Client URLs without a slash at the end. There is at least one.
    pub endpoints: Vec<String>,
    /// Prefix of all keys. Ends with a slash.
    pub prefix: String,
    /// Certificate of the CA that has signed etcd's certificates. The default is the system's CA bundle.
    pub ca: Option<PathBuf>,
    /// Client certificate and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// User name, and the file with the password.
    pub login: Option<(String, PathBuf)>,
    /// Lowest token that may be given.
    pub token_floor: FencingToken,
}

/// Leases in etcd.
#[derive(Debug)]
pub struct Etcd {
    id: Arc<str>,
    client: Arc<EtcdClient>,
    /// The task that keeps the cache up to date.
    _follower: AbortOnDropHandle<()>,
}

// === impl Etcd ===

impl Etcd {
    /// Makes sure that [`Etcd::start`] can use a configuration, without sending anything.
    ///
    /// # Errors
    /// A certificate cannot be read.
    pub fn check(config: &EtcdConfig) -> anyhow::Result<()> {
        Gateway::new(config).map(drop)
    }

    /// Starts to follow the elections. This needs a runtime, and ends when the backend is dropped.
    ///
    /// # Errors
    /// A certificate cannot be read.
    pub fn start(config: &EtcdConfig, id: Arc<str>) -> anyhow::Result<Self> {
        let gateway = Gateway::new(config)?;
        let keys = Keys {
            prefix: config.prefix.clone(),
            token_floor: config.token_floor,
        };
        let client = Arc::new(EtcdClient::new(gateway, keys));
        let follower = Arc::clone(&client);
        let task = client.tasks.spawn(async move {
            tokio::join!(
                follower.follow(),
                follower.check(),
                follower.follow_expiries(),
                follower.delete_orphans()
            );
        });
        Ok(Self {
            id,
            client,
            _follower: AbortOnDropHandle::new(task),
        })
    }

    async fn resign(&self, claim: Claim<'_>, successor: Option<&str>) -> Result<(), Failure> {
        let Claim {
            election,
            session,
            token,
        } = claim;
        let client = &self.client;
        let mut may_be_done = false;
        for _ in 0..ATTEMPTS_MAX {
            let state = client.state(election).await;
            let state = state.map_err(|error| read_failure(may_be_done, error))?;
            let own_record = state.leader.as_ref().filter(|leader| {
                let has_token = token == FencingToken::UNSET || leader.token == token;
                leader.session == session && has_token
            });
            let Some(leader) = own_record else {
                let is_waiting = state.queue.iter().any(|record| record.session == session);
                if is_waiting || may_be_done {
                    client
                        .leave(election, session)
                        .await
                        .map_err(change_failure)?;
                    return Ok(());
                }
                client.release_removed_lease(claim, &state).await;
                return Err(Failure::Lost(
                    state.leader.map(|leader| client.keys.lease(&leader)),
                ));
            };

            let next = state.next(session, successor);
            match client
                .hand_over(election, Some(leader), next, state.tokens)
                .await
            {
                Ok(true) => {
                    client.revoke_later(None, session);
                    return Ok(());
                }
                Ok(false) => {}
                Err(Error::Unknown(_)) => may_be_done = true,
                Err(error) => return Err(no_effect(error)),
            }
        }
        Err(contended())
    }

    /// Waits until the cache can be read, and makes sure that this version understands the keys of the election.
    async fn wait_until_readable(&self, election: &str) -> Result<(), Failure> {
        self.wait_until_synced().await?;
        self.client.cache.check_format(election).map_err(no_effect)
    }

    /// Waits until all elections were read for the first time.
    async fn wait_until_synced(&self) -> Result<(), Failure> {
        let mut receiver = self.client.is_synced.subscribe();
        match timeout(SYNC_TIMEOUT, receiver.wait_for(|is_synced| *is_synced)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Failure::NoQuorum(
                self.client.health().err().map_or_default(|reason| reason.0),
            )),
        }
    }
}

impl Backend for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn acquire(&self, mut acquire: Acquire, wait: Duration) -> Reply<'_, Grant> {
        Box::pin(async move {
            check_name(&acquire.election)?;
            check_session(acquire.session)?;
            acquire.wait = !wait.is_zero();
            let until = Instant::now() + wait;
            self.client.acquire(&acquire, until).await
        })
    }

    fn acquire_log(&self) -> Arc<AcquireLog> {
        Arc::clone(&self.client.acquire_log)
    }

    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant> {
        Box::pin(async move {
            check_name(claim.election)?;
            self.client.confirm(claim).await
        })
    }

    fn resign<'a>(&'a self, claim: Claim<'a>, successor: Option<Arc<str>>) -> Reply<'a, ()> {
        Box::pin(async move {
            check_name(claim.election)?;
            self.resign(claim, successor.as_deref()).await
        })
    }

    fn is_waiting<'a>(&'a self, election: &'a Arc<str>, holder: &'a Arc<str>) -> Reply<'a, bool> {
        Box::pin(async move {
            check_name(election)?;
            let state = self.client.state(election).await.map_err(no_effect)?;
            for record in &state.queue {
                let has_name = *record.value.holder == **holder;
                if has_name && !self.client.is_orphan(record).await.map_err(no_effect)? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    fn read<'a>(&'a self, election: &'a Arc<str>, consistency: Consistency) -> Reply<'a, View> {
        Box::pin(async move {
            check_name(election)?;
            if consistency == Consistency::Linearizable {
                self.client.leader(election).await.map_err(no_effect)?;
            } else {
                self.wait_until_readable(election).await?;
            }
            Ok(self
                .client
                .cache
                .views
                .get(election)
                .unwrap_or_else(|| View {
                    version: self.client.cache.revision(),
                    ..View::default()
                }))
        })
    }

    fn expiry<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, Option<Expiry>> {
        Box::pin(async move {
            check_name(election)?;
            let Some(leader) = self.client.leader(election).await.map_err(no_effect)? else {
                return Ok(None);
            };
            let response = self.client.time_to_live(leader.lease_id).await;
            let seconds = response.map_err(no_effect)?.ttl;
            // etcd rounds down, so 0 may also be a lease that has expired.
            Ok((seconds > 0).then(|| Expiry {
                token: self.client.keys.lease(&leader).token,
                remaining_min: Duration::from_secs(seconds),
                remaining_max: Duration::from_secs(seconds + 1),
            }))
        })
    }

    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>> {
        Box::pin(async move {
            check_name(election)?;
            self.wait_until_readable(election).await?;
            let cache = &self.client.cache;
            Ok(cache.views.subscribe(election, cache.revision()))
        })
    }

    fn list(&self) -> Reply<'_, Vec<(Arc<str>, View)>> {
        Box::pin(async move {
            self.wait_until_synced().await?;
            let mut elections = self.client.cache.views.list();
            elections.retain(|(name, _)| self.client.cache.check_format(name).is_ok());
            Ok(elections)
        })
    }

    fn known_elections(&self) -> Vec<(Arc<str>, View)> {
        self.client.cache.views.list()
    }

    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken> {
        Box::pin(async move {
            check_name(election)?;
            let state = self.client.state(election).await.map_err(no_effect)?;
            Ok(state.tokens.highest())
        })
    }

    fn ready(&self) -> Result<(), NotReady> {
        self.client.health()
    }

    fn rewinds(&self) -> u64 {
        self.client.cache.views.rewinds()
    }

    fn cluster(&self) -> ClusterStatus {
        ClusterStatus {
            backend: "etcd",
            name: self.id.to_string(),
            quorum: self.client.health().is_ok(),
            applied: self.client.cache.revision(),
            ..ClusterStatus::default()
        }
    }
}

/// Refuses a name that cannot be part of a key.
fn check_name(election: &str) -> Result<(), Failure> {
    if is_name(election) {
        return Ok(());
    }
    Err(Failure::Invalid(format!(
        "invalid election name {election:?}: use 1 to 253 letters, digits and any of - _ . : @"
    )))
}

/// The failure of a read between the attempts of a change. `may_be_done` says whether an earlier attempt may
/// have been carried out.
fn read_failure(may_be_done: bool, error: Error) -> Failure {
    if may_be_done {
        Failure::Unknown(error.to_string())
    } else {
        no_effect(error)
    }
}

/// The failure of a read, or of a change that was certainly not carried out.
fn no_effect(error: Error) -> Failure {
    match error {
        Error::Unauthenticated(_) => Failure::AccessDenied(error.to_string()),
        error => Failure::NoQuorum(error.to_string()),
    }
}

/// The failure of a change, which may have been carried out.
fn change_failure(error: Error) -> Failure {
    match error {
        Error::Unknown(text) => Failure::Unknown(text),
        error => no_effect(error),
    }
}

fn contended() -> Failure {
    Failure::Unknown(
        "too many conflicts with concurrent changes of the election; retry the request".to_owned(),
    )
}
