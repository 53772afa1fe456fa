//! Tests `--logs tee`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use tempfile::tempdir;
use testing::{Child, Rng, child, http, wait};

use crate::wrapped::{Wrapped, pid_in};

/// Starts a command with its standard output in the file `output` of its working directory.
fn start_into_file(command: &Command) -> Child {
    let mut redirected = child::through(&["sh", "-c", "exec \"$@\" > output", "sh"], command);
    redirected.current_dir(command.get_current_dir().unwrap());
    Child::start(redirected)
}

#[test]
fn binary_output_arrives_complete_and_unchanged() {
    let dir = tempdir().unwrap();
    let mut rng = Rng::from_environment();
    // The length of the block is odd, so that its copies meet the buffers at different places.
    let block: Vec<u8> = (0..1_000_003)
        .map(|_| rng.draw().to_le_bytes()[0])
        .collect();
    let mut bytes = block.repeat(50);
    bytes.extend(b"no final line break");
    fs::write(dir.path().join("input"), &bytes).unwrap();

    let [output, errors] = ["output", "errors"].map(|name| dir.path().join(name));
    let flags = [
        "--probe-addr=127.0.0.1:0",
        "--admin-addr=127.0.0.1:0",
        "--log=off",
        "--logs=tee",
    ];
    let status = child::command(crate::wrapped::BINARY, &flags)
        .args([
            "--",
            "sh",
            "-c",
            r"printf 'a\000\377\r\nb' >&2; exec cat input",
        ])
        .current_dir(dir.path())
        .stdout(File::create(&output).unwrap())
        .stderr(File::create(&errors).unwrap())
        .status();

    assert_eq!(status.unwrap().code(), Some(0));
    let output = fs::read(output).unwrap();
    assert_eq!(output.len(), bytes.len());
    assert!(output == bytes, "the bytes differ");
    assert_eq!(fs::read(errors).unwrap(), b"a\0\xff\r\nb");
}

