//! Tests which spellings of durations are accepted and which are refused.

use super::*;

#[test]
fn reads_units_and_sums() {
    let cases = [
        ("150ms", 150_000),
        ("2s", 2_000_000),
        ("1.5s", 1_500_000),
        ("1m", 60_000_000),
        ("1m30s", 90_000_000),
        ("10us", 10),
        ("0s", 0),
        ("1d", 86_400_000_000),
        ("1w", 604_800_000_000),
        ("60 s", 60_000_000),
        ("60 sec", 60_000_000),
        ("1 min", 60_000_000),
        ("1.5 hours", 5_400_000_000),
        ("2 days", 172_800_000_000),
        ("1 week", 604_800_000_000),
        ("1h 30m", 5_400_000_000),
        ("1 h 30 min", 5_400_000_000),
        ("10µs", 10),
        ("100 millis", 100_000),
        ("0", 0),
        ("00:05:00", 300_000_000),
        ("36:00:01", 129_601_000_000),
        ("PT1H30M", 5_400_000_000),
        ("P1DT12H", 129_600_000_000),
    ];
    for (text, micros) in cases {
        assert_eq!(parse(text), Ok(Duration::from_micros(micros)), "{text}");
        let again = format(Duration::from_micros(micros));
        assert_eq!(parse(&again), Ok(Duration::from_micros(micros)), "{again}");
    }
}

#[test]
fn malformed_and_ambiguous_durations_are_refused() {
    for text in [
        "",
        "5",
        "s",
        "5 ",
        "5 5s",
        "-1s",
        "1.s",
        ".5s",
        "1M",
        "1y",
        "1 month",
        "1,000ms",
        "5s ago",
        "1:30",
        ":1:2",
        "P1M",
        "P",
        "PT",
        "s 5",
        "5ms3",
        "1e3s",
        "99999999999999d",
    ] {
        assert_eq!(parse(text), Err(DurationError), "{text}");
    }
}
