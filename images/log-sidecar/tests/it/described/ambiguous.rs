//! A time that has several meanings is included, or named in a note.

use std::collections::BTreeSet;
use std::fs::{self, File};

use jiff::{SignedDuration, Timestamp};
use testing::Rng;

use super::{LOGS, configure, right_keys, set_entries};
use crate::harness::Rig;
use crate::reading::errors;

/// Minutes since the end of summer time in Europe.
fn at(minute: i64) -> Timestamp {
    "2024-10-27T01:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_mins(minute)
}

fn log(minutes: impl Iterator<Item = i64>, zone: &str, layout: &str) -> String {
    let line = |minute| {
        format!(
            "{} a request was served {minute}\n",
            at(minute).in_tz(zone).unwrap().strftime(layout)
        )
    };
    minutes.map(line).collect()
}

fn saved(keys: &str, settings: &str, text: &str) -> Rig {
    let rig = Rig::new(settings).with_variable("TZ", "UTC");
    set_entries(
        &rig,
        &format!(
            "{{stream: web, path: '{}/*', {keys}}}",
            rig.logs().display()
        ),
    );
    rig.write("app.log", text);
    rig.drain();
    rig
}

/// Returns the lines and the notes.
fn cat(rig: &Rig, flags: &[&str]) -> (String, String) {
    let output = rig.run(&[&["cat"], flags].concat());
    assert!(output.status.success(), "{output:?}");
    (
        String::from_utf8_lossy(&output.stdout).into_owned(),
        errors(&output),
    )
}

fn window(rig: &Rig, since: i64, until: i64) -> (String, String) {
    cat(
        rig,
        &[
            "--since",
            &at(since).to_string(),
            "--until",
            &at(until).to_string(),
        ],
    )
}

#[test]
fn windows_are_complete_through_rotations_quiet_times_and_the_end_of_summer_time() {
    testing::needs::debug_build();
    let mut rng = Rng::from_environment();
    let rig = Rig::new("cut: {raw: 1KiB}");
    configure(&rig, |_, format| right_keys("Europe/Berlin", format));
    let mut records = Vec::new();
    for ([name, _, layout, _], pause_max) in LOGS.into_iter().zip([1, 3, 20, 45, 90]) {
        let mut minute = -100;
        let mut rotation = 0;
        while minute < 100 {
            minute += 1 + rng.below(pause_max) as i64;
            rotation += usize::from(rng.below(70) < pause_max);
            let time = minute - if rng.one_in(10) { 10 } else { 0 };
            let line = log(
                time..=time,
                "Europe/Berlin",
                &format!("{layout} {name} {minute}"),
            );
            let file = format!("{name}.{rotation}");
            rig.write(&file, &line);
            File::open(rig.logs().join(file))
                .unwrap()
                .set_modified(at(minute).try_into().unwrap())
                .unwrap();
            records.push((time, line));
        }
    }
    rig.drain();

    let large = rig.beside().with_variable("TEST_LARGE_ARCHIVE", "1");
    fs::copy(rig.config(), large.config()).unwrap();
    for (start, reader) in (-90..70)
        .step_by(20)
        .zip([&rig, &large].into_iter().cycle())
    {
        let since = start + rng.below(20) as i64;
        let range = since..since + 1 + rng.below(40) as i64;
        let (text, notes) = window(reader, range.start, range.end);
        let found: BTreeSet<_> = text.split_inclusive('\n').collect();
        assert_eq!(found.len(), text.lines().count());
        for (time, line) in &records {
            let twin = if *time < 0 { time + 60 } else { time - 60 };
            if range.contains(time) {
                assert!(found.contains(line.as_str()), "{range:?} lacks {line}");
            } else if found.contains(line.as_str()) {
                assert!(
                    (-60..60).contains(time) && range.contains(&twin),
                    "{range:?} has {line}"
                );
                assert!(notes.contains("occurs twice"), "{range:?}: {notes}");
            }
        }
    }
}

#[test]
fn a_step_back_or_an_abbreviation_of_the_zone_gives_exact_windows() {
    for (zone, layout, settings) in [
        ("Europe/Berlin", "%F %T", ""),
        ("Europe/London", "%F %T %Z", "cut: {raw: 1KiB}"),
        ("Asia/Manila", "%F %T %Z", "cut: {raw: 1KiB}"),
    ] {
        let rig = saved(
            &format!("zone: {zone}"),
            settings,
            &log(-90..90, zone, layout),
        );
        for since in [-50, 10] {
            assert_eq!(
                window(&rig, since, since + 10),
                (log(since..since + 10, zone, layout), String::new())
            );
        }
    }
}

#[test]
fn a_typed_time_keeps_its_meaning_and_another_one_is_named() {
    let berlin = |minutes| log(minutes, "Europe/Berlin", "%F %T");
    let rig = saved("zone: Europe/Berlin", "", &berlin(60..200));
    let (text, notes) = cat(&rig, &["--since=2024-10-27 04:00"]);
    assert_eq!(text, berlin(180..200));
    assert!(
        notes.contains("zone UTC") && notes.contains("--zone Europe/Berlin"),
        "{notes}"
    );

    let in_berlin = |since| {
        cat(
            &rig,
            &[
                "--zone=Europe/Berlin",
                "--until=2025-01-01",
                "--since",
                since,
            ],
        )
    };
    assert_eq!(
        in_berlin("2024-10-27 04:00"),
        (berlin(120..200), String::new())
    );
    assert!(
        in_berlin("2024-10-27 02:10")
            .1
            .contains("read as 2024-10-27T00:10:00Z")
    );
}

#[test]
fn a_format_that_stops_matching_is_named() {
    let text = log(0..20, "UTC", "%d.%m.%y %T") + &log(20..240, "UTC", "%FT%TZ");
    for settings in ["", "cut: {raw: 1KiB}"] {
        let rig = saved("zone: UTC, time-format: '%d.%m.%y %T'", settings, &text);
        for since in [15, 200] {
            let (_, notes) = window(&rig, since, since + 10);
            assert!(
                notes.contains("`time-format`"),
                "{settings} {since}: {notes}"
            );
        }
    }
}

#[test]
fn check_reads_the_first_timestamps_and_tries_the_journal() {
    let rig = saved(
        "zone: Asia/Tokyo, time-format: '%d/%m/%Y %T'",
        "",
        "banner\n31/12/2024 23:10:00 a\n",
    );
    assert!(!errors(&rig.run(&["check"])).contains("journal"));

    rig.write("other.log", "2024-12-31 23:10:00 b\n");
    fs::remove_dir_all(rig.state()).unwrap();
    fs::write(rig.state(), "").unwrap();
    let output = rig.run(&["check"]);
    assert!(output.status.success(), "{output:?}");
    let reading = "app.log: 2024-12-31 23:10:00 in Asia/Tokyo, which is 2024-12-31T14:10:00Z";
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(reading),
        "{output:?}"
    );
    for warning in ["other.log: no timestamp", "the journal cannot be written"] {
        assert!(errors(&output).contains(warning), "{output:?}");
    }
}
