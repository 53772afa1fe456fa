//! A sidecar with the settings of the kustomize component, while the API server is slow, down or refuses it.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use testing::wait::until;
use testing::{Child, Signal, child, http};

use crate::support::BINARY;
use crate::support::apiserver::{ApiServer, Faults};

const OUTAGE: Duration = Duration::from_secs(10);

fn start_sidecar(server: &ApiServer, flags: &[&str]) -> Child {
    let mut command = child::command(BINARY, flags);
    command
        .env("POD_NAME", "app-0")
        .args(["--backend=kubernetes"])
        .args(["--election-namespace=ns", "--kubernetes-url", &server.url()])
        .args(["--http=127.0.0.1:0", "--log-format=json"])
        .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]);
    Child::start(command)
}

fn check_command_survives(set_outage: fn(&mut Faults, bool)) {
    let server = ApiServer::start();
    let sidecar = start_sidecar(&server, &[]);
    let http = format!("--http={}", sidecar.address("http"));
    let arguments = ["exec", "--log-format=json", &http, "/bin/sleep", "600"];
    let exec = Child::start(child::command(BINARY, &arguments));
    exec.logged("this instance leads; starting the command");

    server.fault(|faults| set_outage(faults, true));
    let start = Instant::now();
    until("the outage is over", || start.elapsed() >= OUTAGE);
    server.fault(|faults| set_outage(faults, false));
    for _ in 0..2 {
        let previous_lease = server.lease("default");
        until("a renewal", || server.lease("default") != previous_lease);
    }
    assert!(!exec.log().concat().contains("stopping the command"));
}

#[test]
fn a_command_survives_ten_seconds_of_server_errors() {
    check_command_survives(|faults, is_on| faults.errors = if is_on { usize::MAX } else { 0 });
}

#[test]
fn a_command_survives_ten_seconds_of_closed_connections() {
    check_command_survives(|faults, is_on| faults.away = is_on);
}

#[test]
fn a_command_survives_ten_seconds_without_responses() {
    check_command_survives(|faults, is_on| faults.silent = is_on);
}

#[test]
fn a_long_lease_is_granted_by_a_slow_server_whatever_the_default_ttl_is() {
    let server = ApiServer::start();
    server.fault(|faults| faults.delay = Duration::from_millis(3500));
    let sidecar = start_sidecar(&server, &["--ttl=5s"]);
    let response = http::post(
        sidecar.address("http"),
        "/becomeLeader",
        r#"{"ttl_ms": 60000}"#,
    )
    .unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
}

#[test]
fn a_token_that_is_refused_later_leaves_the_pod_ready() {
    let server = ApiServer::start();
    let sidecar = start_sidecar(&server, &[]);
    let probe = |path| http::get(sidecar.address("probe"), path).unwrap();
    let campaign = || http::post(sidecar.address("http"), "/becomeLeader", "").unwrap();
    assert_eq!(campaign().status, 200);
    until("the pod is ready", || probe("/pod-readyz").status == 200);

    server.fault(|faults| faults.token = Some("another".to_owned()));
    until("the refusal is reported", || {
        campaign();
        let is_refusal =
            |line: &String| line.contains("health check fails") && line.contains("status 401");
        sidecar.log().iter().any(is_refusal)
    });
    assert_eq!(probe("/pod-readyz").status, 200);
}

#[test]
fn a_shutdown_finishes_a_release_whose_client_has_disconnected() {
    let server = ApiServer::start();
    let mut sidecar = start_sidecar(&server, &[]);
    let address = sidecar.address("http");
    let response = http::post(address, "/becomeLeader", "").unwrap();
    assert_eq!(response.status, 200);

    server.fault(|faults| faults.delay = Duration::from_secs(1));
    let mut client = TcpStream::connect(address).unwrap();
    client
        .write_all(b"POST /resign HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    until("the release has begun", || {
        http::get(address, "/v1/elections/default/is-leader")
            .unwrap()
            .status
            == 503
    });
    drop(client);
    sidecar.signal(Signal::SIGTERM);

    sidecar.logged("the lease was released; another candidate can lead");
    assert_eq!(
        server.lease("default").unwrap()["spec"]["holderIdentity"],
        ""
    );
    assert!(sidecar.end().success());
}

#[test]
fn a_failed_release_is_not_logged_as_a_release() {
    let server = ApiServer::start();
    let sidecar = start_sidecar(&server, &["--mode=auto"]);
    sidecar.logged("the application became the leader");

    server.fault(|faults| faults.away = true);
    sidecar.signal(Signal::SIGTERM);
    sidecar.logged("releasing the lease failed; the lease will expire");
    assert!(!sidecar.log().concat().contains("was released"));
}

#[test]
fn a_pod_that_is_refused_before_its_first_success_stays_unready() {
    let refusals: [fn(&mut Faults, bool); 2] = [
        |faults, is_on| faults.forbidden = is_on,
        |faults, is_on| faults.no_create = is_on,
    ];
    for set_refusal in refusals {
        let server = ApiServer::start();
        server.fault(|faults| set_refusal(faults, true));
        let sidecar = start_sidecar(&server, &["--mode=auto"]);
        let probe = || http::get(sidecar.address("probe"), "/pod-readyz").unwrap();
        until("the probe names the refusal", || {
            let response = probe();
            response.status == 503 && response.text().contains("status 403")
        });
        until("the log names it", || {
            sidecar.log().concat().contains("status 403")
        });

        server.fault(|faults| set_refusal(faults, false));
        sidecar.logged("the application became the leader");
        assert_eq!(probe().status, 200);

        server.fault(|faults| faults.forbidden = true);
        sidecar.logged(
            "renewing the application's lease failed; trying again until the lease expires",
        );
        assert_eq!(probe().status, 200);
    }
}
