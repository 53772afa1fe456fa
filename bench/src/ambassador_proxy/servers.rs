//! Starts the servers, and both proxies in front of them with the same configuration.

use std::fmt::Write as _;
use std::io::{Read, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use testing::{Child, free_port};

use super::workload::{KEY_BYTES, SMALL};
use crate::{Bench, Program, child, usage};

/// The request of a health probe.
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
/// The beginning of the only other request that canned servers answer. The key follows it.
const GET: &[u8] = b"*2\r\n$3\r\nGET\r\n$16\r\n";

/// Servers behind a proxy.
pub(super) struct Servers {
    pub(super) redis: bool,
    pub(super) ports: Vec<u16>,
    /// The servers' processes; empty for canned servers, which are threads.
    pub(super) running: Vec<Child>,
}

/// A running proxy.
pub(super) struct Proxy {
    pub(super) name: &'static str,
    pub(super) port: u16,
    pub(super) child: Child,
    /// A program between the proxy and the servers, whose CPU time counts as that of the proxy.
    pub(super) tunnel: Option<Child>,
}

// === impl Servers ===

impl Servers {
    /// Starts real servers: `redis-server` without persistence, or `memcached` with one thread.
    pub(super) fn real(bench: &Bench, redis: bool, count: usize) -> Result<Self> {
        let ports: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let start = |port: &u16| start_server(bench, redis, *port);
        let running = ports.iter().map(start).collect::<Result<_>>()?;
        Ok(Self {
            redis,
            ports,
            running,
        })
    }

    /// Redis servers that the caller has started.
    pub(super) fn of_redis(ports: Vec<u16>, running: Vec<Child>) -> Self {
        Self {
            redis: true,
            ports,
            running,
        }
    }

    /// Starts canned servers: threads of this process that answer `GET` with a value made of the
    /// key. They cost very little CPU, so that the proxy limits the throughput even on a machine
    /// with few cores. They run until the process ends.
    pub(super) fn canned(count: usize) -> Result<Self> {
        let start = |_| {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("bind a server")?;
            let port = listener.local_addr()?.port();
            std::thread::spawn(move || {
                for stream in listener.incoming().map_while(Result::ok) {
                    // The thread ends when its connection is closed.
                    std::thread::spawn(move || answer(stream));
                }
            });
            Ok(port)
        };

        let ports = (0..count).map(start).collect::<Result<_>>()?;
        Ok(Self {
            redis: true,
            ports,
            running: Vec::new(),
        })
    }

    /// CPU time of all servers so far. Must be called by the load generator's thread: all other
    /// threads of the process are canned servers.
    pub(super) fn cpu(&self) -> Result<Duration> {
        if self.running.is_empty() {
            let all = usage::cpu(std::process::id())?;
            return Ok(all.saturating_sub(usage::cpu_of_this_thread()?));
        }
        self.running
            .iter()
            .map(|child| usage::cpu(child.pid()))
            .sum()
    }
}

/// Starts a server and waits until it accepts connections.
pub(super) fn start_server(bench: &Bench, redis: bool, port: u16) -> Result<Child> {
    if redis {
        return start_redis(bench, port, "");
    }
    // memcached refuses to run as root without `-u root`; `-U 0` turns UDP off.
    let arguments = format!("-p {port} -l 127.0.0.1 -U 0 -u root -t 1 -m 256 -c 4096");
    start_listening(bench, "memcached", &arguments, port)
}

/// Starts Redis without persistence and with further `options`, and waits until it accepts connections.
pub(super) fn start_redis(bench: &Bench, port: u16, options: &str) -> Result<Child> {
    let arguments = format!("--port {port} --bind 127.0.0.1 --save  --appendonly no {options}");
    start_listening(bench, "redis-server", arguments.trim_end(), port)
}

/// Starts a program on the cores of the servers, and waits until it accepts connections.
pub(super) fn start_listening(
    bench: &Bench,
    program: &str,
    arguments: &str,
    port: u16,
) -> Result<Child> {
    let rest = &bench.layout.rest;
    let mut child = child::start(Path::new(program), arguments, rest, bench.folder());
    child::await_listening(&mut child, port)?;
    Ok(child)
}

/// Answers the requests of one connection to a canned server.
fn answer(mut stream: TcpStream) -> std::io::Result<()> {
    let mut chunk = [0; 64 * 1024];
    let mut input = Vec::new();
    let mut output = Vec::new();
    loop {
        let read = stream.read(&mut chunk)?;
        if read == 0 {
            return Ok(());
        }
        input.extend_from_slice(&chunk[..read]);
        let mut rest = input.as_slice();
        output.clear();
        loop {
            if let Some(after) = rest.strip_prefix(PING) {
                output.extend_from_slice(b"+PONG\r\n");
                rest = after;
            } else if let Some((request, after)) = rest.split_at_checked(GET.len() + KEY_BYTES + 2)
            {
                // The same value as `workload::value` returns, but without allocating memory.
                let key = &request[GET.len()..GET.len() + KEY_BYTES];
                output.extend_from_slice(b"$64\r\n");
                let end = output.len() + SMALL;
                while output.len() < end {
                    output.extend_from_slice(key);
                    output.push(b'|');
                }
                output.truncate(end);
                output.extend_from_slice(b"\r\n");
                rest = after;
            } else {
                break;
            }
        }

        let used = input.len() - rest.len();
        input.drain(..used);
        stream.write_all(&output)?;
    }
}

// === impl Proxy ===

impl Proxy {
    /// Starts a proxy on `cores`. `workers` is only used by ambassador-proxy; nutcracker has a
    /// single thread.
    pub(super) fn start(
        bench: &Bench,
        program: &Program,
        servers: &Servers,
        workers: usize,
        cores: &[usize],
    ) -> Result<Self> {
        let port = free_port();
        let pool = pool("bench", port, servers.redis, &servers.ports, "");
        let child = start_proxy(bench, program, &pool, &[port], workers, cores)?;
        Ok(Self {
            name: program.name,
            port,
            child,
            tunnel: None,
        })
    }

    /// CPU time of the proxy and its tunnel so far.
    pub(super) fn cpu(&self) -> Result<Duration> {
        let programs = std::iter::once(&self.child).chain(&self.tunnel);
        programs.map(|child| usage::cpu(child.pid())).sum()
    }

    /// Starts both proxies in front of the same servers. The proxy that is not being measured is
    /// idle.
    pub(super) fn both(bench: &Bench, servers: &Servers) -> Result<Vec<Self>> {
        let start = |program| Self::start(bench, program, servers, 1, &bench.layout.tested);
        bench.programs.iter().map(start).collect()
    }

    /// Describes a failure: the workload, the proxy and the end of its log.
    pub(super) fn failed_at(&self, label: &str) -> String {
        format!(
            "{label}, {} (its log ends: {})",
            self.name,
            child::log_tail(&self.child)
        )
    }
}

/// Starts a proxy with a configuration of pools, and waits until it accepts connections on all
/// `ports`.
pub(super) fn start_proxy(
    bench: &Bench,
    program: &Program,
    pools: &str,
    ports: &[u16],
    workers: usize,
    cores: &[usize],
) -> Result<Child> {
    let stats = free_port();
    let file = bench.folder().join(format!("{stats}.yml"));
    std::fs::write(&file, pools).with_context(|| format!("write {}", file.display()))?;
    let file = file.display();
    let program_arguments = if program.is_image {
        format!("--workers {workers} --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0")
    } else {
        format!("-o {file}.log -p {file}.pid -v 4")
    };
    let arguments = format!("-c {file} -s {stats} -a 127.0.0.1 {program_arguments}");
    let mut child = child::start(&program.path, &arguments, cores, bench.folder());
    ports
        .iter()
        .try_for_each(|port| child::await_listening(&mut child, *port))?;
    Ok(child)
}

/// Formats a pool of nutcracker's configuration file. Servers have names, so that each key belongs
/// to the same server in every run, whatever the ports are.
pub(super) fn pool(name: &str, port: u16, redis: bool, servers: &[u16], extra: &str) -> String {
    let mut text = format!(
        "{name}:\n  listen: 127.0.0.1:{port}\n  hash: fnv1a_64\n  distribution: ketama\n  \
         redis: {redis}\n  backlog: 4096\n  preconnect: true\n{extra}  servers:\n"
    );
    for (index, server) in servers.iter().enumerate() {
        let _ = writeln!(text, "   - 127.0.0.1:{server}:1 server-{index}");
    }
    text
}
