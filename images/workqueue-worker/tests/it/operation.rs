//! Pauses, saved state, charts and network statistics.

use std::net::SocketAddr;
use std::ops::Range;
use std::process::Output;

use serde_json::{Value, json};
use testing::{Child, Signal, http, wait};

use crate::harness::{Dir, PROGRAM, Served, program, summary};

const COPY: &str = "stages: {copy: {run: [cat, '{in}'], stdout: out}}";

fn admin(process: &Child) -> SocketAddr {
    process.address("admin")
}

fn wait_for_readiness(process: &Child, status: u16) {
    let probe = process.address("probe");
    wait::until("the readiness is as expected", || {
        http::get(probe, "/readyz").is_ok_and(|response| response.status == status)
    });
}

fn pause(process: &Child, time: &str) {
    let path = format!("/mgmt/v1/lifecycle/pause?for={time}");
    wait::until("the pause is accepted", || {
        http::post(admin(process), &path, "{}").unwrap().status < 300
    });
    // The management thread has applied the pause before it serves a further request.
    http::get(admin(process), "/mgmt/v1/lifecycle").unwrap();
}

fn ctl(process: &Child, args: &[&str]) -> Output {
    let url = format!("http://{}", admin(process));
    let args = [&["ctl", "--url", &url], args].concat();
    testing::child::command(PROGRAM, &args).output().unwrap()
}

fn submit(served: &Served, ids: Range<u32>) {
    let item = |id: u32| json!({"id": id.to_string(), "files": [{"name": "a", "text": "a"}]});
    let items: Vec<Value> = ids.map(item).collect();
    let response = http::post(
        served.at,
        "/v1/items",
        &json!({ "items": items }).to_string(),
    );
    assert_eq!(response.unwrap().status, 200);
}

fn count(served: &Served, state: &str) -> u64 {
    let status = served.get("status");
    status["stages"][0]["items"][state].as_u64().unwrap_or(0)
}

fn claim(served: &Served, wait_ms: u64) -> Vec<Value> {
    let claim = json!({"worker": "a", "max": 1, "wait_ms": wait_ms});
    let response = http::post(served.at, "/v1/claim", &claim.to_string()).unwrap();
    response.json()["items"].as_array().unwrap().clone()
}

#[test]
fn a_paused_queue_gives_no_items_and_accepts_everything_else() {
    let served = Served::new(COPY);
    let queue = served.start("serve", "queue", &[]);
    submit(&served, 0..2);
    let item = claim(&served, 0).remove(0);

    pause(&queue, "10m");
    assert!(claim(&served, 20).is_empty());
    submit(&served, 2..3);
    let lease = json!([{"id": item["id"], "epoch": item["epoch"]}]).to_string();
    for path in ["/v1/beat", "/v1/complete"] {
        let response = http::post(served.at, path, &lease).unwrap();
        assert_eq!(response.json()["held"], json!([true]), "{path}");
    }
    assert_eq!(count(&served, "ready"), 2);

    pause(&queue, "200ms");
    assert_eq!(claim(&served, 60_000).len(), 1);
}

#[test]
fn pauses_of_a_worker_and_its_shim_cost_no_attempts() {
    let served = Served::new(COPY);
    let _queue = served.start("serve", "queue", &[]);
    let socket = served.dir.path("shim.sock");
    let socket = socket.to_str().unwrap();
    let mut shim = program(&["shim", socket]);
    shim.env("PATH", "/usr/bin:/bin");
    let shim = Child::start(shim);
    wait_for_readiness(&shim, 200);
    let worker = served.start("work", "worker", &["--shim", socket]);

    submit(&served, 0..40);
    pause(&worker, "10m");
    submit(&served, 40..50);
    wait::until("no item runs", || count(&served, "leased") == 0);
    assert!(count(&served, "done") <= 40);

    pause(&shim, "10m");
    pause(&worker, "50ms");
    worker.logged("this worker cannot run commands; trying again in 5 seconds");
    pause(&shim, "50ms");
    wait::until("all items are done", || count(&served, "done") == 50);
    for item in served.items().values() {
        assert_eq!(item["crashes"].as_u64().unwrap_or(0), 0, "{item}");
        assert_eq!(item["failures"].as_u64().unwrap_or(0), 0, "{item}");
    }
}

#[test]
fn a_run_over_a_directory_continues_after_a_pause() {
    let dir = Dir::new();
    for name in ["a", "b", "c"] {
        dir.write(&format!("in/{name}"), name);
    }
    let gate = dir.path("gate");
    let script = r#"until test -e "$2"; do sleep 0.02; done; cp "$0" "$1""#;
    let command = ["sh", "-c", script, "{in}", "{out}", gate.to_str().unwrap()];
    let mut run = Child::start(dir.each(&["--jobs", "1", "--log", "info"], &command));

    pause(&run, "1s");
    dir.write("gate", "");
    assert_eq!(run.end().code(), Some(0));
    assert_eq!(dir.files("out").len(), 3);
}

