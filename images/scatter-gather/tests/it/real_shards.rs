//! Tests what real search engines and databases need: tables without headers, repeated pages, and their own keys.

use std::fs;

use testing::http;
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

#[test]
fn concat_removes_no_row_silently() {
    let leaf = Server::streaming(|_, stream| {
        respond(
            stream,
            200,
            "Content-Type: text/tab-separated-values\r\n",
            "a\nb\n",
        )
    });
    for (key, text, removed) in [
        (", table-header: false", "a\nb\na\nb\na\nb\n", None),
        (", table-header: true", "a\nb\nb\nb\n", None),
        ("", "a\nb\nb\nb\n", Some("2")),
    ] {
        let root = Root::start(&[&format!(
            "path: /, shards: 3, timeout: 20s, leaf: {{url: 'http://{}'}}, merge: concat{key}",
            leaf.address
        )]);
        let response = root.get("/");
        assert_eq!(response.text(), text);
        assert_eq!(response.header("scatter-removed-rows"), removed);
    }
}

#[test]
fn keep_returns_the_page_of_the_client() {
    let leaf = Server::streaming(|_, stream| {
        respond(
            stream,
            200,
            JSON,
            r#"{"hits":[],"limit":60,"offset":0,"took":60,"quota":{"limit":7}}"#,
        )
    });
    for (page, path) in [
        ("body: true, n: /limit, offset: /offset", "/"),
        ("n: limit, offset: offset", "/?limit=20&offset=40"),
    ] {
        let root = Root::start(&[&format!(
            "path: /, shards: 2, timeout: 20s, leaf: {{url: 'http://{}'}}, keep: [/limit, /offset, /took, /quota/limit], \
             merge: {{topk: {{at: /hits, by: /score, n: 10, page: {{{page}}}}}}}",
            leaf.address
        )]);
        let response = http::call(
            root.at,
            "POST",
            path,
            &[],
            if path == "/" {
                r#"{"limit":20,"offset":40}"#
            } else {
                "{}"
            },
        )
        .unwrap();
        assert_eq!(
            response.json(),
            serde_json::json!({"hits": [], "limit": 20, "offset": 40, "took": 60, "quota": {"limit": 7}})
        );
    }
}

#[test]
fn each_shard_gets_its_own_key_which_no_status_shows() {
    let leaf = Server::streaming(|request, stream| {
        respond(
            stream,
            200,
            JSON,
            format!("[{:?}]", request.header("authorization").unwrap()),
        )
    });
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("0"), "Bearer hunter0\n").unwrap();
    fs::write(dir.path().join("1"), "\u{feff}Bearer hunter1\r\n").unwrap();
    let root = Root::start(&[&format!(
        "path: /, shards: 2, timeout: 20s, merge: concat, \
         leaf: {{url: 'http://{}', header-files: {{Authorization: '{}/{{shard}}'}}}}",
        leaf.address,
        dir.path().display()
    )]);

    let response = http::call(root.at, "GET", "/", &[("Authorization", "client")], "").unwrap();
    assert_eq!(response.text(), r#"["Bearer hunter0","Bearer hunter1"]"#);
    for path in ["status", "config", "shards", "logs"] {
        let text = http::get(root.admin, &format!("/mgmt/v1/{path}"))
            .unwrap()
            .text();
        assert!(!text.contains("hunter"), "{text}");
    }

    fs::write(dir.path().join("0"), "rotated").unwrap();
    http::call(
        root.admin,
        "POST",
        "/mgmt/v1/reload",
        &[("X-Mgmt", "1")],
        "",
    )
    .unwrap();
    assert!(root.get("/").text().contains("rotated"));
}
