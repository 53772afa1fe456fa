//! Leaves that hang, and more clients than there is room for.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use testing::http;
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

/// A leaf that answers after a pause.
fn slow_leaf(pause: Duration) -> Server {
    Server::streaming(move |_, stream| {
        thread::park_timeout(pause);
        respond(stream, 200, JSON, "[1]")
    })
}

#[test]
fn a_leaf_that_hangs_costs_no_other_answer() {
    let leaf = Server::streaming(|request, stream| {
        if request.path.contains("s=3") {
            thread::park_timeout(Duration::from_secs(60));
        }
        // Together they are too long to be merged at once.
        let text = "x".repeat(100_000);
        respond(stream, 200, JSON, format!("[\"{text}\"]"))
    });
    let address = leaf.address;
    // Merging gets a tenth of the timeout, and a busy machine may need hundreds of milliseconds to start its thread.
    let root = Root::start(&[&format!(
        "path: /, shards: 4, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, \
         policy: best-effort, timeout: 5s"
    )]);
    let answer = root.get("/");
    assert_eq!(answer.status, 200, "{}", answer.text());
    let coverage = answer.header("scatter-coverage").unwrap();
    assert!(coverage.contains("ok=3, failed=0, timeout=1"), "{coverage}");
}

#[test]
fn a_copy_that_only_times_out_is_left_alone() {
    let good = slow_leaf(Duration::from_millis(5));
    let frozen = slow_leaf(Duration::from_secs(2));
    let (good, frozen) = (good.address, frozen.address);
    let root = Root::start(&[&format!(
        "path: /, leaf: {{url: ['http://{good}/', 'http://{frozen}/']}}, merge: concat, timeout: 200ms"
    )]);
    let failed = |count: usize| (0..count).filter(|_| root.get("/").status != 200).count();
    // Some requests find out, and then the frozen copy is tried now and then.
    failed(40);
    let failures = failed(100);
    assert!(
        failures <= 3,
        "{failures} of 100 requests went to the frozen copy"
    );
}

#[test]
fn requests_without_room_are_refused_quickly_and_most_are_served() {
    let leaf = slow_leaf(Duration::from_millis(300));
    let address = leaf.address;
    let route = format!(
        "path: /, shards: 4, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, timeout: 9s"
    );
    let root = Root::start_as(&[&route], &["--calls-max", "200"], |command| command);
    let ask = |_| {
        let at = root.at;
        thread::spawn(move || {
            let begun = Instant::now();
            let answer = http::get(at, "/").unwrap();
            (
                answer.status,
                begun.elapsed(),
                answer.header("retry-after").is_some(),
            )
        })
    };
    let clients: Vec<_> = (0..160).map(ask).collect();
    let answers: Vec<_> = clients.into_iter().map(|it| it.join().unwrap()).collect();

    let served = answers.iter().filter(|(status, ..)| *status == 200).count();
    assert!(served >= 100, "{served} of 160 were served");
    for (status, took, has_retry_after) in answers {
        if status != 200 {
            assert_eq!((status, has_retry_after), (429, true));
            assert!(took < Duration::from_secs(2), "refused after {took:?}");
        }
    }
}

#[test]
fn a_lack_of_descriptors_is_not_blamed_on_leaves() {
    let leaf = slow_leaf(Duration::from_millis(200));
    let address = leaf.address;
    let route = format!(
        "path: /, shards: 200, leaf: {{url: 'http://{address}/?s={{shard}}'}}, merge: concat, timeout: 9s"
    );
    let root = Root::start_as(&[&route], &[], |command| {
        let mut limited = Command::new("prlimit");
        limited.arg("--nofile=100:100").arg(command.get_program());
        limited.args(command.get_args());
        limited
    });
    let answer = root.get("/");
    assert_eq!(answer.status, 503, "{}", answer.text());
    assert!(answer.text().contains("ulimit -n"), "{}", answer.text());
    assert!(answer.header("retry-after").is_some());
}

/// Python and Java write the head of an answer before its body, and wait for the confirmation of the first.
#[test]
fn a_head_that_comes_alone_is_confirmed_at_once() {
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
    let mut times: Vec<Duration> = (0..40)
        .map(|_| {
            let begun = Instant::now();
            assert_eq!(root.get("/").text(), "[1]");
            begun.elapsed()
        })
        .collect();
    times.sort();
    assert!(times[20] < Duration::from_millis(30), "{:?}", times[20]);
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
                        let answer = format!("{head}Content-Length: 3\r\n\r\n[1]");
                        (&stream).write_all(answer.as_bytes()).unwrap();
                    }
                    line.clear();
                }
            });
        }
    });
    (address, connections)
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
