//! Tests what real search engines and databases need: tables without headers, repeated pages, and their own keys.

use std::fs;

use testing::http;
use testing::server::{Server, respond};

use crate::harness::{JSON, Root};

#[test]
fn concat_needs_to_be_told_whether_tables_have_a_header() {
    // The query lists the parameter `header` of each shard.
    let leaf = Server::streaming(|request, stream| {
        let (_, query) = request.path.split_once('?').unwrap();
        let shard = request.header("scatter-shard").unwrap().parse().unwrap();
        let parameter = match query.split(',').nth(shard) {
            Some("") | None => String::new(),
            Some(value) => format!("; header={value}"),
        };
        let header = format!("Content-Type: text/tab-separated-values{parameter}\r\n");
        respond(stream, 200, &header, "a\nb\n")
    });
    let route = format!(
        "shards: 2, leaf: {{url: 'http://{}'}}, merge: concat",
        leaf.address
    );
    let root = Root::start(&[
        &format!("path: /, {route}"),
        &format!("path: /true, {route}, table-header: true"),
        &format!("path: /false, {route}, table-header: false"),
    ]);
    for (path, status, text) in [
        ("/false?,", 200, "a\nb\na\nb\n"),
        ("/true?,", 200, "a\nb\nb\n"),
        ("/false?present,present", 200, "a\nb\na\nb\n"),
        ("/?absent,absent", 200, "a\nb\na\nb\n"),
        ("/?present,Present", 200, "a\nb\nb\n"),
        ("/?,", 502, "`table-header`"),
        ("/?present,", 502, "`table-header`"),
        ("/?maybe,maybe", 502, "`table-header`"),
        ("/?present,absent", 502, "`header` absent"),
    ] {
        let response = root.get(path);
        assert_eq!(response.status, status, "{path}");
        match status {
            200 => assert_eq!(response.text(), text, "{path}"),
            _ => assert!(response.text().contains(text), "{response:?}"),
        }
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

#[test]
fn a_shard_with_other_columns_fails() {
    // Each case has the responses of the shards, the result, and the number of failed shards.
    const CASES: [([&str; 3], &str, usize); 9] = [
        (
            ["b,a\n2,1\n", "a,b\n3,4\n", "a,b\n5,6\n"],
            "a,b\n3,4\n5,6\n",
            1,
        ),
        (["", "a,b\n3,4\n", "b,a\n6,5\n"], "a,b\n3,4\n", 1),
        (["a,b\n", "a,b", "\"a,b\"\n5\n"], "a,b\n", 1),
        (["\n", "a\n1\n", "a\n2"], "a\n1\n2\n", 0),
        (["\u{feff}", " \r\n", "a\n1\n"], "a\n1\n", 0),
        (
            ["a\n1\n", "\u{feff}a\r\n2\r\n", "a\r3\r"],
            "a\n1\n2\r\n3\r\n",
            0,
        ),
        (["a\n1\n", "\"a\"\n2\n", "\na\n\n3\n"], "a\n1\n2\n\n3\n", 0),
        (["\"a\n1\n"; 3], "\"a\n1\n1\n1\n", 0),
        (["\n"; 3], "\n", 0),
    ];
    for kind in ["text/csv", "application/octet-stream"] {
        let leaf = Server::streaming(move |request, stream| {
            let case: usize = request.path.rsplit('=').next().unwrap().parse().unwrap();
            let shard: usize = request.header("scatter-shard").unwrap().parse().unwrap();
            respond(
                stream,
                200,
                &format!("Content-Type: {kind}\r\n"),
                CASES[case].0[shard],
            )
        });
        let route = format!(
            "shards: 3, leaf: {{url: 'http://{}'}}, merge: concat, table-header: true",
            leaf.address
        );
        let root = Root::start(&[
            &format!("path: /all, {route}"),
            &format!("path: /some, policy: best-effort, {route}"),
        ]);
        for (case, (_, expected, failed)) in CASES.into_iter().enumerate() {
            let response = root.get(&format!("/some?case={case}"));
            assert_eq!(response.text(), expected, "{case}");
            let coverage = response.header("scatter-coverage").unwrap();
            assert!(coverage.contains(&format!("failed={failed}")), "{case}");
        }
        let response = root.get("/all?case=0");
        assert_eq!(response.status, 502);
        assert!(response.text().contains("the columns `b,a`"));
    }
}

#[test]
fn a_rejected_key_is_trouble_unless_it_may_be_that_of_the_client() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key, "expired").unwrap();
    let own_key = [("Authorization", "client")];
    for (name, status, headers, level) in [
        ("authorization", 401, &own_key[..], "trouble"),
        ("x-api-key", 403, &[], "trouble"),
        ("authorization", 404, &[], "warning"),
        ("x-tenant", 401, &own_key, "warning"),
    ] {
        let leaf = Server::start(move |_| (status, String::new()));
        let root = Root::start(&[&format!(
            "path: /, shards: 2, merge: concat, leaf: {{url: 'http://{}', header-files: {{{name}: '{}'}}}}",
            leaf.address,
            key.path().display()
        )]);
        let response = http::call(root.at, "GET", "/", headers, "").unwrap();
        assert_eq!(response.status, status);

        let service = root.service();
        assert_eq!(service["level"], level, "{service}");
        let findings = service["findings"].to_string();
        assert!(findings.contains(&format!("status {status}")), "{findings}");
        assert_eq!(findings.contains("header-files"), level == "trouble");
    }
}

