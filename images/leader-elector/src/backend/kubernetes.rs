//! Stores leases in Lease objects of Kubernetes (`coordination.k8s.io/v1`).
//!
//! Other programs can read the holder and the times, as in the Lease objects of client-go. The
//! session, the token, the exact time to live and the metadata are in annotations of the same
//! object, and are written in the same request. Whether a lease has expired is decided only by the
//! time that this sidecar has measured.
//!
//! There is no queue. Waiting candidates watch the object and try to get the lease when it is free,
//! so their order is random.

pub(crate) mod client;

mod account;
mod backoff;
mod change;
mod error;
mod first_access;
mod object;
mod observe;
mod server;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_leases::FencingToken;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

pub use self::account::LateAccount;
pub(crate) use self::account::MissingFile;
use self::change::WaitMode;
use self::error::{Error, no_effect};
pub(crate) use self::first_access::FirstAccess;
use self::object::Object;
use self::observe::{FirstRead, LeaseObjects};
use self::server::Server;
use super::{
    Acquire, AcquireLog, Backend, Claim, ClusterStatus, Consistency, Expiry, Failure, Grant,
    NotReady, Reply, View, check_session,
};
use crate::names::is_dns_name;

/// Maximum number of Lease objects that are watched, each with its own connection.
const WATCHED_MAX: usize = 1000;
/// The wait for the first read of a Lease object outlasts its request by this time, to get the error of that request.
const FIRST_READ_MARGIN: Duration = Duration::from_secs(1);
/// How long the API server may be silent before a request checks that it still responds.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A Lease object is watched for this time after the last request that needed it.
const FOLLOW_TIME: Duration = Duration::from_secs(60);

/// Settings for the Kubernetes API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesConfig {
    /// Kubeconfig file, which replaces the URL and the credentials below.
    pub kubeconfig: Option<PathBuf>,
    /// URL of the API server, without a slash at the end.
    pub url: String,
    /// The namespace of the Lease objects.
    pub namespace: String,
    /// File with the bearer token. The file is read again after the token was replaced.
    pub token_file: Option<PathBuf>,
    /// Certificate of the CA that has signed the API server's certificate. The default is the system's CA bundle.
    pub ca: Option<PathBuf>,
    /// Present if requests must wait for the files of the ServiceAccount.
    pub late_account: Option<LateAccount>,
    /// Lowest token that may be given.
    pub token_floor: FencingToken,
    /// Default time to live of leases, from which the timeouts of requests follow.
    pub ttl: Duration,
}

/// Leases in Kubernetes.
pub struct Kubernetes {
    id: Arc<str>,
    objects: Arc<LeaseObjects>,
    followers: Arc<Followers>,
    /// The task that checks the API server. It shares `followers`, so the watches end after it.
    _health_check: AbortOnDropHandle<()>,
}

/// The tasks that watch a Lease object each.
type Followers = Mutex<BTreeMap<Arc<str>, Follower>>;

/// Watches a Lease object, until this is dropped.
struct Follower {
    first_read: watch::Sender<FirstRead>,
    /// When a request last needed the object.
    last_use: Instant,
    _task: AbortOnDropHandle<()>,
}

// === impl Kubernetes ===

impl Kubernetes {
    /// Makes sure that [`Kubernetes::start`] can use a configuration, without sending anything.
    ///
    /// # Errors
    /// A certificate or the kubeconfig file cannot be read.
    pub fn check(config: &KubernetesConfig) -> anyhow::Result<()> {
        // The client starts a task, which ends with the runtime.
        let runtime = management::blocking::runtime(1)?;
        let _guard = runtime.enter();
        Server::new(config).map(drop)
    }

