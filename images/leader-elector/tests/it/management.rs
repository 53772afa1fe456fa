//! Tests of the management interface, including those that all images must pass.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use testing::conformance::{CANARY, Port, Setup, Subject};
use testing::{Child, Signal, child, free_address, http, wait};

use crate::support::Group;

testing::conformance!(Subject {
    program: env!("CARGO_BIN_EXE_leader-elector").into(),
    setup,
    resting: &[],
    misnamed: &[],
});

fn setup(folder: &Path, _: &str) -> Setup {
    let [api, peers] = std::array::from_fn(|_| free_address());
    let secret = folder.join("secret");
    let folder = folder.display();
    std::fs::write(&secret, CANARY).unwrap();
    let ask = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let answer = "HTTP/1.1 200";
    Setup {
        args: format!(
            "--id a --peers a={peers} --peer-listen {peers} --http {api} --data-dir {folder}/state \
             --peer-secret-file {folder}/secret --http-token-file {folder}/secret"
        ),
        ports: vec![
            Port {
                name: "api",
                at: api,
                ask,
                answer,
                closes: false,
            },
            Port {
                name: "peers",
                at: peers,
                ask: "",
                answer: "",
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
    let lead = || http::post(api, "/becomeLeader", "").is_ok_and(|answer| answer.status == 200);
    let change = |path| {
        http::post(admin, path, "")
            .expect("the admin port answers")
            .status
    };
    wait::until("it leads", lead);
    assert_eq!(change("/mgmt/v1/lifecycle/drain"), 202);
    wait::until("the sidecar has stopped leading", || !lead());
    assert_eq!(change("/mgmt/v1/lifecycle/undrain"), 202);
    wait::until("it leads again", lead);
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
        http::get(probe, "/readyz").is_ok_and(|answer| answer.status == 200)
    });

    let path = "/v1/elections/default/watch?since=0&wait_ms=30000";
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

    let start = Instant::now();
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
    let took = start.elapsed();
    assert!(took < Duration::from_secs(20), "it took {took:?}");
}

#[test]
fn each_chart_names_a_metric_that_exists() {
    let group = Group::start(2, &[]);
    let member = group.member(0);
    let metrics = http::get(member.probe, "/metrics").unwrap().text();
    let (_, answer) = member.get(member.admin, "/mgmt/v1/charts");

    let charts = answer["charts"].as_array().unwrap();
    assert_eq!(charts[0]["metric"], "leader_elector_leases_held");
    for chart in charts {
        let name = chart["metric"].as_str().unwrap();
        assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
    }
}

#[test]
fn a_request_for_the_state_is_told_why_there_is_none() {
    let group = Group::start(2, &[]);
    let answer = http::get(group.member(0).admin, "/mgmt/v1/state").unwrap();
    assert_eq!(answer.status, 501);
    assert!(answer.text().contains("fencing tokens twice"));
}
