//! Generates records with known times, and compares each window with that truth.

mod ambiguous;

use std::fs;

use jiff::{SignedDuration, Timestamp};
use testing::Rng;

use crate::harness::{Rig, assert_same};
use crate::reading::{errors, printed, saved};

/// The file, its zone, how it writes the beginning of a record, and its `time-format`.
const LOGS: [[&str; 4]; 5] = [
    [
        "spark",
        "Asia/Tokyo",
        "%y/%m/%d %T INFO",
        "%y/%m/%d %H:%M:%S",
    ],
    [
        "hdfs",
        "America/New_York",
        "%y%m%d %H%M%S 148 INFO",
        "%y%m%d %H%M%S",
    ],
    [
        "cassandra",
        "Europe/Berlin",
        "INFO  [main] %F %T,%3f",
        "* [*] %F %T,%f",
    ],
    ["detected", "Asia/Kolkata", "INFO  [main] %F %T,%3f", ""],
    ["nginx", "UTC", "%Y/%m/%d %T [error]", ""],
];
const RECORDS: i64 = 300;

struct Record {
    time: Timestamp,
    text: String,
}

/// Summer time begins in Berlin during the test's logs.
fn at(second: i64) -> Timestamp {
    "2024-03-31T00:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_secs(second)
}

/// Writes the configuration, with the `keys` for each log's zone and format.
fn configure(rig: &Rig, keys: impl Fn(&str, &str) -> String) {
    let entries = LOGS.map(|[name, zone, _, format]| {
        format!(
            "{{stream: web, path: '{}/{name}*', {}}}",
            rig.logs().display(),
            keys(zone, format)
        )
    });
    set_entries(rig, &entries.join(", "));
}

fn set_entries(rig: &Rig, entries: &str) {
    let config = fs::read_to_string(rig.config()).unwrap();
    let (_, rest) = config.split_once('\n').unwrap();
    fs::write(rig.config(), format!("logs: [{entries}]\n{rest}")).unwrap();
}

fn right_keys(zone: &str, format: &str) -> String {
    if format.is_empty() {
        return format!("zone: {zone}");
    }
    format!("zone: {zone}, time-format: '{format}'")
}

/// Each record has a second of its own. Some are late, and some have a stack trace of several objects.
fn record(rng: &mut Rng, log: usize, number: i64) -> Record {
    let [name, zone, layout, _] = LOGS[log];
    let delay = if rng.one_in(10) { 615 } else { 0 };
    let time = at(number * 30 + log as i64 - delay);
    let mut text = format!(
        "{} {name} {number}\n",
        time.in_tz(zone).unwrap().strftime(layout)
    );
    if rng.one_in(15) {
        text += "java.io.IOException: no\n";
        text += &"\tat shop.Orders.book(Orders.java:4)\n".repeat(rng.below(150));
        text += "Caused by: a.ParseException: Text '2024-03-31 05:15:00,000' could not be parsed\n";
    }
    Record { time, text }
}

