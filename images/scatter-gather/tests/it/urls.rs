//! URLs of the configuration: each is called as it is written, or refused before the start.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;
use testing::server::{Server, respond};
use testing::{child, wait};

use crate::harness::{JSON, PROGRAM, Root};

/// Pairs of a configured path and query, and the URL that the leaf receives when the client's
/// query is `q=needle`.
const CALLED: [(&str, &str); 14] = [
    (
        "/items?filter=price<10",
        "/items?filter=price%3C10&q=needle",
    ),
    ("/a\"b\"?c=\"d\">e", "/a%22b%22?c=%22d%22%3Ee&q=needle"),
    ("/<all>", "/%3Call%3E?q=needle"),
    (
        "/a|b^c`d\\e?f=|^`\\",
        "/a%7Cb%5Ec%60d%5Ce?f=%7C%5E%60%5C&q=needle",
    ),
    ("/a[0]?b[]=1", "/a%5B0%5D?b%5B%5D=1&q=needle"),
    (
        "/größe?Größe=価格",
        "/gr%C3%B6%C3%9Fe?Gr%C3%B6%C3%9Fe=%E4%BE%A1%E6%A0%BC&q=needle",
    ),
    ("/100%?of=5%&so=%zz", "/100%25?of=5%25&so=%25zz&q=needle"),
    ("/a%20b?c=%3C%c3%9f", "/a%20b?c=%3C%c3%9f&q=needle"),
    ("/@me;v=1,2?mail=a@b.c", "/@me;v=1,2?mail=a@b.c&q=needle"),
    ("/a?b?c=/d:e", "/a?b?c=/d:e&q=needle"),
    ("/a?b=!$&()*+,;=~-._", "/a?b=!$&()*+,;=~-._&q=needle"),
    ("?part<1", "/own?part%3C1&q=needle"),
    ("/", "/?q=needle"),
    ("", "/own?q=needle"),
];

/// A leaf that responds with the requested URL.
fn echo() -> Server {
    Server::streaming(|request, stream| {
        respond(
            stream,
            200,
            JSON,
            serde_json::json!([request.path]).to_string(),
        )
    })
}

#[test]
fn leaves_are_called_as_written() {
    let leaf = echo();
    let dir = tempfile::tempdir().unwrap();
    let mut routes = Vec::new();
    for (nth, (written, _)) in CALLED.iter().enumerate() {
        let url = format!("http://{}{written}", leaf.address);
        let list = dir.path().join(nth.to_string());
        std::fs::write(&list, format!("0: ['{url}']\n")).unwrap();
        let list = list.display();
        routes.push(format!(
            "path: /url/{nth}, leaf: {{url: '{url}'}}, merge: concat"
        ));
        routes.push(format!(
            "path: /list/{nth}, leaf: {{file: {list}}}, merge: concat"
        ));
        routes.push(format!(
            "path: /below/{nth}/, leaf: {{url: '{url}'}}, merge: concat"
        ));
    }
    let routes: Vec<&str> = routes.iter().map(String::as_str).collect();
    let root = Root::start(&routes);
    let requested = |path: &str| {
        let response = root.get(path);
        response.json()[0]
            .as_str()
            .map(str::to_owned)
            .unwrap_or_else(|| response.text())
    };

    for (nth, (written, called)) in CALLED.iter().enumerate() {
        let path = format!("/url/{nth}");
        assert_eq!(
            requested(&format!("{path}?q=needle")),
            called.replace("/own", &path),
            "{written}"
        );

        let path = format!("/list/{nth}");
        wait::until("the list is read", || root.get(&path).status == 200);
        assert_eq!(
            requested(&format!("{path}?q=needle")),
            called.replace("/own", &path),
            "{written}"
        );

        // The client's path below the route is appended to the path of the leaf.
        let called = called.replace("/own", &format!("/below/{nth}"));
        let (path, query) = called.split_once('?').unwrap();
        let expected = format!("{}/x%3Cy?{query}", path.trim_end_matches('/'));
        assert_eq!(
            requested(&format!("/below/{nth}/x%3Cy?q=needle")),
            expected,
            "{written}"
        );
    }
}

#[test]
fn a_route_takes_its_path_as_clients_send_it() {
    let leaf = echo();
    let paths = ["/größe", "/a b<c>", "/100%/", "/%c3%a4/", "/{id}"];
    let route = |path: &&str| {
        let url = format!("http://{}/leaf", leaf.address);
        format!("path: '{path}', leaf: {{url: '{url}'}}, merge: concat")
    };
    let routes: Vec<String> = paths.iter().map(route).collect();
    let routes: Vec<&str> = routes.iter().map(String::as_str).collect();
    let root = Root::start(&routes);
    for (path, called) in [
        ("/gr%C3%B6%C3%9Fe", "/leaf"),
        ("/gr%c3%b6%c3%9fe", "/leaf"),
        ("/größe", "/leaf"),
        ("/a%20b%3Cc%3E", "/leaf"),
        ("/100%25/", "/leaf"),
        ("/100%25/x%2Fy", "/leaf/x%2Fy"),
        ("/100%/x", "/leaf/x"),
        ("/%C3%A4/x", "/leaf/x"),
        ("/%7Bid%7D", "/leaf"),
    ] {
        assert_eq!(root.get(path).json()[0], called, "{path}");
    }
    for path in ["/gr%C3%B6", "/gr%C3%B6%C3%9Fe/x", "/100%25", "/"] {
        assert_eq!(root.get(path).status, 404, "{path}");
    }
}

