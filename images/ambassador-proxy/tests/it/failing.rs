//! Tests that a server that fails is logged and shown in a pool that ejects no servers.

use crate::support::{Client, Proxy, Server, free_port, wait_until};

const FAILING: &str = r#"ambassador_proxy_server_failing{pool="db",server="only"}"#;

fn check_reports(compat: &str) {
    let mut server = Server::redis(&[]);
    let port = free_port();
    let config = format!(
        "db:\n  listen: 127.0.0.1:{port}\n  redis: true\n  timeout: 1m\n  compat: {compat}\n  servers:\n{}",
        server.entry("only")
    );
    let proxy = Proxy::start(&config, &[]);
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SET", "key", "1"]), "+OK\r\n");
    assert_eq!(proxy.metric(FAILING), 0.0);

    server.kill();
    for _ in 0..20 {
        assert!(client.query(&["GET", "key"]).starts_with("-ERR"));
    }
    assert_eq!(proxy.metric(FAILING), 1.0);
    wait_until("the health check names the server", || {
        proxy
            .servers_error()
            .contains("server only of pool db is failing")
    });

    server.revive();
    wait_until("the server counts as working", || {
        // A strict pool has no health checks, so only requests show that a server works.
        if compat == "strict" {
            client.query(&["GET", "key"]);
        }
        proxy.metric(FAILING) == 0.0
    });
    proxy.wait_for_log(&["server recovered", "only"]);
    assert!(proxy.has_logged(0, &["server is failing", "only", "reason="]));
    assert_eq!(
        proxy.log().matches("server is failing").count(),
        1,
        "{}",
        proxy.log()
    );
}

#[test]
fn a_dead_server_is_logged_once_and_shown_until_it_responds() {
    check_reports("friendly");
}

#[test]
fn a_dead_server_of_a_strict_pool_is_reported_too() {
    check_reports("strict");
}
