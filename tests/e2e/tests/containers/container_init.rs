//! container-init in real containers: its recipe, the commands of its manual, limits of memory and CPU, and as the init
//! program of a Docker engine.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::container_init::{ContainerInit, PROBE_PORT, PROGRAMS};
use e2e::docker::{Engine, docker, inspect, published};
use e2e::wait;
use tempfile::TempDir;
use testing::http;

use crate::empty_engine::EmptyEngine;
use crate::images::{Container, main_container, python_image, stop, wait_healthy};

const IMAGE: &str = concat!("container-init:", env!("CARGO_PKG_VERSION"));
const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// Installs the binary of the image, with its links, into a new directory.
pub(crate) fn install() -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    let user = format!("--user={}", fs::metadata(dir.path())?.uid());
    let mount = format!("--volume={}:/init", dir.path().display());
    docker(&[
        "run",
        "--rm",
        "--network=none",
        &user,
        &mount,
        IMAGE,
        "install",
        "/init",
    ])?;
    Ok(dir)
}

/// The lines of the manual that begin with `docker`, without that word.
fn manual_commands() -> Vec<String> {
    let manual = testing::readme::manual("container-init");
    manual
        .lines()
        .filter_map(|line| line.strip_prefix("docker "))
        .map(str::to_owned)
        .collect()
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Starts the container of the manual's command `run -d …`.
fn run_detached(command: &str) -> Result<Container> {
    let arguments = command
        .strip_prefix("run -d ")
        .with_context(|| command.to_owned())?;
    Container::run(&Engine::default(), &words(arguments))
}

/// Repeats a `docker` command until it succeeds and prints this text.
pub(crate) fn wait_for_output(arguments: &[&str], text: &str) -> Result<()> {
    let mut last = String::new();
    wait::until(text, SEEN_WITHIN, || {
        let result = docker(arguments);
        last = format!("{result:?}");
        Ok(result
            .is_ok_and(|output| output.contains(text))
            .then_some(()))
    })
    .context(last)
}

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("container-init");
}

#[test]
fn three_programs_are_watched_paused_and_preempted() -> Result<()> {
    let recipe = ContainerInit::start()?;
    operate(&recipe).with_context(|| recipe.compose.logs())
}

fn operate(recipe: &ContainerInit) -> Result<()> {
    assert_eq!(recipe.visit()?, 1);
    assert!(
        recipe
            .wait_for_metric("web_visits_total", 1)?
            .contains_key("web")
    );
    let memory = recipe.wait_for_metric("container_init_resident_memory_bytes", PROGRAMS.len())?;
    assert!(memory["bank"] > memory["redis"], "{memory:?}");

    recipe.ctl("redis", &["pause", "--for=5m"])?;
    recipe.wait_for_readyz("redis", 503)?;
    recipe.wait_for_readyz("web", 503)?;
    recipe.ctl("redis", &["resume"])?;
    recipe.wait_for_readyz("web", 200)?;

    let report = recipe.find_deadlock()?;
    assert!(report.contains("transfer-to-savings"), "{report}");

    assert_eq!(recipe.preempt_redis()?, "0");
    assert_eq!(recipe.visit()?, 2);

    for service in PROGRAMS {
        recipe.compose.control("stop", service)?;
        let container = recipe.compose.container(service)?;
        assert_eq!(
            inspect(&container, "{{.State.ExitCode}}")?,
            "0",
            "{service}"
        );
    }
    Ok(())
}

#[test]
fn the_sidecar_of_the_manual_shows_a_program_of_another_container() -> Result<()> {
    let redis = main_container("REDIS_IMAGE", "redis:7.2");
    let arguments = [
        "--network=none",
        "--user=1000",
        &redis,
        "redis-server",
        "--save",
        "",
    ];
    let app = Container::run(&Engine::default(), &arguments)?;
    let commands = manual_commands();
    let command = commands
        .iter()
        .find(|command| command.contains(" sidecar "))
        .context("a sidecar in the manual")?;
    let command = command.replace("APP", &app.id).replace("USER", "1000");

    let sidecar = run_detached(&command)?;
    wait_healthy(&sidecar)?;
    wait_for_output(
        &["exec", &sidecar.id, "/container-init", "ctl", "threads"],
        "redis-server",
    )?;

    // Without --stop, the program outlives its sidecar.
    stop(&sidecar)?;
    wait_for_output(&["exec", &app.id, "redis-cli", "ping"], "PONG")
}

