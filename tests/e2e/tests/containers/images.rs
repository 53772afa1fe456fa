//! Runs the `docker run` commands of each image's README, with little memory and as different
//! users, and stops the containers.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::docker::{Engine, docker};
use e2e::{main_containers, root, wait};

/// Memory limit in which every image must be able to start and stop.
const MEMORY: &str = "32m";
/// Users as which every image must be able to run: its own user, and root.
const USERS: [&str; 2] = ["65532:65532", "0:0"];
/// Longest wait until a container is healthy, or has a connection.
const HEALTHY_WITHIN: Duration = Duration::from_secs(90);
/// Pause between two checks. Each check starts a process, and many containers are checked at once.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Files that the commands mount, by their names in the READMEs. The recipes have most of them.
const FILES: [(&str, &str); 6] = [
    ("elector", "tests/e2e/elector"),
    ("log-sidecar", "compose/log-saver"),
    ("mapping.yml", "compose/metrics/mapping.yml"),
    ("proxy", "compose/sharded-cache"),
    ("queue", "compose/workqueue"),
    ("rules.yml", "compose/metrics/rules.yml"),
];

/// A container, which is removed when the value is dropped.
pub(crate) struct Container {
    engine: Engine,
    pub(crate) id: String,
}

impl Container {
    /// Runs `docker run --detach` with these arguments.
    pub(crate) fn run(engine: &Engine, arguments: &[&str]) -> Result<Self> {
        let id = engine.docker(&[&["run", "--detach"], arguments].concat())?;
        Ok(Self {
            engine: engine.clone(),
            id,
        })
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let removed = self
            .engine
            .docker(&["rm", "--force", "--volumes", &self.id]);
        if let Err(error) = removed {
            eprintln!("container {} could not be removed: {error:#}", self.id);
        }
    }
}

/// The commands of an image's README that start a container of the image and leave it running.
/// `image_name` is how the README names the image, without the version.
pub(crate) fn commands(readme: &str, image_name: &str) -> Vec<String> {
    let joined_lines = readme.replace("\\\n", " ");
    let word = format!(" {image_name}:");

    let mut commands = Vec::new();
    for line in joined_lines.lines() {
        // `install` copies the binary into a volume, and exits.
        let starts_image =
            line.starts_with("docker run ") && line.contains(&word) && !line.contains(" install ");
        if starts_image {
            let command = line.split(" #").next().unwrap_or(line);
            commands.push(command.to_owned());
        }
    }
    commands
}

