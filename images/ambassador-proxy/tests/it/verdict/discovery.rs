//! The same for pools that find their servers through Sentinel or in a cluster.

use std::net::SocketAddr;

use testing::Signal;
use testing::redis::{Cluster, GROUP, Sentinel};
use testing::verdict::{self, Fault, Scene, VARIABLES};

use crate::support::{Client, Proxy, free_port};

struct Pool<S> {
    proxy: Proxy,
    port: u16,
    servers: S,
}

fn config(port: u16, keys: &str, seed: u16) -> String {
    format!(
        "p: {{listen: '127.0.0.1:{port}', redis: true, timeout: 1000, {keys}, servers: ['127.0.0.1:{seed}']}}"
    )
}

fn start<S>(keys: &str, seed: u16, servers: S) -> Pool<S> {
    let port = free_port();
    let proxy = Proxy::with_variables(&config(port, keys, seed), &VARIABLES);
    Pool {
        proxy,
        port,
        servers,
    }
}

impl Pool<Sentinel> {
    /// Starts another proxy, because a reload keeps the working pool.
    fn use_group(&mut self, group: &str) {
        let restarted = start(&format!("sentinel: {group}"), self.servers.port, ());
        self.proxy = restarted.proxy;
        self.port = restarted.port;
    }

    fn signal(&self, signal: Signal) {
        self.servers.primary.process().signal(signal);
        self.servers.replica.process().signal(signal);
    }
}

impl Pool<Cluster> {
    fn signal(&self, signal: Signal) {
        for node in &self.servers.nodes {
            node.process().signal(signal);
        }
    }
}

impl<S> Scene for Pool<S> {
    fn admin(&self) -> SocketAddr {
        self.proxy.admin
    }

    fn job_works(&mut self) -> bool {
        let mut client = Client::connect(self.port);
        client.send(&testing::cache::request(&["INCR", "orders"]));
        client.resp().is_ok_and(|reply| reply.starts_with(b":"))
    }

    fn disturb(&mut self) {
        assert!(Client::query_once(self.port, &["LPOP", "orders"]).starts_with('-'));
    }
}

#[test]
fn the_level_follows_the_faults_of_sentinel() {
    let scene = || {
        let sentinel = Sentinel::start(None);
        start(&format!("sentinel: {GROUP}"), sentinel.port, sentinel)
    };
    let faults: &[Fault<Pool<Sentinel>>] = &[
        Fault {
            name: "unknown group",
            stops_job: true,
            finding: "misspelt",
            inject: |pool| pool.use_group("misspelt"),
            repair: |pool| pool.use_group(GROUP),
        },
        Fault {
            name: "both servers hang",
            stops_job: true,
            finding: "trouble",
            inject: |pool| pool.signal(Signal::SIGSTOP),
            repair: |pool| pool.signal(Signal::SIGCONT),
        },
    ];
    verdict::check(scene, faults);
}

#[test]
fn the_level_follows_the_faults_of_a_cluster() {
    let scene = || {
        let cluster = Cluster::start();
        start("cluster: true", cluster.nodes[0].port, cluster)
    };
    let faults: &[Fault<Pool<Cluster>>] = &[Fault {
        name: "all nodes hang",
        stops_job: true,
        finding: "trouble",
        inject: |pool| pool.signal(Signal::SIGSTOP),
        repair: |pool| pool.signal(Signal::SIGCONT),
    }];
    verdict::check(scene, faults);
}
