//! Connects the core with the tasks that look after a server: the look-up of its host name, its health checks, and
//! the discovery of its pool.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use cache_protocol::Protocol;
use cache_protocol::failure::is_read_only;
use management::LoggedReasons;
use management::outcomes::{Outcomes, Problem, Setback};
use parking_lot::Mutex;
use resolver::Name;
use routing::config::PoolConfig;
use routing::ejection::{Server, ServerHooks};
use routing::{Failure, ServerIndex};
use timestamps::WallUs;
use tokio::sync::Notify;
use tracing::{info, warn};

use crate::access::{Access, ServerError};
use crate::source::{PoolSource, name_of};

const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);
const ADDRESS_WAIT_MAX: Duration = Duration::from_secs(2);
const READ_LOG: &str = "read the server's log";

/// The state of a server that the workers share with [`crate::addresses`], [`crate::health_check`] and
/// [`crate::discovery`].
#[derive(Debug)]
pub(crate) struct ServerLink {
    /// Name of the server in the log.
    label: String,
    pub is_replica: bool,
    /// The pool of the server. A reload replaces it.
    source: Mutex<PoolSource>,
    /// `None` for a Unix socket, and for a primary that is not known yet.
    pub name: Option<Arc<Name>>,
    /// Notified when the server begins to fail, and when it is ejected.
    pub check_wanted: Notify,
    /// For a primary with replicas: the last known `master_replid`.
    pub replication_id: Mutex<Option<String>>,
    /// Unix time at which the server was last ejected, in µs. 0 if never.
    ejected_at_us: AtomicU64,
    /// The refusals that were logged since a login has worked.
    logged_refusals: Mutex<LoggedReasons>,
    /// Why the server fails. `None` while it works.
    failing: Mutex<Option<Failing>>,
    /// Whether Sentinel or the cluster has stopped naming this server as a primary.
    is_replaced: AtomicBool,
    /// Failed connections, timeouts and error replies, beside the good replies.
    requests: Outcomes,
    error_replies: AtomicU64,
}

#[derive(Debug)]
struct Failing {
    /// The error of the last health check or new connection, or else of the first failed request.
    error: ServerError,
    /// The failures of TLS that were logged.
    tls_failures: Vec<Failure>,
    /// Whether a health check or a new connection has failed too.
    is_confirmed: bool,
}

impl ServerLink {
    pub(crate) fn new(conf: &PoolConfig, index: ServerIndex, source: &PoolSource) -> ServerLink {
        let server = &conf.servers[index];
        ServerLink {
            is_replica: conf.is_replica(index),
            label: server.label.clone(),
            source: Mutex::new(source.clone()),
            name: name_of(&server.address),
            check_wanted: Notify::new(),
            replication_id: Mutex::default(),
            ejected_at_us: AtomicU64::new(0),
            logged_refusals: Mutex::default(),
            failing: Mutex::default(),
            is_replaced: AtomicBool::new(false),
            requests: Outcomes::default(),
            error_replies: AtomicU64::new(0),
        }
    }

    /// The link of a server that a core has.
    pub(crate) fn of(server: &Server) -> &ServerLink {
        let hooks: &dyn Any = &*server.hooks;
        hooks
            .downcast_ref()
            .expect("each server gets a link as its hooks")
    }

    pub(crate) fn set_source(&self, source: &PoolSource) {
        *self.source.lock() = source.clone();
    }

    pub(crate) fn protocol(&self) -> Protocol {
        self.source.lock().configured.protocol
    }

    /// TLS and the password for a new connection.
    pub(crate) fn access(&self) -> Arc<Access> {
        Arc::clone(&self.source.lock().access)
    }

    /// Why the last round of discovery failed.
    pub(crate) fn discovery_error(&self) -> Option<ServerError> {
        self.source.lock().discovery_error()
    }

    /// The address that a new connection tries first.
    pub(crate) fn resolved(&self) -> Option<SocketAddr> {
        self.name.as_ref()?.addresses().first().copied()
    }

    /// How long a new connection waits for one lookup. If DNS is down, three of them still leave time for the request.
    pub(crate) fn lookup_wait_max(&self) -> Duration {
        let timeout = self.source.lock().configured.timeout;
        timeout.map_or(LOOKUP_WAIT_MAX, |timeout| LOOKUP_WAIT_MAX.min(timeout / 4))
    }

    /// How long a new connection waits for one address before it tries the next one.
    pub(crate) fn address_wait_max(&self) -> Duration {
        let timeout = self.source.lock().configured.timeout;
        timeout.map_or(ADDRESS_WAIT_MAX, |timeout| {
            ADDRESS_WAIT_MAX.min(timeout / 5 * 2)
        })
    }

    /// Unix time at which the server was last ejected. [`WallUs::ZERO`] if never.
    pub(crate) fn ejected_at(&self) -> WallUs {
        WallUs::new(self.ejected_at_us.load(Relaxed))
    }

