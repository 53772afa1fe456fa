//! container-init with a program that has many processes and prints much, or whose state nearly fills the memory.

use std::fs::File;
use std::io::{self, Read};
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::docker::{Engine, docker, inspect};

use super::project::Project;
use crate::container_init::{install, wait_for_output, words};
use crate::images::{Container, main_container};

const PROCESSES: u64 = 10;
const BYTES_PER_PROCESS: u64 = 512 << 20;
/// A line of 64 bytes.
const LINE: &str = "2026-01-01T00:00:00Z INFO request served path=/index status=200\n";
const FILE_BYTES: u64 = 8 << 20;

/// The output goes to a named pipe, because the log driver of Docker would store all of it.
const COMPOSE: &str = r#"
services:
  install:
    extends: {file: recipes/sidecars/container-init.yml, service: container-init}
    volumes: ["init:/opt/container-init"]
  container-init:
    extends: {file: recipes/sidecars/container-init.yml, service: container-init}
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [sh, -c, "exec /init/container-init --logs tee -- sh /test/program.sh > /test/output"]
    volumes: ["init:/init:ro", ".:/test"]
    depends_on: {install: {condition: service_completed_successfully}}
volumes: {init: {}}
"#;

/// The usual input is one process that prints 512 MiB through `--logs tee`. Here ten processes print that much each,
/// at the same time. They share the limit of the fragment with container-init.
#[test]
fn passes_on_the_output_of_ten_times_the_processes() -> Result<()> {
    let lines = LINE.repeat(FILE_BYTES as usize / LINE.len());
    let files = "/test/lines ".repeat((BYTES_PER_PROCESS / FILE_BYTES) as usize);
    let printers = format!("cat {files} &\n").repeat(PROCESSES as usize);
    // The program stays for the check of its memory. It then exits, so that missing output cannot block the test.
    let program = format!("{printers}wait\necho end\nexec sleep 20\n");
    let project = Project::new(COMPOSE, &[("lines", &lines), ("program.sh", &program)])?;
    let pipe = project.path("output");
    ensure!(
        Command::new("mkfifo")
            .arg("-m666")
            .arg(&pipe)
            .status()?
            .success()
    );

    // Closing the pipe before the memory is checked could end the program.
    let mut output = None;
    project.run(&["container-init"], || {
        let output = output.insert(File::open(&pipe)?);
        let expected_bytes = PROCESSES * BYTES_PER_PROCESS;
        let bytes = io::copy(&mut output.take(expected_bytes), &mut io::sink())?;
        ensure!(
            bytes == expected_bytes,
            "the output ended after {bytes} bytes"
        );

        let mut last_line = [0; 4];
        output.read_exact(&mut last_line)?;
        ensure!(&last_line == b"end\n", "the output is longer than expected");
        Ok(())
    })
}

#[test]
fn redis_with_40_mb_is_saved_and_restored_within_64_mib() -> Result<()> {
    const FILL: &str =
        "for key in $(seq 80); do head -c 500000 /dev/urandom | redis-cli -e -x set $key; done";
    const CHECKSUM: &str = "for key in $(seq 80); do redis-cli -e get $key; done | cksum";
    let dir = install()?;
    let example = testing::readme::examples_of_page("docs/container-init/state.md").remove(0);
    // Each start has lost Redis's own file, and the unoptimised binary needs a long time for its checksums.
    let script = format!(
        "rm -f /data/dump.rdb; PATH=/init:$PATH CONTAINER_INIT_GRACE=200s exec {}",
        example.commands
    );
    let options = format!(
        "--memory=64m --memory-swap=64m --network=none --user=0 --volume=/data --volume=/state \
         --volume={}:/init:ro --entrypoint=sh {} -c",
        dir.path().display(),
        main_container("REDIS_IMAGE", "redis:7.2")
    );
    let container = Container::run(
        &Engine::default(),
        &[words(&options), vec![&script]].concat(),
    )?;
    let id = container.id.as_str();
    let run = |script: &str| docker(&["exec", id, "sh", "-ec", script]);

    wait_for_output(&["exec", id, "redis-cli", "ping"], "PONG")?;
    run(FILL)?;
    let checksum = run(CHECKSUM)?;
    run("/init/container-init ctl state save /data/backup")?;
    docker(&["stop", "-t", "210", id])?;
    assert_eq!(
        inspect(id, "{{.State.ExitCode}} {{.State.OOMKilled}}")?,
        "0 false"
    );

    docker(&["start", id])?;
    wait_for_output(&["exec", id, "redis-cli", "ping"], "PONG")?;
    assert_eq!(run(CHECKSUM)?, checksum);
    run("/init/container-init ctl state restore /data/backup")?;
    assert_eq!(
        inspect(id, "{{.State.Running}} {{.State.OOMKilled}}")?,
        "true false"
    );
    Ok(())
}
