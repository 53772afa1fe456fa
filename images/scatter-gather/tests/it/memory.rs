//! A request gets its result or a refusal, and the process stays small.
//!
//! The budget and the responses are a sixteenth of those of a container with 64 MiB whose leaves send 200,000 rows.

use std::io::{Read, Write};
use std::thread;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use testing::http::{self, Response};
use testing::server::{Server, respond};
use testing::wait::{self, LONGEST};

use crate::harness::{JSON, Root};

/// The process may grow by this much, which includes the stacks and heaps of its threads, and code that it loads.
const GROWTH_KIB_MAX: u64 = 16 * 1024;
const SHARD_ROWS: usize = 3125;

const GROUP: &str = "{group: {at: /rows, key: /user, sum: /n, by: /n, n: 2}}";
const TOPK: &str = "{topk: {at: /rows, by: /n, n: 2}}";

/// A root with four shards that send these bodies.
fn start(merge: &str, headers: &'static str, bodies: [Vec<u8>; 4]) -> (Root, Server) {
    let leaf = Server::streaming(move |request, stream| {
        let shard: usize = request.header("scatter-shard").unwrap().parse().unwrap();
        respond(stream, 200, headers, &bodies[shard])
    });
    let address = leaf.address;
    let route = format!(
        "path: /, shards: 4, timeout: 10m, leaf: {{url: 'http://{address}'}}, merge: {merge}"
    );
    let root = Root::start_as(&[&route], &["--answers-max", "1MiB"], |command| command);
    (root, leaf)
}

