//! Responses as real servers send them: redirected, compressed, with a byte-order mark, partial, or for one page.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use testing::http;
use testing::server::{Request, Server, respond};

use crate::harness::{JSON, Root};

/// The value of a parameter, as most frameworks read it: the last one counts.
fn parameter(request: &Request, name: &str) -> String {
    let query = request.path.split_once('?').map_or("", |(_, query)| query);
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let mut values = pairs.filter(|(found, _)| *found == name);
    let last = values.next_back();
    last.map_or_default(|(_, value)| value.to_owned())
}

/// A leaf that responds for each shard with one of these bodies.
fn json_leaf(bodies: &'static [&'static str]) -> Server {
    Server::streaming(move |request, stream| {
        let shard: usize = parameter(request, "s").parse().unwrap();
        respond(stream, 200, JSON, bodies[shard])
    })
}

/// A root with one route for such a leaf.
fn root(leaf: &Server, shards: usize, more: &str) -> Root {
    let address = leaf.address;
    Root::start(&[&format!(
        "path: /, shards: {shards}, leaf: {{url: 'http://{address}/?s={{shard}}'}}, {more}"
    )])
}

#[test]
fn redirects_on_the_same_server_are_followed_for_each_shard() {
    let leaf = Server::streaming(|request, stream| {
        let (path, query) = request.path.split_once('?').unwrap();
        match path {
            "/find" => {
                let location = format!("Location: /find/?{query}\r\n");
                respond(stream, 301, &location, "")
            }
            "/away" => {
                let location = format!("Location: http://other.example/{query}\r\n");
                respond(stream, 302, &location, "")
            }
            "/login" => respond(stream, 302, "Location: http://login.example/\r\n", ""),
            _ => respond(stream, 200, JSON, format!("[\"{query}\"]")),
        }
    });
    let route = |path: &str| {
        let address = leaf.address;
        format!(
            "path: {path}, shards: 2, leaf: {{url: 'http://{address}{path}?s={{shard}}'}}, merge: concat"
        )
    };
    let routes = ["/find", "/away", "/login"].map(route);
    let root = Root::start(&routes.each_ref().map(String::as_str));
    assert_eq!(root.get("/find").text(), r#"["s=0","s=1"]"#);

    let away = root.get("/away");
    assert_eq!(away.status, 502);
    assert!(away.text().contains("other.example"), "{}", away.text());

    // All shards send the client to the same address.
    let login = root.get("/login");
    assert_eq!(login.status, 302);
    assert_eq!(login.header("location"), Some("http://login.example/"));
}

#[test]
fn compressed_responses_are_read() {
    let leaf = Server::streaming(|request, stream| {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(format!("a,{}\n", parameter(request, "s")).as_bytes())?;
        let headers = "Content-Type: text/csv\r\nContent-Encoding: gzip\r\n";
        respond(stream, 200, headers, gzip.finish()?)
    });
    let root = root(&leaf, 2, "merge: concat, table-header: false");
    let response = root.get("/");
    assert_eq!(response.text(), "a,0\na,1\n");
    assert_eq!(response.header("content-encoding"), None);
}

#[test]
fn head_has_the_headers_of_get() {
    let leaf = json_leaf(&["[1]", "[2]"]);
    let root = root(&leaf, 2, "merge: concat");
    let request = http::request("HEAD", "/", &[("Connection", "close")], "");
    let mut stream = http::connect(root.at, std::time::Duration::from_secs(5)).unwrap();
    stream.write_all(&request).unwrap();
    let mut response = String::new();
    std::io::Read::read_to_string(&mut stream, &mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    assert!(
        head.to_ascii_lowercase().contains("content-length: 5"),
        "{head}"
    );
    assert_eq!(body, "");
}

#[test]
fn an_unusable_response_fails_only_its_shard() {
    let leaf = Server::streaming(|request, stream| match &*parameter(request, "s") {
        "0" => respond(stream, 200, JSON, "[1]"),
        // Programs on Windows often write a byte-order mark before the text.
        "1" => respond(
            stream,
            200,
            "Content-Type: Application/JSON\r\n",
            "\u{feff}[2]",
        ),
        "2" => respond(stream, 200, JSON, "null"),
        "3" => respond(
            stream,
            200,
            "Content-Type: text/html\r\n",
            "<h1>Back soon</h1>",
        ),
        _ => respond(stream, 200, JSON, r#"{"error": "no index"}"#),
    });
    let lenient = root(&leaf, 5, "merge: concat, policy: best-effort");
    let response = lenient.get("/");
    assert_eq!(response.text(), "[1,2]");
    let coverage = response.header("scatter-coverage").unwrap();
    assert!(coverage.contains("ok=3, failed=2"), "{coverage}");

    let strict = root(&leaf, 4, "merge: concat").get("/");
    assert_eq!(strict.status, 502);
    assert!(strict.text().contains("text/html"), "{}", strict.text());
}

#[test]
fn leaves_report_in_their_response_that_something_is_missing() {
    let leaf = json_leaf(&[
        r#"{"hits": [1], "timed_out": false, "_shards": {"failed": 0}}"#,
        r#"{"hits": [2], "timed_out": false, "_shards": {"failed": 1}}"#,
    ]);
    let address = leaf.address;
    let root = Root::start(&[&format!(
        "path: /, shards: 2, policy: {{min: 1}}, merge: {{set-union: {{at: /hits}}}}, \
         leaf: {{url: 'http://{address}/?s={{shard}}', partial: [/timed_out, /_shards/failed]}}"
    )]);
    let response = root.get("/");
    assert_eq!(response.text(), r#"{"hits":[1,2]}"#);
    assert_eq!(response.header("scatter-degraded"), Some("?1"));
    let coverage = response.header("scatter-coverage").unwrap();
    assert!(coverage.ends_with("partial=1"), "{coverage}");
}

#[test]
fn one_response_has_hits_their_number_and_facets() {
    let leaf = json_leaf(&[
        r#"{"took": 3, "total": 40, "hits": [{"id": 1, "score": 2}, {"id": 3, "score": 1}], "facets": {"red": 2}}"#,
        r#"{"took": 5, "total": 1, "hits": [{"id": 2, "score": 9}], "facets": {"red": 1, "blue": 1}}"#,
    ]);
    let merge = "merge: [{topk: {at: /hits, by: /score, n: 2}}, {sum: {at: /total}}, {histogram: {at: /facets}}]";
    let response = root(&leaf, 2, merge).get("/");
    assert_eq!(
        response.text(),
        r#"{"facets":{"blue":1,"red":3},"hits":[{"id": 2, "score": 9},{"id": 1, "score": 2}],"total":41}"#
    );
}

#[test]
fn clients_choose_a_page_of_the_result() {
    // Each shard has every second number, and returns as many as were requested.
    let leaf = Server::streaming(|request, stream| {
        let shard: usize = parameter(request, "s").parse().unwrap();
        let size: usize = parameter(request, "size").parse().unwrap();
        assert_eq!(
            parameter(request, "from"),
            "",
            "each leaf begins with its first entry"
        );
        let numbers: Vec<usize> = (0..size).map(|nth| 100 - 2 * nth - shard).collect();
        respond(stream, 200, JSON, serde_json::json!(numbers).to_string())
    });
    let merge = "merge: {topk: {at: '', by: '', n: 2, page: {n: size, offset: from, max: 10}}}";
    let root = root(&leaf, 2, merge);
    for (path, expected) in [
        ("/", "[100,99]"),
        ("/?size=3&q=x", "[100,99,98]"),
        ("/?size=3&from=4", "[96,95,94]"),
        ("/?from=8", "[92,91]"),
    ] {
        assert_eq!(root.get(path).text(), expected, "{path}");
    }
    for (path, expected) in [("/?size=11", "first 10"), ("/?from=-1", "whole number")] {
        let response = root.get(path);
        assert_eq!(response.status, 400, "{path}");
        assert!(response.text().contains(expected), "{}", response.text());
    }
}

#[test]
fn pages_of_other_sites_may_read_responses_if_the_route_says_so() {
    let leaf = json_leaf(&["[1]"]);
    let root = root(&leaf, 1, "merge: concat, cors: 'https://app.example'");
    let send = |method: &str, headers: &[(&str, &str)]| {
        let request = http::request(method, "/", headers, "");
        let stream = http::connect(root.at, std::time::Duration::from_secs(5)).unwrap();
        http::exchange(stream, &request).unwrap()
    };
    let own = ("Origin", "https://app.example");
    let response = send("GET", &[own]);
    let allowed = "access-control-allow-origin";
    assert_eq!(response.header(allowed), Some("https://app.example"));
    assert_eq!(
        send("GET", &[("Origin", "https://evil.example")]).header(allowed),
        None
    );

    let before = leaf.requests();
    let preflight_headers = [
        own,
        ("Access-Control-Request-Method", "PUT"),
        ("Access-Control-Request-Headers", "x-tenant"),
    ];
    let preflight = send("OPTIONS", &preflight_headers);
    assert_eq!(preflight.status, 204);
    assert_eq!(
        preflight.header("access-control-allow-methods"),
        Some("PUT")
    );
    assert_eq!(
        preflight.header("access-control-allow-headers"),
        Some("x-tenant")
    );
    assert_eq!(leaf.requests(), before, "no leaf is called");
}

#[test]
fn clients_cannot_choose_the_shard() {
    let leaf = Server::streaming(|request, stream| {
        respond(stream, 200, JSON, format!("[{}]", parameter(request, "s")))
    });
    let root = root(&leaf, 3, "merge: concat");
    for path in ["/", "/?s=1", "/?q=a&%73=1", "/?s[]=1&s=1"] {
        assert_eq!(root.get(path).text(), "[0,1,2]", "{path}");
    }
}

#[test]
fn each_shard_can_have_its_own_url() {
    let named = |name: &'static str| {
        Server::streaming(move |_, stream| respond(stream, 200, JSON, format!("[\"{name}\"]")))
    };
    let [east, west, spare] = ["east", "west", "west"].map(named);
    let [east, west, spare] = [east, west, spare].map(|server| server.address);
    let root = Root::start(&[
        &format!(
            "path: /plain, shards: 2, merge: concat, leaf: {{shard-urls: ['http://{east}/', 'http://{west}/']}}"
        ),
        &format!(
            "path: /copies, shards: 2, merge: concat, leaf: {{shard-urls: [['http://{east}/'], ['http://{west}/', 'http://{spare}/']]}}"
        ),
    ]);
    for _ in 0..20 {
        assert_eq!(root.get("/plain").text(), r#"["east","west"]"#);
        assert_eq!(root.get("/copies").text(), r#"["east","west"]"#);
    }
}

#[test]
fn the_most_specific_route_wins() {
    let named = |name: &'static str| {
        Server::streaming(move |_, stream| respond(stream, 200, JSON, format!("[\"{name}\"]")))
    };
    let [all, search, below] = ["all", "search", "below"].map(named);
    let route = |path: &str, server: &Server| {
        format!(
            "path: {path}, merge: concat, leaf: {{url: 'http://{}/'}}",
            server.address
        )
    };
    let routes = [
        route("/", &all),
        route("/search", &search),
        route("/search/", &below),
    ];
    let root = Root::start(&routes.each_ref().map(String::as_str));
    for (path, expected) in [
        ("/", "all"),
        ("/search", "search"),
        ("/search?q=1", "search"),
        ("/search/x", "below"),
        ("/searches", "all"),
    ] {
        assert_eq!(root.get(path).text(), format!("[\"{expected}\"]"), "{path}");
    }
}
