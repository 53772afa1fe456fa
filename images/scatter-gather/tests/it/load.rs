//! Leaves that hang, and more clients than there is room for.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use testing::server::{Server, respond};
use testing::{http, wait};

use crate::harness::{JSON, Root};

/// A leaf that responds after a pause.
fn slow_leaf(pause: Duration) -> Server {
    Server::streaming(move |_, stream| {
        #[expect(clippy::disallowed_methods, reason = "this leaf is slow on purpose")]
        thread::sleep(pause);
        respond(stream, 200, JSON, "[1]")
    })
}

#[test]
fn a_hanging_leaf_does_not_block_other_responses() {
    let leaf = Server::streaming(|request, stream| {
        if request.path.contains("s=3") {
            #[expect(clippy::disallowed_methods, reason = "this leaf hangs on purpose")]
            thread::sleep(Duration::from_secs(60));
        }
        // Together they are too long to be merged at once.
        let text = "x".repeat(100_000);
        respond(stream, 200, JSON, format!("[\"{text}\"]"))
    });
    let address = leaf.address;
    let root = Root::start(&[&format!(
        "path: /, shards: 4, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, \
         policy: best-effort, timeout: 10m"
    )]);
    let response = root.get_despite(1, "/");
    assert_eq!(response.status, 200, "{}", response.text());
    let coverage = response.header("scatter-coverage").unwrap();
    assert!(coverage.contains("ok=3, failed=0, timeout=1"), "{coverage}");
}

#[test]
fn a_replica_that_always_times_out_is_avoided() {
    let good = slow_leaf(Duration::ZERO);
    let frozen = slow_leaf(wait::LONGEST);
    let root = Root::start(&[&format!(
        "path: /, leaf: {{replica-urls: ['http://{}/', 'http://{}/']}}, merge: concat, timeout: 200ms",
        good.address, frozen.address
    )]);
    let failed = |count: usize| (0..count).filter(|_| root.get("/").status != 200).count();
    // Some requests find out, and then the frozen copy is tried now and then.
    failed(40);

    // Each second request would fail if the frozen copy were not avoided. On a slow machine the good one can be too late
    // as well, so one such series of requests is enough.
    wait::until("nearly all of 100 requests go to the good copy", || {
        failed(100) <= 3
    });
    assert!(frozen.requests() > 0);
}

#[test]
fn excess_requests_are_refused_at_once_and_waiting_ones_are_served() {
    // The calls of 50 requests have room, and 96 further requests may wait.
    const SERVED: usize = 50 + 96;
    const REFUSED: usize = 14;
    let leaf = slow_leaf(Duration::ZERO);
    leaf.set_open(false);
    let address = leaf.address;
    let route = format!(
        "path: /, shards: 4, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, timeout: 10m"
    );
    let root = Root::start_as(&[&route], &["--calls-max", "200"], |command| command);
    let (sender, responses) = mpsc::channel();
    for _ in 0..SERVED + REFUSED {
        let at = root.at;
        let sender = sender.clone();
        thread::spawn(move || sender.send(http::get(at, "/").unwrap()));
    }
    let next_response = || responses.recv_timeout(wait::LONGEST).unwrap();

    // No leaf has responded yet, so these requests have not waited for anything.
    for _ in 0..REFUSED {
        let response = next_response();
        assert_eq!(response.status, 429, "{}", response.text());
        assert!(response.header("retry-after").is_some());
    }

    leaf.set_open(true);
    for _ in 0..SERVED {
        let response = next_response();
        assert_eq!(response.status, 200, "{}", response.text());
    }
}

/// Sends requests at the same time, and lets the leaf respond only when it has all their calls. Returns the statuses.
fn burst(root: &Root, leaf: &Server, requests: usize, path: &str) -> Vec<u16> {
    let calls = leaf.requests() + 2 * requests;
    leaf.set_open(false);
    thread::scope(|scope| {
        let send = |_| scope.spawn(|| http::get(root.at, path).unwrap().status);
        let clients: Vec<_> = (0..requests).map(send).collect();
        wait::until("the leaf has all calls", || leaf.requests() == calls);
        leaf.set_open(true);
        clients.into_iter().map(|it| it.join().unwrap()).collect()
    })
}

