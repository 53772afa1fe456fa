//! The demo of the recipe `workqueue-redis`: the words of texts are counted, while a Redis server and a process of the
//! queue are killed, and workers come and go.

use anyhow::Result;
use e2e::workqueue_redis::{WORKER, WorkQueueOnRedis};

use super::{Args, show, step};

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start a Redis Cluster of six servers, two processes for the queue, and two workers.");
    println!("Waiting until the containers of compose/workqueue-redis.yml are healthy …");
    let recipe = WorkQueueOnRedis::start()?;
    let compose = &recipe.queue.compose;
    show(
        compose,
        args.keep,
        || steps(&recipe),
        || {
            let page = compose.address("workqueue-worker-0", 8650)?;
            Ok(vec![("stages", format!("{page}/"))])
        },
    )
}

fn steps(recipe: &WorkQueueOnRedis) -> Result<()> {
    let queue = &recipe.queue;
    step(
        "Submit 40 texts, and start `scale`. It adds two workers, because many items are waiting.",
    );
    println!("{}", recipe.submit()?);
    let scaler = recipe.start_scaler()?;
    scaler.wait_for_copies(2)?;
    println!("{}", queue.run_cli(WORKER, &["status"])?);

    step("Kill the Redis primary that stores the queue.");
    let (old, new) = recipe.kill_primary()?;
    println!("{new} has taken over from {old}.");

    step("Kill the process that serves the queue. The other one takes over after 10 seconds.");
    let owner = recipe.owner()?;
    queue.compose.control("kill", &owner)?;
    println!("{}", recipe.wait()?);
    println!("{} has taken over from {owner}.", recipe.owner()?);
    queue.compose.control("start", &owner)?;
    queue.compose.control("start", &old)?;

    step("No items are left, so `scale` removes its workers.");
    scaler.wait_for_copies(0)?;

    step("Compare the counts with those of a single process.");
    queue.compare(WORKER)?;
    println!("The counts match: every word was counted exactly once.");
    Ok(())
}
