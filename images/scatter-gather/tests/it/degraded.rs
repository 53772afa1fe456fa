//! Clients and operators learn of results that may be wrong, and a broken replica gets few calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use testing::http;
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

const WARNING: &str = "a merged response may be wrong; this cause is logged only once per route";

/// A root with a route `/0`, `/1` and so on for each of the `settings`. The two shards send these bodies.
fn start(bodies: [&'static str; 2], settings: &[&str]) -> (Root, Server) {
    let leaf = Server::streaming(move |request, stream| {
        let shard: usize = request.header("scatter-shard").unwrap().parse().unwrap();
        respond(stream, 200, JSON, bodies[shard])
    });
    let address = leaf.address;
    let route = |(number, settings)| {
        format!("path: /{number}, shards: 2, leaf: {{url: 'http://{address}'}}, {settings}")
    };
    let routes: Vec<String> = settings.iter().enumerate().map(route).collect();
    let routes: Vec<&str> = routes.iter().map(String::as_str).collect();
    (Root::start(&routes), leaf)
}

#[test]
fn a_page_behind_the_limit_of_a_leaf_is_degraded() {
    let bodies = [r#"{"hits":[9,8],"total":5}"#, r#"{"hits":[2,1],"total":2}"#];
    let topk = "{topk: {at: /hits, by: '', n: 2, page: {n: size, offset: from}}}";
    let (root, _leaf) = start(
        bodies,
        &[&format!("merge: [{topk}, {{sum: {{at: /total}}}}]")],
    );
    assert_eq!(root.get("/0").header("scatter-degraded"), None);

    let response = root.get("/0?from=2");
    assert_eq!(response.header("scatter-degraded"), Some("?1"));
    assert_eq!(response.header("cache-control"), Some("no-store"));
    let warning = root.child.logged(WARNING).to_string();
    assert!(warning.contains("shard 0 sent 2 entries"), "{warning}");

    let metrics = http::get(root.probe, "/metrics").unwrap().text();
    for outcome in ["ok", "degraded"] {
        let line = format!("requests_total{{route=\"/0\",outcome=\"{outcome}\"}} 1\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
}

#[test]
fn count_and_set_union_of_a_truncated_list_are_degraded() {
    let bodies = [
        r#"{"a":{"rows":[1],"truncated":false,"total":70},"b":{"rows":[1]}}"#,
        r#"{"a":{"rows":[2]},"b":{"rows":[2],"truncated":true}}"#,
    ];
    let settings = [
        "merge: {count: {at: /a/rows}}",
        "merge: {set-union: {at: /a/rows}}",
        "merge: {count: {at: /b/rows}}",
        "merge: {set-union: {at: /b/rows}}",
    ];
    let (root, _leaf) = start(bodies, &settings);
    for (path, expected) in [
        ("/0", None),
        ("/1", None),
        ("/2", Some("?1")),
        ("/3", Some("?1")),
    ] {
        let response = root.get(path);
        assert_eq!(response.status, 200, "{}", response.text());
        assert_eq!(response.header("scatter-degraded"), expected, "{path}");
    }
    let warning = root.child.logged(WARNING).to_string();
    assert!(warning.contains("shard 1 reports"), "{warning}");
}

#[test]
fn equal_lists_are_joined_unless_the_route_says_once() {
    let settings = [
        "merge: object",
        "merge: object, equal-lists: join",
        "merge: object, equal-lists: once",
    ];
    let (root, _leaf) = start([r#"{"a":[],"b":[5]}"#; 2], &settings);
    assert_eq!(root.get("/0").text(), r#"{"a":[],"b":[5,5]}"#);
    assert_eq!(root.get("/1").text(), r#"{"a":[],"b":[5,5]}"#);
    assert_eq!(root.get("/2").text(), r#"{"a":[],"b":[5]}"#);
}

#[test]
fn a_replica_that_responds_at_once_without_a_result_gets_less_than_its_share() {
    let healthy = Server::streaming(|_, stream| {
        // The healthy replica must be the slower one.
        #[expect(clippy::disallowed_methods, reason = "this leaf is slow on purpose")]
        std::thread::sleep(Duration::from_millis(5));
        respond(stream, 200, JSON, "[1]")
    });
    let partial = "Content-Type: application/json\r\nScatter-Partial: ?1\r\n";
    for (status, headers, body) in [
        (404, JSON, "{}"),
        (200, partial, "[]"),
        (200, "Content-Type: text/html\r\n", "<p>Welcome</p>"),
    ] {
        let calls = Arc::new(AtomicUsize::new(0));
        let counted_calls = Arc::clone(&calls);
        let broken = Server::streaming(move |_, stream| {
            counted_calls.fetch_add(1, Relaxed);
            respond(stream, status, headers, body)
        });
        let [good, bad] = [healthy.address, broken.address].map(|at| format!("'http://{at}'"));
        let root = Root::start(&[&format!(
            "path: /, shards: 2, leaf: {{shard-urls: [[{good}, {bad}], {good}]}}, merge: concat"
        )]);
        for _ in 0..80 {
            root.get("/");
        }
        let calls = calls.load(Relaxed);
        assert!(calls < 40, "{calls} calls got the response {body}");
    }
}
