//! Files that Kubernetes replaces in a running pod, and a stop that leaves little time.

use std::fs;

use serde_json::json;
use testing::config_map::mount;
use testing::server::Server;
use testing::{Child, Signal, http, wait};

use crate::harness::{Served, program};

fn until_readiness(process: &Child, status: u16, text: &str) {
    let probe = process.address("probe");
    wait::until(&format!("/readyz has {status} and {text:?}"), || {
        let response = http::get(probe, "/readyz").unwrap();
        response.status == status && response.text().contains(text)
    });
}

#[test]
fn idle_clients_are_not_ready_between_the_update_of_the_queue_and_their_own() {
    let served = Served::new("");
    let [of_queue, of_clients] = ["", "in"].map(|name| served.dir.path(name));
    let mount_queue = |stage: &str, tokens| {
        let pipeline = format!("stages: {{{stage}: {{run: [cat]}}}}");
        mount(
            &of_queue,
            &[("pipeline.yaml", &pipeline), ("tokens", tokens)],
        );
    };
    mount_queue("first", "admin old");
    mount(&of_clients, &[("tokens", "admin old")]);

    let tokens = format!("--token-file={}/tokens", of_queue.display());
    let queue = served.start("serve", "queue", &[&tokens, "--watch-interval=20ms"]);
    let tokens = format!("--token-file={}/tokens", of_clients.display());
    let worker = served.start("work", "worker", &[&tokens]);
    let kubernetes = Server::start(|_| (200, json!({"spec": {"replicas": 1}}).to_string()));
    let scaler = Child::start(program(&[
        "scale",
        "--deployment=media/worker",
        "--min=1",
        "--max=1",
        "--every=100ms",
        &format!("--url={}", served.url()),
        &format!("--kubernetes-url=http://{}", kubernetes.address),
        &tokens,
    ]));
    let clients = [worker, scaler];
    for client in &clients {
        until_readiness(client, 200, "");
    }

    mount_queue("second", "admin new");
    queue.logged("configuration reloaded");
    for client in &clients {
        until_readiness(client, 503, "unknown token");
    }

    mount(&of_clients, &[("tokens", "admin new")]);
    for client in &clients {
        until_readiness(client, 200, "");
    }
    let status = http::call(
        served.at,
        "GET",
        "/v1/status",
        &[("Authorization", "Bearer new")],
        "",
    );
    assert_eq!(status.unwrap().json()["stages"][0]["name"], "second");
}

#[test]
fn a_queue_saves_before_it_waits_for_its_commands_and_says_so() {
    testing::needs::debug_build();
    let mut served = Served::new("stages: {wait: {run: [sleep, '600']}}");
    served.dir.write("message", "");
    let message = served.dir.path("message");
    served.env = vec![
        ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
        ("TEST_TERMINATION_LOG", message.display().to_string().leak()),
    ];
    let save_dir = format!("--save-dir={}", served.dir.path("saved").display());
    let flags = [&save_dir, "--pre-drain=0s", "--grace=1h"];
    let first = served.start("run", "first", &flags);
    let items = json!({"items": [{"id": "x", "files": [{"name": "x", "text": "x"}]}]});
    http::post(served.at, "/v1/items", &items.to_string()).unwrap();
    wait::until("the item runs", || served.items()["x"]["state"] == "leased");

    first.signal(Signal::SIGTERM);
    wait::until("the message tells of the first save", || {
        let text = fs::read_to_string(&message).unwrap();
        text.contains("saved its state at the start")
    });
    drop(first);

    let _second = served.start("serve", "second", &flags);
    assert!(served.items().contains_key("x"));
}
