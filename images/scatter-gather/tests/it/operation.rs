//! Pauses, charts, network statistics and `check`.

use std::sync::mpsc;

use parking_lot::Mutex;
use testing::server::Server;
use testing::{child, http, wait};

use crate::harness::{PROGRAM, Root, leaf};

fn start(leaf: &Server) -> Root {
    let url = format!("http://{}", leaf.address);
    let route = format!("path: /, timeout: 50s, leaf: {{url: '{url}'}}, merge: raw");
    Root::start(&[&route])
}

fn pause(root: &Root, time: &str) {
    let path = format!("/mgmt/v1/lifecycle/pause?for={time}");
    let response = http::post(root.admin, &path, "{}").unwrap();
    assert!(response.status < 300, "{}", response.text());
}

#[test]
fn a_pause_refuses_new_requests_finishes_the_others_and_ends_by_itself() {
    let (arrived, arrivals) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let leaf = Server::start(move |request| {
        if request.path.contains("slow") {
            arrived.send(()).unwrap();
            released.lock().recv().unwrap();
        }
        (200, "{}".to_owned())
    });
    let root = start(&leaf);
    let at = root.at;
    let under_way = std::thread::spawn(move || http::get(at, "/?slow").unwrap());
    arrivals.recv_timeout(wait::LONGEST).unwrap();

    pause(&root, "10m");
    let refused = wait::until_some("requests are refused", || {
        Some(root.get("/")).filter(|response| response.status == 503)
    });
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(refused.json()["error"], "paused");
    release.send(()).unwrap();
    assert_eq!(under_way.join().unwrap().status, 200);

    pause(&root, "50ms");
    wait::until("the pause ends", || root.get("/").status == 200);
}

#[test]
fn the_listener_is_counted_and_there_is_no_state() {
    let leaf = leaf();
    let root = start(&leaf);
    let response = http::post(root.at, "/", "[1]").unwrap();
    assert_eq!(response.status, 200);

    let network = http::get(root.admin, "/mgmt/v1/network").unwrap().json();
    let listener = &network["traffic"][0];
    assert_eq!(listener["address"], root.at.to_string());
    assert_eq!(listener["messages_in"], 1);
    assert_eq!(listener["bytes_in"], 3);
    assert_eq!(listener["bytes_out"], response.text().len());
    let upstream = &network["traffic"][1];
    let requests = upstream["messages_out"].as_u64().unwrap();
    assert!(requests > 0, "{upstream}");
    assert_eq!(upstream["bytes_out"], 3 * requests);

    let state = http::get(root.admin, "/mgmt/v1/state").unwrap();
    assert_eq!(state.status, 501);
    assert!(state.text().contains("same configuration"));
}

#[test]
fn each_chart_names_a_metric() {
    let leaf = leaf();
    let root = start(&leaf);
    let metrics = http::get(root.probe, "/metrics").unwrap().text();
    let charts = http::get(root.admin, "/mgmt/v1/charts").unwrap().json();
    let charts = charts["charts"].as_array().unwrap();
    assert!(charts.len() > 4);
    for chart in charts {
        let name = chart["metric"].as_str().unwrap();
        assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
    }
}

#[test]
fn check_reports_the_routes_that_it_found() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("routes.yml");
    let routes = "routes:
- {path: /a, shards: 3, merge: raw, leaf: {url: 'http://127.0.0.1:1/{shard}'}}
- {path: /b, shards: 1, merge: raw, leaf: {file: leaves.yml}}
";
    std::fs::write(&config, routes).unwrap();
    let leaves = "0: [http://127.0.0.1:1, http://127.0.0.1:2]\n";
    std::fs::write(dir.path().join("leaves.yml"), leaves).unwrap();

    let args = ["check", "--config", config.to_str().unwrap()];
    let output = child::command(PROGRAM, &args).output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "ok, routes: /a (shards: 3, replicas in all: 3), /b (shards: 1, replicas in all: 2)\n"
    );
}

#[test]
fn shards_and_routes_on_one_server_share_its_traffic_counters() {
    let leaf = leaf();
    let url = format!("http://{}/?part={{shard}}", leaf.address);
    let route = |path| format!("path: {path}, shards: 3, leaf: {{url: '{url}'}}, merge: raw");
    let root = Root::start(&[&route("/a"), &route("/b")]);
    assert_eq!(root.get("/a").status, 200);
    assert_eq!(root.get("/b").status, 200);

    let network = http::get(root.admin, "/mgmt/v1/network").unwrap().json();
    let rows = network["traffic"].as_array().unwrap();
    assert_eq!(rows.len(), 2, "the listener and the server: {rows:?}");
    assert_eq!(rows[1]["messages_out"], 6);
}

#[test]
fn errors_name_the_host_that_has_no_address() {
    // A name with an empty label is invalid, so no name server is queried.
    let unknown = "{url: 'http://no..host:8000/'}";
    let leaf = leaf();
    let known = format!("{{url: 'http://{}/'}}", leaf.address);
    let root = Root::start(&[
        &format!("path: /leaf, leaf: {unknown}, merge: raw"),
        &format!("path: /merge, leaf: {known}, merge: {unknown}"),
    ]);
    for (path, status, error) in [
        ("/leaf", 503, "leaves_unknown"),
        ("/merge", 502, "merge_failed"),
    ] {
        let response = root.get(path);
        assert_eq!(response.status, status);
        assert_eq!(response.json()["error"], error);
        assert!(
            response.text().contains("no..host:8000"),
            "{}",
            response.text()
        );
    }
}