#[test]
fn placeholders_stand_among_escaped_characters() {
    let leaf = echo();
    let url = format!(
        "http://{}/<{{shard}}>/100%{{shards}}?a|{{replica}}=\"{{shard}}\"",
        leaf.address
    );
    let route = format!("path: /, shards: 2, leaf: {{url: '{url}', replicas: 1}}, merge: concat");
    assert_eq!(
        Root::start(&[&route]).get("/?q=1").text(),
        r#"["/%3C0%3E/100%252?a%7C0=%220%22&q=1","/%3C1%3E/100%252?a%7C0=%221%22&q=1"]"#
    );
}

#[test]
fn merge_containers_are_called_as_written() {
    let (leaf, merge) = (echo(), echo());
    let route = |(nth, (written, _)): (usize, &(&str, &str))| {
        let format = ["json", "form"][nth % 2];
        format!(
            "path: /{nth}, leaf: {{url: 'http://{}'}}, merge: {{url: 'http://{}{written}', format: {format}}}",
            leaf.address, merge.address
        )
    };
    let routes: Vec<String> = CALLED.iter().enumerate().map(route).collect();
    let routes: Vec<&str> = routes.iter().map(String::as_str).collect();
    let root = Root::start(&routes);
    for (nth, (written, called)) in CALLED.iter().enumerate() {
        // The client's path and query are in the document that the container gets.
        let called = called.replace("/own", "/").replace("q=needle", "");
        let called = called.trim_end_matches(['&', '?']);
        let response = root.get(&format!("/{nth}?q=needle"));
        assert_eq!(response.json()[0], called, "{written}: {}", response.text());
    }
}

/// Invalid URLs, each with the expected error message.
const REFUSED: [(&str, &str); 25] = [
    ("http://HOST/a b", "%20"),
    ("http://HOST/a?b=c d", "%20"),
    ("http://HOST/a\u{a0}b", "%C2%A0"),
    ("http://HOST/a#b", "%23"),
    ("http://HOST/#/a?b=c", "%23"),
    ("http://HOST#a", "%23"),
    ("http://HOST/{chard}", "%7B"),
    ("http://HOST/?a={\"b\":1}", "%7B"),
    ("http://HOST/a}", "%7D"),
    ("http://me:secret@HOST/", "password"),
    ("http://me@HOST/", "password"),
    ("http://", "host"),
    ("http:///a", "host"),
    ("http://:80/a", "host"),
    ("http://a:0/", "port"),
    ("http://a:70000/", "port"),
    ("http://a:/", "port"),
    ("http://::1/", "[::1]"),
    ("http://[::g]/", "[::1]"),
    ("http://a<b/", "host"),
    ("http://größe/", "xn--"),
    ("http://_http._tcp.leaf:80/", "port"),
    ("https://a..b/", "host"),
    ("ftp://a/", "http://"),
    ("leaf:8000", "http://"),
];

