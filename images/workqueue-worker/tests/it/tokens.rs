//! Tokens that are replaced while the queue and its workers run.

use std::io::Write;
use std::net::SocketAddr;

use serde_json::json;
use testing::{http, wait};

use crate::harness::Served;

fn ask(queue: &Served, token: &str, method: &str, path: &str, body: &str) -> http::Response {
    let bearer = format!("Bearer {token}");
    let headers = [
        ("Authorization", &*bearer),
        ("Content-Type", "application/json"),
    ];
    http::call(queue.at, method, path, &headers, body).unwrap()
}

fn wait_for_readyz(probe: SocketAddr, status: u16) {
    wait::until(&format!("/readyz has status {status}"), || {
        http::get(probe, "/readyz").unwrap().status == status
    });
}

#[test]
fn without_tokens_only_the_own_user_and_root_are_served() {
    let queue = Served::new("stages: {copy: {run: [cat]}}");
    let _server = queue.start("serve", "state", &[]);
    for (method, path) in [
        ("GET", "/v1/items"),
        ("POST", "/v1/items"),
        ("GET", "/v1/pipeline"),
        ("GET", "/v1/events"),
        ("GET", "/v1/blobs/any"),
        ("POST", "/v1/claim"),
    ] {
        let url = format!("http://{}{path}", queue.at);
        let (status, body) = testing::users::curl(testing::users::OTHER_USER, method, &url);
        assert_eq!(status, 403, "{method} {path}: {body}");
        assert!(body.contains("--token-file"), "{body}");
    }
    assert_eq!(http::get(queue.at, "/v1/items").unwrap().status, 200);
}

#[test]
fn a_token_that_has_left_the_file_is_refused_at_once() {
    let queue = Served::new("stages: {copy: {run: [cat]}}");
    queue.dir.write("tokens", "admin old\n");
    let file = queue.dir.path("tokens");
    let child = queue.start("serve", "state", &["--token-file", file.to_str().unwrap()]);
    let statuses =
        || ["old", "new"].map(|token| ask(&queue, token, "GET", "/v1/status", "").status);
    assert_eq!(statuses(), [200, 401]);

    queue.dir.write("tokens", "admin new\n");
    assert_eq!(statuses(), [401, 200]);

    // An empty file neither opens the queue to all nor keeps the last token.
    queue.dir.write("tokens", "");
    assert_eq!(statuses(), [401, 401]);
    wait_for_readyz(child.address("probe"), 503);
    let reload = http::post(child.address("admin"), "/mgmt/v1/reload", "").unwrap();
    assert!(reload.text().contains("is empty"), "{}", reload.text());
}

#[test]
fn a_worker_keeps_its_result_until_it_has_the_new_token() {
    let queue = Served::new("");
    let dir = queue.dir.path("");
    let dir = dir.display();
    let script = format!("echo >> {dir}/runs; until test -e {dir}/go; do sleep 0.05; done");
    let pipeline = json!({"stages": {"wait": {"run": ["sh", "-c", script], "lease": "10m"}}});
    queue.dir.write("pipeline.yaml", &pipeline.to_string());
    let [of_queue, of_worker] = ["queue-tokens", "worker-tokens"].map(|name| {
        queue.dir.write(name, "admin old\n");
        queue.dir.path(name).display().to_string()
    });
    let _server = queue.start("serve", "state", &["--token-file", &of_queue]);
    let worker = queue.start("work", "worker", &["--token-file", &of_worker]);
    let items = json!({"items": [{"id": "x", "files": [{"name": "x", "text": "x"}]}]});
    ask(&queue, "old", "POST", "/v1/items", &items.to_string());
    wait::until("the command runs", || queue.dir.path("runs").exists());

    queue.dir.write("queue-tokens", "admin new\n");
    queue.dir.write("go", "");
    worker.logged("the queue does not respond; keeping the result and trying again");
    wait_for_readyz(worker.address("probe"), 503);

    queue.dir.write("worker-tokens", "admin new\n");
    wait::until("the item is done", || {
        ask(&queue, "new", "GET", "/v1/items", "").json()["items"][0]["state"] == "done"
    });
    wait_for_readyz(worker.address("probe"), 200);
    assert_eq!(
        std::fs::read_to_string(queue.dir.path("runs")).unwrap(),
        "\n"
    );
}

#[test]
fn a_claim_whose_token_is_revoked_while_it_waits_gets_no_item() {
    let queue = Served::new("stages: {copy: {run: [cat], lease: 10m}}");
    queue.dir.write("tokens", "work old\nadmin new\n");
    let file = queue.dir.path("tokens");
    let _child = queue.start("serve", "state", &["--token-file", file.to_str().unwrap()]);
    let claim = json!({"worker": "w", "max": 1, "wait_ms": 50_000}).to_string();
    let headers = [
        ("Authorization", "Bearer old"),
        ("Content-Type", "application/json"),
    ];
    let mut waiting = http::connect(queue.at, wait::LONGEST).unwrap();
    let request = http::request("POST", "/v1/claim", &headers, &claim);
    waiting.write_all(&request).unwrap();
    // The queue reads requests in the order of their connections, so the claim waits after this response.
    ask(&queue, "new", "GET", "/v1/status", "");

    queue.dir.write("tokens", "admin new\n");
    let items = json!({"items": [{"id": "x", "files": [{"name": "x", "text": "x"}]}]});
    ask(&queue, "new", "POST", "/v1/items", &items.to_string());
    assert_eq!(http::exchange(waiting, b"").unwrap().status, 401);

    let response = ask(&queue, "new", "POST", "/v1/claim", &claim).json();
    assert_eq!(response["items"][0]["id"], "x");
}
