//! Stores leases in one of several places: one trait, and a module for each place.
//!
//! A backend grants leases with growing tokens. It does not decide how long this sidecar relies on
//! a lease: [`crate::agent`] does, and counts from [`Grant::since`].

pub mod etcd;
pub mod kubernetes;
pub mod raft;
pub mod single;

mod acquire_log;
mod expiry;
mod views;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;

pub use crate::view::View;
pub use acquire_log::AcquireLog;
pub use expiry::Expiry;
use raft_leases::election::Command;
pub use raft_leases::election::{Acquire, Lease, Session};
use raft_leases::{Boottime, FencingToken};

/// Future of a backend's result.
pub type Reply<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>;

/// A lease that was granted or renewed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub lease: Lease,
    /// A moment before the last successful request for this lease was sent. The lease lasts for at
    /// least its time to live from then on.
    pub since: Boottime,
}

/// A lease, as its holder names it in requests.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub election: &'a Arc<str>,
    pub session: Session,
    pub token: FencingToken,
}

/// How recent the result of a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The state that this sidecar knows, with its age.
    #[default]
    Local,
    /// A state that is not older than the request.
    Linearizable,
}

/// A member of the group, for operators.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct MemberStatus {
    pub name: String,
    /// Random id of the member, as 16 hexadecimal digits.
    pub id: String,
    /// `voter`, `learner` or `witness`.
    pub role: &'static str,
    /// Whether the member is the Raft leader of the group. This is unrelated to the leaders of elections.
    pub leads: bool,
    /// Whether the member has responded recently.
    pub reachable: bool,
    /// Whether the member is connected but does not respond, like a frozen process.
    pub silent: bool,
}

/// State of the group, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ClusterStatus {
    /// `raft`, `etcd`, `kubernetes` or `single`.
    pub backend: &'static str,
    /// Id of the group, if there is one.
    pub group: Option<String>,
    /// Name of the member that reports this status.
    pub name: String,
    /// Whether a majority is reachable.
    pub quorum: bool,
    /// Term of the group.
    pub term: u64,
    /// Index of the last log entry that this member has applied.
    pub applied: u64,
    /// All members. Empty for backends without members.
    pub members: Vec<MemberStatus>,
}

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// Another candidate holds the lease.
    #[error("another candidate leads the election: {}", .leader.holder)]
    Held {
        leader: Lease,
        /// Time until the current lease ends, if it is not renewed.
        retry_after: Duration,
    },
    /// Another session with the same name holds the lease.
    #[error("a candidate with the same name, {}, leads the election in another session; if that lease \
             is yours, renew it, and otherwise queue with wait_ms; only processes that share a sidecar should \
             share a name", .0.holder)]
    DuplicateId(Lease),
    /// The candidacy has ended. The value is the current lease.
    #[error(
        "the lease has ended, so the application must stop leading; to lead again, send acquire \
         without this session"
    )]
    Lost(Option<Lease>),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A limit was reached.
    #[error("{0}")]
    Limit(&'static str),
    /// This backend does not support the request.
    #[error("this request is not possible with --backend {0}")]
    Unsupported(&'static str),
    /// The request had no effect, because there is no majority or the store cannot be reached.
    #[error("the request was not carried out: {0}")]
    NoQuorum(String),
    /// The request had no effect, because the store does not accept the credentials of this sidecar for it.
    #[error("the request was not carried out: {0}")]
    AccessDenied(String),
    /// The request had no effect, because the Kubernetes namespace of the leases does not exist.
    #[error("the request was not carried out: {0}")]
    NoNamespace(String),
    /// The request would do harm in the current state.
    #[error("{0}")]
    Refused(String),
    /// The request may have been carried out.
    #[error("it is unknown whether the request was carried out: {0}")]
    Unknown(String),
}

/// Why a backend cannot acquire or renew leases at present.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotReady(pub String);

// === impl Failure ===

impl Failure {
    /// Whether the cause is the lease of another candidate, for whose end a candidate can wait.
    #[must_use]
    pub fn is_held_by_other(&self) -> bool {
        matches!(self, Self::Held { .. } | Self::DuplicateId(_))
    }

    /// Whether the cause is the place where leases are stored, and not the request or another
    /// candidate.
    #[must_use]
    pub fn is_store_failure(&self) -> bool {
        matches!(
            self,
            Self::NoQuorum(_)
                | Self::AccessDenied(_)
                | Self::NoNamespace(_)
                | Self::Unknown(_)
                | Self::Limit(_)
        )
    }
}

// === impl Claim ===

impl<'a> Claim<'a> {
    /// The claim of the holder of a lease.
    #[must_use]
    pub fn of(election: &'a Arc<str>, lease: &Lease) -> Self {
        Self {
            election,
            session: lease.session,
            token: lease.token,
        }
    }

    /// The claim of a waiting candidate. Token 0 also matches a lease that the session has been granted.
    fn of_session(election: &'a Arc<str>, session: Session) -> Self {
        Self {
            election,
            session,
            token: FencingToken::UNSET,
        }
    }

    /// Whether this claim names the lease. Token 0 stands for any token of the session.
    pub(crate) fn matches(self, lease: &Lease) -> bool {
        self.session == lease.session && [FencingToken::UNSET, lease.token].contains(&self.token)
    }

    /// The command that renews the lease, or the candidate's place in the queue.
    fn renewal(self) -> Command {
        Command::Renew {
            election: Arc::clone(self.election),
            session: self.session,
            token: self.token,
        }
    }

    /// The command that releases the lease, or leaves the queue.
    fn resignation(self, successor: Option<Arc<str>>) -> Command {
        Command::Resign {
            election: Arc::clone(self.election),
            session: self.session,
            token: self.token,
            successor,
        }
    }
}

/// Spawns a task that releases a lease, also from a destructor. Without a runtime the process is exiting, and the lease
/// expires by itself.
pub(crate) fn spawn_release(
    tasks: &TaskTracker,
    release: impl Future<Output = ()> + Send + 'static,
) {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        tasks.spawn_on(release, &runtime);
    }
}

