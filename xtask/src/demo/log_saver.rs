//! The demo of the recipe `log-saver`: the logs of a web server are saved, while log-sidecar is
//! killed and the store is paused.

use anyhow::{Result, ensure};
use e2e::log_saver::LogSaver;
use testing::http;

use super::{Args, hint, show, step};

/// Number of requests to the web server in each step.
const REQUESTS: u32 = 300;

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start nginx, log-sidecar, and an S3-compatible store.");
    println!("Waiting until the containers of compose/log-saver.yml are healthy …");
    let recipe = LogSaver::start()?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || addresses(&recipe),
    )
}

fn addresses(recipe: &LogSaver) -> Result<Vec<(&'static str, String)>> {
    Ok(vec![
        ("web server", format!("{}/", recipe.web())),
        ("metrics", format!("{}/metrics", recipe.probe()?)),
    ])
}

fn steps(recipe: &LogSaver) -> Result<()> {
    let command = format!("{} exec log-sidecar /log-sidecar", recipe.compose.hint()?);

    step(
        "Send requests to nginx. It logs a line for each, and its log is rotated every 3 seconds.",
    );
    recipe.request_pages(REQUESTS)?;
    print_saved(recipe)?;
    hint(&format!("{command} ls"));

    step("Kill log-sidecar while it is saving, and send more requests. Then start it again.");
    recipe.request_pages(REQUESTS)?;
    recipe.compose.control("kill", "log-sidecar")?;
    recipe.request_pages(REQUESTS)?;
    recipe.compose.control("start", "log-sidecar")?;
    print_saved(recipe)?;

    step("Pause the store. nginx is not affected, and its logs wait in the volume.");
    recipe.compose.control("pause", "store")?;
    recipe.request_pages(REQUESTS)?;
    let readyz = http::get(recipe.probe()?, "/readyz")?;
    println!(
        "Meanwhile, log-sidecar's /readyz returns status {}.",
        readyz.status
    );
    recipe.compose.control("unpause", "store")?;
    print_saved(recipe)?;

    step("Restore the logs, and compare them with those of nginx, byte for byte.");
    let written = recipe.written()?;
    let restored = recipe.restored()?;
    ensure!(
        written == restored,
        "the restored logs ({} bytes) differ from the written ones ({} bytes)",
        restored.len(),
        written.len()
    );
    println!(
        "The logs are identical: {} bytes in {} lines.",
        written.len(),
        written.lines().count()
    );
    hint(&format!("{command} verify --deep"));
    Ok(())
}

/// Waits until all lines are saved, and prints the result of `verify`.
fn print_saved(recipe: &LogSaver) -> Result<()> {
    let result = recipe.all_is_saved()?;
    println!("Every line is saved exactly once. `log-sidecar verify --deep` reports: {result}");
    Ok(())
}