/// The responses of the shards. All users differ, and the last one has the highest number.
fn rows() -> [Vec<u8>; 4] {
    [0, 1, 2, 3].map(|shard| {
        let users = shard * SHARD_ROWS..(shard + 1) * SHARD_ROWS;
        let row = |user| format!(r#"{{"user":{user},"n":{user}}}"#);
        let rows: Vec<String> = users.map(row).collect();
        format!(r#"{{"rows":[{}]}}"#, rows.join(",")).into_bytes()
    })
}

/// A root with these further keys in its route. Its leaf is slow, so that requests pile up.
#[expect(clippy::disallowed_methods, reason = "the leaf is slow on purpose")]
fn start_for_bodies(keys: &str) -> (Root, Server) {
    let leaf = Server::streaming(|_, stream| {
        thread::sleep(Duration::from_millis(200));
        respond(stream, 200, JSON, "[1]")
    });
    let address = leaf.address;
    let route = format!("path: /, leaf: {{url: 'http://{address}'}}, merge: concat, {keys}");
    let root = Root::start_as(&[&route], &["--answers-max", "4MiB"], |command| command);
    (root, leaf)
}

/// A JSON object of about 1 MB, with a short list at `/items`.
fn large_body() -> String {
    format!(r#"{{"items":[1,2],"text":"{}"}}"#, "x".repeat(1_000_000))
}

/// A request with these header lines, which must include the framing of the body.
fn post(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("POST / HTTP/1.1\r\nHost: root\r\nConnection: close\r\n{headers}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Sends requests at the same time, and checks the memory of the process afterwards.
fn send_at_once(
    root: &Root,
    requests: usize,
    request: &[u8],
    growth_kib_max: u64,
) -> Vec<Response> {
    let idle_kib = root.peak_kib();
    let at = root.at;
    let exchange = || http::exchange(http::connect(at, LONGEST)?, request);
    let responses = thread::scope(|scope| {
        let send = |_| scope.spawn(|| exchange().unwrap());
        let clients: Vec<_> = (0..requests).map(send).collect();
        clients.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let growth_kib = root.peak_kib().saturating_sub(idle_kib);
    assert!(growth_kib < growth_kib_max, "{growth_kib} KiB");
    responses
}

fn get_at_once(root: &Root, requests: usize) -> Vec<Response> {
    let request = http::request("GET", "/", &[], "");
    send_at_once(root, requests, &request, GROWTH_KIB_MAX)
}

fn send(root: &Root, request: &[u8]) -> Response {
    send_at_once(root, 1, request, GROWTH_KIB_MAX).remove(0)
}

fn assert_refused(response: &Response, status: u16) {
    assert_eq!(response.status, status);
    let can_fit = !response.text().contains("this request alone needs");
    assert_eq!(response.header("retry-after").is_some(), can_fit);
    assert!(
        response.text().contains("--answers-max"),
        "{}",
        response.text()
    );
}

#[test]
fn the_best_of_many_rows_are_found() {
    let expected = r#"{"rows":[{"user":12499,"n":12499},{"user":12498,"n":12498}]}"#;
    for merge in [GROUP, TOPK] {
        let (root, _leaf) = start(merge, JSON, rows());
        assert_eq!(get_at_once(&root, 1)[0].text(), expected, "{merge}");
    }
}

#[test]
fn objects_with_many_small_members_are_merged() {
    for (merge, value) in [
        ("object", json!({"a": 1})),
        ("{histogram: {at: /all}}", json!(1)),
    ] {
        let document = |keys: std::ops::Range<usize>| {
            let members = keys.map(|key| (format!("k{key}"), value.clone()));
            json!({"all": serde_json::Map::from_iter(members)})
        };
        let bodies = [0, 2000, 4000, 6000]
            .map(|first| document(first..first + 2000).to_string().into_bytes());
        let (root, _leaf) = start(merge, JSON, bodies);

        let response = get_at_once(&root, 1).remove(0);
        assert_eq!(response.status, 200, "{merge}");
        assert!(response.json() == document(0..8000), "{merge}");
    }
}

#[test]
fn merges_that_do_not_fit_together_take_turns_or_are_refused() {
    let (root, _leaf) = start(GROUP, JSON, rows());
    for response in get_at_once(&root, 4) {
        if response.status != 200 {
            assert_refused(&response, 429);
        }
    }
    assert_eq!(root.get("/").status, 200, "the memory is free again");
}

#[test]
fn a_merge_that_cannot_fit_is_refused() {
    let all_sorted = "{topk: {at: /rows, by: /n, n: 1000000}}";
    let (root, _leaf) = start(all_sorted, JSON, rows());
    assert_refused(&get_at_once(&root, 1)[0], 429);
}

#[test]
fn decompressed_responses_count() {
    // A gzip file can consist of several compressed parts.
    let body = gzip(&vec![b'x'; 1 << 20]).repeat(7);
    let headers = "Content-Encoding: gzip\r\n";
    let (root, _leaf) = start("concat", headers, [(); 4].map(|()| body.clone()));
    assert_refused(&get_at_once(&root, 1)[0], 503);
}

#[test]
fn request_bodies_that_do_not_fit_together_take_turns_or_are_refused() {
    let body = large_body();
    let plain = http::request("POST", "/", &[], &body);
    let chunks = format!("{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
    let chunked = post("Transfer-Encoding: chunked", chunks.as_bytes());

    for request in [plain, chunked] {
        let (root, _leaf) = start_for_bodies("timeout: 4s");
        // The bodies have 64 MB together.
        for response in send_at_once(&root, 64, &request, 2 * GROWTH_KIB_MAX) {
            // A request that has got its memory late can miss its timeout.
            if ![200, 408, 504].contains(&response.status) {
                assert_refused(&response, 429);
            }
        }
        assert_eq!(send(&root, &request).text(), "[1]");
    }
}

#[test]
fn decompressed_request_bodies_count() {
    let body = gzip(large_body().repeat(5).as_bytes());
    let headers = format!("Content-Encoding: gzip\r\nContent-Length: {}", body.len());
    let (root, _leaf) = start_for_bodies("split: /items, request-max: 8MiB");
    assert_refused(&send(&root, &post(&headers, &body)), 429);
}

#[test]
fn the_copies_of_a_split_request_body_count() {
    let request = http::request("POST", "/", &[], &large_body());
    let (root, leaf) = start_for_bodies("split: /items, shards: 64");
    assert_refused(&send(&root, &request), 429);
    assert_eq!(leaf.requests(), 0);
}

#[test]
fn a_client_can_finish_sending_a_refused_body() {
    // The buffers of the kernel cannot hold this body.
    let request = http::request("POST", "/", &[], &large_body().repeat(30));
    let (root, _leaf) = start_for_bodies("request-max: 32MiB");
    assert_refused(&send(&root, &request), 429);
}

#[test]
fn a_client_that_stops_reading_is_dropped_when_its_memory_is_needed() {
    const BYTES: usize = 16 << 20;
    let leaf = Server::streaming(|_, stream| respond(stream, 200, "", vec![b'x'; BYTES]));
    let address = leaf.address;
    let keys = format!("leaf: {{url: 'http://{address}'}}, merge: first, leaf-max: 16MiB");
    let short = format!("path: /short, timeout: 2s, {keys}");
    let long = format!("path: /long, timeout: 10m, {keys}");
    let root = Root::start_as(&[&short, &long], &["--answers-max", "56MiB"], |it| it);
    let clients = ["/long", "/short", "/short"].map(|path| {
        wait::until_some("the response begins", || {
            let mut client = http::connect(root.at, LONGEST).unwrap();
            client
                .write_all(&http::request("GET", path, &[], ""))
                .unwrap();
            let mut status = [0; 12];
            client.read_exact(&mut status).unwrap();
            status.ends_with(b"200").then_some(client)
        })
    });
    let service = root.service().to_string();
    assert!(service.contains("48.0 MiB of 56.0 MiB"), "{service}");

    assert_eq!(root.get("/long").status, 200);
    // The first client is within its timeout, and the memory of the last one was not needed.
    let is_served = clients.map(|mut client| client.read_exact(&mut vec![0; BYTES]).is_ok());
    assert_eq!(is_served, [true, false, true]);
}

#[test]
fn topk_holds_only_the_best_entries_while_a_shard_hangs() {
    // Each response takes more than half of the budget.
    let rows: Vec<_> = (0..600)
        .map(|n| json!({"n": -n, "text": "x".repeat(1024)}))
        .collect();
    let expected = json!({"rows": [rows[0], rows[1]]});
    let body = json!({"rows": rows}).to_string();
    let bytes = body.len() as u64;
    let fast = Server::streaming(move |_, stream| respond(stream, 200, JSON, &body));
    let hung = Server::streaming(|_, stream| respond(stream, 200, "", ""));
    hung.set_open(false);
    let route = format!(
        "path: /, shards: 2, leaf: {{shard-urls: ['http://{}', 'http://{}']}}, merge: {TOPK}",
        fast.address, hung.address
    );
    let root = Root::start_as(&[&route], &["--answers-max", "1MiB"], |it| it);

    let at = root.at;
    let clients = [3, 6, 9].map(|kib| {
        let client = thread::spawn(move || http::get(at, "/").unwrap());
        let held = format!("\"{kib}.");
        wait::until("each request holds three entries", || {
            root.service()["facts"].to_string().contains(&held)
        });
        client
    });
    hung.set_open(true);
    for client in clients {
        assert_eq!(client.join().unwrap().json(), expected);
    }
    assert_eq!(root.metric(r#"gathered_bytes_total{route="/"}"#), 3 * bytes);
}
