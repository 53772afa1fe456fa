//! Tests a bad network between the proxy and real servers. Each client must get one reply for each request, in the
//! right order, and never the reply of another client.

mod network;

use std::time::{Duration, Instant};

use cache_protocol::Protocol;
use testing::Rng;
use testing::cache::{Load, Setting};

use crate::support::{Proxy, Server, free_port, wait_until};
use network::Network;

const CLIENTS: usize = 12;
/// Number of periods with faults. After each one, every idle connection gets a reply without a request.
const PHASES: u64 = 3;
const PHASE: Duration = Duration::from_millis(2000);

#[test]
fn redis_replies_reach_the_right_client_despite_faults() {
    faults(Protocol::Redis, b"+STRAY\r\n");
}

#[test]
fn memcached_replies_reach_the_right_client_despite_faults() {
    faults(Protocol::Memcache, b"VALUE stray 0 5\r\nSTRAY\r\nEND\r\n");
}

fn faults(protocol: Protocol, stray: &[u8]) {
    let seed = Rng::from_environment().draw();
    let servers = [Server::start(protocol, &[]), Server::start(protocol, &[])];
    let networks: Vec<Network> = servers
        .iter()
        .enumerate()
        .map(|(at, server)| network::before(server, seed.wrapping_add((at as u64) << 56)))
        .collect();
    let port = free_port();
    let redis = protocol == Protocol::Redis;
    let mut config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: {redis}\n  timeout: 200\n  \
         auto_eject_hosts: true\n  server_retry_timeout: 100\n  server_failure_limit: 5\n  servers:\n"
    );
    for (name, network) in ["a", "b"].iter().zip(&networks) {
        config += &format!("   - 127.0.0.1:{}:1 {name}\n", network.address.port());
    }
    let proxy = Proxy::start(&config, &[]);
    let setting = Setting {
        redis,
        fails: true,
        forgets: true,
        large: true,
        ..Setting::default()
    };
    let load = |clients, seed| Load::start(clients, &[(port, setting)], seed, Duration::ZERO);
    for phase in 0..PHASES {
        let start = Instant::now();
        let load = load(CLIENTS, seed ^ phase);
        wait_until("a phase is over", || start.elapsed() >= PHASE);
        println!("{:?}", load.finish());
        quiet_moment(&proxy, &networks, stray);
    }
    let faults: u64 = networks.iter().map(Network::faults).sum();
    println!("{faults} faults");
    assert!(faults > 0);

    // Without faults, all requests must work again.
    for network in &networks {
        network.set_bad(false);
    }
    wait_until("a hundred batches go well in a row", || {
        let load = load(1, seed);
        load.wait_for_rounds(100);
        load.finish().failures.is_empty()
    });
}

/// Sends a reply without a request on all idle connections. The proxy must close them.
fn quiet_moment(proxy: &Proxy, networks: &[Network], stray: &[u8]) {
    let queue = |server: &str| {
        let series = "ambassador_proxy_server_out_queue{pool=\"p\",server=";
        proxy.metric(&format!("{series}\"{server}\"}}"))
    };
    wait_until("late replies have arrived or timed out", || {
        queue("a") + queue("b") == 0.0
    });
    let strays = || proxy.metric("ambassador_proxy_stray_replies_total");
    let before = strays();
    for network in networks {
        network.set_bad(false);
    }
    let sent: usize = networks
        .iter()
        .map(|network| network.send_stray(stray))
        .sum();
    // Some connections are closed already, but the other side has not noticed it.
    let open = || {
        let connections = |server: &str| {
            let series = "ambassador_proxy_server_connections{pool=\"p\",server=";
            proxy.metric(&format!("{series}\"{server}\"}}"))
        };
        connections("a") + connections("b")
    };
    wait_until("the connections with stray replies are closed", || {
        open() == 0.0
    });
    println!("{sent} stray replies sent, {} seen", strays() - before);
    for network in networks {
        network.set_bad(true);
    }
}
