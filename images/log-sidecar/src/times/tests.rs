use jiff::Timestamp;

use super::{LineTimes, TimeArg, TimeFormat, parse_zone};

/// When the files of these tests were written.
const WRITTEN: &str = "2026-12-22T08:00:00Z";

fn times(format: TimeFormat, zone: &str) -> LineTimes {
    let mut times = LineTimes::new(format, parse_zone(zone).unwrap());
    times
        .begin_part(&b""[..], WRITTEN.parse().unwrap())
        .unwrap();
    times
}

fn time(text: &str) -> Option<Timestamp> {
    Some(text.parse().unwrap())
}

#[test]
fn usual_formats_are_recognised() {
    let cases = [
        ("2026-12-22T07:00:00Z hello", "07:00:00"),
        (
            "2026-12-22T12:30:00.123456789+05:30 stdout F hello",
            "07:00:00.123456789",
        ),
        (
            "2026-12-22 07:00:00,123 INFO  [main] org.example.App - hello",
            "07:00:00.123",
        ),
        (
            "2026-12-22 07:00:00,123 - root - WARNING - hello",
            "07:00:00.123",
        ),
        (
            "[2026-12-22 07:00:00,123] {app.py:12} INFO - hello",
            "07:00:00.123",
        ),
        (
            "[2026-12-22T07:00:00,123][INFO ][o.e.n.Node] hello",
            "07:00:00.123",
        ),
        (
            "INFO  [2026-12-22 07:00:00,123] org.example.App: hello",
            "07:00:00.123",
        ),
        (
            "2026-12-22 07:00:00 UTC temboardui[869] DEBUG: hello",
            "07:00:00",
        ),
        (
            "2026-12-22 08:00:00.123 CET [77] LOG:  hello",
            "07:00:00.123",
        ),
        (
            "2026-12-22  7:00:00 0 [Note] mariadbd: ready for connections",
            "07:00:00",
        ),
        (
            "2026/12/22 07:00:00 [error] 7#7: *1 upstream is gone",
            "07:00:00",
        ),
        ("Dec 22 07:00:00 host sshd[1]: hello", "07:00:00"),
        ("<34>Dec 22 07:00:00 host su: hello", "07:00:00"),
        (
            "<34>1 2026-12-22T07:00:00.003Z host su - ID47 - hello",
            "07:00:00.003",
        ),
        (
            "[Tue Dec 22 07:00:00.123456 2026] [core:error] [pid 7] hello",
            "07:00:00.123456",
        ),
        ("Tue Dec 22 07:00:00 UTC 2026", "07:00:00"),
        (
            "::1 - - [22/Dec/2026:08:00:00 +0100] \"GET /?t=2020-01-01T00:00:00Z HTTP/1.1\" 200 5",
            "07:00:00",
        ),
        (
            "127.0.0.1 - - [22/Dec/2026 07:00:00] \"GET / HTTP/1.1\" 200 -",
            "07:00:00",
        ),
        (
            "I1222 07:00:00.123456       1 main.go:12] hello",
            "07:00:00.123456",
        ),
        (
            "I20261222 07:00:00.123456 1 main.cc:12] hello",
            "07:00:00.123456",
        ),
        (
            "I, [2026-12-22T07:00:00.123456 #1]  INFO -- : hello",
            "07:00:00.123456",
        ),
        (
            "1:M 22 Dec 2026 07:00:00.123 * Ready to accept connections",
            "07:00:00.123",
        ),
        (
            "22-Dec-2026 07:00:00.123 INFO [main] org.apache.catalina hello",
            "07:00:00.123",
        ),
        (
            "[22-Dec-2026 08:00:00 Europe/Berlin] PHP Warning:  hello",
            "07:00:00",
        ),
        (
            "Dec 22, 2026 7:00:00 AM org.apache.catalina.core hello",
            "07:00:00",
        ),
        (
            "Dec 22, 2026 7:00:00\u{202f}AM org.apache.catalina.core hello",
            "07:00:00",
        ),
        (
            "level=info ts=2026-12-22T07:00:00.123Z caller=main.go:1 msg=hello",
            "07:00:00.123",
        ),
        (
            "time=\"2026-12-22T07:00:00Z\" level=info msg=hello",
            "07:00:00",
        ),
        ("web-1  | 2026-12-22T07:00:00Z hello", "07:00:00"),
        (
            "\u{1b}[90m2026-12-22T07:00:00Z\u{1b}[0m \u{1b}[32mINF\u{1b}[0m hello",
            "07:00:00",
        ),
        ("\u{feff}2026-12-22 07:00:00 hello", "07:00:00"),
        ("\"2026-12-22 07:00:00\",\"hello\"", "07:00:00"),
        ("22.12.2026 07:00:00 hello", "07:00:00"),
        (
            "1:M 22 Dec 07:00:00.123 * Ready to accept connections",
            "07:00:00.123",
        ),
        ("=INFO REPORT==== 22-Dec-2026::07:00:00 ===", "07:00:00"),
        (
            "{\"instant\":{\"epochSecond\":1797922800,\"nanoOfSecond\":0}}",
            "07:00:00",
        ),
        ("12/22/2026 07:00:00 AM - root - hello", "07:00:00"),
        ("#1797922800", "07:00:00"),
        ("1797922800 hello", "07:00:00"),
        (
            "1797922800.123    45 10.0.0.1 TCP_MISS/200 hello",
            "07:00:00.123",
        ),
        ("1797922800123 hello", "07:00:00.123"),
        (
            "type=SYSCALL msg=audit(1797922800.123:456): arch=c000003e",
            "07:00:00.123",
        ),
        ("__CURSOR=s=0a;i=1;b=2;m=3;t=6633385d3dc00;x=4", "07:00:00"),
        (
            "{\"level\":\"info\",\"ts\":1797922800.123,\"msg\":\"hello\"}",
            "07:00:00.123",
        ),
        (
            "{\"level\":30,\"time\":1797922800123,\"msg\":\"hello\"}",
            "07:00:00.123",
        ),
        (
            "{\"@timestamp\":\"2026-12-22T07:00:00.123Z\",\"message\":\"hello\"}",
            "07:00:00.123",
        ),
        (
            "{\"timestamp\":\"2026-12-22 07:00:00\",\"message\":\"hello\"}",
            "07:00:00",
        ),
        (
            "{\"log\":\"2020-01-01 at 1:00:00\\n\",\"stream\":\"stdout\",\"time\":\"2026-12-22T07:00:00Z\"}",
            "07:00:00",
        ),
        (
            "{\"__REALTIME_TIMESTAMP\":\"1797922800123456\",\"MESSAGE\":\"hello\"}",
            "07:00:00.123456",
        ),
        (
            "{\"t\":{\"$date\":\"2026-12-22T07:00:00.123+00:00\"},\"s\":\"I\",\"msg\":\"hello\"}",
            "07:00:00.123",
        ),
        (
            "{\"started_at\":1797922800123,\"response\":{\"status\":200}}",
            "07:00:00.123",
        ),
    ];
    for (line, clock) in cases {
        let found = times(TimeFormat::Auto, "UTC").of(line.as_bytes());
        assert_eq!(found, time(&format!("2026-12-22T{clock}Z")), "{line}");
    }
}

