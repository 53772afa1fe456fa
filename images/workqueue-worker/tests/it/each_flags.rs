//! Which commands `run --each` starts, and what it reports about them.

use std::fs;
use std::process::Command;

use testing::{Child, wait};

use crate::harness::{Dir, assert_says, program, summary};

/// Runs a shell text for each line of the file `list`.
fn each_line(dir: &Dir, flags: &[&str], script: &str) -> Command {
    let mut call = program(&["run", "-j", "1", "--lines", "--each", "list", "out"]);
    call.args(flags).args(["--", "sh", "-c", script]);
    call.current_dir(dir.path("")).env("PATH", "/usr/bin:/bin");
    call
}

#[test]
fn skipped_items_are_counted_and_again_runs_them() {
    let dir = Dir::new();
    let run = |flags| each_line(&dir, flags, "echo {meta.line}").output().unwrap();
    dir.write("list", "a\nb\n");
    assert_says(&run(&[]), "2 ran, 0 skipped");
    dir.write("list", "a\nb\nc\n");
    assert_says(&run(&[]), "1 ran, 2 skipped");
    let again = run(&["--again"]);
    assert_says(&again, "3 ran, 0 skipped");
    assert!(again.stdout.starts_with(b"a\nb\nc\n"), "{again:?}");
}

#[test]
fn no_command_starts_after_the_limit_of_halt() {
    let dir = Dir::new();
    dir.write("list", &"line\n".repeat(3000));
    let starts = dir.path("starts");
    let script = format!("echo >> {}; exit 65", starts.display());
    let output = each_line(&dir, &["--halt", "2"], &script).output().unwrap();
    assert_eq!(summary(&output).0, "done=0 dead=2 cancelled=0 left=2998");
    assert_eq!(fs::read(starts).unwrap().len(), 2);
}

#[test]
fn an_item_during_which_the_process_is_always_killed_is_dead_lettered() {
    let dir = Dir::new();
    dir.write("list", "large\n");
    let started = dir.path("started");
    let script = format!("touch {}; exec sleep 20", started.display());
    for _ in 0..3 {
        let mut call = Child::start(each_line(&dir, &["--name", "{meta.line}"], &script));
        wait::until("the command runs", || fs::remove_file(&started).is_ok());
        call.kill();
    }
    let output = each_line(&dir, &["--name", "{meta.line}"], &script)
        .output()
        .unwrap();
    assert_says(&output, "large failed: the run was killed 3 times");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn a_url_is_not_taken_for_a_directory() {
    let dir = Dir::new();
    let mut call = program(&["run", "--each", "in", "s3://bucket/out", "--", "true"]);
    let output = call.current_dir(dir.path("")).output().unwrap();
    assert_says(&output, "not a URL");
    assert!(!dir.path("s3:").exists());
}
