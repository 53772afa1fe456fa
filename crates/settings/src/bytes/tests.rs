//! Tests which spellings of sizes are accepted and which are refused.

use super::*;

#[test]
fn all_spellings_of_a_unit_mean_the_same() {
    for text in [
        "67108864",
        "65536K",
        "64M",
        "64m",
        "64Mi",
        "64MiB",
        "64MB",
        "64mb",
        "64 MB",
        "64 MiB",
        " 64 M ",
        "64.0M",
        "0.0625GB",
        "67108864B",
    ] {
        assert_eq!(parse(text), Some(64 << 20), "{text}");
    }
    assert_eq!(parse("10GB"), Some(10 << 30));
    assert_eq!(parse("1.5M"), Some(3 << 19));
    for bytes in [
        0,
        1,
        1000,
        1 << 10,
        3 << 20,
        1 << 30,
        (1 << 40) + 1,
        u64::MAX,
    ] {
        assert_eq!(parse(&format(bytes)), Some(bytes));
    }
    assert_eq!(format(64 << 20), "64M");
}

#[test]
fn invalid_sizes_are_refused() {
    for text in [
        "",
        "M",
        "MB",
        "-1",
        "1.5",
        "1.5B",
        "64.000",
        "1.2.3M",
        "1,5M",
        "64X",
        "64Mbit",
        "64 M B",
        "64M/s",
        "99999999999T",
    ] {
        assert_eq!(parse(text), None, "{text}");
    }
    let read = within(1 << 20..=1 << 30);
    assert_eq!(read("1M").unwrap(), 1 << 20);
    let error = read("1K").unwrap_err().to_string();
    assert!(error.contains("from 1M to 1G"), "{error}");
}
