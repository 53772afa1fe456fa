//! The merge container, with each of the three formats.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use testing::server::{Server, respond};
use testing::{Child, child, free_port, http, wait};

use crate::harness::{JSON, Root, leaf, listening};

/// Adds up what it is sent, by Python's standard library alone.
const MERGE: &str = "
import json, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
class Merge(BaseHTTPRequestHandler):
    def do_POST(self):
        envelope = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
        parts = sum((it['body']['part'] for it in envelope['results'] if it['status'] == 'ok'), [])
        response = json.dumps({'parts': parts, 'query': envelope['request']['query'], 'ok': envelope['coverage']['ok']}).encode()
        self.send_response(201)
        self.send_header('Content-Type', 'application/json')
        self.send_header('Content-Length', str(len(response)))
        self.end_headers()
        self.wfile.write(response)
HTTPServer(('127.0.0.1', int(sys.argv[1])), Merge).serve_forever()
";

#[test]
fn a_merge_container_gets_all_responses_in_one_json_document() {
    let (leaf, port) = (leaf(), free_port());
    let _merge = Child::start(child::command("python3", &["-c", MERGE, &port.to_string()]));
    listening(port);
    let route = format!(
        "path: /, shards: 2, leaf: {{url: 'http://{}/?part={{shard}}&of=2'}}, merge: {{url: 'http://127.0.0.1:{port}/'}}, timeout: 20s",
        leaf.address
    );
    let response = Root::start(&[&route]).get("/?q=1");
    assert_eq!(response.status, 201, "{}", response.text());
    let expected = serde_json::json!({"parts": ["0/2", "1/2"], "query": "q=1", "ok": 2});
    assert_eq!(response.json(), expected);
}

#[test]
fn multipart_format_passes_bytes_unchanged() {
    let bytes: String = (0..=127_u8).map(char::from).collect();
    let said = bytes.repeat(100);
    let speaking = said.clone();
    let leaf = Server::start(move |_| (200, speaking.clone()));
    let merge = Server::start(|request| {
        let boundary = request
            .header("content-type")
            .unwrap()
            .split_once("boundary=")
            .unwrap()
            .1;
        let content = request
            .text()
            .split(&format!("--{boundary}"))
            .find(|it| it.contains("name=\"shard-0\""))
            .unwrap()
            .split_once("\r\n\r\n")
            .unwrap()
            .1;
        (200, content.strip_suffix("\r\n").unwrap().to_owned())
    });
    let route = format!(
        "path: /, leaf: {{url: 'http://{}'}}, merge: {{url: 'http://{}', format: form}}",
        leaf.address, merge.address
    );
    assert_eq!(Root::start(&[&route]).get("/").text(), said);
}

/// Reads a chunked body as it comes; each chunk is a line here.
pub(crate) fn lines(heard: Arc<Mutex<Vec<String>>>) -> Server {
    use std::io::{BufRead, BufReader, Read};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            let mut line = String::new();
            while reader.read_line(&mut line).is_ok_and(|length| length > 2) {
                line.clear();
            }
            let mut response = 502;
            loop {
                let mut size = String::new();
                if reader.read_line(&mut size).unwrap_or(0) == 0 {
                    break;
                }
                let size = usize::from_str_radix(size.trim(), 16).unwrap();
                let mut chunk = vec![0; size + 2];
                if reader.read_exact(&mut chunk).is_err() {
                    break;
                }
                let text = String::from_utf8(chunk).unwrap();
                if text.contains("\"end\":true") {
                    response = 200;
                }
                heard.lock().push(text.chars().take(60).collect());
                if size == 0 {
                    let _ = respond(&mut stream, response, "Connection: close\r\n", "merged");
                    break;
                }
            }
        }
    });
    // Only its address is of use.
    let mut server = Server::start(|_| (500, String::new()));
    server.address = address;
    server
}

#[test]
fn a_stream_begins_before_the_slowest_leaf_and_ends_with_a_line() {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let merge = lines(Arc::clone(&heard));
    let hearing = Arc::clone(&heard);
    let leaf = Server::streaming(move |request, stream| {
        if request.header("scatter-shard") == Some("0") {
            wait::until("the merge container has heard of the other", || {
                hearing
                    .lock()
                    .iter()
                    .any(|line: &String| line.contains("\"shard\":1"))
            });
        }
        respond(stream, 200, JSON, "[]")
    });
    let route = format!(
        "path: /, shards: 2, leaf: {{url: 'http://{}'}}, merge: {{url: 'http://{}', format: ndjson}}, timeout: 1m",
        leaf.address, merge.address
    );
    let response = Root::start(&[&route]).get("/");
    assert_eq!((response.status, response.text().as_str()), (200, "merged"));
    let heard = heard.lock();
    assert!(
        heard[0].starts_with("{\"request\":") && heard[3].contains("\"end\":true"),
        "{heard:?}"
    );
}

