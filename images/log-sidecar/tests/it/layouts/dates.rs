//! Tests directories by the time of the lines.

use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};

use crate::harness::Rig;

fn rig(dir: &str, more: &str) -> Rig {
    let rig = Rig::new(&format!("date-from: lines\n{more}"));
    rig.with_store_prefix(dir).with_variable("TZ", "UTC")
}

#[track_caller]
fn assert_dirs(rig: &Rig, expected: &[(&str, &str)]) {
    let texts = rig.text_by_prefix();
    let texts = texts.iter().map(|(dir, text)| (&**dir, &**text));
    assert_eq!(texts.collect::<Vec<_>>(), expected);
    assert_eq!(rig.verify(&["--deep"]).code, 0);
}

#[test]
fn a_late_upload_lands_in_the_days_of_its_lines() {
    let rig = rig("dt={date}", "");
    let first = "a banner\n2024-02-28T23:59:59Z failed\n\tat a stack trace\n";
    let second = "2024-03-01T01:30:00+02:00 still February in UTC\n";
    let third = "{\"time\":\"2024-03-01T00:00:00Z\",\"message\":\"since 2020-01-01T00:00:00Z\"}\n";
    let late = "2024-02-28T23:59:58Z a slow request\n";
    rig.write("app.log", &[first, second].concat());
    rig.drain();
    rig.write("app.log", &[third, late].concat());
    rig.drain();

    let expected = [
        ("dt=2024-02-28", &*[first, late].concat()),
        ("dt=2024-02-29", second),
        ("dt=2024-03-01", third),
    ];
    assert_dirs(&rig, &expected);
    assert_eq!(rig.text(), [first, second, third, late].concat());

    std::fs::remove_dir_all(rig.state()).unwrap();
    rig.drain();
    assert_dirs(&rig, &expected);
}

#[test]
fn hours_are_in_utc_and_timestamps_without_a_zone_are_local() {
    let rig = rig("{date}T{hour}", "").with_variable("TZ", "IST-5:30");
    let first = "2024-02-28 12:29:59,000 INFO one\n";
    let second = "2024-02-28 12:30:00,000 INFO two\n";
    rig.write("app.log", &[first, second].concat());
    rig.drain();
    assert_dirs(&rig, &[("2024-02-28T06", first), ("2024-02-28T07", second)]);
}

#[test]
fn a_log_without_timestamps_lands_in_the_day_of_its_last_write() {
    let rig = rig("{date}", "");
    rig.write("app.log", "no time\n");
    let file = File::open(rig.logs().join("app.log")).unwrap();
    testing::file_system::set_written_at(&file, UNIX_EPOCH + Duration::from_secs(1_700_000_000));
    rig.drain();
    assert_dirs(&rig, &[("2023-11-14", "no time\n")]);
}

#[test]
fn a_line_that_the_runtime_has_split_at_midnight_stays_whole() {
    let rig = rig("{date}", "redact: [token]");
    let split = "2024-02-28T23:59:59.9Z stdout P one\n2024-02-29T00:00:00.1Z stdout F two\n";
    let next = "2024-02-29T00:00:01.0Z stdout F three\n";
    rig.write("app.log", &[split, next].concat());
    rig.drain();
    assert_dirs(&rig, &[("2024-02-28", split), ("2024-02-29", next)]);
}

#[test]
fn two_clocks_in_one_log_do_not_make_an_object_of_each_line() {
    let rig = rig("{date}", "");
    let text = "2024-02-28T23:00:00Z slow\n2024-02-29T01:00:00Z fast\n".repeat(500);
    rig.write("app.log", &text);
    rig.drain();
    assert_eq!(rig.text(), text);
    assert!(rig.objects().len() <= 4, "{:?}", rig.objects().keys());
}
