//! Queues whose items are on a Redis server, so that several processes can serve them.

mod cluster;
mod failures;
mod losses;
mod moving;
mod processes;
mod servers;
mod settings;
mod strain;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Output};

use serde_json::json;
use testing::http::{self, Response};
use testing::{Child, Signal, free_address};

use crate::harness::{Served, program, summary};

/// Copies each file, and takes a moment for it.
const COPY: &str = "stages: {copy: {run: [sh, -c, 'sleep 0.1; cat \"$0\" > \"$1\"', '{in}', '{out}'], lease: 2s, \
                    retry: {crashes: 20, base: 10ms}, publish: results}}";
/// A key in the slot of the queue.
const QUEUE_KEY: &str = "{workqueue}:meta";

const SERVES: &str = "this process serves the queue";

/// Starts a process at an address of its own. Later commands of `served` go there.
fn add_process(
    served: &mut Served,
    role: &str,
    state: &str,
    flags: &[&str],
) -> (Child, SocketAddr) {
    served.at = free_address();
    (served.start(role, state, flags), served.at)
}

fn stop(mut process: Child) {
    process.signal(Signal::SIGTERM);
    assert!(process.end().success());
}

fn metrics(process: &Child) -> String {
    http::get(process.address("probe"), "/metrics")
        .unwrap()
        .text()
}

/// The status of `/readyz`, and its text with the reasons of all checks that fail.
fn readiness(process: &Child) -> (u16, String) {
    let response = http::get(process.address("admin"), "/readyz").unwrap();
    (response.status, response.text())
}

/// Writes files to submit, and returns their directory.
fn write_files(served: &Served, count: u32) -> String {
    for number in 0..count {
        let text = format!("content {number}");
        served.dir.write(&format!("files/{number}.txt"), &text);
    }
    served.dir.path("files").to_str().unwrap().to_owned()
}

fn expected_results(count: u32) -> BTreeMap<String, String> {
    (0..count)
        .map(|number| (format!("{number}.txt"), format!("content {number}")))
        .collect()
}

/// Submits an item whose result is `ID.txt` with the content `content ID`.
fn submit(queue: SocketAddr, id: u32) -> Response {
    let file = json!({"name": format!("{id}.txt"), "text": format!("content {id}")});
    let body = json!({"items": [{"id": id.to_string(), "files": [file]}]});
    http::post(queue, "/v1/items", &body.to_string()).unwrap()
}

/// Number of items in a state. `None` while the queue does not respond.
fn count(queue: SocketAddr, state: &str) -> Option<u64> {
    let response = http::get(queue, "/v1/status").ok()?;
    response.json()["stages"][0]["items"][state].as_u64()
}

/// Checks that the queue has this number of items, and no damage.
fn assert_whole(served: &Served, items: u32) {
    let expected = format!("fsck: items={items} problems=0");
    let output = served.ask(&["fsck"]);
    assert_eq!(summary(&output), (expected, Some(0)), "{output:?}");
}

/// The command line of a queue at an address of its own.
fn serve_command(served: &Served, state: &str, flags: &[&str]) -> Command {
    let [config, state] = ["pipeline.yaml", state].map(|name| served.dir.path(name));
    let [config, state] = [&config, &state].map(|path| path.to_str().unwrap());
    let listen = free_address().to_string();
    let arguments = [
        "serve", "--config", config, "--state", state, "--listen", &listen,
    ];
    program(&[&arguments, flags].concat())
}

/// Starts a queue that is expected to end at once.
fn try_to_serve(served: &Served, store: &[&str]) -> Output {
    serve_command(served, "state", store).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