    /// Notes that the server has stopped being a primary, so that no further connection to it is completed.
    pub(crate) fn set_replaced(&self) {
        self.is_replaced.store(true, Relaxed);
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Relaxed)
    }

    /// Why the server fails. `None` if it has replied since its last failure.
    pub(crate) fn failure_reason(&self) -> Option<String> {
        Some(describe(&self.failing.lock().as_ref()?.error))
    }

    /// Judges the share of failed requests. The server has sent `replies` replies in all.
    pub(crate) fn assess_requests(&self, replies: u64) -> Option<Problem> {
        self.requests
            .set_succeeded(replies.saturating_sub(self.error_replies.load(Relaxed)));
        self.requests.assess()
    }

    /// Whether a health check or a new connection has failed, and not only a request.
    pub(crate) fn is_confirmed_failing(&self) -> bool {
        self.failing
            .lock()
            .as_ref()
            .is_some_and(|it| it.is_confirmed)
    }

    /// Whether the last attempt has ended before the server could accept or refuse a login.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.failing.lock().as_ref().is_some_and(|it| {
            matches!(
                it.error.failure,
                Failure::Refused | Failure::HostDown | Failure::Unreachable | Failure::TimedOut
            )
        })
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.failing.lock().is_some()
    }

    /// Whether a health check has found that the server closes connections because they lack TLS.
    pub(crate) fn expects_tls(&self) -> bool {
        let failing = self.failing.lock();
        failing
            .as_ref()
            .is_some_and(|it| it.tls_failures.contains(&Failure::TlsExpected))
    }

    /// Notes why the server fails. The first reason is logged, and each reason that is about TLS, which is more
    /// informative than a closed connection. The status shows the latest reason.
    pub(crate) fn note_error(&self, error: &ServerError) {
        let is_tls = is_about_tls(error.failure);
        self.note_failure(error, is_tls.then_some(error.failure));
        if let Some(failing) = &mut *self.failing.lock() {
            failing.is_confirmed = true;
            let is_explained = error.is_closed_connection() && is_about_tls(failing.error.failure);
            if !is_explained {
                failing.error = error.clone();
            }
        }
    }

    fn note_failed_request(&self, error: &ServerError) {
        let remedy = if error.failure == Failure::TimedOut {
            "look for slow commands on the server, or raise the pool's `timeout`"
        } else {
            READ_LOG
        };
        self.requests
            .record(Setback::Failed, "failed", &describe(error), remedy);
        self.note_failure(error, None);
        self.request_discovery();
    }

    fn note_failure(&self, error: &ServerError, tls_failure: Option<Failure>) {
        let mut failing = self.failing.lock();
        let is_known = failing.as_ref().is_some_and(|failing| {
            tls_failure.is_none_or(|failure| {
                failing.tls_failures.contains(&failure) || failing.error == failure.into()
            })
        });
        if is_known || self.is_replaced() {
            return;
        }

        let reason = describe(error);
        let pool = self.source.lock().configured.name.clone();
        if self.is_replica {
            warn!(server = %self.label, pool, reason, "replica is failing; its reads go to other servers until it recovers");
        } else {
            warn!(server = %self.label, pool, reason, "server is failing; its requests get errors until it recovers");
        }
        let mut tls_failures = failing.take().map_or_default(|it| it.tls_failures);
        tls_failures.extend(tls_failure);
        *failing = Some(Failing {
            error: error.clone(),
            tls_failures,
            is_confirmed: false,
        });
        self.check_wanted.notify_one();
    }

    /// Notes that the server works. Logs that if it has failed before.
    pub(crate) fn note_recovery(&self) {
        if self.failing.lock().take().is_some() {
            let pool = self.source.lock().configured.name.clone();
            info!(server = %self.label, pool, "server recovered");
        }
    }
}

impl ServerHooks for ServerLink {
    fn connection_lost(&self) {
        let Some(name) = &self.name else { return };
        for address in name.addresses() {
            name.lose(address);
        }
    }

    fn request_discovery(&self) {
        if let Some(discovery) = self.source.lock().discovery_of(&self.label) {
            discovery.expect_change();
        }
    }

    fn failed(&self, failure: Failure) {
        self.note_failed_request(&failure.into());
    }

    fn rejected(&self, reply: &[u8]) {
        let detail = reply[1..].trim_ascii_end().escape_ascii().to_string();
        self.note_failed_request(&ServerError::new(Failure::Rejected, detail));
    }

    fn could_not_serve(&self, reply: &[u8]) {
        let remedy = if reply.starts_with(b"-OOM") {
            "raise the server's `maxmemory`, set a `maxmemory-policy`, or delete keys"
        } else if is_read_only(reply) {
            "the server is a replica: give the pool its primary's address, or promote it with `REPLICAOF NO ONE` and \
             remove `replicaof` from its settings"
        } else {
            READ_LOG
        };
        self.error_replies.fetch_add(1, Relaxed);
        self.requests.record(
            Setback::Failed,
            "replied with an error",
            &String::from_utf8_lossy(reply.trim_prefix(b"-").trim_ascii_end()),
            remedy,
        );
    }

    fn ejected(&self) {
        let unix_time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.ejected_at_us
            .store(unix_time.as_micros() as u64, Relaxed);
        self.check_wanted.notify_one();
    }

    fn login_refused(&self, reply: &str) -> bool {
        self.logged_refusals.lock().is_new(reply)
    }

    fn login_accepted(&self) {
        self.logged_refusals.lock().clear();
    }
}

/// The reason for a failure, as the log and the status show it.
fn describe(error: &ServerError) -> String {
    if *error == Failure::Closed.into() {
        // Clients get the word that nutcracker has for this, which is `unknown`.
        return "the server closed the connection".to_owned();
    }
    error.to_string()
}

/// Whether a failure comes from TLS, or from the lack of it.
pub(crate) fn is_about_tls(failure: Failure) -> bool {
    matches!(
        failure,
        Failure::Tls
            | Failure::TlsUntrusted
            | Failure::TlsWrongName
            | Failure::TlsExpired
            | Failure::TlsClientCertificate
            | Failure::TlsMissing
            | Failure::TlsExpected
    )
}
