//! The built binary as a child process, and what its tests ask of it.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use testing::http::{self, Response};
use testing::wait::until;
use testing::{Child, child};

/// The adapter; it is killed when this is dropped.
pub(crate) struct Adapter {
    pub(crate) child: Child,
    pub(crate) page: SocketAddr,
    pub(crate) probe: SocketAddr,
    pub(crate) admin: SocketAddr,
}

/// A command of the binary with a clean environment, whose management takes ports by the kernel.
pub(crate) fn command(args: &[&str]) -> Command {
    let mut command = child::command(env!("CARGO_BIN_EXE_metrics-adapter"), args);
    command
        .env("METRICS_ADAPTER_PROBE_ADDR", "127.0.0.1:0")
        .env("METRICS_ADAPTER_ADMIN_ADDR", "127.0.0.1:0")
        .env("METRICS_ADAPTER_LOG_FORMAT", "json");
    command
}

/// Runs a command to its end.
pub(crate) fn run(args: &[&str]) -> Output {
    command(args).output().unwrap()
}

// === impl Adapter ===

/// `statsd_exporter` on ports by the kernel, with UDP and TCP.
pub(crate) fn statsd_command(flags: &[&str]) -> Command {
    let mut args = vec![
        "statsd_exporter",
        "--web.listen-address=127.0.0.1:0",
        "--statsd.listen-udp=127.0.0.1:0",
        "--statsd.listen-tcp=127.0.0.1:0",
    ];
    args.extend(flags);
    command(&args)
}

impl Adapter {
    pub(crate) fn statsd(flags: &[&str]) -> Self {
        Self::start(statsd_command(flags))
    }

    /// With a superset file.
    pub(crate) fn own(file: &Path) -> Self {
        let mut command = command(&["--config"]);
        command
            .arg(file)
            .env("METRICS_ADAPTER_LISTEN", "127.0.0.1:0");
        Self::start(command)
    }

    /// With a configuration file of this text, which is written to `dir`.
    pub(crate) fn configured(dir: &Path, text: &str) -> Self {
        let file = dir.join("adapter.yml");
        std::fs::write(&file, text).unwrap();
        Self::own(&file)
    }

    /// With a module for `/probe` and no inputs. The configuration file is written to `dir`.
    pub(crate) fn without_pushed_inputs(dir: &Path) -> Self {
        let text = "modules:\n  stats: {type: json}\ntargets: [\"127.0.0.1:1\"]\n";
        Self::configured(dir, text)
    }

    /// Starts a command and waits until it serves.
    pub(crate) fn start(command: Command) -> Self {
        let child = Child::start(command);
        let [page, probe, admin] = ["http", "probe", "admin"].map(|field| child.address(field));
        until("it is ready", || get(probe, "/readyz", &[]).status == 200);
        Self {
            child,
            page,
            probe,
            admin,
        }
    }

    /// Where a listener is, by its name in `/mgmt/v1/network`.
    pub(crate) fn listener(&self, name: &str) -> SocketAddr {
        let network = get(self.admin, "/mgmt/v1/network", &[]).json();
        find(&network, name)
            .unwrap_or_else(|| panic!("no {name} in {network}"))
            .parse()
            .unwrap()
    }

    /// Sends a datagram of statsd lines, and waits until they are counted.
    pub(crate) fn send(&self, lines: &str) {
        let before = self.lines();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket
            .send_to(lines.as_bytes(), self.listener("statsd-udp"))
            .unwrap();
        let sent = lines.lines().filter(|line| !line.is_empty()).count() as f64;
        until("the lines are read", || self.lines() >= before + sent);
    }

    /// Lines read so far.
    fn lines(&self) -> f64 {
        let ours = get(self.probe, "/metrics", &[]).text();
        let theirs = get(self.page, "/metrics", &[]).text();
        let name = "statsd_exporter_lines_total ";
        ours.lines()
            .chain(theirs.lines())
            .find_map(|line| line.strip_prefix(name))
            .map_or(0.0, |value| value.parse().unwrap())
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        get(self.page, path, &[])
    }

    pub(crate) fn metrics(&self) -> String {
        let reply = self.get("/metrics");
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.text()
    }
}

pub(crate) fn get(addr: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Response {
    call(addr, "GET", path, headers)
}

pub(crate) fn call(
    addr: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Response {
    http::call(addr, method, path, headers, "").unwrap()
}

fn find(json: &Value, name: &str) -> Option<String> {
    match json {
        Value::Object(members) if members.get("name").is_some_and(|it| it == name) => members
            .get("address")
            .and_then(Value::as_str)
            .map(str::to_owned),
        Value::Object(members) => members.values().find_map(|value| find(value, name)),
        Value::Array(items) => items.iter().find_map(|value| find(value, name)),
        _ => None,
    }
}