/// The times of lines that follow each other in a file.
fn times_of(lines: &[&str], mut times: LineTimes) -> Vec<Option<Timestamp>> {
    let content = lines.join("\n");
    times
        .begin_part(content.as_bytes(), WRITTEN.parse().unwrap())
        .unwrap();
    lines.iter().map(|line| times.of(line.as_bytes())).collect()
}

#[test]
fn lines_without_a_time_belong_to_the_line_before() {
    let lines = [
        "2026-12-22 07:00:00,123 ERROR it fails",
        "java.time.DateTimeException: Text '2020-01-01T00:00:00Z' could not be parsed",
        "\tat org.example.App.main(App.java:12)",
        "2026-99-22 07:00:01 has no such month",
        "2026-12-22 07:00:02,000 INFO works",
        // Servers whose output is in one file have formats of their own.
        "::1 - - [22/Dec/2026:07:00:03 +0000] \"GET / HTTP/1.1\" 200 5",
        "{\"time\":\"2026-12-22T07:00:04Z\",\"msg\":\"hello\"}",
        "level=info ts=2026-12-22T07:00:05Z",
    ];
    let found = times_of(&lines, times(TimeFormat::Auto, "UTC"));
    let expected = [
        "00.123", "00.123", "00.123", "00.123", "02", "03", "04", "05",
    ]
    .map(|second| time(&format!("2026-12-22T07:00:{second}Z")));
    assert_eq!(found, expected);
}

