//! Which files and streams a changed configuration saves.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use crate::harness::{Rig, lines};

#[test]
fn ignore_older_completes_a_partly_saved_file_without_the_journal() {
    let rig = Rig::new("ignore-older: 7d");
    rig.write("app.log", &lines(0..5));
    rig.drain();

    rig.write("app.log", &lines(5..10));
    rig.write("other.log", "ignored\n");
    for name in ["app.log", "other.log"] {
        let file = File::open(rig.logs().join(name)).unwrap();
        testing::file_system::set_written_at(
            &file,
            SystemTime::now() - Duration::from_hours(30 * 24),
        );
    }
    fs::remove_dir_all(rig.state()).unwrap();
    rig.drain();
    assert_eq!(rig.text(), lines(0..10));
}

#[test]
fn both_streams_are_readable_after_a_change_and_a_lost_journal() {
    let rig = Rig::new("");
    rig.write("app.log", &lines(0..5));
    rig.drain();

    let config = fs::read_to_string(rig.config()).unwrap();
    fs::write(
        rig.config(),
        config.replace("stream: web", "stream: access"),
    )
    .unwrap();
    rig.write("app.log", &lines(5..10));
    rig.drain();
    fs::remove_dir_all(rig.state()).unwrap();
    rig.write("app.log", &lines(10..15));
    rig.drain();

    for (stream, numbers) in [("web", 0..5), ("access", 5..15)] {
        let output = rig.run(&["cat", "--stream", stream]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), lines(numbers));
    }
    assert_eq!(rig.verify(&["--deep"]).code, 0);
}

#[test]
fn check_counts_the_files_that_are_too_old() {
    let rig = Rig::new("ignore-older: 7d");
    rig.write("new.log", "new\n");
    rig.write("old.log", "old\n");
    let old = File::open(rig.logs().join("old.log")).unwrap();
    testing::file_system::set_written_at(&old, SystemTime::now() - Duration::from_hours(30 * 24));
    let report = String::from_utf8(rig.run(&["check"]).stdout).unwrap();
    assert!(
        report.contains("\n1 files match") && report.contains("\n1 more files are skipped"),
        "{report}"
    );
}