/// `check` of a file with this text. Gives its exit code and what it prints.
fn check(dir: &Path, text: &str) -> (Option<i32>, String) {
    let config = dir.join("routes.yml");
    std::fs::write(&config, text).unwrap();
    let args = ["check", "--config", config.to_str().unwrap()];
    let output = child::command(PROGRAM, &args).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

#[test]
fn check_refuses_urls_that_cannot_be_called() {
    let dir = tempfile::tempdir().unwrap();
    let list = dir.path().join("leaves.yml");
    let quoted = |url: &str| serde_json::Value::from(url).to_string();
    for (written, remedy) in REFUSED {
        let url = quoted(&written.replace("HOST", "127.0.0.1:1"));
        let of_leaf = format!("routes:\n- path: /\n  merge: concat\n  leaf:\n    url: {url}\n");
        let of_list = format!(
            "routes:\n- path: /\n  merge: concat\n  leaf:\n    replica-urls:\n    - http://a\n    - {url}\n"
        );
        let of_merge =
            format!("routes:\n- path: /\n  leaf: {{url: http://a}}\n  merge:\n    url: {url}\n");
        for (text, line) in [(of_leaf, 5), (of_list, 7), (of_merge, 5)] {
            let (code, said) = check(dir.path(), &text);
            let place = format!("routes.yml:{line}: ");
            assert_eq!(code, Some(2), "{text}\n{said}");
            assert!(
                said.contains(&place) && said.contains(remedy),
                "{text}\n{said}"
            );
            assert!(!said.contains("secret"), "{said}");
        }

        std::fs::write(&list, format!("0:\n- http://a\n- {url}\n")).unwrap();
        let of_file = "routes: [{path: /, merge: concat, leaf: {file: leaves.yml}}]\n";
        let (code, said) = check(dir.path(), of_file);
        assert_eq!(code, Some(2), "{written}\n{said}");
        assert!(
            said.contains("leaves.yml:3: ") && said.contains(remedy),
            "{written}\n{said}"
        );
    }
}

#[test]
fn spans_go_to_the_url_of_the_collector() {
    let leaf = echo();
    for (written, called) in [
        ("", "/v1/traces"),
        ("/a<b/?tenant=c d", "/a%3Cb/v1/traces?tenant=c%20d"),
    ] {
        let (requested, paths) = mpsc::channel();
        let requested = Mutex::new(requested);
        let collector = Server::start(move |request| {
            requested.lock().send(request.path.clone()).unwrap();
            (200, String::new())
        });
        let url = format!("http://{}{written}", collector.address);
        let route = format!(
            "path: /, leaf: {{url: 'http://{}'}}, merge: concat",
            leaf.address
        );
        let root = Root::start_as(&[&route], &["--otlp", &url], |command| command);
        assert_eq!(root.get("/").status, 200);
        assert_eq!(paths.recv_timeout(Duration::from_secs(60)).unwrap(), called);
    }

    let dir = tempfile::tempdir().unwrap();
    for (url, remedy) in [
        ("127.0.0.1:4318", "http://"),
        ("http://a/#b", "%23"),
        ("ftp://a", "http://"),
    ] {
        let route = "{path: /, leaf: {url: http://a}, merge: concat}";
        let (code, said) = check(dir.path(), &format!("routes: [{route}]\notlp: '{url}'\n"));
        assert_eq!(code, Some(2), "{said}");
        assert!(
            said.contains("routes.yml:2: ") && said.contains(remedy),
            "{said}"
        );
    }
}

#[test]
fn check_looks_at_the_url_of_each_shard() {
    let dir = tempfile::tempdir().unwrap();
    let check = |shards: usize, leaf: &str| {
        let text =
            format!("routes:\n- path: /\n  shards: {shards}\n  merge: concat\n  leaf: {leaf}\n");
        check(dir.path(), &text)
    };
    let ports = "{url: 'http://a:65{shard}'}";
    assert_eq!(check(536, ports).0, Some(0));
    let (code, said) = check(537, ports);
    assert!(
        code == Some(2) && said.contains("65536") && said.contains("routes.yml:5: "),
        "{said}"
    );

    for nothing in ["{url: ''}", "{shard-urls: []}"] {
        let (code, said) = check(1, nothing);
        assert!(
            code == Some(2) && said.contains("a URL such as"),
            "{nothing}\n{said}"
        );
    }

    // Another process may write the list later.
    assert_eq!(check(1, "{file: later.yml}").0, Some(0));
    std::fs::write(dir.path().join("later.yml"), "\n").unwrap();
    assert_eq!(check(1, "{file: later.yml}").0, Some(0));
    std::fs::write(dir.path().join("later.yml"), "1: http://a\n").unwrap();
    let (code, said) = check(1, "{file: later.yml}");
    assert!(code == Some(2) && said.contains("later.yml:1: "), "{said}");
}

#[test]
fn settings_without_effect_are_accepted_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let leaf = "{url: 'http://a', file: later.yml}";
    let text = format!("routes:\n- path: /\n  merge: concat\n  leaf: {leaf}\notlp: ''\n");
    let (code, printed) = check(dir.path(), &text);
    assert_eq!(code, Some(0), "{printed}");
    assert!(
        printed.starts_with("warning: ")
            && printed.contains("routes.yml:4: routes[0].leaf.url: has no effect"),
        "{printed}"
    );

    let leaf = "leaf: {url: 'http://127.0.0.1:1', file: later.yml}";
    let root = Root::start(&[&format!("path: /, merge: concat, {leaf}")]);
    root.child
        .logged("the configuration is valid, but may not do what you expect");
}

#[test]
fn a_url_that_is_too_long_with_the_clients_query_is_an_error() {
    let leaf = echo();
    let long = "x".repeat(65_000);
    let route = format!(
        "path: /, shards: 2, leaf: {{url: 'http://{}/?{long}'}}, merge: concat",
        leaf.address
    );
    let root = Root::start(&[&route]);
    let response = root.get(&format!("/?{}", "y".repeat(500)));
    assert_eq!((response.status, leaf.requests()), (200, 2));
    let response = root.get(&format!("/?{}", "y".repeat(600)));
    assert_eq!(
        (response.status, leaf.requests()),
        (414, 2),
        "{}",
        response.text()
    );
    let detail = response.json()["detail"].to_string();
    assert!(detail.contains("too long"), "{detail}");
}
