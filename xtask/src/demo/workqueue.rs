//! The demo of the recipe `workqueue`: the words of texts are counted, while workers and the queue
//! are killed and paused.

use anyhow::Result;
use e2e::workqueue::WorkQueue;

use super::{Args, hint, show, step};

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start a queue, and two workers in the public Python image.");
    println!("Waiting until the containers of compose/workqueue.yml are healthy …");
    let recipe = WorkQueue::start()?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || Ok(vec![("stages", format!("{}/", recipe.page()?))]),
    )
}

fn steps(recipe: &WorkQueue) -> Result<()> {
    step(
        "Submit 25 texts. They are split into parts, the words are counted, and the counts added up.",
    );
    println!("{}", recipe.submit()?);
    recipe.wait_done("worker-1", "count", 5)?;

    step("Kill a worker and the queue, and start them again.");
    recipe.compose.control("kill", "worker-0")?;
    recipe.compose.control("kill", "workqueue-worker")?;
    recipe.compose.control("start", "workqueue-worker")?;
    recipe.compose.control("start", "worker-0")?;
    recipe.wait_done("worker-0", "count", 20)?;
    println!("{}", recipe.run_cli("worker-0", &["status"])?);

    step("Pause the other worker until its leases expire. Its items go to the first worker.");
    recipe.compose.control("pause", "worker-1")?;

    step("The program cannot read one of the texts. The queue dead-letters it and reports why.");
    println!("{}", recipe.given_up("worker-0")?);

    step("Make the program accept this text's encoding, and retry the text.");
    println!("{}", recipe.accept_latin_1("worker-0")?);
    recipe.compose.control("unpause", "worker-1")?;

    step("Compare the counts with those of a single process.");
    recipe.compare("worker-0")?;
    println!("The counts match: every word was counted exactly once.");
    hint(&format!(
        "{} exec worker-0 head /data/results/total",
        recipe.compose.hint()?
    ));
    Ok(())
}
