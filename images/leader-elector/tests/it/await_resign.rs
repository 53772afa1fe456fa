//! A sidecar that stops alone keeps the leases on which its application relies.

use std::time::{Duration, Instant};

use raft_leases::Boottime;
use serde_json::json;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, http};

use crate::support::{BINARY, Connection, Group};

const KEEPS: &str = "keeping the lease until the application resigns or the lease expires";
const RELEASED: &str = "the lease was released; another candidate can lead";

fn start_sidecar(flags: &[&str]) -> Child {
    let mut command = child::command(BINARY, flags);
    command
        .args(["--backend=single"])
        .args(["--http=127.0.0.1:0", "--log-format=json"])
        .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]);
    Child::start(command)
}

#[test]
fn the_lease_stays_until_the_application_resigns() {
    let mut sidecar = start_sidecar(&["--ttl=1h"]);
    let address = sidecar.address("http");
    let post = |path, body: &str| http::post(address, path, body).unwrap();
    let lease = post("/becomeLeader", "").json();

    sidecar.signal(Signal::SIGTERM);
    sidecar.logged(KEEPS);
    assert_eq!(post("/renewLeadership", "").json()["error"], "lost");
    let check = format!(r#"{{"token":{}}}"#, lease["token"]);
    assert_eq!(post("/v1/elections/default/check", &check).status, 200);

    assert_eq!(post("/resign", "").status, 200);
    sidecar.logged(RELEASED);
    assert!(sidecar.end().success());
}

/// The application sends nothing after its first request, so it relies on `valid_for_ms`.
#[test]
fn no_other_application_leads_before_the_lease_of_a_silent_one_expires() {
    let cases: [(&str, &[&str]); 4] = [
        ("pause", &[]),
        ("drain", &[]),
        ("shutdown", &[]),
        ("shutdown", &["--grace=1s"]),
    ];
    std::thread::scope(|scope| {
        for (interruption, flags) in cases {
            scope.spawn(move || check_silent_application(interruption, flags));
        }
    });
}

fn check_silent_application(interruption: &str, flags: &[&str]) {
    let group = Group::start(3, flags);
    let lease = group.member(0).acquire("");
    assert_eq!(lease["ttl_ms"], 15_000);
    let valid_for = Duration::from_millis(lease["valid_for_ms"].as_u64().unwrap());
    let promised_until = Instant::now() + valid_for;

    let path = format!("/mgmt/v1/lifecycle/{interruption}");
    let response = http::post(group.member(0).admin, &path, "").unwrap();
    assert_eq!(response.status, 202, "{interruption}");

    until("the second application leads", || {
        group
            .member(1)
            .post("/becomeLeader", r#"{"wait_ms":1000}"#)
            .0
            == 200
    });
    assert!(Instant::now() >= promised_until, "{interruption} {flags:?}");
}

#[tokio::test]
async fn the_leases_of_auto_mode_and_of_event_streams_are_released_at_once() {
    let mut sidecar = start_sidecar(&["--mode=auto", "--ttl=1h", "--grace=1h"]);
    sidecar.logged("the application became the leader");
    let mut stream = Connection::open(sidecar.address("http")).await;
    let accept = [("Accept", "text/event-stream")];
    stream
        .events("POST", "/v1/elections/jobs/acquire", &accept, "")
        .await;
    assert_eq!(stream.event().await.unwrap().name, "elected");

    sidecar.signal(Signal::SIGTERM);
    assert!(sidecar.end().success());
}

#[tokio::test]
async fn an_event_stream_reports_the_loss_and_its_lease_stays_until_the_application_resigns() {
    let mut sidecar = start_sidecar(&["--await-resign", "--ttl=1h"]);
    let address = sidecar.address("http");
    let post = |path, body: &str| http::post(address, path, body).unwrap();
    let mut stream = Connection::open(address).await;
    let accept = [("Accept", "text/event-stream")];
    stream
        .events("POST", "/v1/elections/jobs/acquire", &accept, "")
        .await;
    let lease = stream.event().await.unwrap().json();

    sidecar.signal(Signal::SIGTERM);
    assert_eq!(stream.event().await.unwrap().name, "lost");
    assert_eq!(stream.event().await, None);
    drop(stream);
    sidecar.logged(KEEPS);
    let check = json!({"token": lease["token"]}).to_string();
    assert_eq!(post("/v1/elections/jobs/check", &check).status, 200);

    let claim = json!({"session": lease["session"], "token": lease["token"]}).to_string();
    assert_eq!(post("/v1/elections/jobs/resign", &claim).status, 200);
    sidecar.logged(RELEASED);
    assert!(sidecar.end().success());
}

#[test]
fn a_request_can_opt_out() {
    let sidecar = start_sidecar(&["--ttl=1h"]);
    let body = r#"{"await_resign":false}"#;
    http::post(sidecar.address("http"), "/becomeLeader", body).unwrap();
    sidecar.signal(Signal::SIGTERM);
    sidecar.logged(RELEASED);
}

#[test]
fn in_auto_mode_the_lease_stays_until_the_reported_deadline() {
    let mut sidecar = start_sidecar(&["--await-resign", "--mode=auto", "--ttl=2s"]);
    let deadline = until_some("the application leads", || {
        let response = http::get(sidecar.address("http"), "/v1/elections/default/is-leader");
        response.ok()?.json()["deadline_boottime_ns"].as_u64()
    });
    sidecar.signal(Signal::SIGTERM);
    assert!(sidecar.end().success());
    assert!(Boottime::now().as_nanos() >= deadline);
}

#[test]
fn an_unhealthy_application_is_not_awaited() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let check = format!("--app-health-file={}", file.path().display());
    let flags = ["--await-resign", "--mode=auto", "--ttl=1h"];
    let sidecar = start_sidecar(&[&flags[..], &["--app-health-failures=1", &check]].concat());
    sidecar.logged("the application became the leader");
    drop(file);
    sidecar.logged(RELEASED);
}