#[test]
fn a_follower_sees_old_and_new_lines_of_both_streams() {
    let dir = tempdir().unwrap();
    let script =
        "echo first line; while read line; do echo \"out $line\"; echo \"err $line\" >&2; done";
    // The streams have their own names only if they lead to different places.
    let start = |command| {
        let redirection = ["sh", "-c", r#"exec "$@" > /dev/null"#, "sh"];
        Some(Child::start(child::through(&redirection, &command)))
    };
    let args = ["--logs=tee", "--", "sh", "-c", script];
    let mut wrapped = Wrapped::start_by(dir.path(), &args, start).unwrap();
    let follower = Child::start(wrapped.ctl_command("logs -f"));
    let until_line = |stream: &str, text: &str| {
        wait::until(&format!("the follower prints {text:?}"), || {
            follower
                .log()
                .iter()
                .any(|line| line.contains(stream) && line.ends_with(text))
        });
    };

    until_line("stdout", "first line");
    wrapped.child.write_line("één");
    until_line("stdout", "out één");
    until_line("stderr", "err één");
}

#[test]
fn output_that_cannot_be_written_is_reported_and_the_program_goes_on() {
    let dir = tempdir().unwrap();
    let args = [
        "--logs=tee",
        "--",
        "sh",
        "-c",
        "echo lost; read line; echo lost; read line; exit 5",
    ];
    let onto_full_disk = |command| {
        let shell = ["sh", "-c", "exec \"$@\" > /dev/full", "sh"];
        Some(Child::start(child::through(&shell, &command)))
    };
    let mut wrapped = Wrapped::start_by(dir.path(), &args, onto_full_disk).unwrap();

    // The log begins with the interface, which may be after the first line of the program.
    wrapped.child.write_line("");
    let line = wrapped
        .child
        .logged("output of the program cannot be written, and is lost");
    assert_eq!(line["stream"], "stdout");
    wrapped.child.write_line("");
    assert_eq!(wrapped.child.end().code(), Some(5));
}

#[test]
fn a_follower_that_never_reads_does_not_block_the_program() {
    const ROUNDS: u64 = 30;
    const ROUND_BYTES: u64 = 1_000_000;
    let dir = tempdir().unwrap();
    let script =
        format!("while read line; do yes $(printf %0999d 0) | head -c {ROUND_BYTES}; done");
    let args = ["--logs=tee", "--", "sh", "-c", &script];
    let mut wrapped =
        Wrapped::start_by(dir.path(), &args, |it| Some(start_into_file(&it))).unwrap();
    let mut follower = http::connect(wrapped.admin, wait::LONGEST).unwrap();
    follower
        .write_all(&http::request("GET", "/mgmt/v1/logs?follow=1", &[], ""))
        .unwrap();
    follower.read_exact(&mut [0; 12]).unwrap();

    // Much of a fast output never reaches followers. So each round waits until its lines were sent to them.
    for round in 1..=ROUNDS {
        let last_lines = || {
            http::get(wrapped.admin, "/mgmt/v1/logs?tail=1")
                .unwrap()
                .body
        };
        let previous = last_lines();
        wrapped.child.write_line("");
        wait::until("the output is complete", || {
            fs::metadata(dir.path().join("output")).unwrap().len() == round * ROUND_BYTES
        });
        wait::until("the log has new lines", || last_lines() != previous);
    }
    assert_eq!(wrapped.status("/readyz"), 200);
}

/// More than the pipe to the reader holds, and little enough that the program can write it all and end.
const LAST_OUTPUT: &str = "head -c 100000 /dev/zero";

/// Starts a script whose standard output is the named pipe `output`. The returned file keeps the pipe open.
fn start_unread(dir: &Path, flags: &[&str], script: &str) -> (Wrapped, File) {
    let pipe = dir.join("output");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let reader = File::options().read(true).write(true).open(pipe).unwrap();
    let args = [flags, &["--logs=tee", "--", "sh", "-c", script]].concat();
    let wrapped = Wrapped::start_by(dir, &args, |it| Some(start_into_file(&it))).unwrap();
    (wrapped, reader)
}

#[test]
fn a_slow_reader_gets_the_end_of_the_output() {
    let dir = tempdir().unwrap();
    let script = format!("read line; {LAST_OUTPUT}");
    let (mut wrapped, pipe) = start_unread(dir.path(), &[], &script);
    wrapped.child.write_line("");
    wrapped.child.logged("the program exited with code 0");

    // During a stop, the output would be abandoned after 5 seconds.
    let end = Instant::now();
    wait::until("6 seconds are over", || end.elapsed().as_secs() >= 6);
    assert!(wrapped.child.is_running());
    let mut output = File::open(dir.path().join("output")).unwrap();
    drop(pipe);
    assert_eq!(output.read_to_end(&mut Vec::new()).unwrap(), 100_000);
    assert_eq!(wrapped.child.end().code(), Some(0));
}

#[test]
fn output_that_is_not_read_does_not_change_the_exit_code_of_a_stop() {
    let dir = tempdir().unwrap();
    let script = format!("trap 'exit 3' TERM; {LAST_OUTPUT}; echo $$ > pid; sleep 600 & wait");
    let (mut wrapped, _pipe) = start_unread(dir.path(), &[], &script);
    pid_in(dir.path(), "pid");
    assert_eq!(wrapped.stop(), Some(3));
    wrapped
        .child
        .logged("the end of the program's output is lost, because it was not read in time");
}

#[test]
fn lines_stay_whole_and_in_order_if_both_streams_are_one_pipe() {
    let script =
        r#"for number in $(seq 2000); do printf '%0300d\n' $number >&$((number % 2 + 1)); done"#;
    let command =
        crate::inits::Init::OwnWithInterface.command(&["--logs=tee"], &["bash", "-c", script]);
    let merged = child::through(&["sh", "-c", r#"exec "$@" 2>&1"#, "sh"], &command);

    let mut lines = crate::inits::run(merged).lines;
    lines.retain(|line| line.contains(&"0".repeat(20)));
    let expected: Vec<String> = (1..=2000).map(|number| format!("{number:0300}")).collect();
    assert!(lines == expected, "lines are torn or out of order");
}

#[test]
fn bulk_output_into_a_pipe_arrives_unchanged_and_reaches_the_log() {
    let dir = tempdir().unwrap();
    let text: String = (0..500_000)
        .map(|number| format!("line {number}\n"))
        .collect();
    fs::write(dir.path().join("input"), &text).unwrap();
    let (mut wrapped, pipe) = start_unread(dir.path(), &[], "cat input; read line");
    let mut output = File::open(dir.path().join("output")).unwrap();
    drop(pipe);

    let mut bytes = vec![0; text.len()];
    output.read_exact(&mut bytes).unwrap();
    assert!(bytes == text.as_bytes(), "the bytes differ");
    wait::until("the log has the last line", || {
        let log = http::get(wrapped.admin, "/mgmt/v1/logs?tail=20").unwrap();
        log.text().contains("line 499999")
    });

    wrapped.child.write_line("");
    assert_eq!(output.read_to_end(&mut bytes).unwrap(), 0);
}

#[test]
fn the_program_gets_sigpipe_when_the_reader_of_bulk_output_leaves() {
    let dir = tempdir().unwrap();
    let (mut wrapped, mut pipe) = start_unread(dir.path(), &[], "exec yes");
    pipe.read_exact(&mut vec![0; 1_000_000]).unwrap();
    drop(pipe);
    assert_eq!(wrapped.child.end().code(), Some(141));
}
