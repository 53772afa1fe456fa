//! `logrotate` with the directives that Debian's packages use, and with others that administrators add.
//!
//! Directives that name a user are left out, as these users exist only together with the package.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use testing::wait;

use super::{LINES, compare_in_three_parts, run_three_parts, saved_text};
use crate::harness::{Rig, assert_same, lines};

/// Lines between two rotations.
const LINES_PER_LOG: u32 = 100;
/// Pause between two lines. Each log then lasts for a second.
const PAUSE: Duration = Duration::from_millis(10);

/// The behaviour of an application while its log is rotated.
#[derive(Clone, Copy, PartialEq)]
enum Writer {
    /// Goes on writing to the renamed log, until a script of logrotate signals it to open a new one.
    Reopens,
    /// Goes on writing, and opens the log anew for each line.
    OpensForEachLine,
    /// Goes on writing to the same file.
    KeepsOpen,
    /// Writes nothing until logrotate has exited, and goes on with the same file.
    Waits,
}

/// An application whose log is rotated by logrotate.
struct Application {
    writer: Writer,
    log: PathBuf,
    file: File,
    /// Whether logrotate creates the new log. Then logrotate fails if the application is faster.
    has_create: bool,
    /// While this file exists, logrotate waits until the application has opened a new log.
    reopen: PathBuf,
    logrotate: PathBuf,
    rotation: Option<Child>,
}

// === impl Application ===

impl Application {
    fn start(rig: &Rig, writer: Writer, directives: &str) -> Self {
        let log = rig.logs().join("app.log");
        let reopen = rig.path("reopen");
        let mut directives = directives.to_owned();
        if writer == Writer::Reopens {
            let reopen = reopen.display();
            directives += &format!(
                "\npostrotate\ntouch {reopen}\nwhile test -e {reopen}; do sleep 0.01; done\nendscript"
            );
        }

        let logrotate = rig.path("logrotate.conf");
        let text = format!("{} {{\n{directives}\n}}\n", log.display());
        fs::write(&logrotate, text).unwrap();

        Self {
            writer,
            file: open(&log),
            has_create: directives.lines().any(|line| line.starts_with("create")),
            log,
            reopen,
            logrotate,
            rotation: None,
        }
    }

    /// Writes lines, and lets logrotate rotate the log in the middle of each hundred.
    fn write(&mut self, numbers: Range<u32>) {
        for number in numbers {
            if number % LINES_PER_LOG == LINES_PER_LOG / 2 {
                self.finish_rotation();
                self.start_rotation();
            }
            if self.writer == Writer::Waits {
                self.finish_rotation();
            }
            if self.writer == Writer::OpensForEachLine {
                self.open_for_a_line();
            }
            self.open_new_log_if_requested();

            let line = lines(number..number + 1);
            self.file.write_all(line.as_bytes()).unwrap();
            #[expect(clippy::disallowed_methods, reason = "paces the writer")]
            std::thread::sleep(PAUSE);
        }
        self.finish_rotation();
    }

    fn start_rotation(&mut self) {
        let state = self.logrotate.with_extension("state");
        let mut logrotate = testing::needs::command("logrotate");
        logrotate
            .args(["--force", "--state"])
            .arg(state)
            .arg(&self.logrotate);
        self.rotation = Some(logrotate.spawn().expect("logrotate is installed"));
    }

    fn finish_rotation(&mut self) {
        let Some(mut rotation) = self.rotation.take() else {
            return;
        };
        let status = wait::until_some("the log is rotated", || {
            self.open_new_log_if_requested();
            rotation.try_wait().unwrap()
        });
        assert!(status.success());
    }

    fn open_for_a_line(&mut self) {
        self.file = if self.has_create {
            wait::until_some("logrotate has created the new log", || {
                File::options().append(true).open(&self.log).ok()
            })
        } else {
            open(&self.log)
        };
    }

    fn open_new_log_if_requested(&mut self) {
        if self.reopen.exists() {
            self.file = open(&self.log);
            fs::remove_file(&self.reopen).unwrap();
        }
    }
}

fn open(log: &Path) -> File {
    File::options().create(true).append(true).open(log).unwrap()
}

/// Tests logrotate with these directives. `pattern` selects the log files.
fn compare(pattern: &str, writer: Writer, directives: &str) {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.configure(pattern);
    let mut application = Application::start(&rig, writer, directives);
    compare_in_three_parts(&rig, directives, |numbers| application.write(numbers));
}

// Debian's packages.

/// nginx, Apache and Squid have the same directives.
#[test]
fn nginx() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nmissingok\nrotate 14\ncompress\ndelaycompress\nnotifempty\ncreate 0640\nsharedscripts",
    );
}

