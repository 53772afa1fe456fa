//! Runs Redis with the hooks of the Compose and Kubernetes recipes, through restarts and crashes.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::tempdir;
use testing::{child, free_port, readme};

use crate::wrapped::{Wrapped, pid_in};

const RECIPES: [&str; 2] = [
    "compose/container-init.yml",
    "kubernetes/container-init/redis.yaml",
];

/// The flags of container-init in a recipe, from `--save-dir` to `--`.
fn state_flags(recipe: &str) -> Vec<String> {
    let text = readme::read(recipe);
    let lines = text.lines().map(str::trim);
    let lines = lines.skip_while(|line| !line.starts_with("- --save-dir"));

    let mut flags: Vec<String> = Vec::new();
    for line in lines.take_while(|line| *line != "- --") {
        match line.strip_prefix("- ") {
            Some("|-") => flags.push(String::new()),
            Some(flag) => flags.push(flag.to_owned()),
            None if line.starts_with('#') => {}
            None => flags.last_mut().unwrap().extend([line, "\n"]),
        }
    }
    flags
}

struct Redis<'a> {
    dir: &'a Path,
    port: String,
    init: Wrapped,
}

impl<'a> Redis<'a> {
    fn start(dir: &'a Path) -> Self {
        let port = free_port().to_string();
        let client = format!("redis-cli -p {port}");
        let mut args = vec![format!("--ready=exec:{client} -e ping")];
        for flag in state_flags(RECIPES[0]) {
            let flag = flag.replace("/data", "data").replace("/state", "state");
            args.push(flag.replace("redis-cli", &client));
        }
        let server = format!(
            "echo $$ > pid; exec redis-server --bind 127.0.0.1 --port {port} --dir data --save '86400 1'"
        );
        args.extend(["--", "sh", "-c", &server].map(String::from));

        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let init = Wrapped::ready(dir, &args);
        Self { dir, port, init }
    }

    fn run(&self, command: &str) -> String {
        let mut client = child::command("redis-cli", &["-e", "-p", &self.port]);
        let output = client.args(command.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn crash_and_restart(mut self) -> Self {
        let pid = Pid::from_raw(pid_in(self.dir, "pid")).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
        assert_eq!(self.init.child.end().code(), Some(137));
        Self::start(self.dir)
    }
}

#[test]
fn both_recipes_have_the_hooks_of_the_manual() {
    let without_spaces = |text: &str| text.replace([' ', '\n', '\'', '\\', '='], "");
    let manual = readme::examples_of_page("docs/container-init/state.md").remove(0);
    let expected = without_spaces(&manual.commands);
    for recipe in RECIPES {
        let flags = without_spaces(&state_flags(recipe).concat());
        let command = format!("container-init{flags}--redis-server--dir/data");
        assert_eq!(command, expected, "{recipe}");
    }
}

#[test]
fn a_crash_of_redis_loses_no_snapshot_and_blames_no_hook() {
    testing::needs::program("redis-server");
    let dir = tempdir().unwrap();
    let dir = dir.path();
    fs::create_dir(dir.join("data")).unwrap();
    let mut redis = Redis::start(dir);
    redis.run("set apple green");
    assert_eq!(redis.init.stop(), Some(0));

    // Redis's own snapshot is newer than the saved state.
    let redis = Redis::start(dir);
    redis.run("set apple red");
    redis.run("save");
    let redis = redis.crash_and_restart();
    assert_eq!(redis.run("get apple"), "red");
    assert!(redis.init.ctl("status").contains("has not read it"));

    // After `ctl state save`, both are equal.
    redis.run("set apple yellow");
    redis.init.ctl("state save");
    let redis = redis.crash_and_restart();
    assert_eq!(redis.run("get apple"), "yellow");
    let status = redis.init.ctl("status");
    assert!(status.contains("the program crashed"), "{status}");
    assert!(!status.contains("hook"), "{status}");
    assert!(!status.contains("has not read it"), "{status}");

    // The data directory is lost together with the program.
    redis.run("set apple brown");
    redis.init.ctl("state save");
    fs::remove_file(dir.join("data/dump.rdb")).unwrap();
    assert_eq!(redis.crash_and_restart().run("get apple"), "brown");
}
