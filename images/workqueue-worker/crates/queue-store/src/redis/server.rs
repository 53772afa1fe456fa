//! Finds the Redis server that has the queue, and repeats calls that another server or a later attempt can serve.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use redis::{ErrorKind, FromRedisValue, RedisError, RedisResult, ServerErrorKind, cmd};
use settings::{ConfigError, read_text};

use super::certificates::{Connector, TlsSettings, explain};
use super::connection::{Connection, RESPONSE_TIMEOUT};
use super::error_reply::ErrorReply;
use super::requirements::{Info, UnsuitableServer};
use super::url::Kind;
use super::{Durability, RedisConfig, TemporaryError, keys, store_flag_error};

/// Pause before a call is repeated.
const PAUSE: Duration = Duration::from_millis(50);
/// Interval at which Sentinel is queried to confirm the primary.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
/// Pause after Sentinel has not responded. Each such query may block the queue for seconds.
const CONFIRM_AFTER_ERROR: Duration = Duration::from_secs(5);
/// Time between two checks of the server's settings, which `CONFIG SET` can change at any time.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often a call follows a referral to another node without a pause.
const REFERRALS_MAX: u32 = 3;
/// Maximum size of a file with a password.
const PASSWORD_BYTES_MAX: u64 = 64 * 1024;

/// The server that has the queue, and the connection to it.
pub(super) struct Server {
    config: RedisConfig,
    /// `None` without TLS.
    connector: Option<Connector>,
    /// A key of the queue. In a cluster, a command with it leads to the node that has the queue.
    key: String,
    connection: Option<Connection>,
    /// When the settings of the server were last found fit on this connection.
    checked: Option<Instant>,
    /// The node to which the cluster has referred.
    node: Option<(String, u16)>,
    /// Whether this node accepts only the next call, because it is just taking over the queue's part of the keys.
    needs_asking: bool,
    /// Position of the host in the URL that is tried first.
    next_host: usize,
    /// When a call has last failed, or has led to another server.
    last_interruption: Option<Instant>,
    /// The primary server that Sentinel has named last.
    primary: Option<(String, u16)>,
    /// When Sentinel is next queried to confirm the primary.
    confirm_at: Instant,
    /// Set by another thread when the process exits. Calls are not repeated then.
    pub(super) is_ending: Arc<AtomicBool>,
}

// === impl Server ===

impl Server {
    /// # Errors
    /// The flags for TLS or their files cannot be used.
    pub(super) fn new(config: &RedisConfig) -> Result<Self, ConfigError> {
        if !config.url.has_tls && config.tls != TlsSettings::default() {
            let message = "the flags for certificates of Redis need TLS; begin the URL with rediss";
            return Err(store_flag_error(message));
        }
        let connector = config.url.has_tls.then(|| Connector::new(&config.tls));
        Ok(Self {
            connector: connector.transpose()?,
            config: config.clone(),
            key: keys::description(&config.prefix),
            connection: None,
            checked: None,
            node: None,
            needs_asking: false,
            next_host: 0,
            last_interruption: None,
            primary: None,
            confirm_at: Instant::now(),
            is_ending: Arc::default(),
        })
    }

    /// When a call has last failed, or has led to another server.
    pub(super) fn last_interruption(&self) -> Option<Instant> {
        self.last_interruption
    }

    pub(super) fn forget_interruption(&mut self) {
        self.last_interruption = None;
    }

