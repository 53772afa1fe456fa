//! A job without a shared directory: inputs and results are in a bucket, two kinds of workers have different programs,
//! and the owner of the queue is killed in the middle.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use e2e::compose::Compose;
use e2e::docker::docker;
use e2e::{root, wait};
use testing::http;

const WITHIN: Duration = Duration::from_secs(90);
const FILES: usize = 12;

#[test]
fn every_result_is_in_the_bucket_once() -> Result<()> {
    let file = root().join("tests/e2e/workqueue-bucket/compose.yml");
    let compose = Compose::of_file(&file, "workqueue-bucket")?;
    run_job(&compose).map_err(|error| error.context(compose.logs()))
}

fn run_job(compose: &Compose) -> Result<()> {
    compose.up(&["store", "owner", "python-worker", "redis-worker"])?;
    let filer = compose.address("store", 8888)?;
    for number in 0..FILES {
        let path = format!("/buckets/bucket/inputs/{number:02}.txt");
        wait::until("the store takes an input", WITHIN, || {
            let response = http::call(filer, "PUT", &path, &[], &text(number));
            Ok(response.ok().filter(|response| response.status < 300))
        })?;
    }
    let run_cli = |service: &str, arguments: &[&str]| {
        let container = compose.container(service)?;
        docker(&[&["exec", &container, "/workqueue-worker"], arguments].concat())
    };
    // The store opens its port for S3 last.
    wait::until("the inputs are submitted", WITHIN, || {
        Ok(run_cli("owner", &["submit", "--run=job", "s3://bucket/inputs"]).ok())
    })?;
    compose.up(&["successor"])?;

    open_gate(compose, FILES / 2)?;
    wait::until("half of the results", WITHIN, || {
        Ok((results(filer)?.len() == FILES / 2).then_some(()))
    })?;
    compose.control("kill", "owner")?;
    open_gate(compose, 10 * FILES)?;

    let outcome = wait::until("the job has ended", WITHIN, || {
        Ok(run_cli("successor", &["wait", "job", "--timeout=60s"]).ok())
    })?;
    assert_eq!(
        outcome,
        format!("done={} dead=0 cancelled=0 left=0", 2 * FILES)
    );
    let results = results(filer)?;
    assert_eq!(results.len(), FILES, "{results:?}");
    for number in 0..FILES {
        let result = http::get(filer, &format!("/buckets/bucket/results/{number:02}.txt"))?;
        assert!(
            result.text() == text(number).to_uppercase() + "\n",
            "result {number}"
        );
    }
    Ok(())
}

/// Every second text is so large that it travels as a blob.
fn text(number: usize) -> String {
    format!("text {number} ").repeat(1 + number % 2 * 10_000)
}

/// Lets so many commands of the last stage finish.
fn open_gate(compose: &Compose, commands: usize) -> Result<()> {
    let redis = compose.container("redis")?;
    let mut push = vec!["exec", &redis, "redis-cli", "rpush", "gate"];
    push.extend(std::iter::repeat_n("go", commands));
    docker(&push).map(drop)
}

/// Paths of all results in the store.
fn results(filer: SocketAddr) -> Result<Vec<String>> {
    let headers = [("Accept", "application/json")];
    let response = http::call(filer, "GET", "/buckets/bucket/results/", &headers, "")?;
    if response.status != 200 {
        return Ok(Vec::new());
    }
    let list = response.json();
    Ok(list["Entries"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|entry| entry["FullPath"].to_string())
        .collect())
}