/// Rejects session 0, which stands for a missing session in etcd and Kubernetes.
fn check_session(session: Session) -> Result<(), Failure> {
    if session.0 == 0 {
        let message = "invalid session 0000000000000000: at least one digit must not be 0";
        return Err(Failure::Invalid(message.to_owned()));
    }
    Ok(())
}

/// A place where leases are stored.
///
/// Every backend passes the tests in `tests/it/conformance`.
pub trait Backend: Send + Sync {
    /// `raft`, `etcd`, `kubernetes` or `single`.
    fn name(&self) -> &'static str;

    /// Acquires a lease. If another candidate leads, the request waits in the queue for at most `wait`,
    /// and leaves the queue when the future is dropped. The backend sets `acquire.wait`.
    fn acquire(&self, acquire: Acquire, wait: Duration) -> Reply<'_, Grant>;

    /// The log for failures of [`Backend::acquire`]. A backend that retries while a candidate waits
    /// shares its own log, so that no reason is logged twice.
    fn acquire_log(&self) -> Arc<AcquireLog> {
        Arc::default()
    }

    /// Renews a lease. Fails with [`Failure::Lost`] if the lease is over.
    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant>;

    /// Releases a lease. Fails with [`Failure::Lost`] if the session does not hold it.
    fn resign<'a>(&'a self, claim: Claim<'a>, successor: Option<Arc<str>>) -> Reply<'a, ()>;

    /// Whether a candidate of this name is in the queue of an election. The result is not older than the request. Fails
    /// with [`Failure::Unsupported`] if the backend has no queue.
    fn is_waiting<'a>(&'a self, election: &'a Arc<str>, holder: &'a Arc<str>) -> Reply<'a, bool> {
        let _ = (election, holder);
        Box::pin(async { Err(Failure::Unsupported(self.name())) })
    }

    /// Reads an election.
    fn read<'a>(&'a self, election: &'a Arc<str>, consistency: Consistency) -> Reply<'a, View>;

    /// When the lease that keeps candidates waiting expires, if there is one. The result is not older than the request.
    fn expiry<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, Option<Expiry>> {
        Box::pin(async move {
            let view = self.read(election, Consistency::Linearizable).await?;
            Ok(view.lease.as_ref().map(Expiry::within_ttl))
        })
    }

    /// Follows an election. The receiver always has the latest view and may skip earlier ones. Watching
    /// an election again costs little.
    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>>;

    /// Reads all elections that this sidecar knows.
    fn list(&self) -> Reply<'_, Vec<(Arc<str>, View)>> {
        Box::pin(async { Ok(self.known_elections()) })
    }

    /// The elections as this sidecar has last seen them, without a request to the store.
    fn known_elections(&self) -> Vec<(Arc<str>, View)>;

    /// The highest token of an election so far.
    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken>;

    /// Whether leases can be acquired and renewed.
    ///
    /// # Errors
    /// The reason why not.
    fn ready(&self) -> Result<(), NotReady>;

    /// Why a new pod must stay unready, because it has not proved that it may use the store.
    fn access_obstacle(&self) -> Option<String> {
        None
    }

    /// How often the store went back to an older state, for example because a backup was restored.
    fn rewinds(&self) -> u64 {
        0
    }

    /// State of the group.
    fn cluster(&self) -> ClusterStatus;

    /// Removes a member from the group permanently.
    fn remove_member<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        let _ = name;
        Box::pin(async { Err(Failure::Unsupported(self.name())) })
    }

    /// Continues with this member alone after a permanent loss of quorum.
    fn recover(&self) -> Reply<'_, ()> {
        Box::pin(async { Err(Failure::Unsupported(self.name())) })
    }
}
