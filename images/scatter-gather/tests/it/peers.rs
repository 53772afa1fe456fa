//! Leaves and clients that others have written: nginx, the JDK's own server, Python.

use std::net::Ipv4Addr;
use std::path::Path;

use testing::dns::NameServer;
use testing::{Child, Rng, child, free_port, wait};

use crate::harness::{Root, certify, leaf, listening};

/// Configuration of nginx, which keeps all its files in a directory of the test.
const NGINX: &str = "
daemon off; master_process off; pid DIRECTORY/pid; error_log stderr error;
events {}
http {
    access_log off; default_type application/json;
    client_body_temp_path DIRECTORY/body; proxy_temp_path DIRECTORY/proxy; fastcgi_temp_path DIRECTORY/fastcgi;
    uwsgi_temp_path DIRECTORY/uwsgi; scgi_temp_path DIRECTORY/scgi;
    SERVERS
}
";

const TLS_SERVERS: &str = "
    ssl_protocols TLSv1.3; ssl_certificate DIRECTORY/own.pem; ssl_certificate_key DIRECTORY/own.key;
    server { listen 127.0.0.1:PLAIN http2; return 200 '[\"$server_protocol\"]'; }
    server { listen 127.0.0.1:SECURE ssl; return 200 '[\"$ssl_protocol\"]'; }
";

const ZIPPING_SERVER: &str = "
    gzip on; gzip_min_length 1; gzip_types application/json;
    server { listen 127.0.0.1:PORT; return 200 '[\"$http_accept_encoding\", \"$arg_s\"]'; }
";

const JAVA: &str = r#"
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;

class Leaf {
    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[0]);
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
        server.createContext("/", exchange -> {
            byte[] body = ("[\"" + exchange.getRequestURI().getQuery() + "\"]").getBytes();
            exchange.getResponseHeaders().set("Content-Type", "application/json");
            // No length: it comes in chunks.
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        server.start();
    }
}
"#;

/// Sends a request with Python's own client, which checks the certificate.
const PYTHON: &str = "
import http.client, socket, ssl, sys
context = ssl.create_default_context(cafile=sys.argv[1])
stream = socket.create_connection((sys.argv[2], int(sys.argv[3])))
connection = http.client.HTTPConnection('localhost')
connection.sock = context.wrap_socket(stream, server_hostname='localhost')
connection.request('GET', '/http2')
print(connection.getresponse().read().decode())
";

pub(crate) fn start_nginx(dir: &Path, servers: &str) -> Child {
    let text = NGINX
        .replace("SERVERS", servers)
        .replace("DIRECTORY", dir.to_str().unwrap());
    let file = dir.join("nginx.conf");
    std::fs::write(&file, text).unwrap();
    let arguments = ["-e", "stderr", "-c", file.to_str().unwrap()];
    Child::start(child::command("nginx", &arguments))
}

#[test]
fn leaves_and_clients_speak_tls_and_leaves_http2() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().to_str().unwrap();
    certify(dir.path());
    let [plain, secure] = [free_port(), free_port()];
    let servers = TLS_SERVERS
        .replace("PLAIN", &plain.to_string())
        .replace("SECURE", &secure.to_string());
    let _nginx = start_nginx(dir.path(), &servers);
    [plain, secure].into_iter().for_each(listening);
    let (authority, key) = (format!("{place}/own.pem"), format!("{place}/own.key"));
    let ca = format!("ca: '{authority}'");
    let route = |path: &str, url: String, more: &str| {
        format!("path: {path}, shards: 3, leaf: {{url: '{url}', {more}}}, merge: concat")
    };
    let routes = [
        route(
            "/http2",
            format!("http://127.0.0.1:{plain}/"),
            "protocol: h2c",
        ),
        route("/tls", format!("https://localhost:{secure}/"), &ca),
        // `localhost` may have a second address, whose error would hide that of the certificate.
        route("/stranger", format!("https://127.0.0.1:{secure}/"), ""),
    ];
    let root = Root::start(&routes.each_ref().map(String::as_str));
    assert_eq!(
        root.get("/http2").text(),
        r#"["HTTP/2.0","HTTP/2.0","HTTP/2.0"]"#
    );
    assert_eq!(
        root.get("/tls").text(),
        r#"["TLSv1.3","TLSv1.3","TLSv1.3"]"#
    );
    let refused = root.get("/stranger");
    assert!(
        refused.status == 502 && refused.text().contains("UnknownIssuer"),
        "{refused:?}"
    );

    // A root is a leaf as any other, and Python is no friend of ours.
    let tls = ["--tls-cert", &authority, "--tls-key", &key];
    let above = Root::start_as(&[&routes[0]], &tls, |command| command);
    let [ip, port] = [above.at.ip().to_string(), above.at.port().to_string()];
    let mut python = child::command("python3", &["-c", PYTHON, &authority, &ip, &port]);
    let output = python.output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        root.get("/http2").text()
    );
}

#[test]
fn a_leaf_in_java_responds_in_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let (file, port) = (dir.path().join("Leaf.java"), free_port());
    std::fs::write(&file, JAVA).unwrap();
    let mut java = testing::needs::command("java");
    java.arg(file).arg(port.to_string());
    let _java = Child::start(java);
    listening(port);
    let url = format!("http://127.0.0.1:{port}/?part={{shard}}");
    let root = Root::start(&[&format!(
        "path: /, shards: 2, leaf: {{url: '{url}'}}, merge: concat, timeout: 20s"
    )]);
    assert_eq!(root.get("/").text(), r#"["part=0","part=1"]"#);
    assert_eq!(root.get("/").header("scatter-degraded"), None);
}