    /// Starts the backend for the Lease objects of a namespace. This needs a runtime, and ends when the backend is
    /// dropped. The Lease of the election `default` is read to check whether the API server responds.
    ///
    /// # Errors
    /// A certificate cannot be read.
    pub fn start(
        config: &KubernetesConfig,
        id: Arc<str>,
        default: Arc<str>,
    ) -> anyhow::Result<Self> {
        let objects = Arc::new(LeaseObjects::new(config)?);
        let followers = Arc::<Followers>::default();
        let health_check = check(Arc::clone(&objects), default, Arc::clone(&followers));
        let task = objects.tasks.spawn(health_check);
        Ok(Self {
            id,
            objects,
            followers,
            _health_check: AbortOnDropHandle::new(task),
        })
    }

    /// Watches a Lease object from now on, and waits until it was read.
    async fn follow(&self, election: &Arc<str>) -> Result<(), Failure> {
        let mut first_read = {
            let mut followers = self.followers.lock();
            if followers.len() >= WATCHED_MAX && !followers.contains_key(election) {
                let oldest_unwatched = followers
                    .iter()
                    .filter(|(election, _)| !self.objects.views.is_watched(election))
                    .min_by_key(|(_, follower)| follower.last_use)
                    .map(|(election, _)| Arc::clone(election));
                let Some(oldest_unwatched) = oldest_unwatched else {
                    return Err(Failure::Limit(
                        "this sidecar watches too many elections; try again later",
                    ));
                };
                followers.remove(&oldest_unwatched);
            }
            let follower = followers
                .entry(Arc::clone(election))
                .or_insert_with(|| self.start_follower(election));
            follower.last_use = Instant::now();
            follower.first_read.subscribe()
        };
        let time_limit = self.objects.server.default_timeout() + FIRST_READ_MARGIN;
        if let Ok(Ok(result)) = timeout(time_limit, first_read.wait_for(Option::is_some)).await {
            return match &*result {
                Some(Err(reason)) => Err(Failure::NoQuorum(reason.to_string())),
                _ => Ok(()),
            };
        }
        let reason = self.objects.server.health().err().map(|reason| reason.0);
        Err(Failure::NoQuorum(reason.unwrap_or_else(|| {
            "the Lease object was not read in time".to_owned()
        })))
    }

    /// Starts a task that watches a Lease object.
    fn start_follower(&self, election: &Arc<str>) -> Follower {
        let first_read = watch::Sender::new(None);
        let objects = Arc::clone(&self.objects);
        let election = Arc::clone(election);
        let first_read_of_task = first_read.clone();
        let follow = async move { objects.follow(&election, &first_read_of_task).await };
        Follower {
            first_read,
            last_use: Instant::now(),
            _task: AbortOnDropHandle::new(self.objects.tasks.spawn(follow)),
        }
    }
}

/// Checks again and again whether the API server responds, and ends watches that are not needed.
async fn check(objects: Arc<LeaseObjects>, election: Arc<str>, followers: Arc<Followers>) {
    loop {
        let silence = objects.server.silence();
        let has_responded = objects.server.health().is_ok() && silence < CHECK_EVERY;
        let pause = if has_responded {
            CHECK_EVERY - silence
        } else {
            // The health of the server shows whether this read has failed.
            let _ = objects.read(&election).await;
            CHECK_EVERY
        };
        sleep(pause).await;
        followers.lock().retain(|election, follower| {
            follower.last_use.elapsed() < FOLLOW_TIME || objects.views.is_watched(election)
        });
    }
}