/// rsyslog, HAProxy and Samba have the same directives. The application creates the new log.
#[test]
fn rsyslog() {
    compare(
        "*.log*",
        Writer::Reopens,
        "rotate 4\nweekly\nmissingok\nnotifempty\ncompress\ndelaycompress\nsharedscripts",
    );
}

#[test]
fn mariadb() {
    compare(
        "*.log*",
        Writer::Reopens,
        "missingok\nnotifempty\nmonthly\nrotate 6\nmaxsize 500M\nminsize 50M\ncompress\ndelaycompress\n\
         sharedscripts",
    );
}

/// The log is compressed as soon as the application has opened a new one.
#[test]
fn mosquitto() {
    compare(
        "*.log*",
        Writer::Reopens,
        "rotate 7\ndaily\ncompress\nsize 100k\nnocreate\nmissingok",
    );
}

#[test]
fn redis() {
    compare(
        "*.log*",
        Writer::OpensForEachLine,
        "weekly\nmissingok\nrotate 12\ncompress\nnotifempty\ndelaycompress\ncreate",
    );
}

#[test]
fn exim() {
    compare(
        "*.log*",
        Writer::OpensForEachLine,
        "daily\nmissingok\nrotate 10\ncompress\ndelaycompress\nnotifempty\nnocreate",
    );
}

/// PostgreSQL and Prometheus have the same directives.
#[test]
fn postgresql() {
    compare(
        "*.log*",
        Writer::Waits,
        "weekly\nrotate 10\ncopytruncate\ndelaycompress\ncompress\nnotifempty\nmissingok",
    );
}

#[test]
fn tomcat() {
    compare(
        "*.log*",
        Writer::Waits,
        "copytruncate\nweekly\nrotate 52\ncompress\nmissingok",
    );
}

// Directives that administrators add.

#[test]
fn copytruncate_without_compress() {
    compare("*.log*", Writer::Waits, "daily\nrotate 14\ncopytruncate");
}

#[test]
fn copytruncate_into_another_dir() {
    compare(
        "**/*.log*",
        Writer::Waits,
        "daily\nrotate 14\ncopytruncate\nolddir old\ncreateolddir",
    );
}

#[test]
fn another_dir() {
    compare(
        "**/*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ndelaycompress\nolddir old\ncreateolddir",
    );
}

/// The log is never emptied, so each copy begins with the lines of the last one.
#[test]
fn copy() {
    compare("*.log*", Writer::KeepsOpen, "daily\nrotate 14\ncopy");
}

/// Logs have names such as `app.log-20261222-1798036800`, and keep them.
#[test]
fn dateext() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ndelaycompress\ndateext\ndateformat -%Y%m%d-%s",
    );
}

/// Compressed logs keep their extension, as in `app.1.log.gz`.
#[test]
fn extension() {
    compare(
        "app*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ndelaycompress\nextension .log",
    );
}

/// Compressed logs are overwritten with random bytes before they are deleted.
#[test]
fn shred() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\nshred",
    );
}

#[test]
fn zstd() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ncompresscmd /usr/bin/zstd\ncompressext .zst",
    );
}

#[test]
fn xz() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ncompresscmd /usr/bin/xz\ncompressext .xz",
    );
}

#[test]
fn bzip2() {
    compare(
        "*.log*",
        Writer::Reopens,
        "daily\nrotate 14\ncreate\ncompress\ncompresscmd /usr/bin/bzip2\ncompressext .bz2",
    );
}

// A limit that docs/log-sidecar/limits.md names.

/// With `copytruncate`, lines are lost that the application writes between the copy and the emptying. All
/// lines that are in files are saved.
#[test]
fn copytruncate_while_the_application_writes() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.configure("*.log*");
    let directives = "daily\nrotate 14\ncopytruncate";
    let mut application = Application::start(&rig, Writer::KeepsOpen, directives);
    run_three_parts(&rig, directives, |numbers| application.write(numbers));

    let missing = missing_lines(&saved_text(&rig), directives);
    for entry in fs::read_dir(rig.logs()).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        for number in &missing {
            assert!(!text.contains(&lines(*number..number + 1)), "line {number}");
        }
    }
}

/// The numbers of written lines that were not saved. All others must have been saved once and in order.
fn missing_lines(saved: &str, case: &str) -> BTreeSet<u32> {
    let is_saved = |number: &u32| saved.contains(&lines(*number..number + 1));
    let (found, missing): (Vec<u32>, Vec<u32>) = (0..3 * LINES).partition(is_saved);

    let expected: String = found
        .iter()
        .map(|number| lines(*number..number + 1))
        .collect();
    assert_same(saved, &expected, case);
    missing.into_iter().collect()
}
