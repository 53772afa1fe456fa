//! Starts Redis as a cluster, with TLS and with a Sentinel, and the programs that make each look like one plain server.

use std::fs;
use std::process::Command;

use anyhow::{Error, Result};
use testing::python::checked;
use testing::wait::LONGEST;
use testing::{Child, free_port};

use super::servers::{Proxy, Servers, pool, start_listening, start_proxy, start_redis};
use crate::{Bench, Program, child, machine, until};

/// Number of primaries in the cluster.
pub(super) const NODES: usize = 3;
const SLOTS: usize = 16_384;
/// Files in the folder of the run. The certificate is its own authority.
const CERTIFICATE: &str = "redis.crt";
const KEY: &str = "redis.key";

/// Redis servers, and what a pool needs to use them.
pub(super) struct Deployment {
    pub(super) servers: Servers,
    /// The ports that the pool names as its `servers`.
    listed: Vec<u16>,
    /// Further lines of the pool.
    keys: String,
}

// === impl Deployment ===

impl Deployment {
    /// Independent servers, over which the proxy spreads the keys.
    pub(super) fn sharded(bench: &Bench, count: usize) -> Result<Self> {
        let servers = Servers::real(bench, true, count)?;
        Ok(Self {
            listed: servers.ports.clone(),
            servers,
            keys: String::new(),
        })
    }

    /// A Redis Cluster without replicas.
    pub(super) fn cluster(bench: &Bench) -> Result<Self> {
        let ports: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
        let bus_ports: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
        let mut running = Vec::new();
        for (index, (&port, bus_port)) in ports.iter().zip(&bus_ports).enumerate() {
            let options = format!(
                "--cluster-enabled yes --cluster-port {bus_port} --cluster-config-file {port}.nodes"
            );
            running.push(start_redis(bench, port, &options)?);

            let first = index * SLOTS / NODES;
            let last = (index + 1) * SLOTS / NODES - 1;
            ask(port, &format!("cluster addslotsrange {first} {last}"))?;
            for (other, bus_port) in ports.iter().zip(&bus_ports).take(index) {
                ask(port, &format!("cluster meet 127.0.0.1 {other} {bus_port}"))?;
            }
        }

        for &port in &ports {
            until("the cluster to accept commands", LONGEST, || {
                let info = ask(port, "cluster info")?;
                Ok(info.contains("cluster_state:ok").then_some(()))
            })?;
        }
        Ok(Self {
            listed: ports.clone(),
            servers: Servers::of_redis(ports, running),
            keys: "  cluster: true\n".to_owned(),
        })
    }

    /// One server, which the pool reaches with TLS. The port in `servers` has no TLS.
    pub(super) fn tls(bench: &Bench) -> Result<Self> {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let certificate = bench.folder().join(CERTIFICATE);
        fs::write(&certificate, made.cert.pem())?;
        fs::write(bench.folder().join(KEY), made.signing_key.serialize_pem())?;

        let port = free_port();
        let tls_port = free_port();
        let options = format!(
            "--tls-port {tls_port} --tls-cert-file {CERTIFICATE} --tls-key-file {KEY} --tls-auth-clients no"
        );
        let server = start_redis(bench, port, &options)?;
        Ok(Self {
            listed: vec![tls_port],
            servers: Servers::of_redis(vec![port], vec![server]),
            keys: format!("  tls: {{ca: {}}}\n", certificate.display()),
        })
    }

    /// One primary with one Sentinel.
    pub(super) fn sentinel(bench: &Bench) -> Result<Self> {
        let mut servers = Servers::real(bench, true, 1)?;
        let port = free_port();
        let config = format!(
            "bind 127.0.0.1\nport {port}\nsentinel monitor bench 127.0.0.1 {} 1\n",
            servers.ports[0]
        );
        let file = write_config(bench, port, &config)?;
        let arguments = format!("{file} --sentinel");
        let sentinel = start_listening(bench, "redis-server", &arguments, port)?;

        servers.running.push(sentinel);
        Ok(Self {
            servers,
            listed: vec![port],
            keys: "  sentinel: bench\n".to_owned(),
        })
    }

