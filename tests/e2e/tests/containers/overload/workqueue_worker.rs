//! workqueue-worker with a long queue, many jobs, large requests and small disks.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use e2e::wait;
use serde_json::{Value, json};
use testing::http;

use super::DONE_WITHIN;
use super::project::Project;

const ITEMS: usize = 20_000;
const ITEMS_PER_REQUEST: usize = 1_000;

/// The worker has the memory limit of the workers in `compose/workqueue.yml`.
const COMPOSE: &str = r#"
services:
  pod:
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::8650"]
  workqueue-worker:
    extends: {file: recipes/sidecars/workqueue-worker.yml, service: workqueue-worker}
    command: [serve, --listen, "0.0.0.0:8650", --token-file, /etc/workqueue-worker/tokens]
    volumes: [".:/etc/workqueue-worker:ro", /workqueue]
  install:
    extends: {file: recipes/sidecars/workqueue-install.yml, service: workqueue-install}
    volumes: ["tools:/tools"]
  worker:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [/tools/workqueue-worker, work, --url, "http://pod:8650", --token-file, /test/tokens, --jobs, "20"]
    volumes: ["tools:/tools:ro", ".:/test:ro"]
    tmpfs: [/workqueue]
    mem_limit: 128m
    depends_on: {install: {condition: service_completed_successfully}}
volumes: {tools: {}}
"#;
const PIPELINE: &str = "stages: {copy: {mode: persistent, stdin: in, stdout: out, run: [cat]}}";
const TOKEN: &str = "a-token-that-only-this-test-uses";

/// The usual input is 2,000 small items and two jobs. Here 20,000 items are queued before 20 jobs begin.
#[test]
fn finishes_ten_times_the_items() -> Result<()> {
    let tokens = format!("admin {TOKEN}\n");
    let project = Project::new(COMPOSE, &[("pipeline.yml", PIPELINE), ("tokens", &tokens)])?;
    project.run(&["workqueue-worker", "worker"], || {
        let queue = project.compose.address("pod", 8650)?;
        project.compose.control("stop", "worker")?;

        let item = |id: usize| json!({"id": id.to_string(), "files": [{"name": "a.txt", "text": "some payload"}]});
        let items: Vec<Value> = (0..ITEMS).map(item).collect();
        for batch in items.chunks(ITEMS_PER_REQUEST) {
            call(queue, "POST", "/v1/items", &json!({"items": batch}).to_string())?;
        }
        ensure!(item_counts(queue)?["ready"] == ITEMS);

        project.compose.control("start", "worker")?;
        wait::until("all items to be done", DONE_WITHIN, || {
            let counts = item_counts(queue)?;
            ensure!(counts["dead"] == 0, "items have failed: {counts}");
            Ok((counts["done"] == ITEMS).then_some(()))
        })
    })
}

#[test]
fn a_backlog_finishes_beside_an_oversized_file_and_a_full_worker() -> Result<()> {
    let compose = COMPOSE
        .replace("  worker:", "  worker: &worker")
        .replace(r#""20""#, r#""2", --state, /workqueue"#)
        .replace("[/workqueue]", "['/workqueue:size=96m']")
        .replace(
            "volumes: {tools",
            "  full: {<<: *worker, tmpfs: ['/workqueue:size=1m']}\nvolumes: {tools",
        );
    let pipeline = "stages: {render: {run: [sh, -c, 'head -c 2000000 /dev/zero > $TMPDIR/a && sleep 0.2'], retry: {max: 1}}}";
    let project = Project::new(&compose, &[("pipeline.yml", pipeline), ("tokens", TOKEN)])?;
    std::fs::create_dir(project.path("in"))?;
    std::fs::File::create(project.path("in/0-scan"))?.set_len(150 << 20)?;
    for number in 1..=60 {
        std::fs::write(project.path(format!("in/{number}")), "x")?;
    }
    project.run(&["workqueue-worker", "worker", "full"], || {
        let queue = project.compose.address("pod", 8650)?;
        wait::until("both workers", DONE_WITHIN, || Ok(call(queue, "GET", "/v1/workers", "")?["workers"].get(1).map(drop)))?;
        let submit = "exec -T worker /tools/workqueue-worker submit --url=http://pod:8650 --token-file=/test/tokens /test/in";
        project.compose.run(&Vec::from_iter(submit.split(' ')))?;
        wait::until("the backlog to be done", DONE_WITHIN, || {
            let stage = call(queue, "GET", "/v1/status", "")?["stages"][0].take();
            ensure!(stage["items"]["dead"] == 0, "items have failed: {stage}");
            let is_named = stage["postponed"].to_string().contains("no room for 0-scan");
            Ok((stage["items"]["done"] == 60 && is_named).then_some(()))
        })?;
        ensure!(call(queue, "GET", "/v1/items", "")?.to_string().contains("disk was full"));
        Ok(())
    })
}

/// The queue has the memory limit of its Kubernetes base.
#[test]
fn large_submissions_wait_or_are_refused() -> Result<()> {
    let compose = COMPOSE.replace(
        "    command: [serve",
        "    mem_limit: 128m\n    command: [serve",
    );
    let project = Project::new(&compose, &[("pipeline.yml", PIPELINE), ("tokens", TOKEN)])?;
    project.run(&["workqueue-worker"], || {
        let queue = project.compose.address("pod", 8650)?;
        project.compose.control("stop", "worker")?;
        let submit = |client: usize, items: usize, text: &str| {
            let item = |id| {
                format!(r#"{{"id":"{client}-{id}","files":[{{"name":"a","text":"{text}"}}]}}"#)
            };
            let items = Vec::from_iter((0..items).map(item)).join(",");
            call(
                queue,
                "POST",
                "/v1/items",
                &format!(r#"{{"items":[{items}]}}"#),
            )
        };
        ensure!(
            submit(0, 240_000, "x")
                .is_err_and(|error| error.to_string().contains("send fewer items"))
        );

        // These requests have the size of the largest ones that `submit` sends.
        std::thread::scope(|scope| {
            for client in 0..16 {
                scope.spawn(move || submit(client, 140, &"x".repeat(30_000)));
            }
        });
        ensure!(item_counts(queue)?["ready"] == 16 * 140);
        Ok(())
    })
}

/// The number of items in each state.
fn item_counts(queue: SocketAddr) -> Result<Value> {
    let mut status = call(queue, "GET", "/v1/status", "")?;
    Ok(status["stages"][0]["items"].take())
}

fn call(queue: SocketAddr, method: &str, path: &str, body: &str) -> Result<Value> {
    let bearer = format!("Bearer {TOKEN}");
    let headers = [
        ("Authorization", bearer.as_str()),
        ("Content-Type", "application/json"),
    ];
    let response = http::call(queue, method, path, &headers, body)?;
    ensure!(
        response.status == 200,
        "{method} {path}: {}",
        response.text()
    );
    Ok(response.json())
}