#[test]
fn memory_kills_and_cpu_throttling_are_counted() -> Result<()> {
    const SCRIPT: &str = "until [ -e /tmp/go ]; do sleep 0.2; done; \
                          python3 -c 'b\"x\" * 2**30'; echo \"the child ended with $?\"; \
                          while :; do :; done";
    let dir = install()?;
    let options = format!(
        "--memory=64m --memory-swap=64m --cpus=0.2 --publish=127.0.0.1::{PROBE_PORT} --volume={}:/init:ro {} \
         /init/container-init -- sh -c",
        dir.path().display(),
        python_image()
    );
    let container = Container::run(
        &Engine::default(),
        &[words(&options), vec![SCRIPT]].concat(),
    )?;
    let address = published(&container.id, PROBE_PORT)?;
    let wait_for = |name: &str, holds: &dyn Fn(f64) -> bool| {
        wait::until(name, SEEN_WITHIN, || {
            let page = http::get(address, "/metrics")
                .map(|response| response.text())
                .unwrap_or_default();
            let value = page
                .lines()
                .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
            Ok(value.filter(|&value| holds(value)))
        })
    };

    wait_for("container_init_cgroup_memory_limit_bytes", &|bytes| {
        bytes as u64 == 64 << 20
    })?;
    wait_for("container_init_oom_kills_total", &|kills| kills as u64 == 0)?;
    docker(&["exec", &container.id, "touch", "/tmp/go"])?;
    wait_for_output(&["logs", &container.id], "the child ended with 137")?;
    wait_for("container_init_oom_kills_total", &|kills| kills as u64 == 1)?;

    for name in [
        "container_init_cpu_throttled_periods_total",
        "container_init_cpu_throttled_seconds_total",
    ] {
        let first = wait_for(name, &|_| true)?;
        wait_for(name, &|value| value > first)?;
    }
    Ok(())
}

#[test]
fn an_engine_uses_it_for_docker_run_init() -> Result<()> {
    let dir = install()?;
    let init_path = dir.path().join("tini").display().to_string();
    let empty = EmptyEngine::start("init-path", &[("init-path", &init_path)])?;
    empty.load(IMAGE)?;
    let engine = &empty.engine;
    let run = |program: &[&str]| {
        let mount = format!("--volume={}:/init:ro", dir.path().display());
        let entrypoint = format!("--entrypoint={}", program[0]);
        let options = [
            "--init",
            "--network=none",
            "--user=0",
            &mount,
            &entrypoint,
            IMAGE,
        ];
        Container::run(engine, &[&options, &program[1..]].concat())
    };

    // The image has no other program than container-init. As `catatonit -P`, it only waits for a signal.
    let container = run(&["/container-init", "--", "/init/catatonit", "-P"])?;
    wait_healthy(&container)?;
    let first_process = engine.inspect(&container.id, "{{.State.Pid}}")?;
    let command_line = fs::read_to_string(format!("/proc/{first_process}/cmdline"))?;
    assert!(command_line.contains("docker-init"), "{command_line}");
    let binary = fs::metadata(format!("/proc/{first_process}/exe"))?;
    assert_eq!(binary.ino(), fs::metadata(&init_path)?.ino());
    stop(&container)?;

    for (program, exit_code) in [
        (&["/container-init", "--no-such-flag"][..], "2"),
        (&["/missing"], "127"),
        (&["/LICENSE"], "126"),
    ] {
        let container = run(program)?;
        assert_eq!(
            engine.docker(&["wait", &container.id])?,
            exit_code,
            "{program:?}"
        );
    }
    Ok(())
}
