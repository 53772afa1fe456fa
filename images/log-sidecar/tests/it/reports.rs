//! Tests scenarios in which users of other log shippers have reported lost or duplicate lines.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use testing::Signal;

use crate::harness::{Rig, assert_same, lines};

const QUICK: &str = "cut: {age: 200ms}";

/// fluentd#4243: a rotated file matches the pattern, and its writer has not let go of it.
#[test]
fn late_lines_of_a_rotated_file_are_saved() {
    let rig = Rig::new(QUICK);
    rig.configure("*.log*");
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    fs::rename(rig.logs().join("a.log"), rig.logs().join("a.log.1")).unwrap();
    for round in 1..4 {
        rig.write("a.log.1", &lines(round * 10..round * 10 + 10));
        rig.write("a.log", &lines(100 + round * 10..110 + round * 10));
        let written = lines(0..round * 10 + 10).len() + lines(110..110 + round * 10).len();
        rig.until_saved(written as u64);
    }
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &(lines(0..40) + &lines(110..140)), "");
}

/// fluentd-kubernetes-daemonset#465: a link leads to the newest of files that are rotated at once.
#[test]
fn quick_rotations_behind_a_link_lose_no_line() {
    let rig = Rig::new(QUICK);
    let (link, new) = (rig.logs().join("current.log"), rig.logs().join("new"));
    let child = rig.start();
    for round in 0..3 {
        let name = format!("{round}.log");
        rig.write(&name, &lines(round * 10..round * 10 + 10));
        symlink(&name, &new).unwrap();
        fs::rename(&new, &link).unwrap();
    }
    rig.write("current.log", &lines(30..40));
    assert_eq!(rig.stop(child), 0);
    let mut all: Vec<_> = rig.restored().into_values().collect();
    all.sort();
    let expected = [lines(0..10), lines(10..20), lines(20..40)].map(String::into_bytes);
    assert_eq!(all, expected);
}

/// logback#921: a crash while a log is compressed leaves it under an unexpected name.
#[test]
fn a_log_whose_compression_was_interrupted_is_saved_once() {
    let rig = Rig::new(QUICK);
    rig.configure("*.log*");
    rig.write("app.log", &lines(0..10));
    let child = rig.start();
    rig.until_saved(1);
    rig.write("app.log", &lines(10..20));
    let left = rig.logs().join("app.0.log2713845230987.tmp");
    fs::rename(rig.logs().join("app.log"), left).unwrap();
    fs::write(rig.logs().join("app.0.log.gz"), [0x1f, 0x8b, 8, 0, 0, 0]).unwrap();
    rig.write("app.log", &lines(20..30));
    assert_eq!(
        rig.stop(child),
        3,
        "a half-compressed file is reported and not saved"
    );
    assert_same(&rig.text(), &lines(0..30), "");
}

/// kubernetes#91765: a container in a crash loop has logs of earlier lives, compressed by the kubelet.
#[test]
fn logs_of_all_restarts_of_a_container_are_saved() {
    let rig = Rig::new(QUICK);
    rig.configure("*/*.log*");
    fs::create_dir(rig.logs().join("app")).unwrap();
    rig.write("app/1.log.20200604-081517", &lines(0..10));
    let compressed = rig.logs().join("app/1.log.20200604-081517");
    assert!(
        testing::needs::command("gzip")
            .arg(compressed)
            .status()
            .unwrap()
            .success()
    );
    rig.write("app/1.log", &lines(10..20));
    let child = rig.start();
    rig.write("app/2.log", &lines(20..30));
    rig.until_saved(lines(0..30).len() as u64);
    assert_eq!(rig.stop(child), 0);
    let mut all: Vec<_> = rig.restored().into_values().flatten().collect();
    all.sort_unstable();
    let mut expected = lines(0..30).into_bytes();
    expected.sort_unstable();
    assert_eq!(all, expected);
}

/// beats#17396: the application is shutting down too, and keeps logging for some seconds.
#[test]
fn lines_written_after_the_request_to_stop_are_saved() {
    let rig = Rig::new("");
    rig.write("a.log", &lines(0..10));
    let mut child = rig.start();
    child.signal(Signal::SIGTERM);
    for line in 10..20 {
        #[expect(clippy::disallowed_methods, reason = "paces the writer")]
        std::thread::sleep(Duration::from_millis(250));
        rig.write("a.log", &lines(line..line + 1));
    }
    assert_eq!(child.end().code(), Some(0));
    assert_same(&rig.text(), &lines(0..20), "");
}