#[test]
fn a_shard_with_partial_responses_is_a_warning() {
    let leaf = Server::streaming(|request, stream| {
        let is_late = request.path.contains("late") && request.header("scatter-shard") == Some("1");
        respond(stream, 200, JSON, format!(r#"{{"timed_out":{is_late}}}"#))
    });
    let root = Root::start(&[&format!(
        "path: /, shards: 2, merge: raw, policy: {{min: 1}}, leaf: {{url: 'http://{}', partial: [/timed_out]}}",
        leaf.address
    )]);
    root.get("/");
    assert_eq!(root.service()["level"], "ok");

    assert_eq!(root.get("/?late").status, 200);
    let finding = &root.service()["findings"][0];
    assert_eq!(finding["level"], "warning");
    for text in ["shard 1", "partial"] {
        assert!(finding.to_string().contains(text), "{finding}");
    }
}

#[test]
fn only_leaves_and_merge_containers_see_the_headers_of_a_request() {
    let leaf = Server::streaming(|_, stream| respond(stream, 200, JSON, "[]"));
    let container = Server::streaming(|request, stream| respond(stream, 200, JSON, &request.body));
    let leaves = format!("leaf: {{url: 'http://{}'}}", leaf.address);
    let root = Root::start(&[
        &format!("path: /raw, {leaves}, merge: raw"),
        &format!(
            "path: /own, {leaves}, merge: {{url: 'http://{}'}}",
            container.address
        ),
    ]);
    let headers = [("Authorization", "Bearer hunter"), ("Cookie", "id=hunter")];
    let get = |path| http::call(root.at, "GET", path, &headers, "").unwrap();

    let raw = get("/raw");
    assert_eq!(raw.json()["request"]["path"], "/raw");
    assert!(!raw.text().contains("hunter"), "{raw:?}");
    assert_eq!(
        get("/own").json()["request"]["headers"]["cookie"],
        "id=hunter"
    );
}

#[test]
fn a_client_cannot_leave_the_path_of_a_leaf() {
    let leaf = Server::streaming(|request, stream| match request.path.split_once("?to=") {
        Some((_, to)) => respond(stream, 302, &format!("Location: {to}\r\n"), ""),
        None => respond(stream, 200, JSON, format!("[{:?}]", request.path)),
    });
    let root = Root::start(&[&format!(
        "path: /, merge: concat, leaf: {{url: 'http://{}/public'}}",
        leaf.address
    )]);
    for (path, status) in [
        ("/a..b/..c", 200),
        ("/go?to=/public/b", 200),
        ("/go?to=/secret", 302),
        ("/go?to=/publications", 302),
        ("/go?to=/public/..;/secret", 302),
        ("/../secret", 400),
        ("/%2E%2e/secret", 400),
        ("/..%2Fsecret", 400),
        ("/..%5csecret", 400),
        ("/..\\secret", 400),
        ("/..;a/secret", 400),
        ("/%252e%252e/secret", 400),
    ] {
        assert_eq!(root.get(path).status, status, "{path}");
    }
}
