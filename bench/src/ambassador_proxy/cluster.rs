//! Compares the proxy with Envoy in front of a Redis Cluster, with and without TLS to the nodes.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use testing::free_port;

use super::envoy::{self, Upstream};
use super::requests::compare;
use super::servers::{Proxy, Servers};
use super::workload::{GET_1, GET_16, SET_16, Workload, write_keys};
use crate::{Bench, Report, child, until};

const NODES: usize = 3;
/// Each workload with its goal for the ratio of CPU times without TLS.
const CASES: [(Workload, Option<f64>); 3] =
    [(GET_1, Some(0.65)), (GET_16, None), (SET_16, Some(0.35))];
const READY_WITHIN: Duration = Duration::from_secs(60);
const MAKE_CERTIFICATE: &str = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=redis \
     -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt";

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "A cluster has {NODES} primaries. Envoy has one worker, and batches the requests of each \
         event loop iteration (`max_buffer_size_before_flush`)."
    ));
    measure(bench, report, false)
}

pub(super) fn run_with_tls(bench: &Bench, report: &mut Report) -> Result<()> {
    child::run_script(bench.dir(), MAKE_CERTIFICATE)?;
    measure(bench, report, true)
}

fn measure(bench: &Bench, report: &mut Report, has_tls: bool) -> Result<()> {
    let servers = start_cluster(bench, has_tls)?;
    let first_node = servers.ports[0];
    let tls = if has_tls { "{ca: tls.crt}" } else { "false" };
    let keys =
        format!("cluster: true, timeout: 5s, tls: {tls}, servers: ['127.0.0.1:{first_node}']");
    let mut proxies = Vec::new();
    for program in bench.images() {
        proxies.push(Proxy::with_keys(bench, &program, &keys)?);
    }
    if !bench.has_older_binary() {
        proxies.push(envoy::start(
            bench,
            first_node,
            Upstream::Cluster { has_tls },
        )?);
    }
    write_keys(proxies[0].port, &servers)?;

    for (workload, goal) in CASES {
        let suffix = if has_tls { " with TLS" } else { "" };
        let label = format!("{}, cluster{suffix}", workload.label);
        let goal = goal.filter(|_| !has_tls);
        compare(bench, report, &mut proxies, &workload, &label, goal)?;
    }
    Ok(())
}

fn start_cluster(bench: &Bench, has_tls: bool) -> Result<Servers> {
    let cli = if has_tls {
        "redis-cli --tls --cacert tls.crt"
    } else {
        "redis-cli"
    };
    let mut create = format!("{cli} --cluster-yes --cluster create");
    let ports: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
    let mut running = Vec::new();
    for &port in &ports {
        let arguments = node_arguments(port, has_tls);
        let program = Path::new("redis-server");
        let mut node = child::start(program, &arguments, &bench.layout.rest, bench.dir());
        child::await_listening(&mut node, port)?;
        running.push(node);
        write!(create, " 127.0.0.1:{port}")?;
    }
    child::run_script(bench.dir(), &create)?;

    for port in &ports {
        until("the cluster to accept commands", READY_WITHIN, || {
            let info = child::run_script(bench.dir(), &format!("{cli} -p {port} cluster info"))?;
            Ok(info.contains("cluster_state:ok").then_some(()))
        })?;
    }
    Ok(Servers {
        redis: true,
        ports,
        running,
    })
}

fn node_arguments(port: u16, has_tls: bool) -> String {
    let listen = if has_tls {
        format!(
            "--port 0 --tls-port {port} --tls-cluster yes --tls-auth-clients no \
             --tls-cert-file tls.crt --tls-key-file tls.key --tls-ca-cert-file tls.crt"
        )
    } else {
        format!("--port {port}")
    };
    format!(
        "{listen} --bind 127.0.0.1 --save  --cluster-enabled yes --cluster-port {} \
         --cluster-config-file nodes-{port}.conf",
        free_port()
    )
}
