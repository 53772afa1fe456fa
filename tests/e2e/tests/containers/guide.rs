//! Follows the tour in the README of a recipe word by word, as a new user would.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::compose::Compose;
use e2e::docker::docker;
use e2e::guide::{Step, has_lines, steps};
use e2e::{main_containers, root, wait};

/// How long a single command may take.
const COMMAND_WITHIN: Duration = Duration::from_secs(180);
/// How long to wait for output that is promised after a few seconds. A busy machine needs longer.
const OUTPUT_WITHIN: Duration = Duration::from_secs(120);
/// Pause before a command is repeated.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Docker prints this when it cannot remove a network. See [`Compose::disconnect_removed`].
const STALE_NETWORK: &str = "has active endpoints";

/// Command that provides the images of other projects. `cargo xtask e2e` has done this before.
const MAIN_CONTAINERS: &str = "eval \"$(cargo xtask images --main-containers | grep '^export')\"";
/// Beginning of the command that builds an image. `cargo xtask e2e` has done this before.
const BUILD: &str = "cargo xtask images ";
/// Variable with the project name, which the test replaces by a name of its own.
const PROJECT: &str = "COMPOSE_PROJECT_NAME=";

/// Line that the shell prints after each command, followed by the exit code.
const END_OF_OUTPUT: &str = "--- exit code";

/// A shell that keeps running, so that variables set by one command are there for the next one.
struct Shell {
    process: Child,
    input: ChildStdin,
    /// Lines that the commands print on stdout and stderr.
    output: Receiver<String>,
}

/// Runs the commands in `compose/<recipe>/README.md` and checks what they print. At the end
/// nothing of the recipe may be left.
pub(crate) fn follow(recipe: &str) {
    let compose = Compose::not_started(recipe).unwrap_or_else(|error| panic!("{error:#}"));
    run_guide(recipe, &compose).unwrap_or_else(|error| panic!("{recipe}: {error:#}"));
}

fn run_guide(recipe: &str, compose: &Compose) -> Result<()> {
    let path = root().join("compose").join(recipe).join("README.md");
    let file = std::fs::read_to_string(path)?;
    let steps = steps(&file);
    ensure!(
        steps.iter().any(|step| step.command.contains(PROJECT)),
        "no command sets {PROJECT}"
    );

    let mut shell = Shell::start()?;
    for step in &steps {
        if let Some(images) = step.command.strip_prefix(BUILD) {
            for image in images.split(' ') {
                let dockerfile = root().join(format!("Dockerfile.{image}"));
                ensure!(dockerfile.is_file(), "no image to build: {}", step.command);
            }
        } else if step.command != MAIN_CONTAINERS {
            let command = with_project(&step.command, compose.project());
            run_step(&mut shell, &command, step, compose).with_context(|| step.command.clone())?;
        }
    }
    ensure_removed(compose.project())
}

/// Replaces the project name in the command that sets it.
fn with_project(command: &str, project: &str) -> String {
    let Some((before, value)) = command.split_once(PROJECT) else {
        return command.to_owned();
    };
    let after = value.split_once(' ').map_or("", |(_, after)| after);
    format!("{before}{PROJECT}{project} {after}")
}

/// Runs a command and checks its output. If the output may be delayed, the command is repeated
/// until it prints what the guide promises.
fn run_step(shell: &mut Shell, command: &str, step: &Step, compose: &Compose) -> Result<()> {
    let limit = if step.delayed {
        OUTPUT_WITHIN
    } else {
        Duration::ZERO
    };
    let mut last = String::new();
    wait::until_every(REPEAT_EVERY, "the promised output", limit, || {
        let (mut exit_code, mut output) = shell.run(command)?;
        if exit_code != "0" && output.contains(STALE_NETWORK) {
            compose.disconnect_removed()?;
            (exit_code, output) = shell.run(command)?;
        }
        let is_right = exit_code == "0" && has_lines(&output, &step.output);
        last = format!("exit code {exit_code}\n{output}");
        Ok(is_right.then_some(()))
    })
    .with_context(|| format!("expected {:?}, but got: {last}", step.output))
}

/// Fails if a container, a volume or a network of the project is left.
fn ensure_removed(project: &str) -> Result<()> {
    let label = format!("label=com.docker.compose.project={project}");
    for list in [
        &["ps", "-a"][..],
        &["volume", "ls"][..],
        &["network", "ls"][..],
    ] {
        let left = docker(&[list, &["-q", "--filter", &label]].concat())?;
        ensure!(left.is_empty(), "docker {} still has {left}", list[0]);
    }
    Ok(())
}

// === impl Shell ===

impl Shell {
    fn start() -> Result<Self> {
        let mut process = Command::new("sh")
            .current_dir(root())
            .envs(main_containers::variables())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("start sh")?;
        let mut input = process.stdin.take().expect("stdin is piped");
        let stdout = process.stdout.take().expect("stdout is piped");
        writeln!(input, "exec 2>&1")?;

        let (sender, output) = mpsc::channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(stdout).split(b'\n').map_while(Result::ok);
            for line in lines {
                let line = String::from_utf8_lossy(&line).into_owned();
                // The test may have failed and stopped listening.
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Ok(Self {
            process,
            input,
            output,
        })
    }

    /// Runs a command to its end. Returns its exit code and everything that it printed.
    fn run(&mut self, command: &str) -> Result<(String, String)> {
        // Without a redirection, the command would read the commands that follow it.
        writeln!(
            self.input,
            "{{ {command}\n}} </dev/null; printf '\\n{END_OF_OUTPUT} %s\\n' $?"
        )?;

        let deadline = Instant::now() + COMMAND_WITHIN;
        let mut output = String::new();
        loop {
            let time_left = deadline.saturating_duration_since(Instant::now());
            let Ok(line) = self.output.recv_timeout(time_left) else {
                bail!("no end within {COMMAND_WITHIN:?}; printed so far:\n{output}");
            };
            if let Some(exit_code) = line.strip_prefix(END_OF_OUTPUT) {
                return Ok((exit_code.trim().to_owned(), output));
            }
            output += &line;
            output.push('\n');
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The shell may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
