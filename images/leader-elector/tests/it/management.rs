//! Tests of the management interface, including those that all images must pass.

use std::io::Write;
use std::path::Path;

use testing::conformance::{CANARY, Port, Setup, Subject};
use testing::{Child, Signal, child, free_address, http, wait};

use crate::support::Group;

testing::conformance!(Subject {
    program: env!("CARGO_BIN_EXE_leader-elector").into(),
    setup,
    resting: &[],
    misnamed: &[],
});

fn setup(directory: &Path, _: &str) -> Setup {
    let [api, peers] = std::array::from_fn(|_| free_address());
    let secret = directory.join("secret");
    let directory = directory.display();
    std::fs::write(&secret, CANARY).unwrap();
    let request = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let response = "HTTP/1.1 200";
    Setup {
        args: format!(
            "--id a --peers a={peers} --peer-listen {peers} --http {api} --data-dir {directory}/state \
             --peer-secret-file {directory}/secret --http-token-file {directory}/secret"
        ),
        ports: vec![
            Port {
                name: "api",
                at: api,
                request,
                response,
                closes: false,
            },
            Port {
                name: "peers",
                at: peers,
                request: "",
                response: "",
                closes: false,
            },
        ],
        ..Setup::default()
    }
}

#[test]
fn leads_again_after_a_drain_that_was_undone_at_once() {
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args = format!(
        "--backend single --id a --http {api} --probe-addr {probe} --admin-addr {admin} \
         --grace 1h --pre-drain 30m"
    );
    let args: Vec<&str> = args.split_whitespace().collect();
    let _child = Child::start(child::command(env!("CARGO_BIN_EXE_leader-elector"), &args));
    let lead = || http::post(api, "/becomeLeader", "").is_ok_and(|response| response.status == 200);
    let change = |path| {
        http::post(admin, path, "")
            .expect("the admin port responds")
            .status
    };
    wait::until("it leads", lead);
    assert_eq!(change("/mgmt/v1/lifecycle/drain"), 202);
    wait::until("the sidecar has stopped leading", || !lead());
    assert_eq!(change("/mgmt/v1/lifecycle/undrain"), 202);
    wait::until("it leads again", lead);
}

#[test]
fn the_token_of_the_api_follows_its_file() {
    const TOKENS: [&str; 2] = ["the-old-token-of-the-api", "the-new-token-of-the-api"];
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, TOKENS[0]).unwrap();
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args = format!(
        "--backend single --id a --http {api} --probe-addr {probe} --admin-addr {admin} --http-token-file {}",
        file.display()
    );
    let args: Vec<&str> = args.split_whitespace().collect();
    let _child = Child::start(child::command(env!("CARGO_BIN_EXE_leader-elector"), &args));
    let is_accepted = |token: &str| {
        let bearer = format!("Bearer {token}");
        let headers = [("Authorization", &*bearer)];
        let response = http::call(api, "GET", "/v1/elections/default", &headers, "");
        response.is_ok_and(|response| response.status != 401)
    };
    wait::until("the old token is accepted", || is_accepted(TOKENS[0]));

    std::fs::write(&file, TOKENS[1]).unwrap();
    assert_eq!(TOKENS.map(is_accepted), [false, true]);
}

#[test]
fn ends_although_a_client_waits_for_the_next_leader() {
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args = format!(
        "--backend single --id a --http {api} --probe-addr {probe} --admin-addr {admin} --grace 1h"
    );
    let args: Vec<&str> = args.split_whitespace().collect();
    let mut child = Child::start(child::command(env!("CARGO_BIN_EXE_leader-elector"), &args));
    wait::until("it is ready", || {
        http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
    });

    let path = "/v1/elections/default/watch?since=0&wait_ms=300000";
    let mut client = http::connect(api, wait::LONGEST).unwrap();
    client
        .write_all(&http::request("GET", path, &[], ""))
        .unwrap();
    wait::until("the long poll has come", || {
        let metrics = http::get(probe, "/metrics").unwrap().text();
        metrics
            .lines()
            .any(|line| line == "leader_elector_api_watchers 1")
    });

    // The grace and the long poll both last longer than the test waits.
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
}

#[test]
fn each_chart_names_a_metric_that_exists() {
    let group = Group::start(2, &[]);
    let member = group.member(0);
    let metrics = http::get(member.probe, "/metrics").unwrap().text();
    let (_, response) = member.get(member.admin, "/mgmt/v1/charts");

    let charts = response["charts"].as_array().unwrap();
    assert_eq!(charts[0]["metric"], "leader_elector_leases_held");
    for chart in charts {
        let name = chart["metric"].as_str().unwrap();
        assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
    }
}

#[test]
fn the_state_endpoint_explains_why_there_is_no_state() {
    let group = Group::start(2, &[]);
    let response = http::get(group.member(0).admin, "/mgmt/v1/state").unwrap();
    assert_eq!(response.status, 501);
    assert!(response.text().contains("reuse fencing tokens"));
}

#[test]
fn new_clients_are_refused_while_the_last_requests_are_served() {
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args =
        format!("--backend single --id a --http {api} --probe-addr {probe} --admin-addr {admin}");
    let args: Vec<&str> = args.split_whitespace().collect();
    let mut child = Child::start(child::command(env!("CARGO_BIN_EXE_leader-elector"), &args));
    wait::until("it is ready", || {
        http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
    });

    let request = http::request(
        "POST",
        "/v1/elections/default/check",
        &[],
        r#"{"token": 1}"#,
    );
    let (beginning, last_byte) = request.split_at(request.len() - 1);
    let mut client = http::connect(api, wait::LONGEST).unwrap();
    client.write_all(beginning).unwrap();
    child.signal(Signal::SIGTERM);
    wait::until("the port is closed", || {
        http::connect(api, wait::LONGEST).is_err()
    });

    client.write_all(last_byte).unwrap();
    let response = std::io::read_to_string(client).unwrap();
    assert!(response.starts_with("HTTP/1.1 409"), "{response}");
    assert_eq!(child.end().code(), Some(0));
}
