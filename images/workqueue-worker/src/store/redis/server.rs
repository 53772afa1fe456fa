//! Finds the Redis server that has the queue, and repeats calls that another server or a later time can answer.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use management::read_text;
use redis::{
    Client, Connection, ConnectionAddr, ErrorKind, FromRedisValue, IntoConnectionInfo,
    RedisConnectionInfo, RedisError, RedisResult, ServerErrorKind, cmd,
};

use super::url::{Kind, RedisUrl};
use super::{Durability, NotYet};

/// Longest wait for a connection.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// Longest wait for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Pause before a call is repeated.
const PAUSE: Duration = Duration::from_millis(50);
/// Time between two questions to Sentinel whether the server still is the primary.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
/// Pause after Sentinel has not answered. Each such question may hold up the queue for seconds.
const CONFIRM_AFTER_ERROR: Duration = Duration::from_secs(5);
/// How often a call follows a referral to another node without a pause.
const REFERRALS_MAX: u32 = 3;
/// Maximum size of a file with a password.
const PASSWORD_BYTES_MAX: u64 = 64 * 1024;

/// The server that has the queue, and the connection to it.
pub(super) struct Server {
    url: RedisUrl,
    password_file: Option<PathBuf>,
    connection: Option<Connection>,
    /// The node to which the cluster has referred.
    node: Option<(String, u16)>,
    /// Whether this node only answers the next call, because it is just taking over the queue's part of the keys.
    is_asked_once: bool,
    /// Position of the host in the URL that is asked first.
    next_host: usize,
    /// Number of connections that were opened.
    connections: u64,
    /// When a call has last failed, or has led to another server.
    last_interruption: Option<Instant>,
    /// The primary server that Sentinel has named last.
    primary: Option<(String, u16)>,
    /// When Sentinel is asked again whether this server still is the primary.
    confirm_at: Instant,
}

// === impl Server ===

impl Server {
    pub(super) fn new(url: RedisUrl, password_file: Option<PathBuf>) -> Self {
        Self {
            url,
            password_file,
            connection: None,
            node: None,
            is_asked_once: false,
            next_host: 0,
            connections: 0,
            last_interruption: None,
            primary: None,
            confirm_at: Instant::now(),
        }
    }

