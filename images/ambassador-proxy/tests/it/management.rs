//! Runs the tests that all images have in common, and tests what the proxy adds to the management interface.

use std::path::Path;

use testing::conformance::{CANARY, Port, Setup, Subject};
use testing::{Signal, free_address, free_port, http};

use crate::support::{self, Client, Proxy, Server};

testing::conformance!(subject());

#[test]
fn page_in_a_browser() {
    testing::conformance::page_in_a_browser(&subject());
}

fn subject() -> Subject {
    Subject {
        program: env!("CARGO_BIN_EXE_ambassador-proxy").into(),
        setup,
        resting: &[],
        misnamed: &[],
    }
}

fn setup(dir: &Path, host: &str) -> Setup {
    let [redis, locked, memcache, statistics] = std::array::from_fn(|_| free_address());
    let (file, servers) = (
        dir.join("nutcracker.yml"),
        format!("servers: [\"{host}:1:1 a\"]"),
    );
    let pools = format!(
        "redis: {{listen: \"{redis}\", redis: true, {servers}}}\n\
         locked: {{listen: \"{locked}\", redis: true, redis_auth: \"{CANARY}\", {servers}}}\n\
         memcache: {{listen: \"{memcache}\", {servers}}}\n"
    );
    std::fs::write(&file, pools).unwrap();
    let port = |name, at, request, response| Port {
        name,
        at,
        request,
        response,
        closes: name != "statistics",
    };
    Setup {
        args: format!(
            "--workers 2 -c {} -a {} -s {}",
            file.display(),
            statistics.ip(),
            statistics.port()
        ),
        ports: vec![
            port("redis", redis, "PING\r\n", "+PONG"),
            port("locked", locked, "PING\r\n", "-"),
            port("memcache", memcache, "get a\r\n", "SERVER_ERROR"),
            port(
                "statistics",
                statistics,
                "GET /stats HTTP/1.0\r\n\r\n",
                "HTTP/1.0 200",
            ),
        ],
        ..Setup::default()
    }
}

/// Starts a proxy with a Redis pool whose addresses are host names.
fn proxy_with_host_names(server: &Server) -> Proxy {
    let port = free_port();
    let entry = server.entry("a").replace("127.0.0.1", "localhost");
    let config = format!(
        "redis:\n  listen: localhost:{port}\n  redis: true\n  preconnect: true\n  servers:\n{entry}"
    );
    Proxy::start(&config, &[])
}

#[test]
fn charts_locks_and_state_are_described() {
    let server = Server::redis(&[]);
    let proxy = proxy_with_host_names(&server);

    let metrics = http::get(proxy.probe, "/metrics").unwrap().text();
    let charts = http::get(proxy.admin, "/mgmt/v1/charts").unwrap().json();
    let charts = charts["charts"].as_array().unwrap();
    assert_eq!(charts[0]["title"], "Requests to servers");
    for chart in charts {
        let name = chart["metric"].as_str().unwrap();
        assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
    }

    let locks = http::get(proxy.admin, "/mgmt/v1/locks").unwrap().text();
    assert!(locks.contains("\"pools\""), "{locks}");

    let state = http::get(proxy.admin, "/mgmt/v1/state").unwrap();
    assert_eq!(state.status, 501);
    assert!(state.text().contains("keeps no data"), "{}", state.text());
}

#[test]
fn a_server_with_a_host_name_has_a_round_trip_time() {
    let server = Server::redis(&[]);
    let proxy = proxy_with_host_names(&server);
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);

    let upstream = testing::wait::until_some("the proxy is connected to its server", || {
        let network = http::get(proxy.admin, "/mgmt/v1/network").unwrap().json();
        Some(network["traffic"][1].clone()).filter(|upstream| upstream["tcp"].is_object())
    });
    assert!(
        upstream["address"]
            .as_str()
            .unwrap()
            .starts_with("localhost:"),
        "{upstream}"
    );
    assert!(
        upstream["tcp"]["rtt_us_median"].as_u64() > Some(0),
        "{upstream}"
    );
}

/// `epoll_wait` fails with `EINTR` after its thread was stopped, by a signal or by the profiler.
#[test]
fn workers_go_on_after_their_wait_was_interrupted() {
    let servers = [Server::redis(&[]), Server::memcached(&[])];
    let ports = [free_port(), free_port()];
    let config = format!(
        "redis:\n  listen: 127.0.0.1:{}\n  redis: true\n  servers:\n{}\
         cache:\n  listen: 127.0.0.1:{}\n  servers:\n{}",
        ports[0],
        servers[0].entry("a"),
        ports[1],
        servers[1].entry("b"),
    );
    let proxy = Proxy::start(&config, &[]);
    let mut client = Client::connect(ports[0]);
    for _ in 0..20 {
        proxy.child.freeze();
        proxy.child.signal(Signal::SIGCONT);
        assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
    }

    let load = support::load(4, ports[0], ports[1]);
    for path in ["/mgmt/v1/threads", "/mgmt/v1/profile?seconds=0.5&hz=999"] {
        let status = http::get(proxy.admin, path).unwrap().status;
        // The status is 501 where the system does not allow ptrace.
        assert!(matches!(status, 200 | 501), "{path}: {status}");
        println!("{path}: {status}");
    }
    load.wait_for_rounds(100);
    load.finish();
    assert_eq!(client.query(&["GET", "k"]), "$1\r\nv\r\n");
}
