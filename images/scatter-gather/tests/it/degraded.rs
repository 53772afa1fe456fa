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
        &[&format!(
            "merge: [{topk}, {{sum: {{at: /total}}}}], policy: {{min: 1}}"
        )],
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
        "merge: {count: {at: /b/rows}}, policy: {min: 1}",
        "merge: {set-union: {at: /b/rows}}, policy: {min: 1}",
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

/// Returns the status of a response with the default policy, and whether `{min: 1}` marks it as degraded.
fn judge(
    status: u16,
    header: &'static str,
    bodies: [&'static str; 2],
    settings: &str,
) -> (u16, bool) {
    let leaf = Server::streaming(
        move |request, stream| match request.header("scatter-shard") {
            Some("0") => respond(stream, 200, JSON, bodies[0]),
            _ => respond(stream, status, &format!("{JSON}{header}"), bodies[1]),
        },
    );
    let route = format!(
        "shards: 2, leaf: {{url: 'http://{}'{settings}",
        leaf.address
    );
    let root = Root::start(&[
        &format!("path: /all, {route}"),
        &format!("path: /min, policy: {{min: 1}}, {route}"),
    ]);
    let strict = root.get("/all");
    if strict.status != 200 {
        let problem = strict.json();
        assert_eq!(problem["error"], "leaves_failed");
        assert_eq!(problem["coverage"]["failed"], 1);
        for part in ["shard 1", "incomplete", "{min: 1}"] {
            assert!(strict.text().contains(part), "{strict:?}");
        }
    }
    let tolerant = root.get("/min");
    assert_eq!(tolerant.status, 200, "{tolerant:?}");
    let is_degraded = tolerant.header("scatter-degraded").is_some();
    assert_eq!(strict.header("scatter-degraded").is_some(), is_degraded);
    (strict.status, is_degraded)
}

#[test]
fn by_default_a_shard_fails_if_it_marks_its_response_as_partial() {
    let failed = (502, true);
    let complete = (200, false);
    for (status, header, body, partial, expected) in [
        (206, "", "{}", "", failed),
        (200, "Scatter-Partial: ?1\r\n", "{}", "", failed),
        (200, "Scatter-Degraded: ?1\r\n", "{}", "", failed),
        (200, "Scatter-Partial: ?0\r\n", "{}", "", complete),
        (
            200,
            "",
            r#"{"timed_out":true,"_shards":{"failed":0}}"#,
            "",
            failed,
        ),
        (
            200,
            "",
            r#"{"timed_out":false,"_shards":{"failed":3}}"#,
            "",
            failed,
        ),
        (
            200,
            "",
            r#"{"timed_out":false,"_shards":{"failed":0}}"#,
            "",
            complete,
        ),
        (
            200,
            "",
            r#"{"timed_out":true,"job":{"_shards":1}}"#,
            "",
            complete,
        ),
        (
            200,
            "",
            r#"{"timed_out":true,"_shards":{}}"#,
            ", partial: []",
            complete,
        ),
        (200, "", r#"{"errors":["x"]}"#, ", partial: /errors", failed),
    ] {
        let settings = format!("{partial}}}, merge: raw");
        assert_eq!(
            judge(status, header, ["{}", body], &settings),
            expected,
            "{header}{body}"
        );
    }
}

#[test]
fn by_default_a_truncated_list_fails_only_if_it_is_reported_and_matters() {
    let failed = (502, true);
    let suspected = (200, true);
    let complete = (200, false);
    let topk = "{topk: {at: /r, by: '', n: 2}}";
    let named = "{topk: {at: /r, by: '', n: 2, total: /all}}";
    let group = "{group: {at: /r, key: '', by: '', n: 2}}";
    for (merger, bodies, expected) in [
        (topk, [r#"{"r":[1]}"#, r#"{"r":[9],"total":60}"#], failed),
        (
            topk,
            [r#"{"r":[1]}"#, r#"{"r":[9,8],"total":60}"#],
            complete,
        ),
        (
            topk,
            [r#"{"r":[7,6]}"#, r#"{"r":[5],"next":"/2"}"#],
            complete,
        ),
        (topk, [r#"{"r":[1]}"#, r#"{"r":[8,9]}"#], suspected),
        (topk, [r#"{"r":[1,2]}"#, r#"{"r":[9],"more":true}"#], failed),
        (named, [r#"{"r":[1],"all":1}"#, r#"{"r":[9]}"#], suspected),
        (group, [r#"{"r":[1]}"#, r#"{"r":[9,8]}"#], suspected),
        (group, [r#"{"r":[1,2]}"#, r#"{"r":[9],"total":60}"#], failed),
        (
            "{group: {at: /r, key: ''}}",
            [r#"{"r":[1]}"#, r#"{"r":[9],"total":60}"#],
            complete,
        ),
        (
            "{count: {at: /r}}",
            [r#"{"r":[1]}"#, r#"{"r":[9],"truncated":true}"#],
            failed,
        ),
    ] {
        let settings = format!("}}, merge: {merger}");
        assert_eq!(
            judge(200, "", bodies, &settings),
            expected,
            "{merger} {bodies:?}"
        );
    }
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
