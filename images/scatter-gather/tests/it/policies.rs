//! What clients get when leaves are slow, wrong, busy, gone or frozen.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use testing::server::{Server, respond};
use testing::{http, wait};

use crate::harness::{JSON, Root, leaf};

/// One of four shards behaves so, and the others are well.
fn odd(behaviour: &'static str) -> Server {
    Server::streaming(move |request, stream| {
        let shard = request.header("scatter-shard").unwrap();
        let well = format!("[{shard}]");
        match if shard == "2" { behaviour } else { "well" } {
            "well" => respond(stream, 200, JSON, &well),
            "partial" => respond(
                stream,
                200,
                &format!("{JSON}Scatter-Partial: ?1\r\n"),
                &well,
            ),
            "slow" => {
                // Hangs until the root stops waiting.
                let _ = stream.read(&mut [0]);
                Ok(())
            }
            "failing" => respond(stream, 500, "", "out of order"),
            "closing" => Err(std::io::ErrorKind::ConnectionReset.into()),
            "busy" => respond(stream, 429, "", ""),
            "empty" => respond(stream, 204, "", ""),
            "forbidden" => respond(stream, 401, "", "who are you?"),
            "garbled" => respond(stream, 200, JSON, "[2"),
            "deep" => respond(stream, 200, JSON, "[".repeat(1_000_000)),
            "endless" => respond(stream, 200, JSON, format!("[{}2]", " ".repeat(200_000))),
            // HTTP/1.0 without a length: the root cannot know whether the body is complete.
            "cut" => stream
                .write_all(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n[2")
                .and(stream.shutdown(std::net::Shutdown::Both)),
            other => unreachable!("{other}"),
        }
    })
}

#[test]
fn each_policy_judges_each_behaviour_of_a_leaf() {
    // The status with `all`, the state of the odd shard, and how many are ok.
    for (behaviour, all, state, ok) in [
        ("well", 200, "ok=4", 4),
        ("partial", 502, "partial=1", 4),
        ("slow", 504, "timeout=1", 3),
        ("failing", 502, "failed=1", 3),
        ("closing", 502, "failed=1", 3),
        ("busy", 503, "rejected=1", 3),
        ("empty", 200, "ok=4", 4),
        ("forbidden", 502, "failed=1", 3),
        ("garbled", 502, "failed=1", 3),
        ("deep", 502, "too_large=1", 3),
        ("endless", 502, "too_large=1", 3),
        ("cut", 200, "partial=1", 4),
    ] {
        let leaf = odd(behaviour);
        let route = |path: &str, policy: &str| {
            format!(
                "path: {path}, shards: 4, leaf: {{url: 'http://{}'}}, merge: raw, timeout: 10m, \
                 leaf-max: 100KiB, {policy}",
                leaf.address
            )
        };
        let routes = [
            route("/all", "policy: all"),
            route("/half", "policy: {min: 0.5}"),
            route("/any", "policy: best-effort"),
            route("/two", "policy: best-effort, required: [2]"),
            route("/first", "policy: {first: 1}"),
        ];
        let root = Root::start(&routes.each_ref().map(String::as_str));
        for (path, expected) in [
            ("/all", all),
            ("/half", 200),
            ("/any", 200),
            ("/two", if ok == 4 { 200 } else { all }),
            ("/first", 200),
        ] {
            let response = match behaviour {
                "slow" => root.get_despite(1, path),
                _ => root.get(path),
            };
            let context = format!("{behaviour} {path}: {} {}", response.head, response.text());
            assert_eq!(response.status, expected, "{context}");
            let coverage = response.header("scatter-coverage").unwrap();
            if path == "/half" || path == "/any" {
                assert!(
                    coverage.contains(state) && coverage.contains(&format!("ok={ok},")),
                    "{context}"
                );
                let degraded = ok < 4 || state == "partial=1";
                assert_eq!(
                    response.header("scatter-degraded").is_some(),
                    degraded,
                    "{context}"
                );
                assert_eq!(
                    response.header("cache-control").is_some(),
                    degraded,
                    "{context}"
                );
                assert_eq!(
                    response.json()["results"].as_array().unwrap().len(),
                    4,
                    "{context}"
                );
            }
            if expected > 299 {
                assert_eq!(
                    response.header("content-type"),
                    Some("application/problem+json"),
                    "{context}"
                );
                assert_eq!(response.json()["coverage"]["total"], 4, "{context}");
            }
        }
    }
}

#[test]
fn a_frozen_leaf_times_out_and_a_request_without_responses_fails() {
    // The kernel takes connections for it.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", frozen.local_addr().unwrap());
    let route = format!(
        "path: /, shards: 3, leaf: {{url: '{url}'}}, merge: concat, timeout: 200ms, policy: best-effort"
    );
    let root = Root::start(&[&route]);
    let response = root.get("/");
    let coverage = response.header("scatter-coverage").unwrap();
    assert_eq!(
        (response.status, coverage.contains("timeout=3")),
        (504, true),
        "{coverage}"
    );

    let admin = |path: &str| {
        http::get(root.admin, &format!("/mgmt/v1/{path}"))
            .unwrap()
            .json()
    };
    let service = &admin("status")["service"];
    assert_eq!(service["facts"][0]["value"], "3 of 3 failing");
    let state = service["tables"][0]["rows"][0]["cells"][1]
        .as_str()
        .unwrap();
    assert!(state.starts_with("timed out"), "{state}");
    assert_eq!(admin("shards")["routes"][0]["shards"][2]["timeouts"], 1);
    assert_eq!(
        admin("config")["values"]["routes"]["value"][0]["timeout"],
        "200ms"
    );
}

#[test]
fn connections_of_cancelled_calls_are_closed() {
    let (closed, leaf) = waiting();
    let url = format!("http://{}", leaf.address);
    let root = Root::start(&[&format!(
        "path: /, leaf: {{url: '{url}'}}, merge: concat, timeout: 1m"
    )]);
    let client = http::connect(root.at, Duration::from_secs(60)).unwrap();
    (&client)
        .write_all(&http::request("GET", "/", &[], ""))
        .unwrap();
    wait::until("the leaf gets a request", || leaf.requests() == 1);
    drop(client);
    wait::until("the leaf sees the close", || {
        closed.load(Ordering::SeqCst) == 1
    });
    // By its own deadline as well, which the leaf has received.
    wait::until("a request reaches the leaf before its timeout", || {
        let headers = [("Scatter-Timeout-Ms", "100")];
        let response = http::call(root.at, "GET", "/", &headers, "").unwrap();
        assert_eq!(response.status, 504);
        leaf.requests() > 1
    });
    wait::until("the leaf sees the close", || {
        closed.load(Ordering::SeqCst) == leaf.requests()
    });
    let metrics = http::get(root.probe, "/metrics").unwrap().text();
    assert!(metrics.contains("scatter_gather_in_flight 0"), "{metrics}");
}

/// A leaf that waits for the end of the connection, and counts those.
fn waiting() -> (Arc<AtomicUsize>, Server) {
    let closed = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&closed);
    let leaf = Server::streaming(move |_, stream| {
        while stream.read(&mut [0; 64]).is_ok_and(|length| length > 0) {}
        counted.fetch_add(1, Ordering::SeqCst);
        Err(std::io::ErrorKind::ConnectionAborted.into())
    });
    (closed, leaf)
}

#[test]
fn client_errors_from_leaves_are_passed_on_and_are_not_failures() {
    let leaf = Server::streaming(|_, stream| {
        respond(stream, 401, "WWW-Authenticate: Basic\r\n", "who are you?")
    });
    let route = format!(
        "path: /a/, shards: 4, leaf: {{url: 'http://{}'}}, merge: concat, canary: 1m, required: [0]",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let response = root.get("/a/b?q");
    assert_eq!(
        (response.status, response.text().as_str()),
        (401, "who are you?")
    );
    assert_eq!(
        (response.header("www-authenticate"), leaf.requests()),
        (Some("Basic"), 4)
    );
    for (path, headers) in [
        ("/a/../b", vec![]),
        ("/a/%2E%2e/b", vec![]),
        ("/a/", vec![("Scatter-Only", "1")]),
        ("/a/", vec![("Scatter-Only", "4")]),
        ("/a/", vec![("Scatter-Timeout-Ms", "soon")]),
        ("/a/", vec![("Scatter-Policy", "min=0")]),
    ] {
        let response = http::call(root.at, "GET", path, &headers, "").unwrap();
        assert_eq!(response.status, 400, "{path} {headers:?}");
    }
    assert_eq!(leaf.requests(), 4);
}

#[test]
fn other_shards_respond_when_all_replicas_of_one_are_gone() {
    let leaf = leaf();
    let gone = testing::free_address();
    let file = tempfile::NamedTempFile::new().unwrap();
    let well = format!("[\"http://{}/?part=0&of=2\"]", leaf.address);
    std::fs::write(
        &file,
        format!("0: {well}\n1: ['http://{gone}', 'http://{gone}/again']\n"),
    )
    .unwrap();
    let path = file.path().display();
    let route =
        format!("path: /, shards: 2, leaf: {{file: {path}}}, merge: object, policy: best-effort");
    let root = Root::start(&[&route]);
    wait::until("the file is read", || root.get("/").status == 200);
    let response = root.get("/");
    assert_eq!(response.text(), r#"{"part":["0/2"]}"#);
    assert!(
        response
            .header("scatter-coverage")
            .unwrap()
            .starts_with("total=2, ok=1, failed=1")
    );
    // A moment without a file says nothing.
    std::fs::write(&file, "").unwrap();
    root.child.logged(
        "reading the list of leaves failed; the known leaves stay in use until the file changes",
    );
    assert_eq!(root.get("/").status, 200);
    // The file may say something else at any time.
    std::fs::write(&file, format!("0: {well}\n1: {well}\n")).unwrap();
    wait::until("the other shard is there", || {
        root.get("/").header("scatter-degraded").is_none()
    });
}

#[test]
fn readiness_names_a_shard_that_is_gone() {
    let leaf = leaf();
    let gone = testing::free_address();
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines = format!("0: ['http://{}/']\n1: ['http://{gone}/']\n", leaf.address);
    std::fs::write(&file, lines).unwrap();
    let path = file.path().display();
    let route = format!(
        "path: /half, shards: 2, leaf: {{file: {path}}}, merge: object, policy: best-effort"
    );
    let failing = odd("failing");
    let responds_with_errors = format!(
        "path: /errors, shards: 4, leaf: {{url: 'http://{}/'}}, merge: object",
        failing.address
    );
    let root = Root::start(&[&route, &responds_with_errors]);
    let leaves_check = || {
        let readiness = http::get(root.probe, "/readyz").unwrap();
        assert_eq!(readiness.status, 200, "other shards can still respond");
        readiness.json()["checks"]["leaves"].clone()
    };

    assert_eq!(root.get("/errors").status, 502);
    wait::until("the file is read", || root.get("/half").status == 200);
    // Until the file was read, the check had another error.
    let error = "no leaf accepts connections for shard 1 of the route /half";
    wait::until("the shard is named", || leaves_check()["error"] == error);

    // The check passes without another request of a client.
    let _returned = TcpListener::bind(gone).unwrap();
    wait::until("the check passes", || leaves_check()["status"] == "pass");
}

#[test]
fn the_canary_keeps_a_fatal_request_from_the_other_leaves() {
    let leaf = Server::streaming(|_, _| Err(std::io::ErrorKind::ConnectionReset.into()));
    let route = format!(
        "path: /, shards: 16, leaf: {{url: 'http://{}'}}, merge: concat, canary: 1m",
        leaf.address
    );
    let response = Root::start(&[&route]).get("/");
    assert_eq!((response.status, leaf.requests()), (502, 1));
    assert_eq!(response.json()["error"], "canary_failed");
}

#[test]
fn too_many_requests_are_refused_before_any_leaf_is_asked() {
    let (_closed, leaf) = waiting();
    let route = format!(
        "path: /, leaf: {{url: 'http://{}'}}, merge: concat, timeout: 1m",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let admitted: Vec<_> = (0..1024)
        .map(|_| {
            let mut client = http::connect(root.at, Duration::from_secs(60)).unwrap();
            client
                .write_all(&http::request("GET", "/", &[], ""))
                .unwrap();
            client
        })
        .collect();
    wait::until("all are under way", || leaf.requests() == 1024);
    let response = root.get("/");
    assert_eq!(
        (response.status, response.header("retry-after")),
        (429, Some("1"))
    );
    drop(admitted);
    assert_eq!(leaf.requests(), 1024);
}
