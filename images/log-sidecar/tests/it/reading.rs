//! Finds saved lines again, by their times, by stream and by output.

use std::fs;
use std::process::Output;

use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use testing::file_system::{self, Property};

use crate::harness::Rig;

/// Saves these files.
pub(crate) fn saved(files: &[(&str, &str)]) -> Rig {
    let rig = Rig::new("");
    rig.configure("*");
    for (name, text) in files {
        rig.write(name, text);
    }
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    rig
}

/// Returns the output of a command that must succeed.
#[track_caller]
pub(crate) fn printed(rig: &Rig, args: &[&str]) -> String {
    let output = rig.run(args);
    assert_eq!(
        output.status.code(),
        Some(0),
        "{args:?}: {}",
        errors(&output)
    );
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Formats the time this number of minutes ago, in a zone with this offset.
fn minutes_ago(minutes: i64, offset_minutes: i32, format: &str) -> String {
    let time = Timestamp::now() - SignedDuration::from_mins(minutes);
    let zone = TimeZone::fixed(Offset::from_seconds(offset_minutes * 60).unwrap());
    time.to_zoned_datetime(zone).strftime(format).to_string()
}

#[test]
fn local_times_without_a_zone_are_found() {
    for (zone, offset_minutes) in [("Asia/Kolkata", 330), ("+14:00", 840), ("-08:00", -480)] {
        let at = |minutes| minutes_ago(minutes, offset_minutes, "%F %T");
        let text = format!("{} old\n{} new\n", at(60), at(10));
        let rig = saved(&[("app.log", &text)]);

        let found = printed(&rig, &["cat", "--since", "30m", "--zone", zone]);
        assert!(
            found.ends_with(" new\n") && found.lines().count() == 1,
            "{zone}: {found}"
        );

        // A time that was copied from the log is found without the name of its zone.
        let found = printed(&rig, &["cat", "--since", &at(30)]);
        assert!(
            found.ends_with(" new\n") && found.lines().count() == 1,
            "{zone}: {found}"
        );

        let note = errors(&rig.run(&["cat", "--since", "30m"]));
        assert!(
            note.contains("web/0001-app.log: timestamps without a time zone"),
            "{note}"
        );
    }
}

#[test]
fn files_of_different_formats_are_found_together() {
    let line = |name: &str, format: &str| {
        let text = |minutes| format!("{} {name}\n", minutes_ago(minutes, 0, format));
        (format!("{name}.log"), format!("{}{}", text(90), text(10)))
    };
    let files = [
        line("nginx-error", "%Y/%m/%d %T [error] 7#7:"),
        line("access", "::1 - - [%d/%b/%Y:%T +0000]"),
        line("syslog", "%b %e %T host"),
        line("apache-error", "[%a %b %d %T.123456 %Y] [core:error]"),
        line("klog", "I%m%d %T.123456       1 main.go:12]"),
        line("epoch", "%s"),
        line("json", "{\"ts\":%s.5,\"msg\":\"hello\"}"),
    ];
    let files: Vec<_> = files
        .iter()
        .map(|(name, text)| (&**name, &**text))
        .collect();
    let rig = saved(&files);
    let found = printed(&rig, &["cat", "--since", "1h"]);
    assert_eq!(found.lines().count(), files.len(), "{found}");
    let found = printed(&rig, &["cat", "--until", "1h"]);
    assert_eq!(found.lines().count(), files.len(), "{found}");

    let output = rig.run(&["cat", "--times", "common", "--since", "1h"]);
    assert_eq!(output.stdout.split(|byte| *byte == b'\n').count(), 2);
    let note = errors(&output);
    assert!(
        note.contains("nginx-error.log") && !note.contains("access.log"),
        "{note}"
    );
}

#[test]
fn files_without_times_are_chosen_by_their_upload() {
    let rig = saved(&[("plain.log", "hello\n")]);
    let output = rig.run(&["cat", "--since", "1h"]);
    assert_eq!(output.stdout, b"hello\n");
    let note = errors(&output);
    assert!(
        note.contains("web/0001-plain.log: lines without a timestamp"),
        "{note}"
    );
    // Nothing tells how long before its upload the line was written.
    assert_eq!(printed(&rig, &["cat", "--until", "1h"]), "hello\n");
    assert_eq!(
        printed(&rig, &["cat", "--times", "upload", "--since", "1h"]),
        "hello\n"
    );
}

#[test]
fn only_what_a_container_wrote_is_printed() {
    let cri = "2026-12-22T07:00:00.1Z stdout P first \n\
               2026-12-22T07:00:00.2Z stderr F a warning\n\
               2026-12-22T07:00:00.3Z stdout P second \n\
               2026-12-22T07:00:00.4Z stdout F third\n";
    let docker = "{\"log\":\"one \",\"stream\":\"stdout\",\"time\":\"2026-12-22T07:00:00.1Z\"}\n\
                  {\"log\":\"\\\"line\\\"\\n\",\"stream\":\"stdout\",\"time\":\"2026-12-22T07:00:00.2Z\"}\n";
    let rig = saved(&[("0.log", cri), ("a-json.log", docker)]);
    let all = "a warning\nfirst second third\none \"line\"\n";
    assert_eq!(printed(&rig, &["cat", "--message"]), all);
    assert_eq!(printed(&rig, &["cat", "--only", "stderr"]), "a warning\n");
    assert_eq!(
        printed(&rig, &["cat", "--message", "--grep", "^first.*third$"]),
        "first second third\n"
    );
    // The parts of a line have the time of the first one.
    let since = ["cat", "--message", "--since", "2026-12-22T07:00:00.15Z"];
    assert_eq!(printed(&rig, &since), "a warning\n");
    assert_eq!(printed(&rig, &["cat"]), format!("{cri}{docker}"));
}

#[test]
fn a_line_that_was_split_when_its_log_was_rotated_is_joined() {
    let rig = Rig::new("");
    rig.configure("*");
    rig.write("0.log", "2026-12-22T07:00:00.1Z stdout P first \n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let log = rig.logs().join("0.log");
    fs::rename(&log, log.with_extension("log.20261222-070000")).unwrap();
    rig.write("0.log", "2026-12-22T07:00:00.2Z stdout F second\n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    assert_eq!(printed(&rig, &["cat", "--message"]), "first second\n");
}

#[test]
fn a_stream_that_does_not_exist_is_an_error() {
    let rig = saved(&[("app.log", "hello\n")]);
    let dir = rig.path("restored").display().to_string();
    for command in [
        &["ls"][..],
        &["cat"],
        &["verify"],
        &["status"],
        &["prune", "--keep", "1d"],
        &["restore", &dir],
        &["export", &dir],
    ] {
        let output = rig.run(&[command, &["--stream", "wbe"]].concat());
        let error = errors(&output);
        assert_eq!(output.status.code(), Some(2), "{command:?}: {error}");
        assert!(
            error.contains("--stream: found `wbe`, expected one of web"),
            "{error}"
        );
        assert!(!rig.path("restored").exists());
    }
}

#[test]
fn reading_does_not_create_a_store() {
    let rig = Rig::new("");
    rig.write("app.log", "hello\n");
    let dir = rig.path("restored").display().to_string();
    for command in [
        &["ls"][..],
        &["cat"],
        &["verify"],
        &["restore", &dir],
        &["prune", "--keep", "1d"],
    ] {
        let output = rig.run(command);
        assert_eq!(output.status.code(), Some(69), "{command:?}");
        let error = errors(&output);
        assert!(
            error.contains("/store does not exist, so nothing is saved there"),
            "{error}"
        );
    }
    let output = rig.run(&["status"]);
    assert_eq!(output.status.code(), Some(0));
    assert!(output.stdout.starts_with(b"files=1 unsaved_bytes=6\n"));
    assert!(errors(&output).contains("/store does not exist"));
    assert!(!rig.path("store").exists());
}

#[test]
fn objects_are_listed_with_their_files() {
    let rig = saved(&[("app.log", "hello\n")]);
    let columns = printed(&rig, &["ls"]);
    let columns: Vec<_> = columns.trim_end().split(' ').collect();
    assert_eq!(
        (columns.len(), columns[0], columns[2], columns[3]),
        (5, "web", "0", "6")
    );
    let table = printed(&rig, &["ls", "--long"]);
    assert!(
        table.starts_with("UPLOADED ") && table.contains(" 0001-app.log "),
        "{table}"
    );
    let json: serde_json::Value = serde_json::from_str(&printed(&rig, &["ls", "--json"])).unwrap();
    assert_eq!(
        (&json["name"], &json["key"]),
        (&"app.log".into(), &columns[4].into())
    );
    let uploaded: Timestamp = json["uploaded"].as_str().unwrap().parse().unwrap();
    assert!(Timestamp::now().duration_since(uploaded) < SignedDuration::from_mins(10));
}

#[test]
fn long_names_are_restored_with_their_extension() {
    file_system::require(Property::LongNames);
    let long = format!("{}.log", "a".repeat(200));
    let longest = format!("{}.log", "b".repeat(251));
    let rig = saved(&[(&long, "long\n"), (&longest, "longest\n")]);
    let restored = rig.restored();
    assert_eq!(restored[&format!("0001-{long}")], b"long\n");
    let (name, text) = restored.last_key_value().unwrap();
    assert!(
        name.starts_with("0002-bbb") && name.ends_with("b.log"),
        "{name}"
    );
    assert_eq!(text, b"longest\n");
}

#[test]
fn a_wrong_dir_is_named() {
    let rig = saved(&[("app.log", "hello\n")]);
    let output = rig.run(&["verify", "--against", "/nowhere"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        errors(&output).contains("--against /nowhere: No such file"),
        "{}",
        errors(&output)
    );
}
