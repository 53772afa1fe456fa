//! Tests that the proxy finds the primaries of a real cluster.

use testing::redis::Redis;
use testing::{http, wait};

use crate::support::{Authority, Client, Cluster, Proxy, free_port};

/// The servers of the pool `db`, as the metrics name them.
fn servers(proxy: &Proxy) -> Vec<String> {
    let text = http::get(proxy.probe, "/metrics").unwrap().text();
    let prefix = "ambassador_proxy_server_live{pool=\"db\",server=\"";
    let mut labels: Vec<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix(prefix)?.split('"').next())
        .map(str::to_owned)
        .collect();
    labels.sort();
    labels
}

fn labels(cluster: &Cluster, host: &str, nodes: &[usize]) -> Vec<String> {
    let mut labels: Vec<String> = nodes
        .iter()
        .map(|&index| cluster.nodes[index].port)
        .map(|port| format!("{host}:{port}"))
        .collect();
    labels.sort();
    labels
}

#[test]
fn primaries_are_followed_after_the_only_configured_node_has_died() {
    let mut cluster = Cluster::start(Redis::start, 2, 1, Some(Authority::new()), &[]);
    let without_slots = cluster.add_node();
    let port = free_port();
    let proxy = Proxy::start(&cluster.pool(port, ""), &[]);
    let primaries = labels(&cluster, "127.0.0.1", &[0, 1, without_slots]);
    wait::until("all primaries are found", || servers(&proxy) == primaries);

    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    assert_eq!(servers(&proxy), primaries);

    cluster.nodes[0].redis.kill();
    cluster.nodes[2].order(&["cluster", "failover", "takeover"]);
    let new_primary = labels(&cluster, "127.0.0.1", &[2]).remove(0);
    let mut client = Client::connect(port);
    let mut number = 0;
    wait::until("the replica is a server of the pool", || {
        number += 1;
        client.query(&["GET", &format!("{number}:key")]);
        servers(&proxy).contains(&new_primary)
    });
    assert_eq!(
        proxy.metric(r#"mgmt_reloads_total{outcome="success"}"#),
        1.0
    );
}

#[test]
fn servers_have_the_host_names_that_the_cluster_announces() {
    let options = [
        ["--cluster-announce-hostname", "localhost"],
        ["--cluster-preferred-endpoint-type", "hostname"],
    ];
    let cluster = Cluster::start(Redis::valkey, 2, 0, None, options.as_flattened());
    wait::until("the first node knows both host names", || {
        cluster.nodes[0]
            .redis
            .query(&["cluster", "slots"])
            .matches("localhost")
            .count()
            == 2
    });
    let proxy = Proxy::start(&cluster.pool(free_port(), ""), &[]);
    let primaries = labels(&cluster, "localhost", &[0, 1]);
    wait::until("all primaries are found", || servers(&proxy) == primaries);
}

#[test]
fn a_server_that_is_no_cluster_is_reported() {
    let redis = Redis::start(&[]);
    let config = format!(
        "db: {{listen: '127.0.0.1:{}', redis: true, cluster: true, servers: ['127.0.0.1:{}']}}",
        free_port(),
        redis.port
    );
    let proxy = Proxy::start(&config, &[]);
    wait::until("the health check has the reason", || {
        proxy.servers_error().contains("cluster support disabled")
    });
}