#[test]
fn windows_are_exact_whichever_keys_the_objects_were_saved_with() {
    let mut rng = Rng::from_environment();
    let rig = Rig::new("cut: {raw: 2KiB}");
    let mut records = Vec::new();
    for part in 0..4 {
        match part {
            0 => configure(&rig, |_, _| String::new()),
            2 => configure(&rig, |_, _| {
                "zone: -11:00, time-format: '%d/%m/%y %T'".to_owned()
            }),
            _ => configure(&rig, right_keys),
        }
        for (log, [name, ..]) in LOGS.iter().enumerate() {
            for number in part * RECORDS / 4..(part + 1) * RECORDS / 4 {
                let record = record(&mut rng, log, number);
                rig.write(name, &record.text);
                records.push(record);
            }
        }
        rig.drain();
    }
    records.sort_by_key(|record| record.time);

    for round in 0..8 {
        let start = round * RECORDS * 30 / 8 + rng.below(600) as i64;
        let window = at(start)..at(start + 600);
        let [since, until] = [window.start, window.end].map(|time| time.to_string());
        let pattern = if round % 2 == 0 { "Caused by" } else { "" };
        let wanted = records
            .iter()
            .filter(|it| window.contains(&it.time) && it.text.contains(pattern));
        let expected: String = wanted.map(|it| it.text.as_str()).collect();
        let found = printed(
            &rig,
            &[
                "cat",
                "--sort",
                "--multiline",
                "--grep",
                pattern,
                "--since",
                &since,
                "--until",
                &until,
            ],
        );
        // The trace of an earlier record may have been written at any time before the next one.
        let lines = found.split_inclusive('\n');
        let is_of_trace = |line: &&str| {
            ["java.", "\tat ", "Caused"]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let records: String = lines.skip_while(is_of_trace).collect();
        assert_same(&records, &expected, &since);
    }
}

#[test]
fn a_wrong_description_is_named() {
    let rig = Rig::new("");
    for (keys, expected) in [
        ("zone: Europe/Belrin", "a time zone such as"),
        ("zone: UTC+2", "a time zone such as"),
        ("time-format: yyyy-MM-dd", "a month, a day"),
    ] {
        configure(&rig, |_, _| keys.to_owned());
        let output = rig.run(&["check"]);
        assert_eq!(output.status.code(), Some(2));
        assert!(errors(&output).contains(expected), "{output:?}");
    }

    rig.write("spark", "24/03/31 09:00:00 INFO ready\n");
    configure(&rig, |_, _| "time-format: '%F %T'".to_owned());
    rig.drain();
    assert!(
        errors(&rig.run(&["cat", "--until", "2025-01-01"]))
            .contains("spark: lines without a timestamp")
    );
}

#[test]
fn a_log_gets_the_zone_of_the_entry_that_has_saved_it() {
    for [first, second] in [
        [
            "stream: '{app}', path: 'DIR/other/{app}.log'",
            "stream: 'web-{app}', path: 'DIR/{app}.log'",
        ],
        [
            "stream: web, path: 'DIR/*.log', exclude: b.log",
            "stream: web, path: DIR/b.log",
        ],
    ] {
        let rig = Rig::new("");
        let entries = format!("{{{first}, zone: Asia/Tokyo}}, {{{second}, zone: UTC}}");
        set_entries(&rig, &entries.replace("DIR", rig.logs().to_str().unwrap()));
        let line = "2024-03-31 00:00:00 ready\n";
        rig.write("b.log", line);
        rig.drain();
        assert_eq!(printed(&rig, &["cat", "--since", &at(0).to_string()]), line);
    }
}

#[test]
fn a_trace_stays_whole_across_objects_and_partitions() {
    testing::needs::debug_build();
    let frames = "\tat shop.Orders.book(Orders.java:4)\n".repeat(100);
    let text = format!(
        "{} ERROR\n{frames}DETAIL: a row\n{frames}{} INFO\n",
        at(0),
        at(1)
    );
    let rig = Rig::new("cut: {raw: 1KiB}\ndate-from: lines").with_store_prefix("{date}");
    rig.write("app.log", &text);
    rig.drain();
    let search = |rig: &Rig| printed(rig, &["cat", "--until", "2025-01-01"]);
    assert_same(&search(&rig), &text, "small");
    assert_same(
        &search(&rig.with_variable("TEST_LARGE_ARCHIVE", "1")),
        &text,
        "large",
    );
}

#[test]
fn a_date_that_cannot_be_judged_causes_a_note() {
    let rig = saved(&[(
        "app.log",
        "INFO  [main] 2024-03-09 00:00:00 a\nINFO  [main] 2024-03-01 00:00:00 b\n",
    )]);
    assert!(errors(&rig.run(&["cat", "--until", "2024-03-02"])).contains("dates that go back"));
}
