//! A request gets its result or a refusal, and the process stays small.
//!
//! The budget and the answers are a sixteenth of those of a container with 64 MiB whose leaves send 200,000 rows.

use std::io::Write;
use std::thread;

use flate2::Compression;
use flate2::write::GzEncoder;
use testing::http::Answer;
use testing::server::{Server, respond};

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

/// The answers of the shards. All users differ, and the last one has the highest number.
fn rows() -> [Vec<u8>; 4] {
    [0, 1, 2, 3].map(|shard| {
        let users = shard * SHARD_ROWS..(shard + 1) * SHARD_ROWS;
        let row = |user| format!(r#"{{"user":{user},"n":{user}}}"#);
        let rows: Vec<String> = users.map(row).collect();
        format!(r#"{{"rows":[{}]}}"#, rows.join(",")).into_bytes()
    })
}

/// Sends requests at the same time, and checks the memory of the process afterwards.
fn get_at_once(root: &Root, requests: usize) -> Vec<Answer> {
    let idle_kib = root.peak_kib();
    let at = root.at;
    let answers = thread::scope(|scope| {
        let send = |_| scope.spawn(move || testing::http::get(at, "/").unwrap());
        let clients: Vec<_> = (0..requests).map(send).collect();
        clients.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let growth_kib = root.peak_kib() - idle_kib;
    assert!(growth_kib < GROWTH_KIB_MAX, "{growth_kib} KiB");
    answers
}

fn assert_refused(answer: &Answer, status: u16) {
    assert_eq!(answer.status, status);
    assert!(answer.text().contains("--answers-max"), "{}", answer.text());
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
fn merges_that_do_not_fit_together_take_turns_or_are_refused() {
    let (root, _leaf) = start(GROUP, JSON, rows());
    for answer in get_at_once(&root, 4) {
        if answer.status != 200 {
            assert_refused(&answer, 429);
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
fn decompressed_answers_count() {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&vec![b'x'; 1 << 20]).unwrap();
    // A gzip file can consist of several compressed parts.
    let body = gzip.finish().unwrap().repeat(7);
    let headers = "Content-Encoding: gzip\r\n";
    let (root, _leaf) = start("concat", headers, [(); 4].map(|()| body.clone()));
    assert_refused(&get_at_once(&root, 1)[0], 503);
}
