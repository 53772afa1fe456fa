//! The recipe `log-saver` with faults: every line is saved once, although the sidecar is killed and
//! the store is paused.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use e2e::docker::{Engine, inspect};
use e2e::log_saver::LogSaver;
use e2e::wait;
use testing::http;

use crate::images::Container;

const IMAGE: &str = concat!("log-sidecar:", env!("CARGO_PKG_VERSION"));

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("log-saver");
}

#[test]
fn every_line_is_saved_once_whatever_breaks() {
    let recipe = LogSaver::start().unwrap_or_else(|error| panic!("{error:#}"));
    break_and_check(&recipe).unwrap_or_else(|error| panic!("{error:#}"));
}

fn break_and_check(recipe: &LogSaver) -> Result<()> {
    let sidecar = recipe.compose.container("log-sidecar")?;
    crate::has_least_privileges(&sidecar)?;

    recipe.request_pages(300)?;
    recipe.compose.control("kill", "log-sidecar")?;
    recipe.request_pages(300)?;
    recipe.compose.control("start", "log-sidecar")?;
    recipe.compose.control("pause", "store")?;
    recipe.request_pages(300)?;
    recipe.compose.control("unpause", "store")?;

    let verified = recipe.all_is_saved()?;
    assert!(verified.ends_with("holes=0 gaps=0 bad=0"), "{verified}");
    assert_eq!(recipe.restored()?, recipe.written()?);
    let metrics = http::get(recipe.probe()?, "/metrics")?.text();
    assert!(metrics.contains("log_sidecar_saved_bytes_total"));

    recipe.compose.control("stop", "log-sidecar")?;
    assert_eq!(inspect(&sidecar, "{{.State.ExitCode}}")?, "0");
    Ok(())
}

#[test]
fn a_log_that_is_mounted_as_a_single_file_gets_a_warning() -> Result<()> {
    let files = tempfile::tempdir()?;
    let log = files.path().join("app.log");
    let configuration = files.path().join("log-sidecar.yml");
    fs::write(&log, "one line\n")?;
    fs::write(
        &configuration,
        "logs: [{stream: app, path: /logs/*.log}]\nstate: /tmp/state\nstore: {url: 'file:///tmp/store'}\n",
    )?;

    let log_mount = format!("--volume={}:/logs/app.log:ro", log.display());
    let configuration_mount = format!(
        "--volume={}:/etc/log-sidecar/log-sidecar.yml:ro",
        configuration.display()
    );
    let arguments = [
        "--network=none",
        "--tmpfs=/tmp",
        &log_mount,
        &configuration_mount,
        IMAGE,
        "--config=/etc/log-sidecar/log-sidecar.yml",
    ];
    let sidecar = Container::run(&Engine::default(), &arguments)?;

    wait::until("the warning", Duration::from_secs(90), || {
        let output = Command::new("docker")
            .args(["logs", &sidecar.id])
            .output()?;
        let log = String::from_utf8([output.stdout, output.stderr].concat())?;
        let is_warning = |line: &str| {
            line.contains("mounted as a single file") && line.contains("/logs/app.log")
        };
        Ok(log.lines().any(is_warning).then_some(()))
    })
}
