//! Pauses the proxy for longer than redis-py waits, as the replacement of a large shard does.

use testing::Child;

use crate::applications::python;
use crate::support::{Proxy, Server, free_port, wait_until};

const KEYS: [&str; 3] = ["apple", "banana", "cherry"];

#[test]
fn redis_py_counts_exactly_through_a_long_pause() {
    let Some(mut command) = python("counters.py") else {
        return;
    };
    let server = Server::redis(&[]);
    let address = format!("127.0.0.1:{}", free_port());
    let config = format!(
        "db:\n  listen: {address}\n  redis: true\n  servers:\n{}",
        server.entry("only")
    );
    let proxy = Proxy::start(&config, &[]);
    command.arg(format!("redis://{address}")).args(KEYS);
    let mut application = Child::start(command);
    let has_logged = |text: &str| application.log().iter().any(|line| line == text);
    wait_until("all clients count", || has_logged("counting"));

    assert_eq!(proxy.ctl("pause --for 10m").code, Some(0));
    wait_until("each client has timed out", || {
        proxy.metric("ambassador_proxy_abandoned_requests_total") >= KEYS.len() as f64
    });
    assert_eq!(proxy.ctl("resume").code, Some(0));

    application.write_line("stop");
    assert!(application.end().success(), "{:#?}", application.log());
    let log = application.log();
    for key in KEYS {
        let reply = server.client().query(&["GET", key]);
        let stored = reply.lines().nth(1).unwrap();
        let expected = format!("{key}: {stored} confirmed");
        assert!(log.contains(&expected), "{expected}: {log:#?}");
    }
}
