//! After any sequence of edits and crashes, a rerun gives the same outputs as a run from scratch.

#![expect(
    clippy::print_stderr,
    reason = "a failed test shows its seed and its steps"
)]

mod notices;
mod stages;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, SystemTime};

use testing::redis::Redis;
use testing::rng::{Rng, seeds};
use testing::{Child, http, seaweed, wait};

use self::stages::Stages;
use crate::harness::{CREDENTIALS, Dir, Served, call_store, program};

const NAMES: [&str; 4] = ["a9", "a10", "b", "c"];
/// A file of the user in the output directory.
const BYSTANDER: &str = "notes";
const ROUNDS: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Files,
    Rows,
    Objects(SocketAddr),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Each,
    Submit,
    SubmitOnRedis,
    Make,
    MakeOnRedis,
}

/// The inputs, the command and the pipeline. Each has few versions, so that edits often revert to an earlier one.
struct Project {
    kind: Kind,
    seed: u64,
    dir: Dir,
    versions: BTreeMap<&'static str, usize>,
    command: usize,
    stages: Stages,
}

/// A queue with its output directory.
struct Installation {
    mode: Mode,
    queue: Option<Child>,
    redis: Option<Redis>,
    served: Served,
}

impl Mode {
    fn is_make(self) -> bool {
        matches!(self, Self::Make | Self::MakeOnRedis)
    }
}

impl Project {
    fn edit_stages(&mut self, rng: &mut Rng) {
        for _ in 0..rng.below(4) {
            self.stages.edit(rng);
        }
        eprintln!("{}", self.stages.text(":", self.command));
    }

    fn edit(&mut self, rng: &mut Rng) {
        let name = *rng.pick(&NAMES);
        match rng.below(5) {
            0 => self.command = 1 - self.command,
            1 if self.versions.len() > 1 => self.set(name, None),
            _ => self.set(name, Some(rng.below(2))),
        }
        eprintln!("command {}, inputs {:?}", self.command, self.versions);
    }

    fn set(&mut self, name: &'static str, version: Option<usize>) {
        self.versions.remove(name);
        self.versions.extend(version.map(|it| (name, it)));
        let text = version.map_or_default(|it| format!("{name} {it}\n"));
        let path = self.dir.path("in").join(name);
        match (self.kind, version) {
            (Kind::Files, None) => drop(fs::remove_file(path)),
            (Kind::Files, Some(version)) => {
                // A reverted file has its old time again, as after `cp -p`.
                let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000 + version as u64);
                fs::write(&path, text).unwrap();
                fs::File::open(path).unwrap().set_modified(time).unwrap();
            }
            (Kind::Rows, _) => {
                let rows: Vec<_> = self
                    .versions
                    .iter()
                    .map(|(id, value)| format!("{id},{value}\n"))
                    .collect();
                self.dir
                    .write("rows.csv", &format!("id,value\n{}", rows.concat()));
            }
            (Kind::Objects(store), _) => {
                let method = version.map_or("DELETE", |_| "PUT");
                call_store(
                    store,
                    method,
                    &format!("bucket/{}/{name}", self.seed),
                    &text,
                );
            }
        }
    }

    fn location(&self) -> String {
        match self.kind {
            Kind::Files => self.dir.path("in").display().to_string(),
            Kind::Rows => self.dir.path("rows.csv").display().to_string(),
            Kind::Objects(_) => format!("s3://bucket/{}/", self.seed),
        }
    }
}

impl Installation {
    fn new(mode: Mode) -> Self {
        let redis =
            matches!(mode, Mode::SubmitOnRedis | Mode::MakeOnRedis).then(|| Redis::start(&[]));
        Self {
            mode,
            queue: None,
            redis,
            served: Served::new(""),
        }
    }

    fn script(&self, project: &Project) -> String {
        let starts = self.served.dir.path("starts");
        format!(
            "echo >> {}; echo {} | cat - {{in}} > {{out}}",
            starts.display(),
            project.command
        )
    }

    /// How many commands have started.
    fn starts(&self) -> usize {
        fs::read(self.served.dir.path("starts")).map_or(0, |it| it.len())
    }

    fn store_flags(&self) -> Vec<String> {
        self.redis
            .iter()
            .flat_map(|redis| ["--store".to_owned(), redis.url()])
            .collect()
    }

