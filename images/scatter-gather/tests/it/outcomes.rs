//! Requests are counted by the response that the client gets.

use std::io::Write;

use testing::server::{Server, respond};
use testing::{free_address, http, wait};

use crate::harness::{JSON, Root, leaf};

fn start(leaf: &Server, merge: &str) -> Root {
    let address = leaf.address;
    Root::start(&[&format!(
        "path: /, shards: 2, leaf: {{url: 'http://{address}'}}, merge: {merge}"
    )])
}

fn outcomes(root: &Root) -> [u64; 4] {
    ["ok", "degraded", "failed", "merge_failed"]
        .map(|name| root.metric(&format!(r#"requests_total{{route="/",outcome="{name}"}}"#)))
}

fn shards(root: &Root, status: &str) -> u64 {
    root.metric(&format!(r#"shards_total{{route="/",status="{status}"}}"#))
}

#[test]
fn each_kind_of_failed_merge_is_counted_once_and_is_trouble() {
    let leaf = leaf();
    let failing = Server::start(|_| (500, String::new()));
    let breaking = Server::streaming(|_, stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n[1")?;
        stream.shutdown(std::net::Shutdown::Both)
    });
    for merge in [
        format!("{{url: 'http://{}'}}", free_address()),
        format!("{{url: 'http://{}', format: ndjson}}", free_address()),
        format!("{{url: 'http://{}'}}", failing.address),
        format!("{{url: 'http://{}'}}", breaking.address),
        "{topk: {at: /part, by: /misspelt, n: 1}}".to_owned(),
    ] {
        let root = start(&leaf, &merge);
        let _ = http::get(root.at, "/");
        wait::until("it is counted", || outcomes(&root) != [0; 4]);
        assert_eq!(outcomes(&root), [0, 0, 0, 1], "{merge}");
        assert_eq!(root.service()["level"], "trouble", "{merge}");
    }
}

#[test]
fn a_bad_query_gets_the_error_of_the_leaves_and_blames_no_shard() {
    let leaf = Server::start(|_| (400, "no such column".to_owned()));
    for format in ["json", "ndjson", "form"] {
        let merge = format!("{{url: 'http://{}', format: {format}}}", free_address());
        let root = start(&leaf, &merge);
        let response = root.get("/");
        assert_eq!(response.status, 400);
        assert_eq!(response.text(), "no such column", "{format}");
        assert_eq!([shards(&root, "declined"), shards(&root, "failed")], [2, 0]);
        assert_ne!(root.service()["level"], "trouble");
    }
}

#[test]
fn a_shard_that_alone_refuses_a_query_has_failed() {
    let leaf = Server::streaming(|request, stream| {
        let is_first = request.header("scatter-shard") == Some("0");
        respond(stream, if is_first { 200 } else { 404 }, JSON, "[1]")
    });
    let root = start(&leaf, "concat");
    assert_eq!(root.get("/").status, 502);
    assert_eq!([shards(&root, "declined"), shards(&root, "failed")], [0, 1]);
    assert_eq!(root.service()["level"], "trouble");
}

#[test]
fn a_timeout_that_the_client_has_shortened_is_only_a_warning() {
    let leaf = leaf();
    let root = start(&leaf, "raw");
    assert_eq!(root.get("/").status, 200);
    leaf.set_open(false);
    let response = http::call(root.at, "GET", "/", &[("Scatter-Timeout-Ms", "50")], "");
    assert_eq!(response.unwrap().status, 504);
    assert_eq!(root.service()["level"], "warning");
}
