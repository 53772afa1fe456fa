//! The built-in mergers return the right result or an error, also for unusual responses and requests.

use std::io::Write;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use testing::http::{self, Response};
use testing::server::{Request, Server, respond};

use crate::harness::{JSON, Root};

const FORM: &str = "application/x-www-form-urlencoded";
const PAGE: &str = "merge: {topk: {at: '', by: '', n: 2, page: {n: size, offset: from}}}";

fn shard(request: &Request) -> usize {
    request.header("scatter-shard").unwrap().parse().unwrap()
}

/// A root whose only route calls this leaf with this query.
fn root(leaf: &Server, shards: usize, query: &str, settings: &str) -> Root {
    let address = leaf.address;
    Root::start(&[&format!(
        "path: /, shards: {shards}, timeout: 20s, leaf: {{url: 'http://{address}/?{query}'}}, {settings}"
    )])
}

/// The response of a route whose shards send these media types and bodies.
fn merge_typed(settings: &str, responses: &[(&str, &[u8])]) -> Response {
    let mut replies = Vec::new();
    for (kind, body) in responses {
        let header = match *kind {
            "" => String::new(),
            kind => format!("Content-Type: {kind}\r\n"),
        };
        replies.push((header, body.to_vec()));
    }
    let leaf = Server::streaming(move |request, stream| {
        let (header, body) = &replies[shard(request)];
        respond(stream, 200, header, body)
    });
    root(&leaf, responses.len(), "", settings).get("/")
}

/// The response of a merger whose shards send these JSON documents.
fn merge(merger: &str, bodies: &[&str]) -> Response {
    let responses = bodies.iter().map(|it| ("application/json", it.as_bytes()));
    merge_typed(&format!("merge: {merger}"), &responses.collect::<Vec<_>>())
}

fn concat(responses: &[(&str, &[u8])]) -> Response {
    merge_typed("merge: concat", responses)
}