    /// Number of connections that were opened. After a new one, another server may answer.
    pub(super) fn connections(&self) -> u64 {
        self.connections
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
    /// The server refuses the call, or no server has answered.
    pub(super) fn call<T: FromRedisValue>(
        &mut self,
        within: Duration,
        call: impl Fn(&mut Connection) -> RedisResult<T>,
    ) -> Result<T> {
        let until = Instant::now() + within;
        if self.is_asked_once {
            self.disconnect();
        }
        self.confirm_primary();
        let mut referrals = 0;
        loop {
            let answer = match self.connection() {
                Ok(connection) => call(connection),
                Err(error) => Err(error),
            };
            let error = match answer {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };

            self.last_interruption = Some(Instant::now());
            let can_repeat = self.redirect(&error);
            if !can_repeat {
                return Err(anyhow!("the Redis server {} answers: {error}", self.url));
            }
            if self.node.is_some() && referrals < REFERRALS_MAX {
                referrals += 1;
                continue;
            }
            if Instant::now() >= until {
                let reason = if error.is_timeout() {
                    "it does not answer in time".to_owned()
                } else {
                    error.to_string()
                };
                let message = format!("the Redis server {} cannot be used: {reason}", self.url);
                return Err(NotYet(message).into());
            }
            thread::park_timeout(PAUSE);
        }
    }

    /// Decides after an error which server gets the next call. Returns false if no server would accept it.
    fn redirect(&mut self, error: &RedisError) -> bool {
        use ServerErrorKind::{
            Ask, BusyLoading, ClusterDown, MasterDown, Moved, ReadOnly, TryAgain,
        };
        let (asked_host, _) = self.node.as_ref().unwrap_or(self.host());
        let node = referred_node(error, asked_host);
        self.disconnect();
        match error.kind() {
            ErrorKind::Server(Moved | Ask) => {
                self.node = node;
                self.is_asked_once = error.kind() == ErrorKind::Server(Ask);
                true
            }
            ErrorKind::Server(BusyLoading | ClusterDown | MasterDown | ReadOnly | TryAgain)
            | ErrorKind::Io
            | ErrorKind::MasterNameNotFoundBySentinel => {
                // This node or Sentinel may be cut off from the others, and have an outdated view.
                self.next_host += 1;
                true
            }
            // The server is running a slow script, has fewer replicas than `min-replicas-to-write`, or has too many
            // clients.
            _ => {
                matches!(error.code(), Some("BUSY" | "NOREPLICAS"))
                    || error.to_string().contains("max number of clients")
            }
        }
    }

    /// Leaves a server that Sentinel does not name any more. After a planned failover, the old primary accepts changes
    /// for several seconds, and then drops them.
    fn confirm_primary(&mut self) {
        let Kind::Sentinel { group } = &self.url.kind else {
            return;
        };
        if self.connection.is_none() || Instant::now() < self.confirm_at {
            return;
        }
        let Ok(primary) = self.ask_for_primary(group) else {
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

    /// The host of the URL that is asked for the queue.
    fn host(&self) -> &(String, u16) {
        &self.url.hosts[self.next_host % self.url.hosts.len()]
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.node = None;
        self.is_asked_once = false;
    }

    /// The open connection, or a new one.
    fn connection(&mut self) -> RedisResult<&mut Connection> {
        if self.connection.is_none() {
            let mut connection = self.connect()?;
            if self.is_asked_once {
                cmd("ASKING").exec(&mut connection)?;
            }
            self.connection = Some(connection);
            self.connections += 1;
        }
        Ok(self.connection.as_mut().expect("it was just opened"))
    }

    fn connect(&mut self) -> RedisResult<Connection> {
        if let Some(node) = &self.node {
            return self.connect_to(node, true, self.url.database);
        }
        match &self.url.kind {
            Kind::Single | Kind::Cluster => self.connect_to(self.host(), true, self.url.database),
            Kind::Sentinel { group } => {
                let primary = self.ask_for_primary(group)?;
                self.primary = Some(primary.clone());
                self.connect_to(&primary, true, self.url.database)
            }
        }
    }

    /// Asks Sentinel for the address of the primary server.
    fn ask_for_primary(&self, group: &str) -> RedisResult<(String, u16)> {
        let mut command = cmd("SENTINEL");
        command.arg("get-master-addr-by-name").arg(group);
        // A Sentinel without a password refuses a login. One with a password usually has that of the servers.
        let primary: Option<(String, u16)> =
            match command.query(&mut self.connect_to(self.host(), false, 0)?) {
                Err(error) if error.code() == Some("NOAUTH") => {
                    command.query(&mut self.connect_to(self.host(), true, 0)?)?
                }
                answer => answer?,
            };
        primary.ok_or_else(|| {
            let kind = ErrorKind::MasterNameNotFoundBySentinel;
            (kind, "Sentinel does not know this group", group.to_owned()).into()
        })
    }

    fn connect_to(
        &self,
        (host, port): &(String, u16),
        has_login: bool,
        database: i64,
    ) -> RedisResult<Connection> {
        let address = if self.url.has_tls {
            ConnectionAddr::TcpTls {
                host: host.clone(),
                port: *port,
                insecure: false,
                tls_params: None,
            }
        } else {
            ConnectionAddr::Tcp(host.clone(), *port)
        };
        let mut settings = RedisConnectionInfo::default()
            .set_db(database)
            // The client ignores errors in the answer to its name, such as that the server has too many clients.
            .set_skip_set_lib_name();
        if has_login {
            if let Some(user) = &self.url.user {
                settings = settings.set_username(user);
            }
            if let Some(password) = self.password()? {
                settings = settings.set_password(password);
            }
        }
        let info = address.into_connection_info()?.set_redis_settings(settings);
        let connection = Client::open(info)?.get_connection_with_timeout(CONNECT_WITHIN)?;
        connection.set_read_timeout(Some(ANSWER_WITHIN))?;
        connection.set_write_timeout(Some(ANSWER_WITHIN))?;
        Ok(connection)
    }

    /// The current password. Its file may have changed since the last connection.
    fn password(&self) -> RedisResult<Option<String>> {
        let Some(path) = &self.password_file else {
            return Ok(self.url.password.clone());
        };
        let text = read_text(path, PASSWORD_BYTES_MAX).map_err(|error| {
            let detail = format!("{}: {error}", path.display());
            (
                ErrorKind::InvalidClientConfig,
                "the password file cannot be read",
                detail,
            )
        })?;
        Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// Waits until the last call is stored as `--redis-durability` says.
    ///
    /// # Errors
    /// The call was not stored before the deadline.
    pub(super) fn wait_until_stored(
        &mut self,
        durability: Durability,
        deadline: Instant,
    ) -> Result<()> {
        loop {
            let reason = match self.missing_copies(durability) {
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
                self.url
            );
            return Err(NotYet(message).into());
        }
    }

    /// Waits a moment for the copies of the last call. Returns a description of those that are still missing.
    fn missing_copies(&mut self, durability: Durability) -> RedisResult<Option<String>> {
        // The server knows the last call only on the same connection.
        let Some(connection) = &mut self.connection else {
            return Err((ErrorKind::Io, "the connection was closed").into());
        };
        let limit_ms = (ANSWER_WITHIN / 4).as_millis() as u64;
        match durability {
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

/// Reads the node in an answer such as `MOVED 3999 10.0.0.1:6379`. If the host is empty, it is that of the node which
/// has answered.
fn referred_node(error: &RedisError, asked_host: &str) -> Option<(String, u16)> {
    let (address, _) = error.redirect_node()?;
    let (host, port) = address.rsplit_once(':')?;
    let host = if host.is_empty() { asked_host } else { host };
    Some((host.to_owned(), port.parse().ok()?))
}
