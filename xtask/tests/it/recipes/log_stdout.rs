//! Runs `log-stdout.sh` on volumes that are full or not writable.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use crate::root;

#[test]
fn the_first_line_after_a_full_volume_is_saved_whole() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("app.log");
    symlink("/dev/full", &log).expect("a link");
    let mut script = Command::new("timeout")
        .args(["60", "sh"])
        .arg(root().join("compose/sidecars/log-stdout.sh"))
        .arg(&log)
        .arg("cat")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("sh");
    let mut input = script.stdin.take().expect("a pipe");
    let mut errors = BufReader::new(script.stderr.take().expect("a pipe"));

    input.write_all(b"lost\n").expect("the script reads");
    let mut error = String::new();
    errors.read_line(&mut error).expect("an error message");
    assert!(!error.is_empty(), "the failed write is not reported");

    // The failed write has left half a line.
    fs::remove_file(&log).expect("the link");
    fs::write(&log, "lo").expect("a file");
    input.write_all(b"one\ntwo\n").expect("the script reads");
    drop(input);

    // The copy outlives the command, and closes the output after the last line.
    let mut output = String::new();
    let mut stdout = script.stdout.take().expect("a pipe");
    stdout.read_to_string(&mut output).expect("the output");
    assert!(script.wait().expect("an exit status").success());
    assert_eq!(output, "lost\none\ntwo\n");
    assert_eq!(fs::read_to_string(&log).expect("the log"), "lo\none\ntwo\n");
}

#[test]
fn a_log_that_cannot_be_written_never_stops_the_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |log: &str| {
        let mut script = Command::new("sh");
        script.arg(root().join("compose/sidecars/log-stdout.sh"));
        let output = script
            .arg(dir.path().join(log))
            .args(["echo", "order"])
            .output();
        let output = output.expect("sh");
        assert!(
            output.status.success() && output.stdout == b"order\n",
            "{output:?}"
        );
    };
    run("missing/app.log");

    // Not even root can append to a directory.
    fs::create_dir(dir.path().join("app.log")).expect("a directory");
    run("app.log");
    let user = std::os::unix::fs::MetadataExt::uid(&dir.path().metadata().expect("a directory"));
    let other_log = dir.path().join(format!("app.log.user{user}"));
    assert_eq!(fs::read_to_string(other_log).expect("a log"), "order\n");
}
