//! Tests `ctl pod` and the pod's page. Each test has a network namespace of its own, as a pod does.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::tempdir;
use testing::chromium::Browser;
use testing::needs::is_in_own_network;
use testing::server::Server;
use testing::{Child, Signal, child, free_address, http, wait};

use crate::wrapped::{BINARY, Wrapped};

const MARKUP: &str = "<img src=x>";

/// `container-init --idle` with the page.
struct Pod {
    child: Child,
    address: SocketAddr,
    link: String,
}

impl Pod {
    fn start() -> Self {
        let address = free_address();
        let child = Child::start(child::command(
            BINARY,
            &["--idle", &format!("--pod-page={address}")],
        ));
        let link = wait::until_some("the log has a link", || {
            Some(child.log().first()?.split_once(" at ")?.1.to_owned())
        });
        Self {
            child,
            address,
            link,
        }
    }

    fn token(&self) -> &str {
        self.link.split_once("?token=").unwrap().1
    }

    fn send(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> http::Response {
        let bearer = format!("Bearer {}", self.token());
        let headers = [&[("Authorization", &*bearer), ("X-Mgmt", "1")], headers].concat();
        http::call(self.address, method, path, &headers, "").unwrap()
    }
}

pub(crate) fn ctl_pod(flags: &[&str]) -> (i32, String) {
    let output = child::command(BINARY, &["ctl", "pod"])
        .args(flags)
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[track_caller]
pub(crate) fn assert_levels(flags: &[&str], exit_code: i32, levels: &[&str]) {
    let (code, text) = ctl_pod(&[&["--json"], flags].concat());
    let overview: Value = serde_json::from_str(&text).unwrap();
    let processes = overview["processes"].as_array().unwrap();
    let found: Vec<_> = processes
        .iter()
        .map(|it| it["level"].as_str().unwrap())
        .collect();
    assert_eq!((code, &*found), (exit_code, levels), "{text}");
}

fn announce(name: impl AsRef<[u8]>) -> UnixDatagram {
    let name = [b"container-patterns/v1/", name.as_ref()].concat();
    UnixDatagram::bind_addr(&net::SocketAddr::from_abstract_name(name).unwrap()).unwrap()
}

/// A process whose readiness check has passed, and now misses the file [`MARKUP`].
fn broken(dir: &Path) -> Wrapped {
    fs::write(dir.join(MARKUP), "").unwrap();
    let wrapped = Wrapped::ready(
        dir,
        &[
            &format!("--ready=file:{MARKUP}"),
            "--check-every=50ms",
            "--",
            "sleep",
            "600",
        ],
    );
    fs::remove_file(dir.join(MARKUP)).unwrap();
    wrapped.until_status("/readyz", 503);
    wrapped
}

#[test]
fn ctl_succeeds_only_if_all_processes_are_ok() {
    if !is_in_own_network("pod_overview::ctl_succeeds_only_if_all_processes_are_ok") {
        return;
    }
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let default_port = TcpListener::bind("127.0.0.1:9672").unwrap();
    default_port.set_nonblocking(true).unwrap();
    assert_levels(&[], 1, &[]);

    let on_random_port = Child::start(child::command(BINARY, &["--", "sleep", "600"]));
    wait::until("the process is found", || ctl_pod(&[]).0 == 0);
    let idle = Child::start_contained(&child::command(BINARY, &["--idle"])).unwrap();
    let second = broken(dir);
    assert_levels(&[], 1, &["trouble", "ok"]);
    let output = idle
        .beside(&child::command(BINARY, &["ctl", "pod"]))
        .output()
        .unwrap();
    let table = String::from_utf8(output.stdout).unwrap();
    for text in ["trouble  container-init (sleep)", MARKUP, "remedy: "] {
        assert!(table.contains(text), "{table}");
    }
    fs::write(dir.join(MARKUP), "").unwrap();
    second.until_status("/readyz", 200);
    assert_levels(&[], 0, &["ok", "ok"]);

    let token = dir.join("token");
    fs::write(&token, "a long enough token").unwrap();
    let mut guarded = Wrapped::ready(dir, &["--read-token-file=token", "--", "sleep", "600"]);
    assert_levels(&[], 1, &["unknown", "ok", "ok"]);
    let flags = [
        "--url",
        &guarded.admin.to_string(),
        "--token-file",
        token.to_str().unwrap(),
    ];
    assert_levels(&flags, 0, &["ok", "ok", "ok"]);
    let view = format!("/mgmt/v1/pod/{}/mgmt/v1/status", second.admin);
    assert_eq!(http::get(guarded.admin, &view).unwrap().status, 401);
    assert_eq!(http::get(second.probe, &view).unwrap().status, 404);
    guarded.stop();

    on_random_port.freeze();
    assert_levels(&[], 1, &["unknown", "ok"]);
    assert_eq!(
        default_port.accept().unwrap_err().kind(),
        ErrorKind::WouldBlock
    );
}

#[test]
fn only_listed_reads_are_forwarded_and_never_the_token() {
    if !is_in_own_network("pod_overview::only_listed_reads_are_forwarded_and_never_the_token") {
        return;
    }
    let mut pod = Pod::start();
    assert_ne!(pod.token(), Pod::start().token());
    let seen = Arc::new(Mutex::new(Vec::new()));
    let credentials = Arc::clone(&seen);
    let neighbour = Server::start(move |request| {
        let found = request.header("authorization").or(request.header("cookie"));
        credentials.lock().push(found.map(str::to_owned));
        (200, MARKUP.to_owned())
    });
    let view = format!("/mgmt/v1/pod/{}", neighbour.address);
    let status = format!("{view}/mgmt/v1/status");
    assert_eq!(pod.send("GET", &status, &[]).status, 404);
    let _announcement = announce(format!("mock/{}", neighbour.address));

    for path in [
        "/?token=wrong",
        "/mgmt/v1/pod",
        "/mgmt/v1/ui/",
        &status,
        &format!("{view}/metrics"),
    ] {
        assert_eq!(http::get(pod.address, path).unwrap().status, 401, "{path}");
    }
    for header in [("Host", "site.example"), ("Origin", "http://site.example")] {
        assert_eq!(pod.send("GET", &status, &[header]).status, 403);
    }
    assert_eq!(pod.send("POST", &status, &[]).status, 405);
    for path in [
        "state/snapshot",
        "status/../state/snapshot",
        "status%2f..%2fstate",
        "pod",
        "ui/other.js",
    ] {
        assert_eq!(
            pod.send("GET", &format!("{view}/mgmt/v1/{path}"), &[])
                .status,
            404,
            "{path}"
        );
    }
    assert_eq!(
        pod.send("GET", &format!("{view}/mgmt/v1/ui/main.js"), &[])
            .status,
        200
    );

    let response = pod.send("GET", &status, &[("Cookie", "login=code")]);
    assert_eq!(response.text(), MARKUP);
    assert_eq!(response.header("content-type"), Some("application/json"));
    assert_eq!(*seen.lock(), [None]);

    pod.child.signal(Signal::SIGTERM);
    assert_eq!(pod.child.end().code(), Some(0));
}

#[test]
fn false_announcements_are_ignored_or_unknown() {
    if !is_in_own_network("pod_overview::false_announcements_are_ignored_or_unknown") {
        return;
    }
    let _malformed = [
        &b"\xff/127.0.0.1:1"[..],
        b"<b>/127.0.0.1:1",
        b"mock/localhost:1",
        b"mock",
    ]
    .map(announce);
    assert_levels(&[], 1, &[]);

    let healthy = json!({"service": {"level": "ok"}}).to_string();
    let too_long = healthy.clone() + &" ".repeat(2 << 20);
    for body in ["{}".to_owned(), healthy.replace("ok", "fine"), too_long] {
        let server = Server::start(move |_| (200, body.clone()));
        let _announcement = announce(format!("mock/{}", server.address));
        assert_levels(&[], 1, &["unknown"]);
    }

    // This is not a loopback address, although a connection to it would reach the server.
    let server = Server::start(move |_| (200, healthy.clone()));
    let _announcement = announce(format!("mock/0.0.0.0:{}", server.address.port()));
    assert_levels(&[], 1, &["unknown"]);
    assert_eq!(server.requests(), 0);
}

#[test]
fn a_browser_gets_from_the_link_to_each_neighbour() {
    if !is_in_own_network("pod_overview::a_browser_gets_from_the_link_to_each_neighbour") {
        return;
    }
    let dir = tempdir().unwrap();
    let mut healthy = Wrapped::ready(dir.path(), &["--grace=1h", "--", "sleep", "600"]);
    let _broken = broken(dir.path());
    let pod = Pod::start();
    let Some(mut browser) = Browser::open(&pod.link) else {
        return;
    };

    open_broken_neighbour(&mut browser);
    for (section, text) in [
        ("config", "admin-addr"),
        ("network", "listener"),
        ("locks", "lifecycle"),
        ("threads", "management"),
    ] {
        browser.click(&format!("document.querySelector('#{section} summary')"));
        until_text(&mut browser, section, text);
    }
    browser.click("document.getElementById('pod')");
    until_text(&mut browser, "processes", "Remedy");
    browser.assert_fits_phones_and_themes();

    browser.command(
        "Page.navigate",
        json!({"url": format!("http://{}/", healthy.admin)}),
    );
    until_text(&mut browser, "state", "Running");
    browser.click("document.getElementById('pod')");
    open_broken_neighbour(&mut browser);
    assert_eq!(browser.errors(), [""; 0]);
    // The browser still follows the neighbour's log through this process.
    assert_eq!(healthy.stop(), Some(143));
}

fn open_broken_neighbour(browser: &mut Browser) {
    until_text(browser, "state", "1 of 2 processes needs attention");
    until_text(browser, "processes", MARKUP);
    assert_eq!(browser.run("location.search"), "");

    browser.click("document.querySelector('[data-level=trouble] a')");
    until_text(browser, "state", "Running, but not ready");
    until_text(browser, "log", "the management interface is listening");
    until_text(browser, "charts", "MiB");
    assert_eq!(
        browser.run("document.getElementById('pause').checkVisibility()"),
        false
    );
}

#[track_caller]
fn until_text(browser: &mut Browser, id: &str, text: &str) {
    browser.until(&format!(
        "document.getElementById('{id}')?.innerText.includes({})",
        json!(text)
    ));
}

#[test]
fn the_pod_remembers_processes_that_have_failed() {
    if !is_in_own_network("pod_overview::the_pod_remembers_processes_that_have_failed") {
        return;
    }
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let start = || {
        Wrapped::ready(
            dir,
            &[
                "--",
                "sh",
                "-c",
                "for i in $(seq 600); do [ -e crash ] && exit 3; sleep 0.1; done",
            ],
        )
    };
    let _idle = Child::start(child::command(BINARY, &["--idle"]));
    wait::until("the pod listens", || {
        fs::read_to_string("/proc/net/unix")
            .unwrap()
            .contains("/memory/")
    });

    start().stop();
    assert_levels(&[], 1, &[]);
    child::command(BINARY, &["--", "/no/such/program"])
        .output()
        .unwrap();
    assert_levels(&[], 1, &["trouble"]);
    child::command(BINARY, &["--grace=soon", "--", "true"])
        .output()
        .unwrap();
    assert!(ctl_pod(&[]).1.contains("its configuration is invalid"));

    let _crashing = start();
    assert_levels(&[], 0, &["ok"]);
    fs::write(dir.join("crash"), "").unwrap();
    wait::until("the crash shows", || {
        ctl_pod(&[]).1.contains("has not returned")
    });
    fs::remove_file(dir.join("crash")).unwrap();

    let returned = start();
    assert!(ctl_pod(&[]).1.starts_with("1 process is ok\n"));
    assert_levels(&["--expect=container-init"], 0, &["ok"]);
    assert_levels(
        &["--expect=container-init,container-init", "--allow-warnings"],
        1,
        &["trouble", "ok"],
    );
    let _starting = Child::start(child::command(
        BINARY,
        &["--startup=file:/nowhere", "--", "sleep", "600"],
    ));
    wait::until("the warning shows", || {
        ctl_pod(&[]).1.contains("--startup has not succeeded")
    });
    assert_levels(&["--allow-warnings"], 0, &["warning", "ok"]);

    returned.child.signal(Signal::SIGKILL);
    wait::until("the kill shows", || {
        ctl_pod(&[]).1.contains("has not returned")
    });
}
