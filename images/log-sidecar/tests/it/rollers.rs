//! Runs real programs that write, rotate and compress logs, and compares their lines with the saved ones.
//!
//! Each test has the same three parts. Logs are rotated while log-sidecar runs, while it is stopped, and
//! while it runs again. At the end, `restore` must give all lines, once and in order.

mod java;
mod logrotate;
mod matrix;
mod pipes;
mod python;

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use testing::{free_address, http, wait};

use crate::harness::{Rig, assert_same, lines};

/// Lines that a program gets in each of the three parts of a test.
const LINES: u32 = 200;
/// Lines that a program gets at once.
const CHUNK: u32 = 10;
/// Pause between two chunks. A log of 4 KB then lasts for a second, so log-sidecar sees it before it is
/// rotated, as it does with real logs.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs the three parts of a test. `write` gets the numbers of the lines that it must write, and rotates
/// the logs meanwhile.
fn run_three_parts(rig: &Rig, case: &str, mut write: impl FnMut(Range<u32>)) {
    let probe = free_address();
    let sidecar = rig.start_at(probe);
    write(0..LINES);
    assert_no_loss_is_counted(probe, case);
    assert_eq!(rig.stop(sidecar), 0, "{case}");

    write(LINES..2 * LINES);

    let sidecar = rig.start();
    write(2 * LINES..3 * LINES);
    assert_eq!(rig.stop(sidecar), 0, "{case}");
}

fn assert_no_loss_is_counted(probe: SocketAddr, case: &str) {
    let page = http::get(probe, "/metrics").unwrap().text();
    for counter in [
        "lost_bytes",
        "missed_files",
        "deleted_while_closed",
        "closed_with_unknown_writers",
    ] {
        let name = format!("log_sidecar_{counter}_total");
        let samples: Vec<&str> = page
            .lines()
            .filter(|line| line.starts_with(&name))
            .collect();
        assert!(
            !samples.is_empty() && samples.iter().all(|it| it.ends_with(" 0")),
            "{case}: {samples:?}"
        );
    }
}

/// Runs the three parts of a test, and compares the saved lines with the written ones.
fn compare_in_three_parts(rig: &Rig, case: &str, write: impl FnMut(Range<u32>)) {
    run_three_parts(rig, case, write);

    assert_same(&saved_text(rig), &lines(0..3 * LINES), case);
    let verified = rig.verify(&["--deep"]);
    assert_eq!((verified.code, verified.gaps), (0, 0), "{case}");
}

/// All that was saved. Bytes that are not text can only come from a bug, and are shown as `�`.
fn saved_text(rig: &Rig) -> String {
    let bytes: Vec<u8> = rig.restored().into_values().flatten().collect();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Tests a program that writes the lines of its standard input to logs, and rotates them by itself.
/// `program` gets the directory for the logs.
fn compare_program(pattern: &str, program: impl FnOnce(&Path) -> Command) {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.configure(pattern);

    let mut program = Program::start(program(&rig.logs()));

    program.write(0..CHUNK);
    wait::until("the program has started", || has_first_line(&rig.logs()));

    compare_in_three_parts(&rig, pattern, |numbers| {
        let is_last_part = numbers.end == 3 * LINES;
        program.write(numbers.start.max(CHUNK)..numbers.end);
        if is_last_part {
            program.finish();
        }
    });
}

/// Whether a log in this directory, or in one below it, begins with the first line.
fn has_first_line(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().flatten().any(|entry| {
        let path = entry.path();
        if path.is_dir() {
            has_first_line(&path)
        } else {
            fs::read(path).is_ok_and(|text| text.starts_with(lines(0..1).as_bytes()))
        }
    })
}

/// A program that writes its standard input to logs; killed when dropped.
struct Program(Child);

impl Program {
    fn start(mut command: Command) -> Self {
        let process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self(process)
    }

    fn write(&mut self, numbers: Range<u32>) {
        let input = self.0.stdin.as_mut().unwrap();
        for start in numbers.step_by(CHUNK as usize) {
            let text = lines(start..start + CHUNK);
            input.write_all(text.as_bytes()).unwrap();
            #[expect(clippy::disallowed_methods, reason = "paces the writer")]
            std::thread::sleep(PAUSE);
        }
    }

    /// Closes the standard input, and waits until the program has written everything and exits.
    fn finish(&mut self) {
        self.0.stdin = None;
        wait::until("the program ends", || self.0.try_wait().unwrap().is_some());
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Both calls fail if the program has exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
