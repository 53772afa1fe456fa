//! Starts the servers, and both proxies in front of them with the same configuration.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use testing::{Child, free_port};

use crate::address::Address;
use crate::figures::Subject;
use crate::{Bench, Program, child, write_file};

/// Servers behind a proxy.
pub(super) struct Servers {
    pub(super) redis: bool,
    pub(super) ports: Vec<u16>,
    pub(super) running: Vec<Child>,
}

/// A running proxy.
pub(super) struct Proxy {
    name: &'static str,
    pub(super) port: u16,
    /// A Unix socket that gets the load in place of the port.
    socket: Option<PathBuf>,
    pub(super) child: Child,
}

// === impl Servers ===

impl Servers {
    /// Starts `redis-server` without persistence, or `memcached` with one thread.
    pub(super) fn start(bench: &Bench, redis: bool, count: usize) -> Result<Self> {
        let ports: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let start = |port: &u16| start_server(bench, redis, *port);
        let running = ports.iter().map(start).collect::<Result<_>>()?;
        Ok(Self {
            redis,
            ports,
            running,
        })
    }
}

/// Starts a server and waits until it accepts connections.
pub(super) fn start_server(bench: &Bench, redis: bool, port: u16) -> Result<Child> {
    let (program, arguments) = if redis {
        let arguments = format!("--port {port} --bind 127.0.0.1 --save  --appendonly no");
        ("redis-server", arguments)
    } else {
        // memcached refuses to run as root without `-u root`; `-U 0` turns UDP off.
        let arguments = format!("-p {port} -l 127.0.0.1 -U 0 -u root -t 1 -m 256 -c 4096");
        ("memcached", arguments)
    };
    let cores = &bench.layout.rest;
    let mut child = child::start(Path::new(program), &arguments, cores, bench.dir());
    child::await_listening(&mut child, port)?;
    Ok(child)
}

// === impl Proxy ===

impl Proxy {
    /// Starts a proxy with one pool of these servers.
    pub(super) fn start(bench: &Bench, program: &Program, servers: &Servers) -> Result<Self> {
        let port = free_port();
        let pool = pool(
            "bench",
            &Address::Port(port),
            servers.redis,
            &servers.ports,
            "",
        );
        Ok(Self {
            name: program.name,
            port,
            socket: None,
            child: start_proxy(bench, program, &pool, &[port])?,
        })
    }

    /// Starts a proxy with two pools of these servers. One listens on a Unix socket, and the other on
    /// the port, through which the keys are written.
    pub(super) fn on_unix_socket(
        bench: &Bench,
        program: &Program,
        servers: &Servers,
    ) -> Result<Self> {
        let port = free_port();
        let socket = bench.dir().join(format!("{port}.sock"));
        let mut pools = String::new();
        for (name, address) in [
            ("bench", Address::Socket(socket.clone())),
            ("keys", Address::Port(port)),
        ] {
            pools += &pool(name, &address, servers.redis, &servers.ports, "");
        }
        Ok(Self {
            name: program.name,
            port,
            socket: Some(socket),
            child: start_proxy(bench, program, &pools, &[port])?,
        })
    }

    /// Starts a binary of the image with a Redis pool that has these keys.
    pub(super) fn with_keys(bench: &Bench, program: &Program, keys: &str) -> Result<Self> {
        let port = free_port();
        let pool = format!("bench: {{listen: '127.0.0.1:{port}', redis: true, {keys}}}");
        Ok(Self {
            name: program.name,
            port,
            socket: None,
            child: start_proxy(bench, program, &pool, &[port])?,
        })
    }

    /// Starts another tool that listens on `port`.
    pub(super) fn peer(
        bench: &Bench,
        program: &Program,
        arguments: &str,
        port: u16,
    ) -> Result<Self> {
        let mut child = child::start(&program.path, arguments, &bench.layout.tested, bench.dir());
        child::await_listening(&mut child, port)?;
        Ok(Self {
            name: program.name,
            port,
            socket: None,
            child,
        })
    }

    /// The address to which the clients of a workload connect.
    pub(super) fn load_address(&self) -> Address {
        self.socket
            .clone()
            .map_or(Address::Port(self.port), Address::Socket)
    }

    /// Describes a failure: the workload, the proxy and the end of its log.
    pub(super) fn failed_at(&self, label: &str) -> String {
        format!(
            "{} failed in the case \"{label}\"; its log ends: {}",
            self.name,
            child::log_tail(&self.child)
        )
    }
}

impl Subject for Proxy {
    fn name(&self) -> &'static str {
        self.name
    }
}

/// Starts a proxy with one thread and a configuration of pools, and waits until it accepts
/// connections on all `ports`.
pub(super) fn start_proxy(
    bench: &Bench,
    program: &Program,
    pools: &str,
    ports: &[u16],
) -> Result<Child> {
    let stats = free_port();
    let file = bench.dir().join(format!("{stats}.yml"));
    write_file(&file, pools)?;
    let file = file.display();
    let program_arguments = if program.is_image {
        "--workers 1 --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0".to_owned()
    } else {
        format!("-o {file}.log -p {file}.pid -v 4")
    };
    let arguments = format!("-c {file} -s {stats} -a 127.0.0.1 {program_arguments}");
    let mut child = child::start(&program.path, &arguments, &bench.layout.tested, bench.dir());
    ports
        .iter()
        .try_for_each(|port| child::await_listening(&mut child, *port))?;
    Ok(child)
}

/// Formats a pool of nutcracker's configuration file. Servers have names, so that each key belongs
/// to the same server in every run, whatever the ports are.
pub(super) fn pool(
    name: &str,
    listen: &Address,
    redis: bool,
    servers: &[u16],
    extra: &str,
) -> String {
    let mut text = format!(
        "{name}:\n  listen: {listen}\n  hash: fnv1a_64\n  distribution: ketama\n  \
         redis: {redis}\n  backlog: 4096\n  preconnect: true\n{extra}  servers:\n"
    );
    for (index, server) in servers.iter().enumerate() {
        let _ = writeln!(text, "   - 127.0.0.1:{server}:1 server-{index}");
    }
    text
}