#[test]
fn lines_at_the_beginning_belong_to_the_first_time() {
    let content = "  ____  banner\n\n2026-12-22T07:00:00Z hello\n";
    let mut times = LineTimes::new(TimeFormat::Auto, parse_zone("UTC").unwrap());
    let has_times = times.begin_part(content.as_bytes(), WRITTEN.parse().unwrap());
    assert!(has_times.unwrap());
    assert_eq!(times.of(b"  ____  banner"), time("2026-12-22T07:00:00Z"));

    times.begin_file();
    let has_times = times.begin_part(&b"no time at all\n"[..], WRITTEN.parse().unwrap());
    assert!(!has_times.unwrap());
}

#[test]
fn dates_that_can_be_read_in_two_ways_are_not_guessed() {
    let found = times(TimeFormat::Auto, "UTC").of(b"05/12/2026 07:00:00 hello");
    assert_eq!(found, None);
}

#[test]
fn dates_in_messages_are_not_taken_for_timestamps() {
    let lines = [
        "starting",
        "restored the backup of 2020-01-01 00:00:00",
        "{\"msg\":\"the certificate is valid since 2020-01-01T00:00:00Z\"}",
        "ready",
        "stopping",
    ];
    let found = times_of(&lines, times(TimeFormat::Auto, "UTC"));
    assert_eq!(found, [None; 5]);
}

#[test]
fn dates_in_messages_are_not_timestamps_even_if_every_line_has_one() {
    for line in [
        r#"INFO:     10.0.0.1:5 - "GET /orders?from=2021-01-01T00:00:00Z HTTP/1.1" 200 OK"#,
        "GET /orders?time=2021-01-01T00:00:00Z 200",
        "GET /orders?a=1&ts=1609459200 200",
        "GET /reports/2021-01-01T00:00:00Z 200",
        "Expires: Thu, 01 Jan 1970 00:00:01 GMT",
        "< Last-Modified: Fri, 01 Jan 2021 00:00:00 GMT\r",
        "Set-Cookie: id=; Expires=Thu, 01 Jan 1970 00:00:01 GMT; Path=/",
        "level=info from=2021-01-01T00:00:00Z rows=5",
        "level=info expires_at=2021-01-01T00:00:00Z",
        "GET /orders?start_time=2021-01-01T00:00:00Z 200",
        "the job has started at 2021-01-01 00:00:00 +0000",
        r#"level=info msg="retry with time=2021-01-01T00:00:00Z failed""#,
        "restored the backup of 2020-01-01 00:00:00 in 5 s",
        "the cookie expired on Thu, 01 Jan 1970 00:00:01 GMT and was dropped",
    ] {
        let found = times_of(&[line, line], times(TimeFormat::Auto, "UTC"));
        assert_eq!(found, [None; 2], "{line}");

        let lines = ["2019-12-22T07:00:00Z hello", line];
        let found = times_of(&lines, times(TimeFormat::Auto, "UTC"));
        assert_eq!(found, [time("2019-12-22T07:00:00Z"); 2], "{line}");
    }
}

