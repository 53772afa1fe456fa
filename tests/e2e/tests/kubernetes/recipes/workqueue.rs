//! The recipe `kubernetes/workqueue/`.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use super::{edit_config_map, ensure_has, only_pod, replace_secret};

#[test]
fn texts_are_counted_whatever_is_replaced() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/workqueue")?;
        let queue = only_pod(namespace, "workqueue-worker")?;
        let worker = namespace.ready_pods("app=worker", 2)?.remove(0);
        submit(namespace, &worker, "first")?;
        wait_for_total(namespace, "first")?;

        submit(namespace, &worker, "killed")?;
        let worker = namespace.kill(&worker, "workqueue-worker")?;
        wait_for_total(namespace, "killed")?;

        replace_secret(
            namespace,
            "workqueue",
            "tokens",
            "admin another-token-for-trying",
        )?;
        until("the queue to refuse the old token", || {
            let old_token = [("Authorization", "Bearer this-is-for-trying-only")];
            let response = http::call(queue.address(8650)?, "GET", "/scale", &old_token, "")?;
            ensure!(response.status == 401, "the status is {}", response.status);
            Ok(())
        })?;
        until("the worker to send the new token", || {
            command(namespace, &worker, &["status"])
        })?;

        let added_stage = "stages:\n  size: {run: [wc, -c, \"{in}\"]}\n";
        edit_config_map(
            namespace,
            "pipeline",
            "pipeline.yml",
            "stages:\n",
            added_stage,
        )?;
        until("the new stage", || {
            ensure_has(&command(namespace, &worker, &["status"])?, "size")
        })?;

        submit(namespace, &worker, "replaced")?;
        namespace.scale("deployment/worker", 3)?;
        namespace.restart("deployment/worker")?;
        namespace.restart("statefulset/workqueue-worker")?;
        wait_for_total(namespace, "replaced")
    })
}

/// Submits six texts under the name of a run.
fn submit(namespace: &Namespace, worker: &Pod, run: &str) -> Result<()> {
    let dir = format!("/shared/{run}");
    namespace.exec(
        worker,
        "worker",
        &["python3", "/app/words.py", "texts", &dir, "6"],
    )?;
    command(namespace, worker, &["submit", "--run", run, &dir]).map(drop)
}

/// Waits until all items of a run are done, and its last stage has a result.
fn wait_for_total(namespace: &Namespace, run: &str) -> Result<()> {
    let queue = only_pod(namespace, "workqueue-worker")?;
    command(namespace, &queue, &["wait", run, "--timeout=3m"])?;
    let total = command(
        namespace,
        &queue,
        &["logs", "--json", &format!("{run}>total")],
    )?;
    ensure_has(&total, "\"done\"")
}

fn command(namespace: &Namespace, pod: &Pod, arguments: &[&str]) -> Result<String> {
    namespace.exec(
        pod,
        "workqueue-worker",
        &[&["/workqueue-worker"], arguments].concat(),
    )
}