    /// Starts the measured binary of ambassador-proxy in front of the servers. `name` stands in tables.
    pub(super) fn proxy(&self, bench: &Bench, name: &'static str, workers: usize) -> Result<Proxy> {
        let port = free_port();
        let pool = pool("bench", port, true, &self.listed, &self.keys);
        let cores = &bench.layout.tested;
        let child = start_proxy(bench, &bench.programs[0], &pool, &[port], workers, cores)?;
        Ok(Proxy {
            name,
            port,
            child,
            tunnel: None,
        })
    }

    /// Starts nutcracker, and stunnel between it and the server of [`Deployment::tls`].
    pub(super) fn nutcracker_with_stunnel(&self, bench: &Bench) -> Result<Proxy> {
        let tunnel_port = free_port();
        let config = format!(
            "foreground = yes\nsyslog = no\npid =\n[redis]\nclient = yes\naccept = 127.0.0.1:{tunnel_port}\n\
             connect = 127.0.0.1:{}\nCAfile = {CERTIFICATE}\nverifyPeer = yes\n",
            self.listed[0]
        );
        let file = write_config(bench, tunnel_port, &config)?;
        let tunnel = start_peer(bench, "stunnel", &file, tunnel_port)?;

        let nutcracker = Program {
            name: "nutcracker and stunnel",
            path: machine::find("nutcracker")?,
            is_image: false,
        };
        let behind = Servers::of_redis(vec![tunnel_port], Vec::new());
        let mut proxy = Proxy::start(bench, &nutcracker, &behind, 1, &bench.layout.tested)?;
        proxy.tunnel = Some(tunnel);
        Ok(proxy)
    }

    /// Starts `HAProxy` as it is used beside Sentinel: it asks the server every second whether it is the primary.
    pub(super) fn haproxy(&self, bench: &Bench) -> Result<Proxy> {
        let port = free_port();
        let config = format!(
            "global\n  nbthread 1\n  maxconn 1000\n\
             listen redis\n  mode tcp\n  bind 127.0.0.1:{port}\n  \
             timeout connect 5s\n  timeout client 5m\n  timeout server 5m\n  option tcp-check\n  \
             tcp-check send \"info replication\\r\\n\"\n  tcp-check expect string role:master\n  \
             server primary 127.0.0.1:{} check inter 1s\n",
            self.servers.ports[0]
        );
        let file = write_config(bench, port, &config)?;
        Ok(Proxy {
            name: "HAProxy",
            port,
            child: start_peer(bench, "haproxy", &format!("-db -f {file}"), port)?,
            tunnel: None,
        })
    }
}

/// Writes the configuration of the program that listens on `port`. Returns the name of the file.
fn write_config(bench: &Bench, port: u16, config: &str) -> Result<String> {
    let name = format!("{port}.conf");
    fs::write(bench.folder().join(&name), config)?;
    Ok(name)
}

/// Starts a program on the core of the program under test, and waits until it accepts connections.
fn start_peer(bench: &Bench, program: &str, arguments: &str, port: u16) -> Result<Child> {
    let path = machine::find(program)?;
    let mut peer = child::start(&path, arguments, &bench.layout.tested, bench.folder());
    child::await_listening(&mut peer, port)?;
    Ok(peer)
}

/// Sends a command to a server without TLS, and returns the reply as `redis-cli` prints it.
pub(super) fn ask(port: u16, command: &str) -> Result<String> {
    let mut cli = Command::new("redis-cli");
    cli.args(["-e", "-p", &port.to_string()]);
    let output = checked(cli.args(command.split(' '))).map_err(Error::msg)?;
    Ok(String::from_utf8(output.stdout)?)
}
