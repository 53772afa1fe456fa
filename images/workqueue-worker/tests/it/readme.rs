//! Runs the commands that the manual shows, and compares what they print.

use std::net::SocketAddr;
use std::path::Path;

use testing::python::{self, REDIS_APPLICATIONS};
use testing::readme::{Example, examples_of_page, replace_texts, sessions};
use testing::redis::Redis;
use testing::{Child, child, free_address, http, wait};

use crate::harness::PROGRAM;

/// Starts a queue on Redis, which needs a server, and so has a test of its own.
const ON_REDIS: &str = "--store redis://";
/// In the baseline's manual, this page does not build on the others, and their queue would hold its ports.
const INPUTS_PAGE: &str = "docs/workqueue-worker/inputs.md";

/// Free addresses that replace the ones of the manual, which other programs may use.
struct Addresses {
    queue: SocketAddr,
    probe: SocketAddr,
    admin: SocketAddr,
    second_probe: SocketAddr,
    second_admin: SocketAddr,
}

// === impl Addresses ===

impl Addresses {
    fn free() -> Self {
        let [queue, probe, admin, second_probe, second_admin] =
            std::array::from_fn(|_| free_address());
        Self {
            queue,
            probe,
            admin,
            second_probe,
            second_admin,
        }
    }

    /// Replaces addresses that the commands name, and sets the defaults of all others.
    fn replace(&self, commands: &str) -> String {
        let replacements = [
            ("127.0.0.1:8650", self.queue.to_string()),
            ("0.0.0.0:8650", self.queue.to_string()),
            ("127.0.0.1:9751", self.second_probe.to_string()),
            ("127.0.0.1:9752", self.second_admin.to_string()),
        ];
        let commands = replace_texts(commands, &replacements);
        format!(
            "export WORKQUEUE_WORKER_LISTEN={queue} WORKQUEUE_WORKER_URL=http://{queue}\n\
             export WORKQUEUE_WORKER_PROBE_ADDR={probe} WORKQUEUE_WORKER_ADMIN_ADDR={admin}\n\
             {commands}",
            queue = self.queue,
            probe = self.probe,
            admin = self.admin,
        )
    }
}

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    let mut servers = 0;
    for mut examples in sessions(PROGRAM) {
        examples.retain(|example| !example.commands.contains(ON_REDIS));
        let inputs = Vec::from_iter(examples.extract_if(.., |it| it.page == INPUTS_PAGE));
        for group in [examples, inputs] {
            // If the tests run in a container, outputs in its root file system would cause a warning.
            let dir = tempfile::tempdir_in("/dev/shm").unwrap();
            servers += follow(group, dir.path()).len();
        }
    }
    assert!(servers > 0, "the manual starts no queue");
}

#[test]
fn the_printed_queue_on_redis_becomes_ready() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = dir.path().join("blobs");
    let pipeline = format!(
        "stages: {{copy: {{run: [cat]}}}}\nblobs: {{url: \"file://{}\"}}\n",
        blobs.display()
    );
    std::fs::write(dir.path().join("pipeline.yml"), pipeline).unwrap();
    std::fs::write(dir.path().join("tokens"), "admin LONG-RANDOM-TEXT\n").unwrap();

    let redis = Redis::start(&[]);
    let mut examples = sessions(PROGRAM).concat();
    examples.retain(|example| example.commands.contains(ON_REDIS));
    for example in &mut examples {
        example.replace(&[("redis://redis:6379", redis.url())]);
    }
    assert_eq!(follow(examples, dir.path()).len(), 1);
}

#[test]
fn gnu_parallel_and_its_replacement_print_what_their_page_shows() {
    testing::needs::program("parallel");
    let dir = tempfile::tempdir().unwrap();
    let mut examples = examples_of_page("docs/migrate/gnu-parallel.md");
    for example in &mut examples {
        // GNU parallel keeps files in the home directory.
        example.commands.insert_str(0, "export HOME=\"$PWD\"\n");
    }
    follow(examples, dir.path());
}

#[test]
fn make_prints_what_the_page_on_snakemake_shows() {
    let dir = tempfile::tempdir().unwrap();
    follow(examples_of_page("docs/migrate/snakemake.md"), dir.path());
}

#[test]
fn celery_and_its_replacement_print_what_their_page_shows() {
    let Some(programs) = python::programs(REDIS_APPLICATIONS) else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let redis = Redis::start(&[]);
    let python = programs.join("python").display().to_string();

    let mut examples = examples_of_page("docs/migrate/celery.md");
    for example in &mut examples {
        example.replace(&[
            ("redis://127.0.0.1:6379", redis.url()),
            ("python3 -c", format!("{python} -c")),
        ]);
    }

    // The call of the task waits for the worker, so the test does not have to.
    let mut rest = examples.split_off(1);
    follow(examples, dir.path());
    let celery = rest.remove(0).commands;
    assert!(celery.starts_with("celery "), "{celery}");
    let _worker = start(&format!("exec {python} -m {celery}"), dir.path());

    assert_eq!(follow(rest, dir.path()).len(), 1);
}

/// Runs examples one after the other, and returns the queues and workers that they have started.
fn follow(examples: Vec<Example>, dir: &Path) -> Vec<Child> {
    let addresses = Addresses::free();
    let mut servers = Vec::new();

    for mut example in examples {
        let is_second_worker = example.commands.contains("127.0.0.1:9751");
        let is_server = keeps_running(&example);
        example.commands = addresses.replace(&example.commands);

        if is_server {
            let script = example
                .commands
                .replace("\nworkqueue-worker ", &format!("\nexec {PROGRAM} "));
            servers.push(start(&script, dir));
            let probe = if is_second_worker {
                addresses.second_probe
            } else {
                addresses.probe
            };
            wait::until("the server of the manual is ready", || {
                http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
            });
        } else {
            example
                .run(PROGRAM, dir)
                .unwrap_or_else(|error| panic!("{error}"));
        }
    }
    servers
}

/// Whether an example starts a queue or a worker, which runs until it is stopped.
fn keeps_running(example: &Example) -> bool {
    ["run --config", "serve", "work"].iter().any(|role| {
        example
            .commands
            .starts_with(&format!("workqueue-worker {role} "))
    })
}

/// Starts a script. Its last command must begin with `exec`, so that the process exits with the test.
fn start(script: &str, dir: &Path) -> Child {
    let mut command = child::command("sh", &["-e", "-c", script]);
    command.env("PATH", "/usr/bin:/bin").current_dir(dir);
    Child::start(command)
}
