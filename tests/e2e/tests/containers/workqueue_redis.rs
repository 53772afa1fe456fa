//! The recipe `workqueue-redis`: a queue keeps working although one of its processes and a Redis server are killed.

use anyhow::Result;
use e2e::docker::inspect;
use e2e::workqueue_redis::{WORKER, WorkQueueOnRedis};

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("workqueue-redis");
}

#[test]
fn a_replica_follows_its_primary_to_a_new_address() -> Result<()> {
    crate::moved_primary::check("workqueue-redis", &["cluster"], &["redis-cli"])
}

#[test]
fn every_word_is_counted_once_while_servers_fail_and_workers_come_and_go() {
    let recipe = WorkQueueOnRedis::start().unwrap_or_else(|error| panic!("{error:#}"));
    break_and_check(&recipe)
        .unwrap_or_else(|error| panic!("{error:#}\n{}", recipe.queue.compose.logs()));
}

fn break_and_check(recipe: &WorkQueueOnRedis) -> Result<()> {
    let queue = &recipe.queue;
    // With a single worker, the items wait long enough for `scale` to start copies.
    queue.compose.control("stop", "worker-1")?;
    assert_eq!(recipe.submit()?, "run=all new=40 known=0");
    let scaler = recipe.start_scaler()?;
    scaler.wait_for_copies(2)?;

    recipe.kill_primary()?;
    let owner = recipe.owner()?;
    queue.compose.control("kill", &owner)?;
    let result = recipe.wait()?;
    assert!(result.ends_with("dead=0 cancelled=0 left=0"), "{result}");
    assert_ne!(recipe.owner()?, owner);

    scaler.wait_for_copies(0)?;
    queue.compare(WORKER)?;
    a_thousand_files_fit_into_the_queue(recipe)
}

fn a_thousand_files_fit_into_the_queue(recipe: &WorkQueueOnRedis) -> Result<()> {
    const WRITE_FILES: &str = "mkdir /data/many && cd /data/many && \
        head -c 15000000 /dev/urandom | base64 | head -c 20000000 | split --bytes=20000 --suffix-length=3";
    let queue = &recipe.queue;
    queue.run_cli(WORKER, &["pause"])?;
    queue.run(WORKER, &["sh", "-c", WRITE_FILES])?;
    let submitted = queue.run_cli(WORKER, &["submit", "--run", "many", "/data/many"])?;
    assert_eq!(submitted, "run=many new=1000 known=0");

    let owner = queue.compose.container(&recipe.owner()?)?;
    assert_eq!(inspect(&owner, "{{.RestartCount}}")?, "0");
    Ok(())
}