    /// Makes sure that the queue runs. Only submissions make it read its file again.
    fn start_queue(&mut self) {
        if self.queue.is_some() {
            return;
        }
        let store_flags = self.store_flags();
        let mut flags = vec!["--watch-interval", "1h"];
        flags.extend(store_flags.iter().map(String::as_str));
        self.queue = Some(self.served.start("run", "queue", &flags));
        wait::until("the process owns the queue", || {
            http::get(self.served.at, "/v1/status").is_ok_and(|it| it.status == 200)
        });
    }

    fn call(&mut self, project: &Project, extra_flags: &[&str]) -> Command {
        let flags: &[&str] = match project.kind {
            Kind::Rows => &["--csv", "--name", "{meta.id}"],
            _ => &[],
        };
        if self.mode == Mode::Each {
            let mut call = program(&["run", "--each", &project.location()]);
            call.arg(self.served.dir.path("out"))
                .args(flags)
                .args(extra_flags);
            call.args(["--", "sh", "-c", &self.script(project)])
                .env("PATH", "/usr/bin:/bin");
            return call;
        }

        let dir = &self.served.dir;
        let prelude = format!("echo >> {}", dir.path("starts").display());
        dir.write(
            "pipeline.yaml",
            &project.stages.text(&prelude, project.command),
        );
        if self.mode.is_make() {
            let mut call = program(&["make", "--config", "pipeline.yaml", &project.location()]);
            call.args(flags).args(extra_flags).args(self.store_flags());
            call.current_dir(dir.path("")).env("PATH", "/usr/bin:/bin");
            return call;
        }

        self.start_queue();
        let mut call = program(&[
            "submit",
            "--wait",
            "--url",
            &self.served.url(),
            &project.location(),
        ]);
        call.args(flags).args(extra_flags).envs(CREDENTIALS);
        if let Kind::Objects(store) = project.kind {
            call.env("AWS_ENDPOINT_URL", format!("http://{store}"));
        }
        call
    }

    /// Kills a call after some of its commands have started, and sometimes the queue too.
    fn crash(&mut self, project: &Project, rng: &mut Rng) {
        let starts = self.starts() + 1 + rng.below(2);
        let mut call = Child::start(self.call(project, &[]));
        wait::until("commands have started", || {
            self.starts() >= starts || !call.is_running()
        });
        drop(call);
        if rng.one_in(2) {
            self.queue = None;
        }
        eprintln!("killed; the queue runs: {}", self.queue.is_some());
    }

    /// Ends what killed calls have left, because a queue refuses a pipeline that has no stage for it.
    fn drain(&self) {
        if self.queue.is_none() {
            return;
        }
        wait::until("the queue is idle", || {
            let list = self.served.get("runs");
            let runs = list["submissions"].as_array().unwrap();
            for run in runs.iter().filter(|run| run["open"] == true) {
                self.served
                    .ask(&["cancel", "--run", run["name"].as_str().unwrap()]);
            }
            runs.iter()
                .all(|run| run["left"] == 0 && run["open"] == false)
        });
        assert!(self.served.ask(&["fsck"]).status.success());
    }

    /// Deletes some outputs, or all of them.
    fn delete_outputs(&self, rng: &mut Rng) {
        let dir = &self.served.dir;
        let deletes_all = rng.one_in(2);
        for name in dir
            .files("out")
            .into_keys()
            .filter(|name| name != BYSTANDER)
        {
            if deletes_all || rng.one_in(2) {
                eprintln!("deleting the output {name}");
                fs::remove_file(dir.path("out").join(name)).unwrap();
            }
        }
    }

    /// Runs a call to its end, and returns all outputs.
    fn finish(&mut self, project: &Project, flags: &[&str]) -> BTreeMap<String, String> {
        let mut call = Child::start(self.call(project, flags));
        assert!(call.end().success(), "{:?}", call.log());
        self.served.dir.files("out")
    }
}

