//! Tests starts beside an archive that is large, old and partly unreadable.

mod store;

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use testing::file_system::{self, Property};
use testing::{free_address, http, wait};

use crate::harness::{Rig, assert_same, lines};
use store::Store;

const DATED: &str = "logs/dt={date}";
const PREFIXES: [&str; 3] = ["logs", DATED, "logs/{date}/{hour}"];

fn rig(store: &Store, prefix: &str, is_write_only: bool) -> Rig {
    let mut rig = Rig::s3(&store.endpoint(), "bucket", "cut: {raw: 1KiB, age: 100ms}");
    if is_write_only {
        rig = rig.with_store_keys("write-only: true");
    }
    rig.configure("*.log*");
    let config = fs::read_to_string(rig.config()).unwrap();
    fs::write(
        rig.config(),
        config.replace("bucket/logs", &format!("bucket/{prefix}")),
    )
    .unwrap();
    rig
}

fn old_store(prefix: &str) -> Store {
    let store = Store::start();
    let retired = rig(&store, prefix, false);
    retired.write("app.log", "a line of long ago\n");
    retired.drain();
    store.bucket().grow_old(prefix);
    store
}

/// Checks that the new objects have exactly these lines, in any order.
#[track_caller]
fn assert_saved(store: &Store, expected: &str) {
    let mut objects = store.bucket().objects.clone();
    objects.retain(|key, _| key.ends_with(".zst"));
    let text = objects
        .values()
        .flat_map(|it| zstd::decode_all(&it[..]).unwrap());
    let text = String::from_utf8(text.collect()).unwrap();
    assert_same(&sorted(&text), &sorted(expected), "in the store");
}

fn sorted(text: &str) -> String {
    let mut lines: Vec<_> = text.split_inclusive('\n').collect();
    lines.sort_unstable();
    lines.concat()
}

/// Saves everything, and checks `saved_again_total`.
fn save_and_count(rig: &Rig, expected: usize) {
    let probe = free_address();
    let child = rig.start_at(probe);
    let line = format!("\nlog_sidecar_saved_again_total {expected}\n");
    wait::until("the duplicates are counted", || {
        let page = http::get(probe, "/metrics").unwrap().text();
        page.contains(&line) && page.contains("\nlog_sidecar_unsaved_bytes 0\n")
    });
    assert_eq!(rig.stop(child), 0);
}

fn refuse_reads(store: &Store, code: &'static str) {
    let mut bucket = store.bucket();
    bucket.refusals = bucket
        .objects
        .keys()
        .map(|key| (key.clone(), code))
        .collect();
}