impl Backend for Kubernetes {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn acquire(&self, mut acquire: Acquire, wait: Duration) -> Reply<'_, Grant> {
        Box::pin(async move {
            check_name(&acquire.election)?;
            check_session(acquire.session)?;
            acquire.wait = !wait.is_zero();
            let until = Instant::now() + wait;
            let mut wait_mode = WaitMode::Poll;
            if acquire.wait {
                // The watch notifies a waiting candidate when the Lease is free. If the API server cannot be reached,
                // the watch starts later by itself.
                let result = self.follow(&acquire.election).await;
                if !matches!(result, Err(Failure::Limit(_))) {
                    wait_mode = WaitMode::Watch;
                }
            }
            self.objects.acquire(&acquire, until, wait_mode).await
        })
    }

    fn acquire_log(&self) -> Arc<AcquireLog> {
        Arc::clone(&self.objects.acquire_log)
    }

    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant> {
        Box::pin(async move {
            check_name(claim.election)?;
            self.objects.renew(claim).await
        })
    }

    fn resign<'a>(&'a self, claim: Claim<'a>, _: Option<Arc<str>>) -> Reply<'a, ()> {
        Box::pin(async move {
            check_name(claim.election)?;
            self.objects.resign(claim).await
        })
    }

    fn read<'a>(&'a self, election: &'a Arc<str>, consistency: Consistency) -> Reply<'a, View> {
        Box::pin(async move {
            check_name(election)?;
            if consistency == Consistency::Local {
                self.follow(election).await?;
            } else {
                self.objects.read(election).await.map_err(no_effect)?;
                self.objects.expire(election).await.map_err(no_effect)?;
            }
            Ok(self.objects.views.get(election).unwrap_or_default())
        })
    }

    fn expiry<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, Option<Expiry>> {
        Box::pin(async move {
            check_name(election)?;
            let last_seen = self.objects.read(election).await.map_err(no_effect)?;
            let now = raft_leases::Boottime::now();
            let end = last_seen.ends().filter(|end| now < *end);
            let lease = last_seen.lease().zip(end);
            Ok(lease.map(|(lease, end)| Expiry::exact(&lease, end.since(now))))
        })
    }

    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>> {
        Box::pin(async move {
            check_name(election)?;
            self.follow(election).await?;
            Ok(self.objects.views.subscribe(election, 0))
        })
    }

    fn list(&self) -> Reply<'_, Vec<(Arc<str>, View)>> {
        Box::pin(async move {
            let sent_at = raft_leases::Boottime::now();
            let leases = match self.objects.server.list().await {
                Ok(leases) => leases,
                // Without permission to list Leases, the result has those that this sidecar already knows.
                Err(Error::Forbidden(_)) => Vec::new(),
                Err(error) => return Err(no_effect(error)),
            };

            let mut unreadable = BTreeSet::new();
            for lease in leases {
                let name = lease.metadata.name.clone().unwrap_or_default();
                match Object::read(lease) {
                    Ok(object) if object.token().is_some() => {
                        self.objects
                            .store_object(&name.into(), object, Some(sent_at));
                    }
                    // Another program uses this Lease.
                    Ok(_) => {}
                    Err(_) => {
                        unreadable.insert(name);
                    }
                }
            }
            let mut elections = self.objects.views.list();
            elections.retain(|(name, _)| !unreadable.contains(&**name));
            Ok(elections)
        })
    }

    fn known_elections(&self) -> Vec<(Arc<str>, View)> {
        self.objects.views.list()
    }

    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken> {
        Box::pin(async move {
            check_name(election)?;
            let last_seen = self.objects.read(election).await.map_err(no_effect)?;
            Ok(last_seen
                .object
                .and_then(|it| it.token())
                .unwrap_or(FencingToken::UNSET))
        })
    }

    fn ready(&self) -> Result<(), NotReady> {
        self.objects.server.health()
    }

    fn access_obstacle(&self) -> Option<String> {
        self.objects.server.access_obstacle()
    }

    fn rewinds(&self) -> u64 {
        self.objects.views.rewinds()
    }

    fn cluster(&self) -> ClusterStatus {
        ClusterStatus {
            backend: "kubernetes",
            group: self.objects.server.namespace().map(str::to_owned),
            name: self.id.to_string(),
            quorum: self.objects.server.health().is_ok(),
            ..ClusterStatus::default()
        }
    }
}

/// Refuses a name that a Lease object cannot have.
fn check_name(election: &str) -> Result<(), Failure> {
    if is_dns_name(election) {
        return Ok(());
    }
    Err(Failure::Invalid(format!(
        "invalid election name {election:?}: Kubernetes allows lower-case letters, digits, - and . \
         in the name of a Lease"
    )))
}