fn check(seed: u64, kind: Kind, mode: Mode) {
    eprintln!("TEST_SEED={seed}: {kind:?}, {mode:?}");
    let mut rng = Rng::new(seed);
    let mut project = Project {
        kind,
        seed,
        dir: Dir::new(),
        versions: BTreeMap::new(),
        command: 0,
        stages: Stages::new(seed, &mut rng),
    };
    project.set("a9", Some(0));
    project.set("a10", Some(0));
    let mut installation = Installation::new(mode);
    installation
        .served
        .dir
        .write(&format!("out/{BYSTANDER}"), "mine");

    for round in 0..ROUNDS {
        if round > 0 && mode != Mode::Each {
            project.edit_stages(&mut rng);
        }
        project.edit(&mut rng);
        if rng.one_in(3) {
            installation.crash(&project, &mut rng);
            if mode.is_make() {
                project.edit_stages(&mut rng);
            }
        }
        project.edit(&mut rng);
        if rng.one_in(3) {
            installation.delete_outputs(&mut rng);
        }

        let mut flags = Vec::from_iter(rng.one_in(5).then_some("--again"));
        // `submit` refuses the flag if no stage publishes.
        flags.extend((mode == Mode::Each || mode.is_make()).then_some("--prune"));
        let inputs = project.dir.files("");
        eprintln!("call with {flags:?}");
        let mut outputs = installation.finish(&project, &flags);
        assert_eq!(outputs[BYSTANDER], "mine");
        assert_eq!(project.dir.files(""), inputs);
        let scratch_mode = if mode == Mode::Each {
            mode
        } else {
            Mode::Submit
        };
        let expected = Installation::new(scratch_mode).finish(&project, &[]);
        assert!(!expected.is_empty() || project.stages.may_drop_files());
        outputs.retain(|name, _| expected.contains_key(name));
        assert_eq!(outputs, expected);
        installation.drain();
    }

    let starts = installation.starts();
    installation.finish(&project, &[]);
    assert_eq!(installation.starts(), starts, "unchanged inputs ran again");
}

fn files_or_rows(seed: u64) -> Kind {
    [Kind::Files, Kind::Rows][seed.count_ones() as usize % 2]
}

#[test]
fn run_each_equals_a_run_from_scratch() {
    seeds(6).for_each(|seed| check(seed, files_or_rows(seed), Mode::Each));
}

#[test]
fn submit_equals_a_run_from_scratch() {
    seeds(5).for_each(|seed| check(seed, files_or_rows(seed), Mode::Submit));
}

#[test]
fn submit_to_a_queue_on_redis_equals_a_run_from_scratch() {
    seeds(2).for_each(|seed| check(seed, files_or_rows(seed), Mode::SubmitOnRedis));
}

#[test]
fn make_equals_a_run_from_scratch() {
    seeds(3).for_each(|seed| check(seed, files_or_rows(seed), Mode::Make));
}

#[test]
fn make_on_redis_equals_a_run_from_scratch() {
    seeds(1).for_each(|seed| check(seed, files_or_rows(seed), Mode::MakeOnRedis));
}

#[test]
fn submit_of_objects_equals_a_run_from_scratch() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let objects = Kind::Objects(SocketAddr::from(([127, 0, 0, 1], port)));
    for seed in seeds(2) {
        check(
            seed,
            objects,
            [Mode::Submit, Mode::SubmitOnRedis][seed as usize % 2],
        );
    }
}

#[test]
fn a_conflicting_output_fails_at_once_and_names_the_remedy() {
    let served = Served::new("stages: {copy: {run: [cp, '{in}', '{out}'], publish: out}}");
    let _queue = served.start("run", "queue", &[]);
    let input = served.dir.path("in").display().to_string();
    served.dir.write("in/a", "first");
    assert!(served.ask(&["submit", "--wait", &input]).status.success());

    served.dir.write("in/a", "edited");
    let output = served.ask(&["submit", "--wait", &input]);
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(message.contains("a failed in stage copy: "), "{message}");
    assert!(message.contains("add `replace: true`"), "{message}");
    let attempts = |item: &serde_json::Value| item["attempts"].as_array().map_or(0, Vec::len);
    assert_eq!(served.items().values().map(attempts).sum::<usize>(), 1);
}

#[test]
fn a_reduce_computes_expired_intermediate_results_again() {
    let served = Served::new(
        "retention: {done: 2s}\nstages: {one: {run: [cp, '{in}', '{out}']}, \
         all: {needs: [one], kind: reduce, run: [sh, -c, 'cat {in_dir}/* > {out_dir}/total'], \
         publish: out, replace: true}}",
    );
    let _queue = served.start("run", "queue", &[]);
    let input = served.dir.path("in").display().to_string();
    served.dir.write("in/a", "a\n");
    served.dir.write("in/b", "b\n");
    assert!(served.ask(&["submit", "--wait", &input]).status.success());
    wait::until("the finished items have expired", || {
        served.ask(&["gc"]);
        served.items().is_empty()
    });

    served.dir.write("in/c", "c\n");
    assert!(served.ask(&["submit", "--wait", &input]).status.success());
    assert_eq!(served.dir.files("out")["total"], "a\nb\nc\n");
}
