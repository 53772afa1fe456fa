//! The commands that a user waits for: their end, Ctrl-C, and prompts.

use std::fs::{self, File};

use rustix::process::{Pid, Signal, kill_process};
use testing::{Child, child, needs, wait};

use crate::harness::{Dir, assert_says, program, summary};

#[test]
fn a_finished_call_exits_without_a_pre_drain() {
    for arguments in [
        &["run", "--each", "in", "out", "--", "true"][..],
        &["make", "in"],
    ] {
        let dir = Dir::new();
        dir.write("in/a", "");
        dir.write("pipeline.yml", "stages: {job: {run: ['true']}}");
        let mut call = program(&[&["--grace=1h", "--pre-drain=30m"], arguments].concat());
        call.current_dir(dir.path("")).env("PATH", "/usr/bin:/bin");
        assert!(Child::start(call).end().success());
    }
}

#[test]
fn ctrl_c_names_the_running_file_and_a_second_one_stops_it() {
    for arguments in [
        &["run", "--each", "in", "out", "--", "sh", "job.sh"][..],
        &["make", "--config", "pipeline.yml", "in"],
    ] {
        let dir = Dir::new();
        dir.write("in/slow", "");
        dir.write("job.sh", "touch started; sleep 30; touch finished");
        dir.write("pipeline.yml", "stages: {job: {run: [sh, job.sh]}}");
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut call = program(&[&["--grace", "5m"], arguments].concat());
        call.current_dir(dir.path("")).env("PATH", "/usr/bin:/bin");
        call.stdin(terminal.slave)
            .stderr(File::create(dir.path("messages")).unwrap());
        let mut child = call.spawn().unwrap();
        wait::until("the command runs", || dir.path("started").exists());

        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        wait::until("the wait is explained", || {
            let messages = fs::read_to_string(dir.path("messages")).unwrap();
            messages.contains("waiting up to 5m for slow; press Ctrl-C again")
        });
        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(3));
        assert!(!dir.path("finished").exists());
    }
}

#[test]
fn a_command_that_prompts_fails_and_the_others_keep_the_terminal() {
    needs::program("setsid");
    let dir = Dir::new();
    dir.write("in/prints", "echo hello > /dev/tty");
    dir.write("in/reads", "read password < /dev/tty");
    dir.write("in/hides-input", "stty -echo < /dev/tty");
    dir.write("in/wrapped", "exec timeout 600 cat /dev/tty");
    let terminal = nix::pty::openpty(None, None).unwrap();
    let each = dir.each(&["--max-attempts", "1"], &["sh", "{in}"]);
    let mut call = child::through(&["setsid", "--ctty", "--wait"], &each);

    let output = call.stdin(terminal.slave).output().unwrap();
    let expected = "done=1 dead=3 cancelled=0 left=0".to_owned();
    assert_eq!(summary(&output), (expected, Some(1)), "{output:?}");
    assert_says(&output, "tried to prompt on the terminal");
}
