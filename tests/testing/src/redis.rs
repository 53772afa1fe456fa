//! Starts real Redis and Valkey servers: single ones, replicas, Sentinel and clusters. All end with the test.

mod cluster;

use std::fs;
use std::net::TcpStream;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub use self::cluster::Cluster;
use crate::{Child, child, free_port, needs, skip, wait};

/// Name under which [`Sentinel`] knows its servers.
pub const GROUP: &str = "queues";

/// A server with a directory of its own.
pub struct Redis {
    /// The port on 127.0.0.1.
    pub port: u16,
    program: &'static str,
    options: Vec<String>,
    dir: TempDir,
    /// `None` after [`Redis::kill`].
    process: Option<Child>,
}

/// A primary server, its replica, and a Sentinel that watches them.
pub struct Sentinel {
    /// The server that is the primary at the start.
    pub primary: Redis,
    /// The server that is the replica at the start.
    pub replica: Redis,
    /// The port of the Sentinel.
    pub port: u16,
    _process: Child,
}

/// The major and minor version of `redis-server`, which is a [need](needs) of the test.
///
/// # Panics
/// The program prints no version.
#[must_use]
pub fn version() -> (u32, u32) {
    static VERSION: LazyLock<(u32, u32)> = LazyLock::new(|| {
        let output = child::command("redis-server", &["--version"])
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let (_, version) = text.split_once("v=").expect(&text);
        let mut numbers = version.split('.').map(|number| number.parse().unwrap());
        (numbers.next().unwrap(), numbers.next().unwrap())
    });
    *VERSION
}

/// Skips the test unless `redis-server` has a version that the tests support.
pub fn require() {
    if version() < (7, 0) {
        skip::now("redis-server is older than version 7.0");
    }
}

// === impl Redis ===

impl Redis {
    /// Starts `redis-server` with these options. Without options, it stores nothing on the disk.
    ///
    /// # Panics
    /// The server does not start. This holds for all functions of this module.
    #[must_use]
    pub fn start(options: &[&str]) -> Self {
        require();
        Self::start_program("redis-server", options)
    }

    /// Starts `valkey-server` with these options.
    #[must_use]
    pub fn valkey(options: &[&str]) -> Self {
        Self::start_program("valkey-server", options)
    }

    fn start_program(program: &'static str, options: &[&str]) -> Self {
        let mut server = Self {
            port: free_port(),
            program,
            options: options.iter().map(ToString::to_string).collect(),
            dir: tempfile::tempdir().unwrap(),
            process: None,
        };
        server.restart();
        server
    }

    /// Starts a replica of this server, and waits until it follows.
    #[must_use]
    pub fn replica(&self, options: &[&str]) -> Self {
        let primary = ["--replicaof", "127.0.0.1", &self.port.to_string()];
        let replica = Self::start_program(self.program, &[&primary, options].concat());
        wait::until("the replica follows", || replica.follows());
        replica
    }

    /// Kills the server if it runs, and starts it with what it has on its disk.
    pub fn restart(&mut self) {
        self.kill();
        let port = self.port.to_string();
        let mut command = child::command(self.program, &["--port", &port, "--save", ""]);
        // The port is reserved only at this address. Other tests may use it at other loopback addresses.
        command.args(["--bind", "127.0.0.1"]);
        // A replica gets its first copy at once, and not after 5 seconds.
        command.args(["--repl-diskless-sync-delay", "0"]);
        command.args(&self.options).current_dir(self.dir.path());
        self.process = Some(Child::start(command));
        wait::until("the server accepts connections", || {
            TcpStream::connect(("127.0.0.1", self.port)).is_ok()
        });
    }

    /// Kills the server, unless it has ended.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// The process of the server, which must not have been killed.
    #[must_use]
    pub fn process(&self) -> &Child {
        self.process.as_ref().unwrap()
    }

    /// The address as `redis://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Sends a command, and returns the reply or the error as text. The text is empty if the server does not run.
    pub fn query(&self, command: &[&str]) -> String {
        query(self.port, command)
    }

    /// Whether this server is a replica that is connected to its primary.
    #[must_use]
    pub fn follows(&self) -> bool {
        self.query(&["info", "replication"])
            .contains("master_link_status:up")
    }

    /// Whether this server runs and is a primary.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        is_primary(self.port)
    }
}

// === impl Sentinel ===

impl Sentinel {
    /// Starts the primary, the replica and the Sentinel. All three use `password`.
    #[must_use]
    pub fn start(password: Option<&str>) -> Self {
        let primary = Redis::start(&[]);
        let replica = primary.replica(&[]);

        let port = free_port();
        let config = format!(
            "bind 127.0.0.1\nport {port}\nsentinel monitor {GROUP} 127.0.0.1 {} 1\n\
             sentinel down-after-milliseconds {GROUP} 3000\nsentinel failover-timeout {GROUP} 5000\n",
            primary.port
        );
        let file = replica.dir.path().join("sentinel.conf");
        fs::write(&file, config).unwrap();
        let arguments = [file.to_str().unwrap(), "--sentinel"];
        let process = Child::start(child::command("redis-server", &arguments));
        wait::until("Sentinel knows the replica", || {
            query(port, &["sentinel", "replicas", GROUP]).contains(&replica.port.to_string())
        });

        if let Some(password) = password {
            query(port, &["sentinel", "set", GROUP, "auth-pass", password]);
            replica.query(&["config", "set", "masterauth", password]);
            for port in [primary.port, replica.port, port] {
                let rule = format!(">{password}");
                query(port, &["acl", "setuser", "default", "resetpass", &rule]);
            }
        }
        Self {
            primary,
            replica,
            port,
            _process: process,
        }
    }

    /// Requests a failover although the primary works. Returns whether Sentinel has begun it.
    #[must_use]
    pub fn fail_over(&self) -> bool {
        query(self.port, &["sentinel", "failover", GROUP]) == "OK"
    }

    /// The address as `redis+sentinel://127.0.0.1:PORT/GROUP`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis+sentinel://127.0.0.1:{}/{GROUP}", self.port)
    }
}

/// Promotes a cluster's replica at this port by a planned failover. Calls `meanwhile` repeatedly until it is the primary.
pub fn take_over(port: u16, mut meanwhile: impl FnMut()) {
    // Redis replies `OK` at once, and silently abandons a failover after 5 seconds.
    const REPEAT_AFTER: Duration = Duration::from_secs(6);
    let mut requested: Option<Instant> = None;
    wait::until("the replica is promoted", || {
        if requested.is_none_or(|at| at.elapsed() > REPEAT_AFTER) {
            query(port, &["cluster", "failover"]);
            requested = Some(Instant::now());
        }
        meanwhile();
        is_primary(port)
    });
}

fn is_primary(port: u16) -> bool {
    query(port, &["role"]).starts_with("master")
}

fn query(port: u16, command: &[&str]) -> String {
    let mut redis_cli = needs::command("redis-cli");
    redis_cli.args(["-p", &port.to_string()]).args(command);
    let output = redis_cli.output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