fn post(root: &Root, kind: &str, body: &str) -> Response {
    http::call(root.at, "POST", "/", &[("Content-Type", kind)], body).unwrap()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn post_gzip(root: &Root, kind: &str, text: &str) -> Response {
    let body = gzip(text);
    let head = format!(
        "POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: {kind}\r\n\
         Content-Encoding: gzip\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let stream = http::connect(root.at, Duration::from_secs(30)).unwrap();
    http::exchange(stream, &[head.as_bytes(), &body].concat()).unwrap()
}

#[track_caller]
fn assert_error(response: &Response, status: u16, expected: &str) {
    assert_eq!(response.status, status, "{}", response.text());
    let problem = response.json();
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains(expected), "{detail}");
}

#[test]
fn object_joins_equal_lists_by_default() {
    let leaf = Server::streaming(|_, stream| respond(stream, 200, JSON, r#"{"ok":[true,true]}"#));
    for settings in ["merge: object, split: ''", "merge: object"] {
        let response = post(
            &root(&leaf, 2, "", settings),
            "application/json",
            "[1,2,3,4]",
        );
        assert_eq!(response.json(), json!({"ok": vec![true; 4]}));
    }
}

#[test]
fn mergers_ignore_null_values() {
    let numbers = [r#"{"n":null}"#, r#"{"n":5}"#];
    for merger in [
        "{sum: {at: /n}}",
        "{min: {at: /n}}",
        "{max: {at: /n}}",
        "{histogram: {at: ''}}",
    ] {
        assert_eq!(merge(merger, &numbers).text(), numbers[1], "{merger}");
    }
    assert_eq!(merge("{min: {at: /n}}", &numbers[..1]).text(), numbers[0]);

    let average = "{avg: {sum: /sum, count: /count}}";
    let response = merge(
        average,
        &[r#"{"sum":null,"count":0}"#, r#"{"sum":6,"count":2}"#],
    );
    assert_eq!(response.json()["avg"], 3.0);
    for half in [r#"{"sum":null,"count":1}"#, r#"{"sum":1,"count":null}"#] {
        assert_error(&merge(average, &[half]), 502, "found null");
    }

    let rows = [
        r#"[{"k":"a","n":null},{"k":null,"n":null}]"#,
        r#"[{"k":"a","n":4},{"k":null,"n":null}]"#,
    ];
    assert_eq!(
        merge("{group: {at: '', key: /k, sum: [/n]}}", &rows).text(),
        rows[1]
    );
}

#[test]
fn errors_say_what_was_found_in_place_of_a_number() {
    for (body, expected) in [
        (
            r#"{"n":"404"}"#,
            r#"no number at /n: found the string "404""#,
        ),
        ("{}", "no number at /n: found nothing"),
    ] {
        assert_error(&merge("{sum: {at: /n}}", &[body]), 502, expected);
    }
}

#[test]
fn a_place_that_no_entry_has_is_an_error() {
    let topk = "{topk: {at: '', by: /v, n: 2}}";
    let group = "{group: {at: '', key: /v, sum: [/n]}}";
    for merger in [topk, group] {
        assert_error(
            &merge(merger, &[r#"[{"n":1}]"#, r#"[{"n":2},{"n":3}]"#]),
            502,
            "at /v",
        );
        assert_eq!(merge(merger, &["[]", "[]"]).text(), "[]");
    }
    let nulls = [r#"[{"v":null,"n":1}]"#, r#"[{"v":null,"n":2}]"#];
    assert_eq!(
        merge(topk, &nulls).text(),
        r#"[{"v":null,"n":1},{"v":null,"n":2}]"#
    );
    // A search with few hits may find only such that lack an optional value.
    assert_eq!(merge(topk, &[r#"[{"n":1}]"#, "[]"]).text(), r#"[{"n":1}]"#);
    assert_eq!(merge(group, &nulls).text(), r#"[{"v":null,"n":3}]"#);
    assert_eq!(
        merge(topk, &["[{}]", r#"[{"v":1}]"#]).text(),
        r#"[{"v":1},{}]"#
    );
}

#[test]
fn unique_keeps_entries_whose_id_is_null() {
    let hits = r#"[{"id":null,"v":3},{"v":2},{"id":7,"v":1}]"#;
    let response = merge("{topk: {at: '', by: /v, n: 9, unique: /id}}", &[hits, hits]);
    assert_eq!(response.json().as_array().unwrap().len(), 5);
}

#[test]
fn first_waits_for_an_response_with_a_body() {
    let leaf = Server::streaming(|request, stream| {
        if shard(request) == 0 {
            return respond(stream, 204, "", "");
        }
        // This shard is late. It stops waiting early if the root gives it up.
        stream.set_read_timeout(Some(Duration::from_millis(200)))?;
        let _ = stream.peek(&mut [0]);
        stream.set_read_timeout(None)?;
        respond(stream, 200, "", "found")
    });
    for policy in ["all", "{first: 1}"] {
        let settings = format!("merge: first, policy: {policy}");
        let response = root(&leaf, 2, "", &settings).get("/");
        assert_eq!(response.text(), "found", "{policy}");
        assert_eq!(response.header("content-type"), None);
    }
    let empty = root(&leaf, 1, "", "merge: first").get("/");
    assert_eq!((empty.status, empty.body.len()), (200, 0));
}

#[test]
fn concat_adds_nothing_to_binary_responses() {
    for kind in ["application/octet-stream", "application/x-protobuf", ""] {
        let response = concat(&[(kind, b"\x00\xff"), (kind, b"\xef\xbb\xbf\x01")]);
        assert_eq!(response.body, b"\x00\xff\xef\xbb\xbf\x01", "{kind}");
    }
}

#[test]
fn concat_does_not_mix_charsets() {
    let utf8 = "text/plain; charset=utf-8";
    let latin1 = "text/plain; charset=ISO-8859-1";
    let mixed = concat(&[(utf8, "é".as_bytes()), (latin1, b"\xe9")]);
    assert_error(
        &mixed,
        502,
        "shard 1: the leaf's response has the charset iso-8859-1",
    );
    assert_error(
        &concat(&[("text/plain; charset=utf-16le", b"a\0")]),
        502,
        "UTF-16",
    );

    let response = concat(&[
        (latin1, b"a"),
        ("text/plain", "ö".as_bytes()),
        (utf8, "é".as_bytes()),
    ]);
    assert_eq!(response.text(), "a\nö\né\n");
    assert_eq!(response.header("content-type"), Some(utf8));
}

#[test]
fn concat_joins_lines_of_json() {
    let empty = ("application/json", &b"[]"[..]);
    for kind in ["application/x-ndjson", "application/stream+json"] {
        let response = concat(&[empty, empty, (kind, b"{}\n[1]\n"), (kind, b"{}")]);
        assert_eq!(response.text(), "{}\n[1]\n{}\n");
        assert_eq!(response.header("content-type"), Some(kind));
        assert_error(&concat(&[(kind, b"{}\n{\"a")]), 502, "in the middle");
    }
    assert_error(
        &concat(&[empty, ("text/html", b"<h1>Back soon</h1>")]),
        502,
        "text/html",
    );
}

#[test]
fn concat_keeps_the_header_of_csv_once() {
    let csv = "text/csv; header=present";
    let response = concat(&[
        (csv, b"k,n\r\na,1\r\n"),
        (csv, b"k,n"),
        (csv, b"\xef\xbb\xbfk,n\nb,2"),
    ]);
    assert_eq!(response.text(), "k,n\r\na,1\r\nb,2\n");

    let rows = ("text/csv; header=absent", &b"a,1\n"[..]);
    assert_eq!(concat(&[rows, rows]).text(), "a,1\na,1\n");
}

#[test]
fn a_body_chooses_neither_a_page_nor_a_shard() {
    let leaf = Server::streaming(|_, stream| respond(stream, 200, JSON, "[1]"));
    let root = root(&leaf, 2, "part={shard}", PAGE);
    let multipart = "--b\r\nContent-Disposition: form-data; name=\"part\"\r\n\r\n1\r\n--b--\r\n";
    for (kind, body, name) in [
        ("application/json", r#"{"from":3}"#, "`from`"),
        (FORM, r#"{"size":"3"}"#, "`size`"),
        (FORM, "q=x&size=3", "`size`"),
        (FORM, "q=x&p%61rt=1", "`part`"),
        ("multipart/form-data; boundary=b", multipart, "`part`"),
    ] {
        assert_error(&post(&root, kind, body), 400, name);
        assert_error(&post_gzip(&root, kind, body), 400, name);
    }
    assert_eq!(leaf.requests(), 0);

    let harmless = r#"{"size":"XL","part":1,"terms":{"size":5}}"#;
    assert_eq!(post(&root, "application/json", harmless).status, 200);
    assert_eq!(post(&root, FORM, "q=part").status, 200);
}

#[test]
fn a_page_replaces_the_parameters_in_the_url_of_a_leaf() {
    let leaf = Server::streaming(|request, stream| {
        let paths = json!({"a": [request.path], "b": []});
        respond(stream, 200, JSON, paths.to_string())
    });
    let topk = |at: &str, n: usize| {
        format!("{{topk: {{at: {at}, by: '', n: {n}, page: {{n: size, offset: from}}}}}}")
    };
    let settings = format!("merge: [{}, {}]", topk("/a", 5), topk("/b", 2));
    let root = root(&leaf, 1, "size=3&from=1&k=v", &settings);
    assert_eq!(root.get("/?size=6").json()["a"][0], "/?k=v&size=6");
    assert_eq!(root.get("/").json()["a"][0], "/?k=v&size=5");
}

#[test]
fn a_page_in_the_body_is_changed_for_the_leaves_and_all_else_stays() {
    let leaf = Server::streaming(|request, stream| {
        assert_eq!(request.header("content-encoding"), None);
        respond(stream, 200, JSON, json!([request.text()]).to_string())
    });
    let topk =
        "{topk: {at: '', by: '', n: 2, page: {body: true, n: /top/k, offset: /from, max: 9}}}";
    let root = root(&leaf, 2, "", &format!("merge: {topk}"));
    for (body, for_leaves, count) in [
        (
            r#"{"v": [1.10], "top": {"k": 1}}"#,
            r#"{"v": [1.10], "top": {"k": 1}}"#,
            1,
        ),
        (
            r#"{"top":{"k":"5"},"from":1.0}"#,
            r#"{"top":{"k":6},"from":0}"#,
            1,
        ),
        (r#"{"from":null}"#, r#"{"from":null,"top":{"k":2}}"#, 2),
    ] {
        let expected = json!(vec![for_leaves; count]);
        assert_eq!(post(&root, FORM, body).json(), expected);
        assert_eq!(post_gzip(&root, "application/json", body).json(), expected);
    }

    let calls = leaf.requests();
    for (body, expected) in [
        ("", "reads the page from a JSON body"),
        ("[]", "no JSON object"),
        (r#"{"top":{"k":-1}}"#, "at /top/k in the body"),
        (r#"{"from":1.5}"#, "found 1.5"),
        (r#"{"from":8}"#, "first 9"),
    ] {
        assert_error(&post(&root, "application/json", body), 400, expected);
    }
    assert_error(
        &http::post(root.at, "/?from=1", "{}").unwrap(),
        400,
        "`from`",
    );
    assert_eq!(leaf.requests(), calls);
}

#[test]
fn compressed_requests_stay_readable() {
    let leaf = Server::streaming(|request, stream| {
        let head = request.head.to_ascii_lowercase();
        let seen = json!([[head.matches("content-encoding: gzip").count(), request.body]]);
        respond(stream, 200, JSON, seen.to_string())
    });
    let send = |root: &Root| post_gzip(root, "application/json", "[1,2]").json();
    let unchanged = json!([[1, gzip("[1,2]")]]);
    assert_eq!(send(&root(&leaf, 1, "", "merge: concat")), unchanged);

    let address = leaf.address;
    let listed = format!(
        "path: /, merge: concat, leaf: {{url: 'http://{address}', headers: [content-encoding]}}"
    );
    assert_eq!(send(&Root::start(&[&listed])), unchanged);

    let parts = send(&root(&leaf, 2, "", "merge: concat, split: ''"));
    assert_eq!(parts, json!([[0, b"[1]"], [0, b"[2]"]]));

    let container = format!("merge: {{url: 'http://{address}'}}");
    assert_eq!(send(&root(&leaf, 1, "", &container))[0][0], 0);
}

#[test]
fn an_error_names_each_way_in_which_shards_have_failed() {
    let leaf = Server::streaming(|request, stream| {
        respond(stream, [404, 404, 500][shard(request)], JSON, "{}")
    });
    let response = root(&leaf, 3, "", "merge: first, policy: best-effort").get("/");
    assert_error(
        &response,
        502,
        "404 Not Found; shard 2: the leaf responded with status 500",
    );
}