#[test]
fn srv_records_are_looked_up_again_when_no_leaf_responds() {
    let Some(names) = NameServer::start(&mut Rng::from_environment()) else {
        return;
    };
    names.set_addresses(&[Ipv4Addr::LOCALHOST]);
    names.set_hosts(&[("old.test", free_port())]);
    let url = "http://_search._tcp.test/?part={shard}&of={shards}";
    let route = format!("path: /, shards: 2, leaf: {{url: '{url}'}}, merge: object");
    let root = Root::start_as(&[&route], &[], |command| names.used_by(&command));
    wait::until("the leaf is called at its first address", || {
        root.get("/").text().contains("refused")
    });
    let leaf = leaf();
    names.set_hosts(&[("new.test", leaf.address.port())]);
    wait::until("it is found where it is", || root.get("/").status == 200);
    assert_eq!(root.get("/").text(), r#"{"part":["0/2","1/2"]}"#);
}

/// Two servers of Prometheus, whose values are numbers written as text.
#[test]
fn the_highest_values_of_two_prometheus_servers() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("prometheus.yml"), "scrape_configs: []\n").unwrap();
    let start = |name: &str| {
        let port = free_port();
        let place = dir.path().display();
        let mut prometheus = testing::needs::command("prometheus");
        prometheus.args([
            format!("--config.file={place}/prometheus.yml"),
            format!("--storage.tsdb.path={place}/{name}"),
            format!("--web.listen-address=127.0.0.1:{port}"),
        ]);
        (Child::start(prometheus), port)
    };
    let (_one, one) = start("one");
    let (_other, other) = start("other");
    [one, other].into_iter().for_each(listening);

    let root = Root::start(&[&format!(
        "path: /api/v1/query, shards: 2, timeout: 20s, \
         leaf: {{shard-urls: ['http://127.0.0.1:{one}', 'http://127.0.0.1:{other}']}}, \
         merge: {{topk: {{at: /data/result, by: /value/1, n: 3}}}}"
    )]);
    let values = "vector(9)+or+label_replace(vector(1806502),\"n\",\"long\",\"\",\"\")";
    let query = format!("/api/v1/query?query={}", values.replace('"', "%22"));
    wait::until("both servers are ready", || root.get(&query).status == 200);

    let response = root.get(&query).json();
    let results = response["data"]["result"].as_array().unwrap();
    let values: Vec<&str> = results
        .iter()
        .map(|result| result["value"][1].as_str().unwrap())
        .collect();
    assert_eq!(values, ["1806502", "1806502", "9"]);
}

#[test]
fn nginx_compresses_its_responses() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    let servers = ZIPPING_SERVER.replace("PORT", &port.to_string());
    let _nginx = start_nginx(dir.path(), &servers);
    listening(port);

    let root = Root::start(&[&format!(
        "path: /, shards: 2, merge: concat, \
         leaf: {{url: 'http://127.0.0.1:{port}/?s={{shard}}', headers: [accept-encoding]}}"
    )]);
    let accepted = ("Accept-Encoding", "br, gzip");
    let request = testing::http::request("GET", "/", &[accepted], "");
    let stream = testing::http::connect(root.at, std::time::Duration::from_secs(5)).unwrap();
    let response = testing::http::exchange(stream, &request).unwrap();
    assert_eq!(response.text(), r#"["gzip","0","gzip","1"]"#);
    assert_eq!(response.header("content-encoding"), None);
}

/// A search engine as small as one can be, with the responses of Elasticsearch. Each shard has every second document.
const SEARCH: &str = "
import json, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit
class Search(BaseHTTPRequestHandler):
    def do_GET(self):
        parameters = parse_qs(urlsplit(self.path).query)
        shard, size = int(parameters['shard'][0]), int(parameters['size'][0])
        found = [{'_id': str(nth), '_score': 1 / (nth + 1)} for nth in range(shard, 40, 2)]
        response = {'took': 3 + shard, 'timed_out': False, '_shards': {'total': 1, 'failed': 0},
                  'hits': {'total': {'value': len(found), 'relation': 'eq'}, 'hits': found[:size]}}
        body = json.dumps(response).encode()
        self.send_response(200)
        self.send_header('Content-Type', 'application/json')
        self.end_headers()
        self.wfile.write(body)
ThreadingHTTPServer(('127.0.0.1', int(sys.argv[1])), Search).serve_forever()
";

#[test]
fn a_search_of_two_shards_has_pages_and_a_total() {
    let port = free_port();
    let search = child::command("python3", &["-c", SEARCH, &port.to_string()]);
    let _search = Child::start(search);
    listening(port);
    let page = "page: {n: size, offset: from}";
    let root = Root::start(&[&format!(
        "path: /_search, shards: 2, \
         leaf: {{url: 'http://127.0.0.1:{port}/?shard={{shard}}', partial: [/timed_out, /_shards/failed]}}, \
         merge: [{{topk: {{at: /hits/hits, by: /_score, n: 10, {page}}}}}, {{sum: {{at: /hits/total/value}}}}]"
    )]);
    let response = root.get("/_search?size=3&from=10").json();
    assert_eq!(response["hits"]["total"]["value"], 40);
    let hits = response["hits"]["hits"].as_array().unwrap();
    let ids: Vec<&str> = hits
        .iter()
        .map(|hit| hit["_id"].as_str().unwrap())
        .collect();
    assert_eq!(ids, ["10", "11", "12"]);
}