/// Runs a command of a README. The container gets a network of its own, because other programs may
/// use the same ports of this machine.
pub(crate) fn start(engine: &Engine, command: &str, user: &str) -> Result<Container> {
    let mut arguments: Vec<String> = [
        "run",
        "--detach",
        "--memory",
        MEMORY,
        "--user",
        user,
        "--network",
        "none",
    ]
    .map(str::to_owned)
    .into();

    let mut words = command.split_whitespace().skip(2);
    while let Some(word) = words.next() {
        match word.trim_matches('"') {
            // The exit code is read after the container has stopped.
            "--rm" | "-d" => {}
            "--network" | "--name" | "-p" => drop(words.next()),
            // The recipe keeps its journal among the logs.
            "$PWD/logs:/logs:ro" => arguments.push("/logs".to_owned()),
            word => arguments.push(on_this_machine(word)?),
        }
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let id = engine.docker(&arguments)?;
    Ok(Container {
        engine: engine.clone(),
        id,
    })
}

/// Replaces the files and volumes that a README names by those of this test.
fn on_this_machine(word: &str) -> Result<String> {
    if let Some((_, mount)) = word.split_once("$PWD/") {
        let name = mount.split(':').next().unwrap_or_default();
        let files = BTreeMap::from(FILES);
        let file = files
            .get(name)
            .with_context(|| format!("FILES has no {name}"))?;
        return Ok(mount.replacen(name, &root().join(file).display().to_string(), 1));
    }
    match word.split_once(":/") {
        // An unnamed volume, which is removed with its container.
        Some((volume, path)) if !volume.contains('/') && !word.contains("://") => {
            Ok(format!("/{path}"))
        }
        _ => Ok(word.to_owned()),
    }
}

/// Starts a client in the network of a container, which connects to a port and keeps the connection
/// open.
fn connect_client(container: &Container, port: u16) -> Result<Container> {
    let network = format!("container:{}", container.id);
    let program = format!(
        "import socket; s = socket.create_connection(('127.0.0.1', {port})); \
         print('connected', flush=True); s.recv(1)"
    );
    let id = docker(&[
        "run",
        "--detach",
        "--network",
        &network,
        &python_image(),
        "python3",
        "-c",
        &program,
    ])?;
    let client = Container {
        engine: Engine::default(),
        id,
    };
    wait::until_every(CHECK_EVERY, "a connection", HEALTHY_WITHIN, || {
        let log = docker(&["logs", &client.id])?;
        Ok(log.contains("connected").then_some(()))
    })?;
    Ok(client)
}

/// The Python image that this machine has.
pub(crate) fn python_image() -> String {
    main_container("PYTHON_IMAGE", "python:3.12-slim")
}

/// The image that this machine has for a variable of the recipes.
pub(crate) fn main_container(variable: &str, public: &str) -> String {
    let chosen = std::env::var_os(variable).and_then(|it| it.into_string().ok());
    let stand_in = || {
        main_containers::variables()
            .into_iter()
            .find_map(|(name, image)| (name == variable).then_some(image))
    };
    chosen
        .or_else(stand_in)
        .unwrap_or_else(|| public.to_owned())
}

/// Waits until a container is healthy.
pub(crate) fn wait_healthy(container: &Container) -> Result<()> {
    wait::until_every(CHECK_EVERY, "a healthy container", HEALTHY_WITHIN, || {
        let template = "{{.State.Running}} {{.State.Health.Status}}";
        let state = container.engine.inspect(&container.id, template)?;
        ensure!(state.starts_with("true"), "the container ended");
        Ok((state == "true healthy").then_some(()))
    })
}

/// Stops a container, which must exit cleanly without being killed.
pub(crate) fn stop(container: &Container) -> Result<()> {
    let Container { engine, id } = container;
    engine.docker(&["stop", "--time", "30", id])?;
    let end = engine.inspect(id, "{{.State.ExitCode}} {{.State.OOMKilled}}")?;
    ensure!(end == "0 false", "exit code and OOMKilled: {end}");
    Ok(())
}

/// Runs a command of a README until the container is healthy, and stops the container. Unless it is
/// `idle`, a client is connected to `port` in the meantime.
fn runs_and_stops(image: &str, port: u16, command: &str, user: &str, idle: bool) -> Result<()> {
    let container = start(&Engine::default(), command, user)?;
    wait_healthy(&container)?;
    let client = if idle {
        None
    } else {
        Some(connect_client(&container, port)?)
    };

    let stop_start = Instant::now();
    let stopped = stop(&container);
    let took_s = stop_start.elapsed().as_secs_f64();
    println!("{image} as {user}, idle: {idle}: stopped in {took_s:.1} s");
    drop(client);
    stopped
}

/// Tries each command of an image's manual as one user with a client at `port`, and as the other without. All of this
/// happens at the same time. `cargo xtask new-image` writes a call of this function.
fn lines_of_the_readme(image: &'static str, port: u16) {
    let commands = commands(&testing::readme::manual(image), image);
    assert!(
        !commands.is_empty(),
        "the manual of {image} starts no container"
    );

    let mut runs = Vec::new();
    for command in &commands {
        for (user, idle) in USERS.into_iter().zip([false, true]) {
            let command = command.clone();
            runs.push(thread::spawn(move || {
                runs_and_stops(image, port, &command, user, idle)
                    .with_context(|| format!("{command}, as {user}, idle: {idle}"))
            }));
        }
    }

    let mut errors = Vec::new();
    for run in runs {
        if let Err(error) = run.join().expect("no panic") {
            errors.push(format!("{error:#}"));
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// Runs a `curl` command in the network of a container until the response says that the client leads.
#[cfg(feature = "release")]
pub(crate) fn request_leadership(container: &Container, command: &str) -> Result<String> {
    let process = container.engine.inspect(&container.id, "{{.State.Pid}}")?;
    wait::until_every(CHECK_EVERY, "a response", HEALTHY_WITHIN, || {
        let output = std::process::Command::new("nsenter")
            .args(["--target", &process, "--net", "sh", "-c", command])
            .output()
            .context("start nsenter")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(text.contains("\"leader\":true").then_some(text))
    })
}

#[test]
fn ambassador_proxy() {
    lines_of_the_readme("ambassador-proxy", 6379);
}

#[test]
fn leader_elector() {
    lines_of_the_readme("leader-elector", 4040);
}

#[test]
fn metrics_adapter() {
    lines_of_the_readme("metrics-adapter", 9102);
}

#[test]
fn log_sidecar() {
    lines_of_the_readme("log-sidecar", 9641);
}

#[test]
fn workqueue_worker() {
    lines_of_the_readme("workqueue-worker", 9651);
}

#[test]
fn scatter_gather() {
    lines_of_the_readme("scatter-gather", 9661);
}
