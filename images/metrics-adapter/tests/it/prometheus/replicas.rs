//! Tests inputs whose name has several addresses.

use std::fs;
use std::path::Path;

use testing::wait::until;
use testing::{Child, child, needs};

use super::findings;
use crate::support::adapter::{Adapter, command};

/// Three replicas on one port, each of which reports the end of its address.
const REPLICAS: &str = r#"
import http.server, socketserver, threading
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        assert self.headers['Host'] == 'app:8000'
        page = '{"carts": %s}' if self.path == '/json' else 'orders{replica="own"} %s\n'
        self.send_response(200)
        self.end_headers()
        self.wfile.write((page % self.server.server_address[0][-1]).encode())
for number in (2, 3, 4):
    server = socketserver.ThreadingTCPServer((f'127.0.0.{number}', 8000), Handler)
    threading.Thread(target=server.serve_forever).start()
threading.Event().wait()
"#;

fn start(hosts: &Path, name: &str, key: &str, flags: &[&str]) -> Adapter {
    let file = hosts.with_file_name(name);
    let config = format!(
        "inputs:\n- {{type: prometheus, name: shop, url: 'http://app:8000/metrics', {key}}}\n\
         - {{type: json, name: stats, url: 'http://app:8000/json', {key}}}\n"
    );
    fs::write(&file, config).unwrap();
    let mut adapter = command(&["--listen=127.0.0.1:0", "--config"]);
    adapter.arg(file).args(flags).env("RESOLV_MULTI", "on");
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    Adapter::start(child::through(
        &[
            "unshare",
            "--mount",
            "sh",
            "-c",
            script,
            hosts.to_str().unwrap(),
        ],
        &adapter,
    ))
}

#[test]
fn replicas_come_and_go_with_dns() {
    needs::namespaces(&["--mount"]);
    let python = child::command("python3", &["-c", REPLICAS]);
    if !needs::is_in_own_network("prometheus::replicas::replicas_come_and_go_with_dns") {
        return;
    }
    let _replicas = Child::start(python);
    let dir = tempfile::tempdir().unwrap();
    let hosts = dir.path().join("hosts");
    fs::write(&hosts, "::1 app\n127.0.0.2 app\n127.0.0.3 app\n").unwrap();
    let scaled = start(&hosts, "scaled.yml", "", &[]);
    let stated = start(
        &hosts,
        "stated.yml",
        "replicas: true",
        &["--replicas=false"],
    );
    let balanced = start(&hosts, "balanced.yml", "replicas: false", &[]);
    let flagged = start(&hosts, "flagged.yml", "", &["--replicas=false"]);

    let shows = |running: &[u8], listed: usize| {
        let page = scaled.metrics();
        let has_replica = |number: &u8| {
            let end = format!("replica=\"127.0.0.{number}\"}} {number}\n");
            page.contains(&format!(
                "orders{{exported_replica=\"own\",input=\"shop\",{end}"
            )) && page.contains(&format!("carts{{{end}"))
        };
        running.iter().all(has_replica)
            && page.matches("\norders{").count() == running.len()
            && page.matches("up{input=\"shop\"").count() == listed
    };
    until("both replicas are read", || shows(&[2, 3], 2));
    for adapter in [&balanced, &flagged] {
        assert!(
            adapter
                .metrics()
                .contains("orders{input=\"shop\",replica=\"own\"} ")
        );
    }
    assert_eq!(findings(&balanced), "[]");

    fs::write(&hosts, "127.0.0.3 app\n127.0.0.4 app\n127.0.0.5 app\n").unwrap();
    until("the replicas change", || shows(&[3, 4], 3));
    assert!(
        scaled
            .metrics()
            .contains("up{input=\"shop\",replica=\"127.0.0.5\"} 0")
    );
    assert!(findings(&scaled).contains("shop at 127.0.0.5: down"));

    // The network has no route to the public address.
    for addresses in [
        "::1 app\n127.0.0.4 app\n",
        "127.0.0.4 app\n127.0.0.3 app\n203.0.113.1 app\n",
    ] {
        fs::write(&hosts, addresses).unwrap();
        until("the name is one server", || {
            scaled.metrics().contains("up{input=\"shop\"} 1")
                && stated.metrics().contains("replica=\"127.0.0.4\"} 4")
                && !findings(&scaled).contains("down")
        });
        fs::write(&hosts, "127.0.0.2 app\n127.0.0.3 app\n").unwrap();
        until("the replicas are back", || shows(&[2, 3], 2));
    }
}
