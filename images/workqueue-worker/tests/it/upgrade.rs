//! Rolling upgrades from the baseline: the queue, a worker and a client are replaced in every order, while a
//! submission is running.
//!
//! These tests need the baseline's binary, so they exist only with the feature `old-binary`. `cargo xtask compat` builds
//! that binary, and runs them.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use testing::redis::Redis;
use testing::{Child, Signal, free_address, http, wait};

use crate::harness::{Dir, PROGRAM, program_at};

/// The first attempt of each item fails, so that each version reads the failures that the other one has stored. A
/// command waits while the file `hold` exists. The name of an output depends on the content of its input.
const PIPELINE: &str = r#"
blobs: {url: "file://DIR/blobs"}
stages:
  upper:
    run:
      - sh
      - -c
      - |
        [ $WQ_ATTEMPT -gt 1 ] || exit 1
        while [ -e DIR/hold ]; do touch DIR/waits; sleep 0.05; done
        tr a-z A-Z < {in} > {out_dir}/$(head -n 1 {in})
    retry: {base: 10ms, crashes: 20}
    lease: 2s
    publish: upper
    replace: true
  all:
    kind: reduce
    needs: [upper]
    run: [sh, -c, "cat {in_dir}/* > {out_dir}/all"]
    lease: 2s
    publish: total
    replace: true
"#;
const SUBMIT: [&str; 4] = ["submit", "--wait", "--prune", "in"];

#[derive(Clone, Copy, Debug)]
enum Role {
    Queue,
    Worker,
    Client,
}

/// A queue and a worker, and the binary with which clients are started.
struct Deployment {
    /// One process on disk, or two on Redis.
    queues: Vec<(SocketAddr, Option<Child>)>,
    worker: Option<Child>,
    client: PathBuf,
    redis: Option<Redis>,
    /// The text of each input, by its name.
    inputs: BTreeMap<String, String>,
    dir: Dir,
}

fn old_binary() -> PathBuf {
    testing::baseline::binary("workqueue-worker")
}

// === impl Deployment ===

impl Deployment {
    fn start(binary: &Path, redis: Option<Redis>) -> Self {
        let dir = Dir::new();
        let root = dir.path("").display().to_string();
        dir.write("pipeline.yaml", &PIPELINE.replace("DIR/", &root));
        let processes = if redis.is_some() { 2 } else { 1 };
        let mut deployment = Self {
            queues: (0..processes).map(|_| (free_address(), None)).collect(),
            worker: None,
            client: binary.to_owned(),
            redis,
            inputs: BTreeMap::new(),
            dir,
        };
        deployment.replace_queues(binary);
        deployment.replace_worker(binary, &[]);
        deployment
    }

    fn command(&self, binary: &Path, arguments: &[&str]) -> Command {
        let urls = self.queues.iter().map(|(at, _)| format!("http://{at}"));
        let mut command = program_at(binary, arguments);
        command
            .env("PATH", "/usr/bin:/bin")
            .env("WORKQUEUE_WORKER_URL", Vec::from_iter(urls).join(","))
            .current_dir(self.dir.path(""));
        command
    }

    /// On Redis, the last process is restarted first. The baseline then also takes over from today's binary.
    fn replace_queues(&mut self, binary: &Path) {
        if self.queues.len() == 2 && self.queues[0].1.is_some() {
            self.replace_queue(1, binary);
            self.replace_queue(0, &old_binary());
            self.replace_queue(1, binary);
        }
        for number in 0..self.queues.len() {
            self.replace_queue(number, binary);
        }
    }

    fn replace_queue(&mut self, number: usize, binary: &Path) {
        if let Some(mut process) = self.queues[number].1.take() {
            process.signal(Signal::SIGTERM);
            assert!(process.end().success(), "{:#?}", process.log());
            for (other, _) in self.queues.iter().filter(|(_, it)| it.is_some()) {
                wait_until_served(*other);
            }
        }

        let address = self.queues[number].0;
        let mut command = self.command(binary, &["serve", "--config=pipeline.yaml"]);
        command.args([
            format!("--state=queue-{number}"),
            format!("--listen={address}"),
        ]);
        command.args(
            self.redis
                .iter()
                .map(|redis| format!("--store={}", redis.url())),
        );
        self.queues[number].1 = Some(Child::start(command));
        wait_until_served(address);
    }

    /// The previous worker is killed, so its successor finds the files of the commands that were cut off.
    fn replace_worker(&mut self, binary: &Path, flags: &[&str]) {
        self.worker = None;
        let arguments = [&["work", "--state=worker"], flags].concat();
        self.worker = Some(Child::start(self.command(binary, &arguments)));
    }

