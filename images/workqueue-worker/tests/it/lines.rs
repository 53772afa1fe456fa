//! Commands write each line in one piece, so that lines of two streams cannot get mixed.

use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use crate::harness::{Dir, Served, program};

/// Runs a command, and returns what each of its writes to standard output and standard error had.
fn writes(mut command: Command) -> Vec<String> {
    // A socket for datagrams keeps the borders between writes.
    let (reader, writer) = UnixDatagram::pair().unwrap();
    command.stdout(OwnedFd::from(writer.try_clone().unwrap()));
    command.stderr(OwnedFd::from(writer));
    command.status().unwrap();

    reader.set_nonblocking(true).unwrap();
    let mut writes = Vec::new();
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length) = reader.recv(&mut buffer) {
        writes.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
    }
    writes
}

#[track_caller]
fn assert_whole_lines(command: Command, expected: &[&str]) {
    let writes = writes(command);
    assert!(writes.iter().all(|it| it.ends_with('\n')), "{writes:#?}");
    for text in expected {
        assert!(writes.iter().any(|it| it.contains(text)), "{writes:#?}");
    }
}

#[test]
fn commands_for_a_queue_write_whole_lines() {
    let served = Served::new("stages: {a: {run: [sh, -c, 'seq 500; exit 65']}}");
    let _queue = served.start("run", "queue", &[]);
    served.dir.write("in/a", "");
    symlink("nowhere", served.dir.path("in/link")).unwrap();
    let input = served.dir.path("in");
    let input = input.to_str().unwrap();
    let url = served.url();
    let command = |arguments: &[&str]| program(&[arguments, &["--url", &url]].concat());

    assert_whole_lines(
        command(&["submit", "--wait", input]),
        &["left out", "dead=1"],
    );
    assert_whole_lines(command(&["submit", input]), &["dead-lettered earlier"]);
    assert_whole_lines(command(&["logs"]), &["500"]);
    assert_whole_lines(command(&["logs", "--json"]), &["500"]);
    assert_whole_lines(command(&["gc"]), &["removed"]);
}

#[test]
fn run_for_a_directory_writes_whole_lines() {
    let dir = Dir::new();
    dir.write("in/a", "");
    let each = dir.each(&["--max-attempts", "1"], &["false", "{in}"]);
    assert_whole_lines(each, &["a failed", "dead=1"]);
}