fn compress_all(rig: &Rig) {
    assert!(
        testing::needs::command("gzip")
            .arg("-r")
            .arg(rig.logs())
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn with_a_journal_nothing_is_listed_for_known_empty_and_new_files() {
    // Without birth times, recovery needs more requests.
    file_system::require(Property::BirthTimes);
    let store = old_store(DATED);
    let rig = rig(&store, DATED, false);
    rig.write("error.log", "");
    rig.write("app.log", &lines(0..10));
    rig.drain();

    store.take_counts();
    rig.write("app.log", &lines(10..20));
    rig.write("new.log", &lines(20..30));
    rig.drain();
    assert_eq!(store.take_counts().lists, 0);
    assert_saved(&store, &lines(0..30));
}

#[test]
fn without_a_journal_few_of_two_million_objects_are_listed_or_read() {
    // Without birth times, recovery needs more requests.
    file_system::require(Property::BirthTimes);
    for prefix in PREFIXES {
        let store = old_store(prefix);
        let rig = rig(&store, prefix, false);
        rig.write("error.log", "");
        rig.write("app.log", &lines(0..1000));
        rig.drain();

        fs::remove_dir_all(rig.state()).unwrap();
        store.take_counts();
        rig.write("app.log", &lines(1000..1010));
        rig.write("new.log", &lines(1010..1020));
        rig.drain();
        let counts = store.take_counts();
        println!("{prefix}: {counts:?}");
        assert!(counts.lists <= 70 && counts.reads <= 30 && counts.listed_keys <= 20_000);
        assert_saved(&store, &lines(0..1020));
    }
}

#[test]
fn a_log_that_was_truncated_daily_for_years_does_not_try_each_round() {
    // Without birth times, recovery needs more requests.
    file_system::require(Property::BirthTimes);
    let store = Store::start();
    let rig = rig(&store, "logs", false);
    rig.write("app.log", &lines(0..10));
    rig.drain();
    let (key, object) = store.bucket().objects.pop_first().unwrap();
    for round in 0..1000 {
        let key = key.replace("-0/", &format!("-{round}/"));
        store.bucket().objects.insert(key, object.clone());
    }

    fs::remove_dir_all(rig.state()).unwrap();
    fs::write(rig.logs().join("app.log"), lines(10..20)).unwrap();
    store.take_counts();
    rig.drain();
    let counts = store.take_counts();
    assert!(counts.lists + counts.reads <= 150, "{counts:?}");
    assert_eq!(counts.uploads, 1);
}

#[test]
fn compressed_files_are_saved_once_after_a_lost_journal() {
    // Without birth times, recovery needs more requests.
    file_system::require(Property::BirthTimes);
    let store = old_store(DATED);
    let rig = rig(&store, DATED, false);
    for day in 0..50 {
        rig.write(&format!("app-{day}.log"), &lines(day * 30..day * 30 + 30));
    }
    rig.drain();
    compress_all(&rig);

    fs::remove_dir_all(rig.state()).unwrap();
    store.take_counts();
    rig.drain();
    let counts = store.take_counts();
    assert!(counts.lists <= 4 * 50, "{counts:?}");
    assert_saved(&store, &lines(0..1500));
}

#[test]
fn a_compressed_file_is_found_in_the_dirs_of_several_old_days() {
    let rig = Rig::new("date-from: lines").with_store_prefix("{year}/{month}/{day}");
    let text: String = (1..=3)
        .flat_map(|month| (1..=20).map(move |day| (month, day)))
        .map(|(month, day)| format!("2024-{month:02}-{day:02}T12:00:00Z a line\n"))
        .collect();
    rig.write("app.log", &text);
    rig.drain();
    compress_all(&rig);

    fs::remove_dir_all(rig.state()).unwrap();
    rig.drain();
    assert_eq!(rig.text(), text);
}

#[test]
fn a_compressed_copy_that_lacks_the_last_saved_lines_is_not_saved_again() {
    for copied in [5, 55] {
        let store = Store::start();
        let rig = rig(&store, DATED, false);
        rig.write("app.log", &lines(0..copied + 2));
        rig.drain();
        rig.write("app.log.1", &lines(0..copied));
        let gzip = testing::needs::command("gzip")
            .arg(rig.logs().join("app.log.1"))
            .status();
        assert!(gzip.unwrap().success());
        fs::write(rig.logs().join("app.log"), lines(copied + 2..70)).unwrap();

        fs::remove_dir_all(rig.state()).unwrap();
        rig.drain();
        assert_saved(&store, &lines(0..70));
    }
}

#[test]
fn a_file_from_the_unreadable_past_is_saved_and_counted() {
    let store = old_store("logs");
    let rig = rig(&store, "logs", false);
    rig.write("app.log.9", &lines(0..10));
    let file = File::open(rig.logs().join("app.log.9")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_hours(100 * 24))
        .unwrap();

    save_and_count(&rig, 1);
    let counts = store.take_counts();
    assert!(counts.refused > 0 && counts.lists <= 80, "{counts:?}");
    assert_saved(&store, &lines(0..10));
}

#[test]
fn a_file_whose_objects_are_unreadable_is_saved_again_and_counted() {
    let store = Store::start();
    let rig = rig(&store, DATED, false);
    rig.write("app.log", &lines(0..100));
    rig.drain();

    fs::remove_dir_all(rig.state()).unwrap();
    refuse_reads(&store, "InvalidObjectState");
    rig.write("app.log", &lines(100..110));
    save_and_count(&rig, 1);
    assert_saved(&store, &(lines(0..100) + &lines(0..110)));
}

#[test]
fn denied_access_is_waited_out() {
    let store = Store::start();
    let rig = rig(&store, DATED, false);
    rig.write("app.log", &lines(0..10));
    rig.drain();

    fs::remove_dir_all(rig.state()).unwrap();
    refuse_reads(&store, "AccessDenied");
    store.take_counts();
    rig.write("app.log", &lines(10..20));
    let child = rig.start();
    wait::until("the read is retried", || store.bucket().counts.refused >= 3);
    assert_eq!(store.take_counts().uploads, 0);
    store.bucket().refusals.clear();
    rig.finish(child, 20);
}

#[test]
fn write_only_credentials_save_every_line_and_count_duplicates() {
    let store = Store::start();
    store.bucket().is_write_only = true;
    let rig = rig(&store, DATED, true);
    rig.write("app.log", &lines(0..10));
    rig.drain();
    fs::write(rig.logs().join("app.log"), lines(10..20)).unwrap();
    rig.drain();
    assert_saved(&store, &lines(0..20));

    store.bucket().loses_response = true;
    rig.write("app.log", &lines(20..30));
    save_and_count(&rig, 1);
    let mut expected = lines(0..30) + &lines(20..30);
    assert_saved(&store, &expected);

    fs::remove_dir_all(rig.state()).unwrap();
    save_and_count(&rig, 1);
    expected += &lines(10..30);
    assert_saved(&store, &expected);
    assert_eq!(store.take_counts().refused, 0);

    store.bucket().is_write_only = false;
    for command in [&["cat"][..], &["verify", "--deep"]] {
        let output = rig.run(command);
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn a_log_is_found_under_an_earlier_notation_of_the_date() {
    for earlier in [
        "logs",
        "logs/{date}/{hour}",
        "logs/{year}/{month}/{day}",
        "logs/y={year}/{month}{day}",
    ] {
        let store = Store::start();
        let rig = rig(&store, earlier, false);
        rig.write("app.log", &lines(0..10));
        rig.drain();

        let config = fs::read_to_string(rig.config()).unwrap();
        fs::write(
            rig.config(),
            config.replace(&format!("bucket/{earlier}"), &format!("bucket/{DATED}")),
        )
        .unwrap();
        fs::remove_dir_all(rig.state()).unwrap();
        rig.write("app.log", &lines(10..20));
        rig.drain();
        assert_saved(&store, &lines(0..20));
    }
}

#[test]
fn an_old_file_with_unreadable_objects_is_not_ignored() {
    let store = Store::start();
    let rig = rig(&store, "logs", false);
    rig.write("app.log", &lines(0..10));
    rig.drain();

    rig.write("app.log", &lines(10..20));
    rig.write("unknown.log", &lines(20..30));
    for name in ["app.log", "unknown.log"] {
        let file = File::open(rig.logs().join(name)).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_hours(48))
            .unwrap();
    }
    fs::write(
        rig.config(),
        fs::read_to_string(rig.config()).unwrap() + "\nignore-older: 1d\n",
    )
    .unwrap();
    fs::remove_dir_all(rig.state()).unwrap();
    refuse_reads(&store, "InvalidObjectState");
    rig.drain();
    assert_saved(&store, &(lines(0..10) + &lines(0..20)));
}

#[test]
fn a_forbidden_overwrite_means_that_the_object_exists() {
    let store = Store::start();
    store.bucket().forbids_overwrites = true;
    let rig = rig(&store, DATED, true);
    assert_eq!(rig.run(&["probe"]).stdout, b"fencing=atomic\n");
}

#[test]
fn probe_fails_if_a_start_could_not_read_the_store() {
    let store = Store::start();
    store.bucket().is_write_only = true;
    assert!(rig(&store, DATED, true).run(&["probe"]).status.success());
    let output = rig(&store, DATED, false).run(&["probe"]);
    assert_eq!(output.status.code(), Some(69));
    assert!(String::from_utf8_lossy(&output.stderr).contains("write-only: true"));
}

#[test]
fn a_log_that_is_rotated_while_recovery_waits_is_saved_once() {
    for rotation in [
        "gzip app.log",
        "rm app.log",
        "cp app.log app.log.1; : > app.log",
    ] {
        println!("{rotation}");
        let store = Store::start();
        let rig = rig(&store, DATED, false);
        rig.write("app.log", &lines(0..400));
        rig.drain();
        fs::remove_dir_all(rig.state()).unwrap();
        rig.write("app.log", &lines(400..450));

        // The store responds to nothing while its bucket is locked.
        let bucket = store.bucket();
        let child = rig.start();

        assert!(
            testing::child::command("sh", &["-c", rotation])
                .env("PATH", "/usr/bin:/bin")
                .current_dir(rig.logs())
                .status()
                .unwrap()
                .success()
        );
        drop(bucket);
        assert_eq!(rig.stop(child), 0);
        assert_saved(&store, &lines(0..450));
    }
}

#[test]
fn an_archive_is_recognised_although_many_logs_began_after_its_original() {
    let store = Store::start();
    let rig = rig(&store, DATED, false);
    rig.write("app.log", &lines(0..100));
    rig.drain();
    for job in 100..180 {
        rig.write(&format!("job-{job}.log"), &lines(job..job + 1));
    }
    rig.write("app.log", &lines(180..200));
    rig.drain();
    for job in 100..180 {
        fs::remove_file(rig.logs().join(format!("job-{job}.log"))).unwrap();
    }
    compress_all(&rig);
    fs::remove_dir_all(rig.state()).unwrap();
    rig.drain();
    assert_saved(&store, &lines(0..200));
}

#[test]
fn a_rotation_with_a_unix_time_is_found_in_the_stream_of_its_log() {
    for is_compressed in [false, true] {
        let rig = Rig::new("");
        rig.configure("{app}.log*");
        let config = fs::read_to_string(rig.config()).unwrap();
        fs::write(
            rig.config(),
            config.replace("stream: web", "stream: '{app}'"),
        )
        .unwrap();
        rig.write("web.log", &lines(0..50));
        rig.drain();
        rig.write("web.log", &lines(50..100));
        fs::rename(
            rig.logs().join("web.log"),
            rig.logs().join("web-1767225600.log"),
        )
        .unwrap();
        if is_compressed {
            compress_all(&rig);
        }
        rig.write("web.log", &lines(100..150));

        fs::remove_dir_all(rig.state()).unwrap();
        rig.drain();
        assert_same(&rig.text(), &lines(0..150), "in the stream");
        assert_eq!(rig.text_by_prefix().len(), 1);
    }
}

#[test]
fn a_recent_search_lists_no_old_day_but_finds_the_logs_of_earlier_urls() {
    let store = Store::start();
    let retired = rig(&store, DATED, false);
    retired.write("app.log", "a line of long ago\n");
    retired.drain();
    store.bucket().grow_old_by(DATED, 3..=140);
    store.bucket().has_recent_uploads = true;

    let now = jiff::Timestamp::now();
    let mut expected = String::new();
    // The names of the last two look like old days, or like parts of them.
    for prefix in [
        DATED,
        "logs",
        "logs/{date}/{hour}",
        "logs/dt=2020",
        "logs/2020-01-01",
    ] {
        let line = format!("{now} below {prefix}\n");
        let writer = rig(&store, prefix, false);
        writer.write("app.log", &line);
        writer.drain();
        expected += &line;
    }

    store.take_counts();
    let output = rig(&store, DATED, false).run(&["cat", "--since", "1h"]);
    assert!(output.status.success(), "{output:?}");
    let found = String::from_utf8(output.stdout).unwrap();
    assert_eq!(sorted(&found), sorted(&expected));
    let counts = store.take_counts();
    assert!(counts.listed_keys < 300, "{counts:?}");
}
