//! The recipe `workqueue` with faults: every word is counted once, although workers and the queue
//! are killed and paused.

use anyhow::Result;
use e2e::docker::{docker, inspect};
use e2e::workqueue::WorkQueue;

use crate::images::python_image;

/// The image in the README of workqueue-worker.
const IMAGE: &str = "workqueue-worker:0.1.0";

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("workqueue");
}

#[test]
fn every_word_is_counted_once_whatever_breaks() {
    let recipe = WorkQueue::start().unwrap_or_else(|error| panic!("{error:#}"));
    break_and_check(&recipe).unwrap_or_else(|error| panic!("{error:#}"));
}

fn break_and_check(recipe: &WorkQueue) -> Result<()> {
    crate::has_least_privileges(&recipe.compose.container("workqueue-worker")?)?;
    let submitted = recipe.submit()?;
    assert_eq!(submitted, "run=all new=25 known=0");

    recipe.wait_done("worker-1", "count", 5)?;
    recipe.compose.control("kill", "worker-0")?;
    recipe.compose.control("kill", "workqueue-worker")?;
    recipe.compose.control("start", "workqueue-worker")?;
    recipe.compose.control("start", "worker-0")?;

    recipe.wait_done("worker-0", "count", 20)?;
    recipe.compose.control("pause", "worker-1")?;
    let reason = recipe.given_up("worker-0")?;
    assert!(reason.contains("codec can't decode"), "{reason}");
    let result = recipe.accept_latin_1("worker-0")?;
    assert!(result.ends_with("dead=0 cancelled=0 left=0"), "{result}");
    recipe.compose.control("unpause", "worker-1")?;
    recipe.compare("worker-0")?;

    recipe.compose.control("stop", "worker-0")?;
    let container = recipe.compose.container("worker-0")?;
    assert_eq!(inspect(&container, "{{.State.ExitCode}}")?, "0");
    Ok(())
}

/// Follows the first lines of the README, with texts instead of pictures.
#[test]
fn a_directory_goes_through_a_command_of_another_image() {
    let tools = format!("workqueue-{}", std::process::id());
    let data = format!("{tools}-data");
    let results = run_each_twice(&tools, &data);
    for volume in [&tools, &data] {
        docker(&["volume", "rm", "--force", volume]).expect("the volume is removed");
    }

    let [first, second] = results.unwrap_or_else(|error| panic!("{error:#}"));
    let expected = "done=50 dead=0 cancelled=0 left=0";
    assert!(first.ends_with(expected), "{first}");
    assert_eq!(second, expected);
}

/// Compresses 50 files with a command of the Python image, twice, and returns what both runs printed.
/// There is nothing left to do for the second run.
fn run_each_twice(tools: &str, data: &str) -> Result<[String; 2]> {
    const WRITE_FILES: &str =
        "mkdir -p /data/in && cd /data/in && for at in $(seq 50); do echo $at > $at.txt; done";
    let tools = format!("{tools}:/tools");
    let data = format!("{data}:/data");
    let python = python_image();

    docker(&["run", "--rm", "-v", &tools, IMAGE, "install", "/tools"])?;
    docker(&["run", "--rm", "-v", &data, &python, "sh", "-c", WRITE_FILES])?;

    let program = ["--entrypoint", "/tools/workqueue-worker"];
    let start = ["run", "--rm", "-v", &tools, "-v", &data];
    let each = ["run", "--each", "/data/in", "/data/out"];
    let command = ["--", "gzip", "--to-stdout", "{in}"];
    let arguments = [&start[..], &program, &[&python], &each, &command].concat();
    let first = docker(&arguments)?;
    let second = docker(&arguments)?;
    Ok([first, second])
}
