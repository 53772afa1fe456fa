//! Starts Redis, memcached and nutcracker.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Output;

use ambassador_proxy::parse_pools;
use cache_protocol::Protocol;
use tempfile::TempDir;
use testing::{Child, Signal, free_port};

use super::{Client, connect, request, wait_until};

/// A running server, which is killed when this value is dropped.
pub(crate) struct Server {
    child: Child,
    dir: TempDir,
    flags: Vec<String>,
    pub(crate) port: u16,
    pub(crate) protocol: Protocol,
}

/// A running nutcracker, which is killed when this value is dropped.
pub(crate) struct Nutcracker {
    pub(crate) child: Child,
    dir: TempDir,
    /// The port of its statistics.
    pub(crate) stats_port: u16,
}

/// The entry of a pool's `servers` for a port of this machine.
pub(crate) fn entry(port: u16, name: &str) -> String {
    format!("   - 127.0.0.1:{port}:1 {name}\n")
}

// === impl Server ===

impl Server {
    pub(crate) fn redis(flags: &[&str]) -> Self {
        Server::start(Protocol::Redis, flags)
    }

    pub(crate) fn memcached(flags: &[&str]) -> Self {
        Server::start(Protocol::Memcache, flags)
    }

    pub(crate) fn start(protocol: Protocol, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        let child = spawn(protocol, port, &flags, &dir);
        Server {
            child,
            dir,
            flags,
            port,
            protocol,
        }
    }

    /// Kills the server with `SIGKILL`. Its port stays free, so connections are refused.
    pub(crate) fn kill(&mut self) {
        self.child.kill();
    }

    /// Starts the server again on the same port, without its data.
    pub(crate) fn revive(&mut self) {
        self.child = spawn(self.protocol, self.port, &self.flags, &self.dir);
    }

    /// Stops the server with `SIGSTOP`: the kernel still accepts connections, but there are no replies.
    pub(crate) fn freeze(&self) {
        self.child.freeze();
    }

    pub(crate) fn thaw(&self) {
        self.child.signal(Signal::SIGCONT);
    }

    /// Connects to the server directly, without the proxy.
    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// Deletes all data of the server.
    pub(crate) fn flush(&self) {
        let mut client = self.client();
        match self.protocol {
            Protocol::Redis => {
                client.send(&request(&["FLUSHALL"]));
                assert_eq!(client.resp().unwrap(), b"+OK\r\n");
                client.send(&request(&["SCRIPT", "FLUSH"]));
                client.resp().unwrap();
            }
            Protocol::Memcache => {
                client.send(b"flush_all\r\n");
                assert_eq!(client.memcache().unwrap(), b"OK\r\n");
            }
        }
    }

    /// The entry of a pool's `servers`.
    pub(crate) fn entry(&self, name: &str) -> String {
        entry(self.port, name)
    }
}

/// Keys that the server with this name has while no server is ejected.
pub(crate) fn keys_of(config: &str, pool: &str, label: &str) -> Vec<String> {
    let parsed = parse_pools(Path::new("nutcracker.yml"), config).unwrap();
    let pool = parsed.pools.get(pool).unwrap();
    let placement = pool.placement();
    (0..400)
        .map(|number| format!("key-{}", number * 7919))
        .filter(|key| {
            let server = placement.locate(key.as_bytes(), || 0).unwrap();
            pool.servers[server].label == label
        })
        .collect()
}

/// Starts a server and waits until it accepts connections.
fn spawn(protocol: Protocol, port: u16, flags: &[String], dir: &TempDir) -> Child {
    let number = port.to_string();
    let mut command = match protocol {
        Protocol::Redis => {
            testing::redis::require();
            let mut command = testing::needs::command("redis-server");
            command.args(["--port", &number, "--bind", "127.0.0.1", "--save", ""]);
            command
                .args(["--appendonly", "no", "--dir"])
                .arg(dir.path());
            command
        }
        Protocol::Memcache => {
            let mut command = testing::needs::command("memcached");
            command.args([
                "-p",
                &number,
                "-l",
                "127.0.0.1",
                "-U",
                "0",
                "-u",
                "nobody",
                "-t",
                "1",
            ]);
            command
        }
    };
    command.args(flags);
    let child = Child::start(command);
    wait_until("a server accepts connections", || {
        assert!(!child.log_ended(), "the server on port {port} exited");
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    child
}

// === impl Nutcracker ===

impl Nutcracker {
    /// Starts nutcracker on `config` and waits until all its pools accept connections.
    pub(crate) fn start(config: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("nutcracker.yml");
        fs::write(&file, config).unwrap();
        let stats_port = free_port();
        let mut command = testing::needs::command("nutcracker");
        command
            .current_dir(&dir)
            .args(["-c", "nutcracker.yml", "-o", "log", "-p", "pid"]);
        command.args([
            "-a",
            "127.0.0.1",
            "-s",
            &stats_port.to_string(),
            "-i",
            "100",
        ]);
        let nutcracker = Nutcracker {
            child: Child::start(command),
            dir,
            stats_port,
        };
        for pool in parse_pools(Path::new("nutcracker.yml"), config)
            .unwrap()
            .pools
            .0
        {
            wait_until(&format!("nutcracker accepts on {}", pool.listen), || {
                let ended = nutcracker.child.log_ended();
                assert!(!ended, "nutcracker exited:\n{}", nutcracker.log());
                connect(&pool.listen).is_ok()
            });
        }
        nutcracker
    }

    /// The log.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

/// Runs `nutcracker -t` on a file.
pub(crate) fn nutcracker_checks(file: &Path) -> Output {
    let scratch = file.with_extension("log");
    testing::needs::command("nutcracker")
        .arg("-t")
        .arg("-c")
        .arg(file)
        .arg("-o")
        .arg(scratch)
        .output()
        .unwrap()
}
