use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use tailing::timeline::Span;
use timestamps::WallNs;

use super::{PARSED_LINES_MIN, span_reader, whole_seconds};
use crate::times::known::Recognition;
use crate::times::{LineTimes, TimeFormat};

/// 2026-12-22T07:00:00Z
const START: Timestamp = Timestamp::constant(1_797_922_800, 0);
const WRITTEN: Timestamp = Timestamp::constant(1_798_000_000, 0);

/// Lines of common programs for `strftime`. Most have a date or a long number in their message.
const USUAL: [&str; 12] = [
    "%FT%T%.fZ stdout F expired on 2001-01-01 10:00:00",
    "%F %T,%3f INFO order 1234567890123\n\tat Main.main(Main.java:12)",
    "[%F %T%:z] order 1234567890123",
    "%b %e %T host cron[7]: next run at 11:30",
    "I%m%d %T.%6f       1 main.go:12] peer 10.0.0.1:8080",
    r#"10.0.0.%S - - [%d/%b/%Y:%T +0000] "GET /?_=1234567890123 HTTP/1.1" 200 5"#,
    r#"{"log":"2001-01-01 10:00:00 text\n","stream":"stdout","time":"%FT%T%.fZ"}"#,
    r#"{"level":"info","time":"%FT%T%.fZ","created":"2001-01-01T10:00:00Z"}"#,
    r#"{"level":"info","ts":%s.%3f,"id":1234567890123}"#,
    r#"{"trace":"a1234567890123b","timeMillis":%s%3f}"#,
    "level=info ts=%FT%TZ peer=10.0.0.1:8080",
    "worker-%S | %F %T | done",
];

/// Lines that resemble those above, but have another time.
const DECEPTIVE: [&str; 11] = [
    "%FT%T+05 text",
    "%FT%T+05:30 text",
    "%b %e %T 2019 text",
    "1%-d %b %Y %T text",
    "%-d %b %Y %T text",
    "%s0 ts=1234567890",
    r#"msg="x ts=%FT%TZ" ts=2001-01-01T10:00:00Z"#,
    r#"seen=[%d/%b/%Y:%T +0000] ts=2001-01-01T10:00:00Z"#,
    r#"{"cause":{"id":1,"time":"%FT%TZ"},"time":"2001-01-01T10:00:00Z"}"#,
    r#"{"ts":1.5e9}"#,
    "__CURSOR=s=1;t=5f3a8c2d1e0f7;x=1",
];

fn line(format: &str, milliseconds: i64) -> String {
    let time = START + SignedDuration::from_millis(milliseconds);
    format!("{}\n", time.strftime(format))
}

fn span(text: &str, piece_bytes: usize) -> Option<Span> {
    let mut reader = span_reader(
        None,
        WallNs::new(WRITTEN.as_nanosecond().try_into().unwrap()),
    );
    for piece in text.as_bytes().chunks(piece_bytes) {
        reader.read(piece);
    }
    reader.finish()
}

#[test]
fn the_span_has_every_time_that_cat_reads() {
    let day = 86_400_000;
    for first in USUAL.iter().chain(&DECEPTIVE) {
        for second in USUAL.iter().chain(&DECEPTIVE) {
            for (start, step) in [(0, 59_999), (-20 * day, 0), (0, 600_000), (0, -3 * day)] {
                let text = line(first, start) + &line(second, start + step);
                let mut times = LineTimes::new(TimeFormat::Auto, TimeZone::UTC);
                let Some(read) = times.span(text.as_bytes(), WRITTEN).unwrap() else {
                    continue;
                };
                let read = Span {
                    earliest: whole_seconds(*read.start()),
                    latest: whole_seconds(*read.end()),
                    lacks_zone: times.lacks_zone(),
                };
                let span = span(&text, 7).unwrap();
                assert_eq!(span.union(read), span, "{text}");
            }
        }
    }
}

#[test]
fn a_template_changes_no_span() {
    let padding = "\n".repeat(80);
    for format in USUAL.iter().chain(&DECEPTIVE) {
        // The first line gives the minute, and the second the template.
        let known = line(format, 1234);
        let mut others: Vec<String> = (USUAL.iter().chain(&DECEPTIVE))
            .map(|other| line(other, 1234))
            .collect();
        for index in 0..known.len() {
            for (text, removed) in [("3", 1), ("x", 1), ("\"", 1), (" 2019", 0), (":30", 0)] {
                let mut changed = known.clone();
                changed.replace_range(index..index + removed, text);
                others.push(changed);
            }
        }
        others.push(format!("ts=1234567890 {known}"));

        for other in others {
            let without = span(&format!("{known}{other}\n"), 4096);
            let with = span(&format!("{known}{known}{other}{padding}"), 4096);
            assert_eq!(with, without, "{known}{other}");
        }
    }
}

#[test]
fn busy_logs_of_usual_formats_get_a_narrow_span() {
    for format in USUAL {
        let text: String = (0..3000).map(|number| line(format, number * 60)).collect();
        let span = span(&text, 4096).unwrap();
        assert!(span.latest.since(span.earliest).as_secs() < 400, "{format}");
    }
}

#[test]
fn lines_without_timestamps_have_no_span() {
    assert_eq!(span(&"GET /a: 200\n".repeat(3000), 4096), None);
}

#[test]
fn the_span_is_unknown_if_too_many_lines_need_the_parser() {
    let text = line("peer=10.0.0.1:8080 ts=%FT%TZ", 0).repeat(2 * PARSED_LINES_MIN);
    assert_eq!(span(&text, 4096), Some(Span::UNKNOWN));
}

#[test]
fn a_known_minute_changes_no_time() {
    let further = [
        "INFO %F %T.%3f started",
        "[%s.%3f] started",
        "%b %e %I:%M:%S %p started",
        "%F %R started",
    ];
    let formats = || USUAL.iter().chain(&DECEPTIVE).chain(&further);
    let mut recognised = 0;
    for format in formats() {
        let known = line(format, 1234);
        let mut others: Vec<String> = formats().map(|other| line(other, 59_870)).collect();
        // Within a line of JSON, only the parser notices damage.
        for index in (0..known.len()).filter(|_| !known.starts_with('{')) {
            for (text, removed) in [
                ("3", 1),
                ("7", 1),
                ("x", 1),
                (" 2019", 0),
                (":30", 0),
                (" PM ", 0),
                (" CET ", 0),
                (" -0500 ", 0),
            ] {
                let mut changed = known.clone();
                changed.replace_range(index..index + removed, text);
                others.push(changed);
            }
        }

        let mut times = LineTimes::new(TimeFormat::Auto, TimeZone::UTC);
        times.span(known.repeat(3).as_bytes(), WRITTEN).unwrap();
        for other in others.iter().map(String::as_bytes) {
            let expected = times.clone().parse(other);
            assert_eq!(
                times.clone().own_time(other),
                expected,
                "{known}{}",
                other.escape_ascii()
            );
        }
        recognised += usize::from(matches!(
            times.known.recognise(known.as_bytes(), known.len()),
            Recognition::Own(_)
        ));
    }
    assert!(recognised > USUAL.len(), "{recognised}");
}