    /// Adds an input that needs a blob, and edits a small one. The other inputs stay known to the queue.
    fn change_inputs(&mut self) {
        let round = self.inputs.len();
        let large = format!("large-{round}\n{}", "line\n".repeat(20_000));
        let edited = format!("small-{round}\n");
        for (name, text) in [
            (format!("large-{round}"), large),
            ("small".to_owned(), edited),
        ] {
            self.dir.write(&format!("in/{name}"), &text);
            self.inputs.insert(name, text);
        }
    }

    /// Replaces one role by today's binary, while a client waits and a command is running.
    fn upgrade(&mut self, role: Role) {
        self.change_inputs();
        self.dir.write("hold", "");
        let mut client = Child::start(self.command(&self.client, &SUBMIT));
        wait::until("a command is running", || self.dir.path("waits").exists());

        let today = Path::new(PROGRAM);
        match role {
            Role::Queue => self.replace_queues(today),
            Role::Worker => self.replace_worker(today, &[]),
            Role::Client => {
                drop(client);
                self.client = today.to_owned();
                client = Child::start(self.command(today, &SUBMIT));
            }
        }
        fs::remove_file(self.dir.path("hold")).unwrap();
        assert!(client.end().success(), "{role:?}: {:#?}", client.log());
        fs::remove_file(self.dir.path("waits")).unwrap();
        self.assert_outputs();
    }

    /// Submits changed inputs, and uses the other commands of the client.
    fn use_client(&mut self) {
        self.change_inputs();
        self.ask(&SUBMIT);
        self.assert_outputs();

        self.dir.write("upper/own", "own");
        let unrecorded = ["submit", "--include-unrecorded", "--exclude=*", "."];
        self.ask(&unrecorded);
        fs::remove_file(self.dir.path("upper/own")).unwrap();
        for arguments in ["status", "drain", "resume", "gc --dry-run", "gc", "fsck"] {
            self.ask(&Vec::from_iter(arguments.split(' ')));
        }

        // The baseline's client reads each missing member as false, and consults only the first that is true.
        let known = http::post(self.queues[0].0, "/v1/known", r#"{"ids":[]}"#);
        let known = known.unwrap().json();
        for member in ["tracks_files", "tracks_outputs", "tracks_versions"] {
            assert_eq!(known[member], true, "{member} in {known}");
        }

        let items = http::get(self.queues[0].0, "/v1/items?stage=upper&state=done");
        let items = items.unwrap().json();
        let id = items["items"][0]["id"].as_str().unwrap();
        let item: Value = serde_json::from_slice(&self.ask(&["logs", "--json", id])).unwrap();
        assert!(item["attempts"][0]["usage"].is_object(), "{item}");
    }

    fn ask(&self, arguments: &[&str]) -> Vec<u8> {
        let output = self.command(&self.client, arguments).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {log}");
        output.stdout
    }

    /// Compares the outputs with those that follow from the inputs alone.
    fn assert_outputs(&self) {
        let output = |text: &String| (text.lines().next().unwrap().to_owned(), text.to_uppercase());
        let expected: BTreeMap<String, String> = self.inputs.values().map(output).collect();
        let outputs = self.dir.files("upper");
        assert!(
            outputs == expected,
            "{:?} instead of {:?}",
            outputs.keys(),
            expected.keys()
        );
        let total: String = expected.into_values().collect();
        assert!(
            self.dir.files("total")["all"] == total,
            "the reduce has other inputs"
        );
    }
}

fn wait_until_served(queue: SocketAddr) {
    wait::until("the queue is served", || {
        http::get(queue, "/v1/status").is_ok_and(|response| response.status == 200)
    });
}

fn upgrade_in_order(order: [Role; 3], redis: Option<Redis>) {
    let mut deployment = Deployment::start(&old_binary(), redis);
    deployment.use_client();
    for role in order {
        deployment.upgrade(role);
        deployment.use_client();
    }
}

/// Makes a test on disk and one on Redis for each order.
macro_rules! orders {
    ($($name:ident: $($role:ident)+,)+) => {
        $(mod $name {
            use super::*;

            #[test]
            fn on_disk() {
                upgrade_in_order([$(Role::$role),+], None);
            }

            #[test]
            fn on_redis() {
                upgrade_in_order([$(Role::$role),+], Some(Redis::start(&[])));
            }
        })+
    };
}

orders! {
    queue_worker_client: Queue Worker Client,
    queue_client_worker: Queue Client Worker,
    worker_queue_client: Worker Queue Client,
    worker_client_queue: Worker Client Queue,
    client_queue_worker: Client Queue Worker,
    client_worker_queue: Client Worker Queue,
}

#[test]
fn a_worker_uses_the_shim_of_the_other_version() {
    let old = old_binary();
    let today = Path::new(PROGRAM);
    for (worker, shim) in [(&*old, today), (today, &*old)] {
        let mut deployment = Deployment::start(today, None);
        let _shim = Child::start(deployment.command(shim, &["shim", "shim.sock"]));
        deployment.replace_worker(worker, &["--shim=shim.sock"]);
        deployment.use_client();
    }
}