#[test]
fn the_saved_state_fills_only_a_new_queue() {
    let served = Served::new(COPY);
    let save_dir = served.dir.path("saved");
    let flags = ["--save-dir", save_dir.to_str().unwrap()];
    let mut first = served.start("serve", "first", &flags);
    submit(&served, 0..900);
    wait_for_readiness(&first, 200);
    first.signal(Signal::SIGTERM);
    assert_eq!(first.end().code(), Some(0));

    let mut second = served.start("serve", "second", &flags);
    assert_eq!(count(&served, "ready"), 900);
    submit(&served, 900..901);
    second.kill();

    let _second = served.start("serve", "second", &flags);
    assert_eq!(count(&served, "ready"), 901);
    assert_eq!(served.ask(&["fsck"]).status.code(), Some(0));
}

#[test]
fn every_item_that_is_confirmed_during_a_stop_is_in_the_saved_state() {
    let served = Served::new(COPY);
    let save_dir = served.dir.path("saved");
    let flags = ["--save-dir", save_dir.to_str().unwrap()];
    let mut first = served.start("serve", "first", &flags);
    wait_for_readiness(&first, 200);

    // An open connection is served even after the port has closed.
    let connect = |_| http::connect(served.at, wait::LONGEST).unwrap();
    let connections: Vec<_> = (0..500).map(connect).collect();
    let mut confirmed = 0_u64;
    for connection in connections {
        let item = json!({"id": confirmed.to_string(), "files": [{"name": "a", "text": "a"}]});
        let body = json!({"items": [item]}).to_string();
        let request = http::request(
            "POST",
            "/v1/items",
            &[("Content-Type", "application/json")],
            &body,
        );
        if !http::exchange(connection, &request).is_ok_and(|response| response.status == 200) {
            break;
        }
        confirmed += 1;
        if confirmed == 1 {
            first.signal(Signal::SIGTERM);
        }
    }
    assert_eq!(first.end().code(), Some(0));

    let _second = served.start("serve", "second", &flags);
    assert!(
        count(&served, "ready") >= confirmed,
        "{confirmed} items were confirmed"
    );
}

#[test]
fn an_item_that_a_preemption_cuts_off_is_saved_as_ready() {
    let served = Served::new("stages: {wait: {run: [sleep, '600']}}");
    let save_dir = served.dir.path("saved");
    let flags = ["--save-dir", save_dir.to_str().unwrap()];
    let mut first = served.start("run", "first", &flags);
    submit(&served, 0..1);
    wait::until("the item runs", || count(&served, "ready") == 0);

    assert!(
        ctl(&first, &["preempt", "--deadline", "10s"])
            .status
            .success()
    );
    assert_eq!(first.end().code(), Some(0));

    let _second = served.start("serve", "second", &flags);
    assert_eq!(count(&served, "ready"), 1);
}

#[test]
fn a_snapshot_is_refused_by_a_running_queue_and_accepted_by_import() {
    let served = Served::new(COPY);
    let queue = served.start("serve", "queue", &[]);
    submit(&served, 0..3);
    let [file, state] = ["snapshot", "other"].map(|name| served.dir.path(name));
    let [file, state] = [&file, &state].map(|path| path.to_str().unwrap());
    let saved = ctl(&queue, &["state", "save", file]);
    assert_eq!(saved.status.code(), Some(0), "{saved:?}");

    pause(&queue, "10m");
    let refused = ctl(&queue, &["state", "restore", file]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("import FILE"));

    let import = || {
        program(&["import", file, "--state", state])
            .output()
            .unwrap()
    };
    let whole = std::fs::read(file).unwrap();
    let mut damaged = whole.clone();
    let in_a_value = whole.windows(4).rposition(|bytes| bytes == b"copy");
    damaged[in_a_value.unwrap()] = b'k';
    std::fs::write(file, damaged).unwrap();
    let message = String::from_utf8(import().stderr).unwrap();
    assert!(message.contains("checksum does not match"), "{message}");

    std::fs::write(file, whole).unwrap();
    assert_eq!(summary(&import()), ("items=3".to_owned(), Some(0)));
}

#[test]
fn queue_and_worker_count_their_traffic_and_chart_metrics_that_exist() {
    let served = Served::new(COPY);
    let queue = served.start("serve", "queue", &[]);
    let worker = served.start("work", "worker", &[]);
    submit(&served, 0..2);
    wait::until("all items are done", || count(&served, "done") == 2);

    for (process, kind) in [(&queue, "listener"), (&worker, "upstream")] {
        let network = http::get(admin(process), "/mgmt/v1/network")
            .unwrap()
            .json();
        let traffic = &network["traffic"][0];
        assert_eq!(traffic["kind"], kind);
        assert_eq!(traffic["address"], served.at.to_string());
        for counter in ["connections", "bytes_in", "bytes_out", "messages_in"] {
            assert!(traffic[counter].as_u64().unwrap() > 0, "{traffic}");
        }

        let metrics = http::get(process.address("probe"), "/metrics")
            .unwrap()
            .text();
        let charts = http::get(admin(process), "/mgmt/v1/charts").unwrap().json();
        let charts = charts["charts"].as_array().unwrap();
        assert!(charts.len() > 4);
        for chart in charts {
            let name = chart["metric"].as_str().unwrap();
            assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
        }
    }
    let state = http::get(admin(&worker), "/mgmt/v1/state").unwrap();
    assert_eq!(state.status, 501);
}