#[test]
fn timestamps_may_follow_other_fields() {
    for line in [
        "http: 2026/12/22 07:00:00 hello",
        "https 2026-12-22T07:00:00Z app/balancer 10.0.0.1:5 200",
        "INFO:root:2026-12-22 07:00:00 hello",
        "INFO shop 2026-12-22 07:00:00 hello",
        "[pod/web-0/nginx] 2026-12-22T07:00:00Z hello",
        "[Nest] 7  - 12/22/2026, 7:00:00 AM     LOG hello",
        r#"17,"web","2026-12-22 07:00:00","hello""#,
        r#""10.0.0.1" - ann [22/Dec/2026:07:00:00 +0000] "GET / HTTP/1.1" 200 5"#,
        "host:10.0.0.1\ttime:[22/Dec/2026:07:00:00 +0000]\tstatus:200",
        r#"status=200 time_local="22/Dec/2026:07:00:00 +0000""#,
        r#"msg="hello" from=2021-01-01T00:00:00Z time=2026-12-22T07:00:00Z"#,
        r#"msg="hello" ts=1797922800"#,
        "method=GET start_time=2026-12-22T07:00:00Z end_time=2026-12-22T07:00:09Z status=200",
        "at=2026-12-22T07:00:00Z status=200",
        r#"status=200 loggedAt="2026-12-22 07:00:00""#,
        "start_time=2021-01-01T00:00:00Z ts=2026-12-22T07:00:00Z",
    ] {
        let found = times_of(&[line], times(TimeFormat::Auto, "UTC"));
        assert_eq!(found, [time("2026-12-22T07:00:00Z")], "{line}");
    }
}

#[test]
fn the_lines_of_a_rails_request_have_the_time_of_its_start() {
    let lines = [
        r#"[7f3a] Started GET "/?from=2021-01-01T00:00:00Z" for ::1 at 2026-12-22 08:00:00 +0100"#,
        "[7f3a] Processing by OrdersController#index as HTML",
        "[7f3a] Completed 200 OK in 5ms",
    ];
    let found = times_of(&lines, times(TimeFormat::Auto, "UTC"));
    assert_eq!(found, [time("2026-12-22T07:00:00Z"); 3]);
}

#[test]
fn offsets_of_whole_hours_may_follow_a_blank() {
    for line in [
        "2026-12-22 04:00:00.123 -03 [7] LOG:  checkpoint",
        "2026-12-22 15:00:00.123 +08 [7] LOG:  checkpoint",
        "2026-12-22 07:00:00.123 -20 degrees",
    ] {
        let found = times(TimeFormat::Auto, "UTC").of(line.as_bytes());
        assert_eq!(found, time("2026-12-22T07:00:00.123Z"), "{line}");
    }
}

#[test]
fn all_lines_of_a_journald_entry_have_its_time() {
    let lines = [
        "__CURSOR=s=0a;i=1;b=2;m=3;t=6633385d3dc00;x=4",
        "__REALTIME_TIMESTAMP=1797922800000000",
        "MESSAGE=2020-01-01 00:00:00 is an old date",
        "_SOURCE_REALTIME_TIMESTAMP=1797922799000000",
        "",
    ];
    let found = times_of(&lines, times(TimeFormat::Auto, "UTC"));
    assert_eq!(found, [time("2026-12-22T07:00:00Z"); 5]);
}

#[test]
fn formats_can_be_chosen() {
    let iso = "at 2026-12-22 07:00:00,123 +0100 hello";
    let common = "::1 - - [22/Dec/2026:07:00:00 +0100] \"GET /?t=2020-01-01T00:00:00Z\"";
    let found = |format, line: &str| times(format, "UTC").of(line.as_bytes());
    assert_eq!(
        found(TimeFormat::Rfc3339, iso),
        time("2026-12-22T06:00:00.123Z")
    );
    assert_eq!(found(TimeFormat::Common, iso), None);
    assert_eq!(
        found(TimeFormat::Common, common),
        time("2026-12-22T06:00:00Z")
    );
    assert_eq!(
        found(TimeFormat::Rfc3339, common),
        time("2020-01-01T00:00:00Z")
    );
}

