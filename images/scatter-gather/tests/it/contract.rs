//! The headers that leaves receive, and the options that clients may set.

use std::sync::Arc;

use parking_lot::Mutex;
use testing::server::Server;
use testing::{Child, child, free_port, http, wait};

use crate::harness::{PROGRAM, Root, leaf};

#[test]
fn unmodified_leaves_divide_the_work() {
    let leaf = leaf();
    let url = format!(
        "http://{}/search?part={{shard}}&of={{shards}}",
        leaf.address
    );
    let route = format!("path: /search, shards: 4, leaf: {{url: '{url}'}}, merge: object");
    let root = Root::start(&[&route]);
    let response = root.get("/search?q=x");
    assert_eq!(response.text(), r#"{"part":["0/4","1/4","2/4","3/4"]}"#);
    let coverage = "total=4, ok=4, failed=0, timeout=0, rejected=0, skipped=0";
    assert_eq!(response.header("scatter-coverage"), Some(coverage));
    assert_eq!(response.header("scatter-degraded"), None);
    let timing = response.header("server-timing").unwrap();
    assert!(timing.contains("last;desc=\"shard "), "{timing}");
    let some = http::call(root.at, "GET", "/search", &[("Scatter-Only", "1,3")], "").unwrap();
    assert_eq!(some.text(), r#"{"part":["1/4","3/4"]}"#);
    assert_eq!(root.get("/other").status, 404);
}

#[test]
fn headers_that_matter_pass_and_others_do_not() {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let hearing = Arc::clone(&heard);
    let leaf = Server::start(move |request| {
        hearing.lock().push((
            request.path.clone(),
            request.head.to_lowercase(),
            request.text().to_owned(),
        ));
        (200, "x".to_owned())
    });
    let route = format!(
        "path: /a/, leaf: {{url: 'http://{}/b/?k=1', headers: [x-tenant]}}, merge: first",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let parent = format!("00-{trace}-00f067aa0ba902b7-01");
    let headers = [
        ("Authorization", "Bearer x"),
        ("Cookie", "a=b"),
        ("X-Tenant", "t"),
        ("X-Other", "o"),
        ("X-Request-Id", "id-7"),
        ("Scatter-Shard", "9"),
        ("traceparent", &parent),
    ];
    assert_eq!(
        http::call(root.at, "POST", "/a/c?q=%20", &headers, "body")
            .unwrap()
            .status,
        200
    );
    let (path, head, body) = heard.lock().remove(0);
    assert_eq!((path.as_str(), body.as_str()), ("/b/c?k=1&q=%20", "body"));
    for line in [
        "authorization: bearer x",
        "cookie: a=b",
        "x-tenant: t",
        "scatter-request-id: id-7",
        "scatter-shard: 0\r",
        "scatter-path: 0/1",
        trace,
    ] {
        assert!(head.contains(line), "{line}\n{head}");
    }
    assert!(
        !head.contains("x-other") && !head.contains("00f067aa0ba902b7"),
        "{head}"
    );
}

#[test]
fn a_list_is_cut_into_parts() {
    let leaf = Server::streaming(|request, stream| {
        testing::server::respond(stream, 200, crate::harness::JSON, &request.body)
    });
    let route = format!(
        "path: /, shards: 3, leaf: {{url: 'http://{}'}}, split: /items, merge: raw",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let response = http::post(root.at, "/", r#"{"items": [1,2,3,4,5,6,7], "k": 1}"#)
        .unwrap()
        .json();
    let parts: Vec<_> = response["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["body"]["items"].to_string())
        .collect();
    assert_eq!(parts, ["[1,2]", "[3,4]", "[5,6,7]"]);
    assert_eq!(http::post(root.at, "/", "[1]").unwrap().status, 400);
    let deep = format!("{{\"items\":[{}{}]}}", "[".repeat(200), "]".repeat(200));
    assert_eq!(http::post(root.at, "/", &deep).unwrap().status, 400);
}

#[test]
fn parts_of_a_split_list_keep_the_text_of_the_client() {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let hearing = Arc::clone(&heard);
    let leaf = Server::start(move |request| {
        hearing.lock().push(request.text().to_owned());
        (200, String::new())
    });
    let route = format!(
        "path: /, shards: 2, leaf: {{url: 'http://{}'}}, split: /q/ids, merge: first",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let body = r#"{"z": 1.10, "q": {"ids": [12345678901234567890123, 1E+2, 0.10], "max": 98765432109876543210}, "a": -0.0}"#;
    assert_eq!(http::post(root.at, "/", body).unwrap().status, 200);
    let mut heard = heard.lock().clone();
    heard.sort();
    let part = |ids: &str| {
        format!(r#"{{"z": 1.10, "q": {{"ids": {ids}, "max": 98765432109876543210}}, "a": -0.0}}"#)
    };
    assert_eq!(
        heard,
        [part("[12345678901234567890123]"), part("[1E+2,0.10]")]
    );
}

#[test]
fn roots_can_be_nested_and_loops_are_refused() {
    let leaf = leaf();
    let gone = testing::free_address();
    let below = Root::start(&[
        &format!(
            "path: /, shards: 2, leaf: {{url: 'http://{}/?part={{shard}}&of=2'}}, merge: object",
            leaf.address
        ),
        &format!("path: /half, leaf: {{url: 'http://{gone}'}}, merge: first"),
    ]);
    let above = Root::start(&[&format!(
        "path: /, shards: 2, leaf: {{url: 'http://{}/'}}, merge: object",
        below.at
    )]);
    let response = above.get("/");
    assert_eq!(response.text(), r#"{"part":["0/2","1/2","0/2","1/2"]}"#);
    let coverage = response.header("scatter-coverage").unwrap();
    assert!(coverage.starts_with("total=2, ok=2"), "{coverage}");
    // A root that calls itself.
    let circle = format!(
        "path: /, leaf: {{url: 'http://{}'}}, merge: first",
        above.at
    );
    above.reload(&[&circle]);
    let response = above.get("/");
    assert_eq!(response.status, 508, "{}", response.text());
}

#[test]
fn reload_and_shutdown_drop_no_request() {
    let leaf = Server::start(|request| (200, request.path.clone()));
    let route = |path: &str| {
        format!(
            "path: /, leaf: {{url: 'http://{}/{path}'}}, merge: first, timeout: 1m",
            leaf.address
        )
    };
    let mut root = Root::start(&[&route("old")]);
    leaf.set_open(false);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| root.get("/").text());
        wait::until("the leaf gets a request", || leaf.requests() == 1);
        root.reload(&[&route("new")]);
        leaf.set_open(true);
        assert_eq!(client.join().unwrap(), "/old");
    });
    assert_eq!(root.get("/").text(), "/new");
    leaf.set_open(false);
    let (at, requests) = (root.at, leaf.requests());
    let last = std::thread::spawn(move || http::get(at, "/").unwrap().status);
    wait::until("the leaf gets a request", || leaf.requests() > requests);
    root.child.signal(testing::Signal::SIGTERM);
    wait::until("further requests are refused", || {
        http::connect(at, std::time::Duration::from_secs(1)).is_err()
    });
    leaf.set_open(true);
    assert_eq!(last.join().unwrap(), 200);
    assert!(root.child.end().success());
}

/// The same leaf in three languages: it says which shard it is.
const LEAVES: [(&str, &[&str]); 3] = [
    ("python3", &["-c", "
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
class Leaf(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'python ' + self.headers['Scatter-Shard'].encode())
HTTPServer(('127.0.0.1', int(sys.argv[1])), Leaf).serve_forever()
"]),
    ("node", &["-e", "
require('http').createServer((request, response) => response.end('node ' + request.headers['scatter-shard'])).listen(process.argv[1], '127.0.0.1')
"]),
    ("perl", &["-e", r#"
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ARGV[0]", Listen => 9, ReuseAddr => 1) or die;
while (my $client = $server->accept) {
    my $shard;
    while (<$client>) { $shard = $1 if /^scatter-shard: (\d+)/i; last if /^\r\n$/ }
    print $client "HTTP/1.1 200 OK\r\nContent-Length: 6\r\nConnection: close\r\n\r\nperl $shard";
}
"#]),
];

#[test]
fn leaves_in_python_node_and_perl_work() {
    let (mut leaves, mut urls) = (Vec::new(), Vec::new());
    for (program, args) in LEAVES {
        let port = free_port().to_string();
        let mut command = testing::needs::command(program);
        command.args(args).arg(&port);
        leaves.push(Child::start(command));
        urls.push(format!("0: ['http://127.0.0.1:{port}']"));
    }
    for (url, name) in urls.iter().zip(["python", "node", "perl"]) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, url).unwrap();
        let root = Root::start(&[&format!(
            "path: /, leaf: {{file: {}}}, merge: first",
            file.path().display()
        )]);
        wait::until("the root responds", || root.get("/").status == 200);
        assert!(
            root.get("/").text().starts_with(&format!("{name} 0")),
            "{name}"
        );
    }
}

#[test]
fn advise_prints_a_line_for_each_number_of_leaves() {
    let args = ["advise", "--leaf-p50", "5ms", "--leaf-p99", "40ms"];
    let output = child::command(PROGRAM, &args).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.contains("n=1 p50_ms=5.0 p99_ms=40.0\n") && text.contains("\nn=16 p50_ms="),
        "{text}"
    );
    let output = child::command(PROGRAM, &["check"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
}
