//! Logs that an application has rotated and compressed itself.

use std::fs;
use std::io::Write;
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;
use testing::wait;

use crate::harness::{Rig, assert_same, lines};

pub(crate) fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// Replaces a log by an archive.
fn rotate(rig: &Rig, name: &str, archive: &str) {
    let log = rig.logs().join(name);
    let text = fs::read_to_string(&log).unwrap();
    fs::write(rig.logs().join(archive), gzip(&text)).unwrap();
    fs::remove_file(log).unwrap();
}

fn set_age(rig: &Rig, name: &str, age: Duration) {
    let file = fs::File::open(rig.logs().join(name)).unwrap();
    file.set_modified(SystemTime::now() - age).unwrap();
}

/// The output of a command that must succeed.
fn printed(rig: &Rig, args: &[&str]) -> String {
    let output = rig.run(args);
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {log}");
    String::from_utf8(output.stdout).unwrap()
}

/// Takes the stream from the file's name.
fn rig_with_named_streams() -> Rig {
    let rig = Rig::new("");
    rig.configure("{app}.log*");
    let config = fs::read_to_string(rig.config()).unwrap();
    let config = config.replace("stream: web", "stream: \"{app}\"");
    fs::write(rig.config(), config).unwrap();
    rig
}

#[test]
fn a_file_with_the_time_of_its_rotation_joins_the_stream_of_its_log() {
    for suffix in [
        "-2026-01-31T10-15-00.123",
        "-2026-01-31T10-15-00.123-size",
        "-2026-01-31T10-15-00.123-time",
        "_20260131T101500Z",
    ] {
        let rig = rig_with_named_streams();
        rig.write("shop.log", &lines(0..100));
        rig.write("shop-2026-01-31-audit.log", &lines(900..910));
        rig.drain();
        rig.write("shop.log", &lines(100..200));
        rotate(&rig, "shop.log", &format!("shop{suffix}.log.gz"));
        rig.write("shop.log", &lines(200..300));
        rig.drain();

        let shop = printed(&rig, &["cat", "--stream", "shop"]);
        assert_same(&shop, &lines(0..300), suffix);
        let audit = printed(&rig, &["cat", "--stream", "shop-2026-01-31-audit"]);
        assert_same(&audit, &lines(900..910), suffix);
        assert_eq!(printed(&rig, &["cat"]).lines().count(), 310, "{suffix}");
    }
}

#[test]
fn an_unfinished_archive_beside_its_saved_original_is_no_unsaved_data() {
    let rig = Rig::new("");
    rig.configure("*.log*");
    rig.write("app.log.1", &lines(0..5000));
    rig.write("app.log", &lines(5000..5010));
    rig.drain();
    let archive = gzip(&lines(0..5000));
    let unfinished = rig.logs().join("app.log.1.gz");
    fs::write(&unfinished, &archive[..archive.len() / 2]).unwrap();

    printed(&rig, &["drain", "--grace", "10s"]);
    printed(&rig, &["verify", "--against", rig.logs().to_str().unwrap()]);
    assert_same(&printed(&rig, &["cat"]), &lines(0..5010), "cat");

    // Half an archive of other lines is unsaved data.
    let other = gzip(&lines(7000..12_000));
    fs::write(&unfinished, &other[..other.len() / 2]).unwrap();
    assert_eq!(rig.run(&["drain", "--grace", "6s"]).status.code(), Some(3));
}

#[test]
fn an_archive_that_was_compressed_after_the_last_line_precedes_the_live_log() {
    let rig = Rig::new("");
    rig.configure("*.log*");
    rig.write("error.log", &lines(100..101));
    set_age(&rig, "error.log", Duration::from_secs(1));
    fs::write(
        rig.logs().join("error-2026-01-30.log.gz"),
        gzip(&lines(0..100)),
    )
    .unwrap();
    rig.drain();
    rig.write("error.log", &lines(101..102));
    rig.drain();

    assert_same(&printed(&rig, &["cat"]), &lines(0..102), "cat");
}

#[test]
fn a_log_that_was_uploaded_again_reads_as_complete() {
    let rig = Rig::new("delete-after: 1s\ncut: {age: 1s}");
    rig.configure("*.log*");
    for first in [0, 100, 200] {
        rig.write("app.log", &lines(first..first + 100));
        rig.drain();
    }
    let mut keys = rig
        .objects()
        .into_keys()
        .filter(|key| key.ends_with(".zst"));
    fs::remove_file(rig.path("store").join(keys.nth(1).unwrap())).unwrap();
    assert!(!rig.run(&["cat"]).status.success());

    rotate(&rig, "app.log", "app.log.1.gz");
    rig.write("app.log", &lines(300..310));
    let child = rig.start();
    wait::until("the archive is deleted", || {
        !rig.logs().join("app.log.1.gz").exists()
    });
    assert_eq!(rig.stop(child), 0);

    assert_same(&printed(&rig, &["cat"]), &lines(0..310), "cat");
    assert_same(&rig.text(), &lines(0..310), "restore");
    printed(&rig, &["verify"]);
}