#[test]
fn lines_of_container_runtimes_have_the_time_of_the_runtime_in_every_format() {
    let messages: [&[u8]; 5] = [
        b"valid until 2020-01-01T00:00:00Z",
        b"2020-01-01 00:00:00 has no zone",
        b"::1 - - [01/Jan/2020:00:00:00 +0000] GET /",
        b"\xff is not UTF-8, 2020-01-01T00:00:00Z",
        b"no date",
    ];
    let runtimes = [
        ("2026-12-22T08:00:00.5+01:00 stdout F ", "\n"),
        ("2026-12-22T07:00:00.5Z stderr P ", "\n"),
        (
            r#"{"log":""#,
            r#"\n","stream":"stdout","attrs":{"time":"2021-01-01T00:00:00Z"},"time":"2026-12-22T07:00:00.5Z"}"#,
        ),
    ];
    for format in [TimeFormat::Auto, TimeFormat::Rfc3339, TimeFormat::Common] {
        for (before, after) in runtimes {
            for message in messages {
                let line = [before.as_bytes(), message, after.as_bytes()].concat();
                let case = format!("{format:?}: {}", line.escape_ascii());
                let expected = time("2026-12-22T07:00:00.5Z");
                let mut times = times(format, "Asia/Kolkata");
                assert_eq!(times.of(&line), expected, "{case}");

                let cut_off = [br#"{"log":""#, message].concat();
                assert_eq!(times.of(&cut_off), expected, "{case}");
                assert!(!times.lacks_zone(), "{case}");
            }
        }
    }
}

#[test]
fn a_chosen_format_prefers_the_timestamp_of_a_json_line_to_dates_in_its_message() {
    for (format, line) in [
        (
            TimeFormat::Rfc3339,
            r#"{"msg":"valid until 2020-01-01T00:00:00Z","time":"2026-12-22T07:00:00Z"}"#,
        ),
        (
            TimeFormat::Common,
            r#"{"uri":"/?t=01/Jan/2020:00:00:00","time_local":"22/Dec/2026:07:00:00 +0000"}"#,
        ),
    ] {
        let found = times(format, "UTC").of(line.as_bytes());
        assert_eq!(found, time("2026-12-22T07:00:00Z"), "{line}");
    }
}

#[test]
fn times_without_a_zone_are_of_the_given_one() {
    for (zone, expected) in [
        ("UTC", "2026-12-22T07:00:00Z"),
        ("Asia/Kolkata", "2026-12-22T01:30:00Z"),
        ("+05:30", "2026-12-22T01:30:00Z"),
        ("America/New_York", "2026-12-22T12:00:00Z"),
        ("-08:00", "2026-12-22T15:00:00Z"),
        ("EST5EDT,M3.2.0,M11.1.0", "2026-12-22T12:00:00Z"),
    ] {
        for line in ["2026-12-22 07:00:00 hello", "Dec 22 07:00:00 host hello"] {
            let mut times = times(TimeFormat::Auto, zone);
            assert_eq!(
                times.of(line.as_bytes()),
                time(expected),
                "{line} in {zone}"
            );
            assert!(times.lacks_zone());
        }
    }
    assert!(parse_zone("Europe/Belrin").is_err());
}

#[test]
fn times_stay_in_order_when_summer_time_ends() {
    let lines = [
        "2026-10-25 02:30:00 summer time",
        "2026-10-25 02:59:59 summer time",
        "2026-10-25 02:00:00 winter time",
        "2026-10-25 02:30:00 winter time",
        "2026-10-25 03:00:00 winter time",
    ];
    let found = times_of(&lines, times(TimeFormat::Auto, "Europe/Berlin"));
    let expected = ["00:30:00", "00:59:59", "01:00:00", "01:30:00", "02:00:00"]
        .map(|clock| time(&format!("2026-10-25T{clock}Z")));
    assert_eq!(found, expected);
}

#[test]
fn a_missing_year_is_that_of_the_file() {
    for (written, line, expected) in [
        (
            "2027-01-01T00:00:05Z",
            "Dec 31 23:59:59 host",
            "2026-12-31T23:59:59Z",
        ),
        (
            "2027-01-01T00:00:05Z",
            "Jan  1 00:00:01 host",
            "2027-01-01T00:00:01Z",
        ),
        // The clock of the host that writes the line is a little ahead.
        (
            "2026-12-31T23:59:59Z",
            "Jan  1 00:00:00 host",
            "2027-01-01T00:00:00Z",
        ),
        (
            "2026-12-22T08:00:00Z",
            "Dec 31 23:59:59 host",
            "2025-12-31T23:59:59Z",
        ),
        (
            "2026-12-22T08:00:00Z",
            "Feb 29 12:00:00 host",
            "2024-02-29T12:00:00Z",
        ),
        (
            "2026-12-22T08:00:00Z",
            "E0101 00:00:01.5 1 main.go:1]",
            "2026-01-01T00:00:01.5Z",
        ),
    ] {
        let mut times = LineTimes::new(TimeFormat::Auto, parse_zone("UTC").unwrap());
        times
            .begin_part(&b""[..], written.parse().unwrap())
            .unwrap();
        assert_eq!(times.of(line.as_bytes()), time(expected), "{line}");
    }
}

#[test]
fn time_arguments_are_read_as_in_docker_and_journalctl() {
    let now = "2026-12-22T08:30:00+01:00[Europe/Berlin]".parse().unwrap();
    for (text, expected) in [
        ("now", "2026-12-22T07:30:00Z"),
        ("today", "2026-12-21T23:00:00Z"),
        ("yesterday", "2026-12-20T23:00:00Z"),
        ("1h", "2026-12-22T06:30:00Z"),
        ("-1h", "2026-12-22T06:30:00Z"),
        ("1h30m", "2026-12-22T06:00:00Z"),
        ("1.5h", "2026-12-22T06:00:00Z"),
        ("2 hours ago", "2026-12-22T05:30:00Z"),
        ("1 day ago", "2026-12-21T07:30:00Z"),
        ("1w", "2026-12-15T07:30:00Z"),
        ("+1h", "2026-12-22T08:30:00Z"),
        ("2026-12-22", "2026-12-21T23:00:00Z"),
        ("2026-12-22 07:00", "2026-12-22T06:00:00Z"),
        ("2026-12-22T07:00", "2026-12-22T06:00:00Z"),
        ("2026-12-22 07:00:30", "2026-12-22T06:00:30Z"),
        (
            "2026-12-22T07:00:00.123456789Z",
            "2026-12-22T07:00:00.123456789Z",
        ),
        ("2026-12-22T07:00:00+05:30", "2026-12-22T01:30:00Z"),
        ("2026-12-22 07:00 UTC", "2026-12-22T07:00:00Z"),
        ("2026-12-22t07:00:00z", "2026-12-22T07:00:00Z"),
        ("07:00", "2026-12-22T06:00:00Z"),
        ("07:00:30", "2026-12-22T06:00:30Z"),
        ("1797922800", "2026-12-22T07:00:00Z"),
        ("@1797922800", "2026-12-22T07:00:00Z"),
        ("1797922800.5", "2026-12-22T07:00:00.5Z"),
        // Copied from a log.
        ("Dec 22 07:00:00", "2026-12-22T06:00:00Z"),
        ("22/Dec/2026:07:00:00 +0000", "2026-12-22T07:00:00Z"),
        ("Tue 2026-12-22 07:00:00 UTC", "2026-12-22T07:00:00Z"),
    ] {
        let moment = TimeArg::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(moment.resolve(&now).ok(), time(expected), "{text}");
    }
    for text in [
        "",
        "30",
        "soon",
        "2026-13-01",
        "2026-12-22 07:00 or so",
        "25:00",
        "-",
        "1x",
    ] {
        assert!(TimeArg::parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_line_that_is_slightly_late_does_not_end_summer_time() {
    let lines = ["2026-10-25 02:10:00.002 a", "2026-10-25 02:10:00.001 b"];
    let found = times_of(&lines, times(TimeFormat::Auto, "Europe/Berlin"));
    assert_eq!(found[1], time("2026-10-25T00:10:00.001Z"));
}

#[test]
fn an_instant_in_json_keeps_its_fraction() {
    let line = br#"{"instant":{"epochSecond":1797922800,"nanoOfSecond":900000000}}"#;
    assert_eq!(
        times(TimeFormat::Auto, "UTC").of(line),
        time("2026-12-22T07:00:00.9Z")
    );
}
