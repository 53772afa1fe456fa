//! Tells measured values, such as `"1.5s"` and `"10:00:00"`, from ordinary texts, such as names.

use serde_json::value::RawValue;

use super::instant::Instant;
use crate::decimal::Decimal;

/// Numbers that JSON cannot express, as Prometheus, JavaScript and Python write them.
const SPECIAL_NUMBERS: [&str; 5] = ["Inf", "inf", "Infinity", "NaN", "nan"];
/// Words with which a date may begin. Their first three letters count too.
const CALENDAR_WORDS: &str = "monday tuesday wednesday thursday friday saturday sunday january february march \
    april may june july august september october november december";
/// Units, and the other words that stand behind a number in a time.
const UNITS: &str = "ns us µs μs ms s sec second seconds m min minute minutes h hour hours d day days w week weeks \
    y b kb mb gb tb ki mi gi ti kib mib gib tib bytes k g kg km t z q am pm utc";

/// Whether a value may be a shard's maximum, average or the like: a number, also in quotes or with a unit, a date or
/// a time.
pub(super) fn is_quantity(value: &RawValue) -> bool {
    let Ok(text) = serde_json::from_str::<String>(value.get()) else {
        return Decimal::of(value).is_some();
    };
    Decimal::of_text(&text).is_some()
        || SPECIAL_NUMBERS.contains(&text.trim_start_matches(['+', '-']))
        || Instant::parse(&text).is_some()
        || has_only_numbers_and_units(&text)
}

/// Whether a text has digits, and no words other than units and the parts of dates.
fn has_only_numbers_and_units(text: &str) -> bool {
    // Java and JavaScript add the name of the time zone in brackets.
    let text = text.split(['[', '(']).next().unwrap_or(text);
    // Durations of ISO 8601 begin so.
    let text = text.strip_prefix("PT").unwrap_or(text);
    let Some(first_digit) = text.find(|character: char| character.is_ascii_digit()) else {
        return false;
    };
    let (before, rest) = text.split_at(first_digit);

    let is_ip_address = rest.matches('.').count() >= 3;
    let is_zone = |word: &str| {
        let is_abbreviation = word.len() <= 4 && word.bytes().all(|byte| byte.is_ascii_uppercase());
        is_abbreviation && rest.contains(':')
    };
    !is_ip_address
        && words(before).all(is_calendar_word)
        && words(rest).all(|word| is_unit(word) || is_calendar_word(word) || is_zone(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|character: char| !character.is_alphabetic());
    parts.filter(|word| !word.is_empty())
}

fn is_calendar_word(word: &str) -> bool {
    let mut names = CALENDAR_WORDS.split(' ');
    names.any(|name| word.eq_ignore_ascii_case(name) || word.eq_ignore_ascii_case(&name[..3]))
}

fn is_unit(word: &str) -> bool {
    UNITS.split(' ').any(|unit| word.eq_ignore_ascii_case(unit))
}

#[cfg(test)]
mod tests {
    use serde_json::value::to_raw_value;

    use super::*;

    #[test]
    fn times_and_numbers_with_units_are_quantities() {
        for text in [
            "2026-01-01 10:00:00 UTC",
            "2026-01-01T10:00:00+01:00[Europe/Berlin]",
            "Thu, 01 Jan 2026 00:00:00 GMT",
            "Thu Jan  1 10:00:00 CEST 2026",
            "1/2/2026 9:30 pm",
            "10:00:00",
            "2026-01",
            "+Inf",
            "NaN",
            "1.5s",
            "1h30m",
            "PT1.5S",
            "12 MiB",
            "$10.00",
            "99.5%",
        ] {
            assert!(is_quantity(&to_raw_value(text).unwrap()), "{text}");
        }
    }

    #[test]
    fn names_are_not_quantities() {
        for text in [
            "",
            "May",
            "Nan",
            "s1",
            "leaf-2",
            "7-Eleven",
            "221B Baker Street",
            "Lunch at 12:00",
            "10.0.0.1:9200",
            "550e8400-e29b-41d4-a716-446655440000",
        ] {
            assert!(!is_quantity(&to_raw_value(text).unwrap()), "{text}");
        }
    }
}