    /// Makes a call, and repeats it for at most this time. The call must have the same effect if it is made twice.
    ///
    /// # Errors
    /// The server refuses the call, no server has responded, or the server could lose the queue ([`UnsuitableServer`]).
    pub(super) fn call<T: FromRedisValue>(
        &mut self,
        within: Duration,
        call: impl Fn(&mut Connection) -> RedisResult<T>,
    ) -> Result<T> {
        let until = Instant::now() + within;
        if self.needs_asking {
            self.disconnect();
        }
        self.confirm_primary();
        let mut referrals = 0;
        loop {
            let response = match self.objection() {
                Ok(None) => self.connection_for_key().and_then(&call),
                Ok(Some(objection)) => {
                    self.last_interruption = Some(Instant::now());
                    self.disconnect();
                    let message = format!("the Redis server {} {objection}", self.config.url);
                    return Err(UnsuitableServer(message).into());
                }
                Err(error) => Err(error),
            };
            let error = match response {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            self.last_interruption = Some(Instant::now());
            let can_repeat = self.redirect(&error);
            if !can_repeat {
                let error = explain(&error);
                let url = &self.config.url;
                bail!("the Redis server {url} returned an error: {error}");
            }
            if self.node.is_some() && referrals < REFERRALS_MAX {
                referrals += 1;
                continue;
            }
            if Instant::now() >= until || self.is_ending.load(Ordering::Relaxed) {
                let reason = if error.is_timeout() {
                    "it does not respond in time".to_owned()
                } else {
                    explain(&error)
                };
                let url = &self.config.url;
                let message = format!("the Redis server {url} cannot be used: {reason}");
                return Err(TemporaryError(message).into());
            }
            #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
            thread::sleep(PAUSE);
        }
    }

    /// Why the server cannot keep the queue. A replica or a restarted server has settings of its own, so each new
    /// connection is checked.
    fn objection(&mut self) -> RedisResult<Option<String>> {
        if self.checked.is_some_and(|at| at.elapsed() < CHECK_EVERY) {
            return Ok(None);
        }
        let info = Info(cmd("INFO").query(self.connection()?)?);
        let Some(objection) = info.objection(self.config.durability) else {
            self.checked = Some(Instant::now());
            return Ok(None);
        };

        // The settings of a node that only refers to another one do not matter.
        let mut command = cmd("EXISTS");
        command.arg(&self.key);
        command.exec(self.connection_for_key()?)?;
        Ok(Some(objection))
    }

    /// Decides after an error which server gets the next call. Returns false if no server would accept it.
    fn redirect(&mut self, error: &RedisError) -> bool {
        use ServerErrorKind::{
            Ask, BusyLoading, ClusterDown, MasterDown, Moved, ReadOnly, TryAgain,
        };
        let (current_host, _) = self.node.as_ref().unwrap_or(self.host());
        let node = referred_node(error, current_host);
        self.disconnect();
        match error.kind() {
            ErrorKind::Server(Moved | Ask) => {
                self.node = node;
                self.needs_asking = error.kind() == ErrorKind::Server(Ask);
                true
            }
            ErrorKind::Server(BusyLoading | ClusterDown | MasterDown | ReadOnly | TryAgain)
            | ErrorKind::Io
            | ErrorKind::MasterNameNotFoundBySentinel => {
                // This node or Sentinel may be cut off from the others, and have an outdated view.
                self.next_host += 1;
                true
            }
            _ => {
                let reply = ErrorReply::of(error);
                // While a password is changed, another node or Sentinel may accept the one that this process has.
                self.next_host += usize::from(reply == ErrorReply::WrongPassword);
                reply == ErrorReply::Temporary
            }
        }
    }

    /// Leaves a server that Sentinel does not name any more. After a planned failover, the old primary accepts changes
    /// for several seconds, and then drops them.
    fn confirm_primary(&mut self) {
        let Kind::Sentinel { group } = &self.config.url.kind else {
            return;
        };
        if self.connection.is_none() || Instant::now() < self.confirm_at {
            return;
        }
        let primary = self.query_primary(&group.clone()).inspect_err(|error| {
            // A Sentinel that is down needs no warning, because the next one takes its place.
            if !error.is_io_error() {
                tracing::warn!(%error, "Sentinel refuses to name the primary, so a planned failover may go unnoticed; check its password and ACL");
            }
        });
        let Ok(primary) = primary else {
            self.next_host += 1;
            self.confirm_at = Instant::now() + CONFIRM_AFTER_ERROR;
            return;
        };
        self.confirm_at = Instant::now() + CONFIRM_EVERY;
        if self.primary.as_ref() != Some(&primary) {
            self.last_interruption = Some(Instant::now());
            self.disconnect();
        }
    }

    /// The host of the URL that is contacted for the queue.
    fn host(&self) -> &(String, u16) {
        &self.config.url.hosts[self.next_host % self.config.url.hosts.len()]
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.checked = None;
        self.node = None;
        self.needs_asking = false;
    }

    /// The open connection, or a new one.
    fn connection(&mut self) -> RedisResult<&mut Connection> {
        if self.connection.is_none() {
            self.connection = Some(self.connect()?);
        }
        Ok(self.connection.as_mut().expect("it was just opened"))
    }

    /// The connection, prepared for one command with a key of the queue.
    fn connection_for_key(&mut self) -> RedisResult<&mut Connection> {
        let needs_asking = self.needs_asking;
        let connection = self.connection()?;
        if needs_asking {
            cmd("ASKING").exec(connection)?;
        }
        Ok(connection)
    }

    fn connect(&mut self) -> RedisResult<Connection> {
        let address = match (self.node.clone(), self.config.url.kind.clone()) {
            (Some(node), _) => node,
            (None, Kind::Single | Kind::Cluster) => self.host().clone(),
            (None, Kind::Sentinel { group }) => {
                let primary = self.query_primary(&group)?;
                self.primary = Some(primary.clone());
                primary
            }
        };
        let mut connection = self.connect_to(&address)?;
        if let Some(password) = self.password()? {
            let mut login = cmd("AUTH");
            login.arg(&self.config.url.user).arg(password);
            login.exec(&mut connection)?;
        }
        if self.config.url.database != 0 {
            cmd("SELECT")
                .arg(self.config.url.database)
                .exec(&mut connection)?;
        }
        Ok(connection)
    }

    /// Queries Sentinel for the address of the primary server.
    fn query_primary(&mut self, group: &str) -> RedisResult<(String, u16)> {
        let mut command = cmd("SENTINEL");
        command.arg("get-master-addr-by-name").arg(group);
        let mut sentinel = self.connect_to(&self.host().clone())?;
        // A Sentinel without a password refuses a login.
        let primary: Option<(String, u16)> = match command.query(&mut sentinel) {
            Err(error) if ErrorReply::of(&error) == ErrorReply::NeedsAuthentication => {
                self.log_in_to_sentinel(&mut sentinel)?;
                command.query(&mut sentinel)?
            }
            response => response?,
        };
        primary.ok_or_else(|| {
            let kind = ErrorKind::MasterNameNotFoundBySentinel;
            (kind, "Sentinel does not know this group", group.to_owned()).into()
        })
    }

    /// Logs in with the user and the password for Sentinel, or else with those of the servers.
    fn log_in_to_sentinel(&mut self, sentinel: &mut Connection) -> RedisResult<()> {
        let own_user = self.config.sentinel_user.as_ref();
        let mut login = cmd("AUTH");
        match &self.config.sentinel_password_file {
            Some(path) => login.arg(own_user).arg(read_password(path)?),
            None => login
                .arg(own_user.or(self.config.url.user.as_ref()))
                .arg(self.password()?.unwrap_or_default()),
        };
        match login.exec(sentinel) {
            Err(error) if ErrorReply::of(&error) == ErrorReply::WrongPassword => {
                // While the password is changed, another Sentinel may accept it.
                self.next_host += 1;
                let reason = "Sentinel authentication failed; check --redis-sentinel-password-file and \
                              --redis-sentinel-user";
                Err((ErrorKind::AuthenticationFailed, reason).into())
            }
            result => result,
        }
    }

    fn connect_to(&mut self, address: &(String, u16)) -> RedisResult<Connection> {
        Ok(match &mut self.connector {
            Some(connector) => connector.connect(address, &self.config.url.hosts)?,
            None => Connection::plain(address)?,
        })
    }

    /// The current password. Its file may have changed since the last connection.
    fn password(&self) -> RedisResult<Option<String>> {
        match &self.config.password_file {
            Some(path) => read_password(path).map(Some),
            None => Ok(self.config.url.password.clone()),
        }
    }

    /// Waits until the last call is stored as `--redis-durability` requires.
    ///
    /// # Errors
    /// The call was not stored before the deadline.
    pub(super) fn wait_until_stored(&mut self, deadline: Instant) -> Result<()> {
        loop {
            let reason = match self.missing_copies() {
                Ok(None) => return Ok(()),
                Ok(Some(_)) if Instant::now() < deadline => continue,
                Ok(Some(reason)) => reason,
                Err(error) => {
                    self.disconnect();
                    error.to_string()
                }
            };
            let message = format!(
                "the Redis server {} has not stored the last change as --redis-durability demands: {reason}",
                self.config.url
            );
            return Err(TemporaryError(message).into());
        }
    }

    /// Waits a moment for the copies of the last call. Returns a description of those that are still missing.
    fn missing_copies(&mut self) -> RedisResult<Option<String>> {
        // The server knows the last call only on the same connection.
        let Some(connection) = &mut self.connection else {
            return Err((ErrorKind::Io, "the connection was closed").into());
        };
        let limit_ms = (RESPONSE_TIMEOUT / 4).as_millis() as u64;
        match self.config.durability {
            Durability::Async => Ok(None),
            Durability::Replicas(expected) => {
                let replicas: u32 = cmd("WAIT").arg(expected).arg(limit_ms).query(connection)?;
                Ok((replicas < expected)
                    .then(|| format!("{replicas} replicas have it, and {expected} must have it")))
            }
            Durability::AppendOnlyFile => {
                let mut command = cmd("WAITAOF");
                let (local, _): (u32, u32) =
                    command.arg(1).arg(0).arg(limit_ms).query(connection)?;
                Ok((local == 0).then(|| "it is not on the disk".to_owned()))
            }
        }
    }
}

fn read_password(path: &Path) -> RedisResult<String> {
    let text = read_text(path, PASSWORD_BYTES_MAX).map_err(|error| {
        let detail = format!("{}: {error}", path.display());
        let kind = ErrorKind::InvalidClientConfig;
        (kind, "the password file cannot be read", detail)
    })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Reads the node in a response such as `MOVED 3999 10.0.0.1:6379`. If the host is empty, it is that of the node which
/// has responded.
fn referred_node(error: &RedisError, current_host: &str) -> Option<(String, u16)> {
    let (address, _) = error.redirect_node()?;
    let (host, port) = address.rsplit_once(':')?;
    let host = if host.is_empty() { current_host } else { host };
    Some((host.to_owned(), port.parse().ok()?))
}
