//! Workers and queues whose state directory is a tmpfs that fills up.

use std::fs;
use std::path::PathBuf;

use serde_json::json;
use testing::{Child, child, http, needs, wait};

use crate::harness::{Served, assert_says, program};

/// Starts a process with a disk of this size. Returns the path of a file on that disk.
fn start_small(queue: &Served, size: &str, args: &[&str]) -> (Child, PathBuf) {
    needs::namespaces(&["-rm"]);
    needs::program("mount");
    let state = queue.dir.path("small").display().to_string();
    fs::create_dir(&state).unwrap();
    let mut inner = program(&[args, &["--state", &state]].concat());
    inner.env("PATH", "/usr/bin:/bin");
    let script = &format!(r#"mount -t tmpfs -o size={size} none "$0" && exec "$@""#);
    let process = Child::start(child::through(
        &["unshare", "-rm", "sh", "-c", script, &state],
        &inner,
    ));
    wait::until("the process is ready", || {
        http::get(process.address("probe"), "/readyz").is_ok_and(|it| it.status == 200)
    });
    let ballast = format!("/proc/{}/root{state}/ballast", process.pid());
    (process, ballast.into())
}

fn until_finding(process: &Child, text: &str) {
    wait::until(text, || {
        let status = http::get(process.address("admin"), "/mgmt/v1/status")
            .unwrap()
            .json();
        status["service"]["findings"].to_string().contains(text)
    });
}

#[test]
fn an_oversized_input_is_named_and_waits_for_a_worker_with_room() {
    let queue = Served::new("stages: {size: {run: [wc, '{in}'], retry: {max: 1}}}");
    let server = queue.start("serve", "state", &[]);
    queue.dir.write("in/a-scan", &"x".repeat(5 << 20));
    queue.dir.write("in/b", "x");
    queue.submit("in", &[]);
    let _small = start_small(&queue, "4m", &["work", "--jobs=1", "--url", &queue.url()]);
    queue.until_count("done", 1);
    for command in ["logs", "status"] {
        wait::until(command, || {
            String::from_utf8_lossy(&queue.ask(&[command]).stderr).contains("no room for a-scan")
        });
    }
    until_finding(&server, "no room for a-scan");

    let _large = queue.start("work", "large", &[]);
    queue.until_count("done", 2);
}

#[test]
fn a_full_worker_pauses_until_it_has_room_and_a_command_that_fills_it_is_dead_lettered() {
    let queue = Served::new(
        "stages: {fill: {run: [head, -c, '{name}', /dev/zero], stdout: out, retry: {max: 1}}}",
    );
    let server = queue.start("serve", "state", &[]);
    let (worker, ballast) = start_small(
        &queue,
        "4m",
        &["work", "--jobs=1", "--stage=fill", "--url", &queue.url()],
    );
    fs::write(&ballast, vec![0; 4_100_000]).unwrap();
    queue.dir.write("in/1000000", "x");
    queue.submit("in", &[]);
    until_finding(&worker, "is full");
    until_finding(&server, "an attempt failed");
    let listed = wait::until_some("the worker is listed as paused", || {
        Some(queue.get("workers")["workers"][0].clone()).filter(|it| it["paused"] == true)
    });
    assert_eq!(listed["stages"], json!(["fill"]));
    assert_eq!(
        listed["host"],
        fs::read_to_string("/proc/sys/kernel/hostname")
            .unwrap()
            .trim()
    );

    fs::remove_file(ballast).unwrap();
    queue.until_count("done", 1);
    queue.dir.write("in/9000000", "x");
    let output = queue.submit("in", &["--wait"]);
    assert_eq!(output.status.code(), Some(1));
    assert_says(&output, "the worker's disk was full");
}

#[test]
fn a_queue_says_that_its_disk_is_full() {
    let queue = Served::new("stages: {copy: {run: [cat]}}");
    let config = queue.dir.path("pipeline.yaml").display().to_string();
    let (server, ballast) = start_small(
        &queue,
        "64m",
        &[
            "serve",
            "--config",
            &config,
            "--listen",
            &queue.at.to_string(),
        ],
    );
    fs::write(ballast, vec![0; 64 << 20]).unwrap_err();
    until_finding(&server, "small is full");
}

/// A queue whose finished items expire at once, on a disk of 64 MiB.
fn start_small_queue() -> (Served, Child, PathBuf) {
    let queue = Served::new("{retention: {done: 1ms}, stages: {check: {run: ['true']}}}");
    let config = queue.dir.path("pipeline.yaml").display().to_string();
    let listen = queue.at.to_string();
    let (server, ballast) = start_small(
        &queue,
        "64m",
        &["serve", "--config", &config, "--listen", &listen],
    );
    (queue, server, ballast)
}

/// Submits 25 texts of 28 kB.
fn submit_texts(queue: &Served, name: &str) -> http::Response {
    let files = json!([{"name": "order", "text": "x".repeat(28_000)}]);
    let items =
        Vec::from_iter((0..25).map(|at| json!({"id": format!("{name}-{at}"), "files": files})));
    http::post(
        queue.at,
        "/v1/items",
        &json!({"run": name, "items": items}).to_string(),
    )
    .unwrap()
}

#[test]
fn a_queue_that_fills_its_disk_refuses_only_submissions_and_recovers_each_time() {
    let (queue, server, _) = start_small_queue();
    let _worker = queue.start("work", "worker", &[]);
    for round in 0..3 {
        let name = |batch: usize| format!("{round}-{batch}");
        wait::until("there is room", || {
            submit_texts(&queue, &name(0)).status == 200
        });
        let accepted = (1..200)
            .take_while(|batch| submit_texts(&queue, &name(*batch)).status == 200)
            .count();
        assert!(
            (10..100).contains(&accepted),
            "{accepted} batches in round {round}"
        );
        until_finding(&server, "refused, because");

        for batch in 0..=accepted {
            assert!(queue.ask(&["wait", &name(batch)]).status.success());
        }
        wait::until("all items have expired", || {
            assert!(queue.ask(&["gc"]).status.success());
            queue.get("items?limit=1")["items"] == json!([])
        });
    }
    assert!(!server.log().concat().contains("cannot write"));
}

#[test]
fn a_queue_recovers_after_another_program_has_filled_its_disk() {
    let (queue, _server, ballast) = start_small_queue();
    assert_eq!(submit_texts(&queue, "first").status, 200);
    fs::write(&ballast, vec![0; 64 << 20]).unwrap_err();
    assert_eq!(submit_texts(&queue, "second").status, 503);
    // Each lease writes its item again, so the log must grow.
    http::post(queue.at, "/v1/claim", r#"{"worker": "w", "max": 25}"#).unwrap();

    fs::remove_file(ballast).unwrap();
    wait::until("there is room", || {
        submit_texts(&queue, "second").status == 200
    });
    assert_eq!(queue.items().len(), 50);
}
