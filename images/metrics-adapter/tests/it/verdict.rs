//! The status leaves `ok` while the application's metrics do not reach the metrics endpoint.

mod jvm;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use tempfile::TempDir;
use testing::server::Server;
use testing::verdict::{self, Fault, Scene, VARIABLES};
use testing::wait::until;
use testing::{Signal, free_address};

use crate::support::adapter::{Adapter, command, get};

const STATS: (u16, &str) = (200, r#"{"backlog": 3}"#);
const STATSD: &str = "type: statsd, udp: '127.0.0.1:0'";

/// An application that pushes one metric and offers another one.
struct Pod {
    adapter: Adapter,
    application: Server,
    response: Arc<Mutex<(u16, &'static str)>>,
    /// The type of the statsd lines.
    kind: &'static str,
    sent: u32,
    dir: TempDir,
}

fn configure(dir: &TempDir, inputs: &str) {
    std::fs::write(
        dir.path().join("adapter.yml"),
        format!("inputs: [{inputs}]"),
    )
    .unwrap();
}

fn start(inputs: &str) -> (Adapter, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    configure(&dir, inputs);
    let mut command = command(&["--config"]);
    command.arg(dir.path().join("adapter.yml"));
    command
        .env("METRICS_ADAPTER_LISTEN", "127.0.0.1:0")
        .envs(VARIABLES);
    (Adapter::start(command), dir)
}

fn inputs(kind: &str, address: SocketAddr) -> String {
    format!("{{{STATSD}}}, {{type: {kind}, name: shop, url: 'http://{address}'}}")
}

fn service(adapter: &Adapter) -> Value {
    get(adapter.admin, "/mgmt/v1/status", &[]).json()["service"].take()
}

impl Pod {
    fn start() -> Self {
        let response = Arc::new(Mutex::new(STATS));
        let served = Arc::clone(&response);
        let application = Server::start(move |_| {
            let (status, body) = *served.lock();
            (status, body.to_owned())
        });
        let (adapter, dir) = start(&inputs("json", application.address));
        Self {
            adapter,
            application,
            response,
            kind: "g",
            sent: 0,
            dir,
        }
    }

    fn respond(&self, response: (u16, &'static str)) {
        *self.response.lock() = response;
    }

    fn reload(&self, kind: &str, address: SocketAddr) {
        configure(&self.dir, &inputs(kind, address));
        self.adapter.child.signal(Signal::SIGHUP);
    }
}

impl Scene for Pod {
    fn admin(&self) -> SocketAddr {
        self.adapter.admin
    }

    fn job_works(&mut self) -> bool {
        self.sent += 1;
        self.adapter
            .send(&format!("orders:{}|{}", self.sent, self.kind));
        let page = self.adapter.get("/metrics").text();
        page.contains("backlog") && page.contains(&format!("\norders {}\n", self.sent))
    }

    fn disturb(&mut self) {
        assert_eq!(self.adapter.get("/probe").status / 100, 4);
    }
}

#[test]
fn the_level_follows_the_faults() {
    let faults: &[Fault<Pod>] = &[
        Fault {
            name: "refused credentials",
            stops_job: true,
            finding: "shop: down",
            inject: |pod| pod.respond((401, "")),
            repair: |pod| pod.respond(STATS),
        },
        Fault {
            name: "response is not JSON",
            stops_job: true,
            finding: "shop: down",
            inject: |pod| pod.respond((200, "<html>")),
            repair: |pod| pod.respond(STATS),
        },
        Fault {
            name: "wrong port",
            stops_job: true,
            finding: "shop: down",
            inject: |pod| pod.reload("json", free_address()),
            repair: |pod| pod.reload("json", pod.application.address),
        },
        Fault {
            name: "malformed lines",
            stops_job: true,
            finding: "--explain",
            inject: |pod| pod.kind = "gauge",
            repair: |pod| pod.kind = "g",
        },
        Fault {
            name: "invalid file",
            stops_job: false,
            finding: "jsno",
            inject: |pod| pod.reload("jsno", pod.application.address),
            repair: |pod| pod.reload("json", pod.application.address),
        },
    ];
    verdict::check(Pod::start, faults);
}

#[test]
fn the_status_is_not_ok_without_data() {
    let pod = Pod::start();
    let findings = || service(&pod.adapter)["findings"].to_string();
    assert_eq!(service(&pod.adapter)["level"], "warning");
    assert!(findings().contains("shop: not scraped yet"));

    pod.respond((200, "{}"));
    pod.adapter.metrics();
    assert!(findings().contains("no input has any data"));

    pod.adapter.send("orders:1|c");
    assert_eq!(findings(), "[]");
}

#[test]
fn a_pulled_input_does_not_hide_that_statsd_is_silent() {
    let pod = Pod::start();
    let findings = || service(&pod.adapter)["findings"].to_string();
    assert!(pod.adapter.metrics().contains("backlog"));
    assert!(findings().contains("no statsd or Graphite line"));

    pod.adapter.send("orders:1|c");
    assert_eq!(findings(), "[]");
}

#[test]
fn a_relay_is_ok_again_after_an_outage() {
    testing::needs::debug_build();
    let target = free_address();
    let (adapter, _dir) = start(&format!("{{{STATSD}, relay: 'tcp://{target}'}}"));
    let level_after_a_line = || {
        adapter.send("orders:1|c");
        service(&adapter)["level"].take()
    };
    until("the relay fails", || level_after_a_line() == "trouble");
    let _listener = TcpListener::bind(target).unwrap();
    until("the relay works", || level_after_a_line() == "ok");
}
