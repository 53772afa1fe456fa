//! Real logrotate in every combination of its usual directives, on a busy and on a quiet log.
//!
//! The reference is what logrotate has kept on the disk. CI runs the hardest combination, and `soak` runs all.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use std::thread;
use std::time::Duration;

use tailing::generation::Compression;
use testing::rng::amount;
use testing::{http, wait};

use crate::harness::{Rig, lines};

const ROTATIONS: u32 = 3;
/// Longer than the resolution of the times in archives, and than the `%s` in a file name.
const QUIET: Duration = Duration::from_secs(3);
const OPTIONS: [&str; 4] = [
    "compress",
    "delaycompress",
    "dateext\ndateformat -%s",
    "olddir old\ncreateolddir",
];
/// Number of combinations that run at the same time.
const CONCURRENCY: usize = 8;

#[derive(Debug)]
struct Case {
    directives: String,
    is_busy: bool,
}

struct Application<'r> {
    rig: &'r Rig,
    log: File,
    written: u32,
}

impl<'r> Application<'r> {
    fn start(rig: &'r Rig) -> Self {
        Self {
            rig,
            log: open(rig),
            written: 0,
        }
    }

    fn write(&mut self, count: u32) {
        let text = lines(self.written..self.written + count);
        self.log.write_all(text.as_bytes()).unwrap();
        self.written += count;
    }

    /// Writes on if the log is busy, and reopens the log when the script of logrotate requests that.
    fn step(&mut self, is_busy: bool) {
        if self.rig.path("reopen").exists() {
            self.log = open(self.rig);
            fs::remove_file(self.rig.path("reopen")).unwrap();
        }
        if is_busy {
            self.write(20);
        }
        #[expect(clippy::disallowed_methods, reason = "paces the writer")]
        thread::sleep(Duration::from_millis(10));
    }
}

fn open(rig: &Rig) -> File {
    let path = rig.logs().join("app.log");
    File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap()
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for choice in 0..1 << OPTIONS.len() {
        let is_chosen = |(bit, _): &(usize, &str)| choice >> bit & 1 == 1;
        let options: Vec<&str> = OPTIONS
            .into_iter()
            .enumerate()
            .filter(is_chosen)
            .map(|(_, option)| option)
            .collect();
        for method in ["copytruncate", "create"] {
            cases.extend([false, true].map(|is_busy| Case {
                directives: format!("{method}\n{}", options.join("\n")),
                is_busy,
            }));
        }
    }
    cases
}

/// The text of all files in and below a directory.
fn kept_text(directory: &Path, text: &mut String) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            kept_text(&path, text);
        } else if path.extension().is_some_and(|it| it == "gz") {
            let mut content = Compression::Gzip
                .decompress(File::open(path).unwrap())
                .unwrap();
            content.read_to_string(text).unwrap();
        } else {
            text.push_str(&fs::read_to_string(path).unwrap());
        }
    }
}

fn check(case: &Case) {
    let rig = Rig::new("cut: {age: 1s}");
    rig.configure("**/*.log*");
    let reopen = rig.path("reopen").display().to_string();
    let configuration = format!(
        "{}/app.log {{\nrotate 9\n{}\npostrotate\ntouch {reopen}\nwhile test -e {reopen}; do sleep 0.01; done\n\
         endscript\n}}\n",
        rig.logs().display(),
        case.directives
    );
    fs::write(rig.path("logrotate.conf"), configuration).unwrap();

    let mut application = Application::start(&rig);
    let sidecar = rig.start();
    for _ in 0..ROTATIONS {
        application.write(100);
        (0..QUIET.as_millis() / 10).for_each(|_| application.step(case.is_busy));

        let mut logrotate = testing::needs::command("logrotate");
        logrotate.args(["--force", "--state"]);
        logrotate.args([rig.path("logrotate.state"), rig.path("logrotate.conf")]);
        let mut rotation = logrotate.spawn().expect("logrotate is installed");
        let status = wait::until_some("the log is rotated", || {
            application.step(case.is_busy);
            rotation.try_wait().unwrap()
        });
        assert!(status.success(), "{case:?}");
    }
    let metrics = http::get(sidecar.address("probe"), "/metrics")
        .unwrap()
        .text();
    assert_eq!(rig.stop(sidecar), 0, "{case:?}");

    let saved = String::from_utf8(rig.run(&["cat"]).stdout).unwrap();
    let saved_lines: BTreeSet<&str> = saved.lines().collect();
    assert_eq!(
        saved.lines().count(),
        saved_lines.len(),
        "duplicates: {case:?}"
    );

    let mut kept = String::new();
    kept_text(&rig.logs(), &mut kept);
    let missing = kept.lines().find(|line| !saved_lines.contains(line));
    assert_eq!(missing, None, "{case:?}");

    let written = lines(0..application.written);
    assert!(
        saved_lines.is_subset(&written.lines().collect()),
        "{case:?}"
    );
    for counter in ["saved_again_total", "missed_files_total"] {
        assert!(
            metrics.contains(&format!("log_sidecar_{counter} 0\n")),
            "{counter}: {case:?}"
        );
    }
}

#[test]
fn every_line_that_logrotate_keeps_is_saved_once() {
    let mut cases = cases();
    let is_thorough = amount(0, 1) == 1;
    cases.retain(|case| is_thorough || case.directives == "copytruncate\ncompress");
    for some in cases.chunks(CONCURRENCY) {
        thread::scope(|scope| {
            for case in some {
                scope.spawn(|| check(case));
            }
        });
    }
}