#[test]
fn a_thousand_shards_pass_through_little_memory() {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let merge = lines(Arc::clone(&heard));
    let text = "x".repeat(64 * 1024);
    let leaf = Server::start(move |_| (200, text.clone()));
    let route = format!(
        "path: /, shards: 1024, leaf: {{url: 'http://{}'}}, merge: {{url: 'http://{}', format: ndjson}}, timeout: 2m",
        leaf.address, merge.address
    );
    let root = Root::start(&[&route]);
    let idle = root.peak_kib();
    let response = http::connect(root.at, Duration::from_secs(120))
        .and_then(|stream| http::exchange(stream, &http::request("GET", "/", &[], "")))
        .unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(
        heard
            .lock()
            .iter()
            .filter(|line| line.contains("\"shard\":"))
            .count(),
        1024
    );
    // A test's binary is large itself.
    let more = root.peak_kib().saturating_sub(idle);
    println!("{more} KiB more than at rest");
    assert!(more < 56 * 1024, "{more} KiB");
}

#[test]
fn a_merge_container_that_does_not_read_times_out_and_fails_no_shard() {
    // All of them are more than the kernel takes, and little for a busy machine.
    let text = format!("[\n{}1\n]", " ".repeat(1_500_000));
    let leaf = Server::streaming(move |_, stream| respond(stream, 200, JSON, &text));
    let route = |merge: std::net::SocketAddr, timeout: &str| {
        let merge = format!("{{url: 'http://{merge}', format: ndjson}}");
        format!(
            "path: /, shards: 4, leaf: {{url: 'http://{}'}}, merge: {merge}, timeout: {timeout}",
            leaf.address
        )
    };
    // The kernel takes the connection, and a part of what is sent.
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let root = Root::start(&[&route(frozen.local_addr().unwrap(), "6s")]);
    let response = root.get("/");
    assert_eq!(
        (response.status, response.json()["error"].as_str()),
        (504, Some("merge_timeout"))
    );
    // The merge container responds when it has read only the line about the request.
    let hasty = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = hasty.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in hasty.incoming().map_while(Result::ok) {
            let _ = std::io::Read::read(&mut stream, &mut [0; 64]);
            let _ = respond(&mut stream, 200, "", "all is well");
            // Until the root has gone.
            while std::io::Read::read(&mut stream, &mut [0; 4096]).is_ok_and(|length| length > 0) {}
        }
    });
    root.reload(&[&route(at, "20s")]);
    let response = root.get("/");
    assert_eq!(
        response.json()["error"],
        "merge_failed",
        "{}",
        response.text()
    );
}

#[test]
fn a_response_that_cannot_be_merged_fails_its_shard() {
    let leaf = Server::streaming(|request, stream| match request.header("scatter-shard") {
        Some("1") => respond(stream, 200, "Content-Type: text/html\r\n", "please log in"),
        Some("2") => respond(stream, 200, JSON, r#"{"error": "the index is gone"}"#),
        _ => respond(
            stream,
            200,
            &format!("{JSON}Cache-Control: private\r\n"),
            r#"{"hits": [{"id": 12345678901234567890123, "s": 1}]}"#,
        ),
    });
    let route = |path: &str, policy: &str| {
        let merge = "merge: {topk: {at: /hits, by: /s, n: 3}}";
        format!(
            "path: {path}, shards: 3, leaf: {{url: 'http://{}'}}, {merge}, policy: {policy}",
            leaf.address
        )
    };
    let root = Root::start(&[&route("/any", "best-effort"), &route("/all", "all")]);
    let response = root.get("/any");
    assert_eq!(
        response.text(),
        r#"{"hits":[{"id": 12345678901234567890123, "s": 1}]}"#
    );
    assert!(
        response
            .header("scatter-coverage")
            .unwrap()
            .starts_with("total=3, ok=1, failed=2")
    );
    assert_eq!(root.get("/all").status, 502);
    // What a leaf says of caches holds for the whole.
    let one = http::call(root.at, "GET", "/any", &[("Scatter-Only", "0")], "").unwrap();
    assert_eq!(
        (one.status, one.header("cache-control")),
        (200, Some("no-store"))
    );
}