#[test]
fn after_a_large_response_small_requests_pass_and_large_ones_take_turns() {
    let leaf = Server::streaming(|request, stream| {
        let length = if request.path == "/large" { 200_000 } else { 1 };
        respond(stream, 200, "", "x".repeat(length))
    });
    let address = leaf.address;
    let route = format!("path: /, shards: 2, leaf: {{url: 'http://{address}'}}, merge: concat");
    let root = Root::start_as(&[&route], &["--answers-max", "1MiB"], |command| command);
    assert_eq!(root.get("/large").status, 200);

    assert_eq!(burst(&root, &leaf, 20, "/small"), [200; 20]);
    assert_eq!(burst(&root, &leaf, 8, "/large"), [200; 8]);
}

#[test]
fn a_lack_of_descriptors_is_not_blamed_on_leaves() {
    let leaf = slow_leaf(Duration::from_millis(200));
    let address = leaf.address;
    let route = format!(
        "path: /, shards: 200, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, timeout: 9s"
    );
    let root = Root::start_as(&[&route], &[], |command| {
        let mut limited = testing::needs::command("prlimit");
        limited.arg("--nofile=100:100").arg(command.get_program());
        limited.args(command.get_args());
        limited
    });
    let response = root.get("/");
    assert_eq!(response.status, 503, "{}", response.text());
    assert!(response.text().contains("ulimit -n"), "{}", response.text());
    assert!(response.header("retry-after").is_some());
}

/// Python and Java write the head of a response before its body, and wait for the ACK of the head.
#[test]
fn headers_without_their_body_get_a_tcp_ack_at_once() {
    let leaf = Server::streaming(|_, stream| {
        stream.set_nodelay(false)?;
        stream.write_all(
            b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 3\r\n\r\n",
        )?;
        stream.write_all(b"[1]")
    });
    let address = leaf.address;
    let root = Root::start(&[&format!(
        "path: /, leaf: {{url: 'http://{address}/'}}, merge: concat"
    )]);
    // Linux delays a confirmation by at least 40 ms, but not on a new connection, and not always. A slow machine only
    // makes the test wait longer for a long run of fast responses.
    wait::until(
        "30 responses in a row have not waited for a delayed ACK",
        || {
            (0..30).all(|_| {
                let begun = Instant::now();
                assert_eq!(root.get("/").text(), "[1]");
                begun.elapsed() < Duration::from_millis(40)
            })
        },
    );
}

/// A leaf that counts its connections, and says for how long it keeps them.
fn counting_leaf(keep_alive: &'static str) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let connections = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&connections);
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            count.fetch_add(1, Relaxed);
            thread::spawn(move || {
                let mut request = BufReader::new(&stream);
                let mut line = String::new();
                while request.read_line(&mut line).is_ok_and(|length| length > 0) {
                    if line == "\r\n" {
                        let head = format!("HTTP/1.1 200 OK\r\nKeep-Alive: {keep_alive}\r\n{JSON}");
                        let response = format!("{head}Content-Length: 3\r\n\r\n[1]");
                        (&stream).write_all(response.as_bytes()).unwrap();
                    }
                    line.clear();
                }
            });
        }
    });
    (address, connections)
}

#[test]
fn one_connection_serves_many_requests() {
    let (address, connections) = counting_leaf("timeout=60");
    let root = Root::start(&[&format!(
        "path: /, leaf: {{url: 'http://{address}/'}}, merge: concat"
    )]);
    for _ in 0..40 {
        assert_eq!(root.get("/").text(), "[1]");
    }
    assert_eq!(connections.load(Relaxed), 1);
}

#[test]
fn a_connection_is_not_used_when_the_leaf_may_close_it() {
    for (keep_alive, expected) in [("timeout=60, max=9", 1), ("timeout=1", 5)] {
        let (address, connections) = counting_leaf(keep_alive);
        let root = Root::start(&[&format!(
            "path: /, leaf: {{url: 'http://{address}/'}}, merge: concat"
        )]);
        for _ in 0..5 {
            assert_eq!(root.get("/").text(), "[1]");
        }
        assert_eq!(connections.load(Relaxed), expected, "{keep_alive}");
    }
}
