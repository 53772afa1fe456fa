//! Freezes the proxy for longer than its `timeout`.

use std::time::{Duration, Instant};

use testing::Signal;

use crate::support::{Client, Proxy, Server, free_port, wait_until};

const TIMEOUT: Duration = Duration::from_secs(3);

#[test]
fn a_frozen_proxy_times_out_only_the_requests_without_a_reply() {
    let servers: [Server; 2] = std::array::from_fn(|_| Server::memcached(&[]));
    let [healthy, hung] = &servers;
    let ports = [free_port(), free_port()];
    let pool = |name: &str, port: u16, server: &Server| {
        format!(
            "{name}:\n  listen: 127.0.0.1:{port}\n  timeout: {TIMEOUT:?}\n  auto_eject_hosts: true\n  \
             server_failure_limit: 1\n  servers:\n{}",
            server.entry(name)
        )
    };
    let config = pool("healthy", ports[0], healthy) + &pool("hung", ports[1], hung);
    let proxy = Proxy::start(&config, &[]);
    let mut clients = ports.map(Client::connect);
    for client in &mut clients {
        assert_eq!(client.query_memcache("set k 0 0 1\r\nv\r\n"), "STORED\r\n");
    }

    // The servers stop first, so that both requests are in flight when the proxy freezes.
    servers.iter().for_each(Server::freeze);
    for client in &mut clients {
        client.send(b"get k\r\n");
    }
    for name in ["healthy", "hung"] {
        let series =
            format!(r#"ambassador_proxy_server_requests_total{{pool="{name}",server="{name}"}}"#);
        wait_until("the request is forwarded", || proxy.metric(&series) == 2.0);
    }
    proxy.child.freeze();
    let frozen_at = Instant::now();
    healthy.thaw();
    wait_until("the timeout has passed", || frozen_at.elapsed() > TIMEOUT);
    proxy.child.signal(Signal::SIGCONT);

    let value = "VALUE k 0 1\r\nv\r\nEND\r\n";
    assert_eq!(clients[0].memcache().unwrap(), value.as_bytes());
    assert_eq!(clients[0].query_memcache("get k\r\n"), value);
    assert_eq!(
        clients[1].memcache().unwrap(),
        b"SERVER_ERROR Connection timed out\r\n"
    );
}
