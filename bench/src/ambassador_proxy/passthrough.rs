//! Compares `passthrough: true` with HAProxy in TCP mode, in front of one Redis.

use anyhow::Result;
use testing::free_port;

use super::requests::compare;
use super::servers::{Proxy, Servers};
use super::workload::{GET_1, GET_16, SET_16, write_keys};
use crate::{Bench, Program, Report, write_file};

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let servers = Servers::start(bench, true, 1)?;
    let server = format!("127.0.0.1:{}", servers.ports[0]);
    let keys = format!("passthrough: true, servers: ['{server}:1']");
    // An older binary may lack the key, so the peer is always HAProxy.
    let mut proxies = [
        Proxy::with_keys(bench, &bench.programs[0], &keys)?,
        start_haproxy(bench, &server)?,
    ];
    write_keys(proxies[0].port, &servers)?;

    for workload in [GET_1, GET_16, SET_16] {
        let label = format!("{}, passthrough to one server", workload.label);
        compare(bench, report, &mut proxies, &workload, &label, None)?;
    }
    Ok(())
}

fn start_haproxy(bench: &Bench, server: &str) -> Result<Proxy> {
    let port = free_port();
    let config = format!(
        "global
  nbthread 1
  maxconn 1000
listen redis
  mode tcp
  bind 127.0.0.1:{port}
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  server redis {server}
"
    );
    write_file(&bench.dir().join("haproxy.cfg"), &config)?;
    let haproxy = Program::peer("HAProxy", "haproxy")?;
    Proxy::peer(bench, &haproxy, "-db -f haproxy.cfg", port)
}
