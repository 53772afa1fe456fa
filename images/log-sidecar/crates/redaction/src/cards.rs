//! Finds the numbers of payment cards: 13 to 19 digits with a correct check digit.
//!
//! Neither the first digits nor the name of a field show that a number is harmless: issuers get new prefixes, and
//! applications log cards under any name. Only timestamps are left alone, because nearly every line has one.

use std::ops::Range;
use std::sync::LazyLock;

use regex::bytes::Regex;

/// Number of digits in the shortest card numbers.
pub(crate) const DIGITS_MIN: usize = 13;
/// Pattern of a run of digits that may have card numbers. Forms write `+` for a space.
pub(crate) const DIGITS: &str = r"(?-u)\b\d(?:[ +-]?\d){12,}\b";
/// Highest number of groups in which a card number is written.
const GROUPS_MAX: usize = 5;
/// No match of [`TIMESTAMP`] is this long.
const TIMESTAMP_BYTES_MAX: usize = 32;

static TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    let month = "(?:0[1-9]|1[0-2])";
    let day = r"(?:0[1-9]|[12]\d|3[01])";
    let hour = r"(?:[01]\d|2[0-3])";
    let forms = [
        // 20261222070000, also with milliseconds
        format!(r"\b20\d\d{month}{day}[ -]?{hour}[0-5]\d[0-5]\d(?:\d{{3}})?\b"),
        // Unix time from July 2017 to July 2036, in seconds, milliseconds, microseconds or nanoseconds
        r"\b(?:1[5-9]|20)\d{8}(?:\d{3}){0,3}(?:\.\d{1,9})?\b".to_owned(),
        format!(r"\b20\d\d-{month}-{day}\b"),
        format!(r"{hour}:[0-5]\d:[0-5]\d(?:[.,]\d{{1,9}})?\b"),
    ];
    let pattern = format!("(?-u){}", forms.join("|"));
    Regex::new(&pattern).expect("a constant pattern, which the tests use")
});

/// Adds the card numbers in a run of digits. Other numbers may precede and follow a card number.
pub(crate) fn find(line: &[u8], run: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let mut groups = Vec::new();
    let mut group_start = run.start;
    for end in run.clone() {
        if !line[end].is_ascii_digit() {
            groups.push(group_start..end);
            group_start = end + 1;
        }
    }
    groups.push(group_start..run.end);

    // A neighbour may give a correct check digit by chance, so a match does not end the search.
    for first in 0..groups.len() {
        for last in (first..groups.len()).take(GROUPS_MAX) {
            let digits = groups[first].start..groups[last].end;
            let is_card = is_grouped_like_card(&groups[first..=last])
                && has_check_digit(&line[digits.clone()])
                && !is_timestamp(line, &digits);
            if is_card {
                parts.push(digits);
            }
        }
    }
}

fn is_grouped_like_card(groups: &[Range<usize>]) -> bool {
    let lengths: Vec<usize> = groups.iter().map(Range::len).collect();
    matches!(
        lengths[..],
        [13..=19] | [4, 4, 4, 1..=4] | [4, 4, 4, 4, 1..=3] | [4, 6, 4 | 5] | [4, 5, 6] | [8, 6..=8]
    )
}

/// Whether the last digit of a text is a valid Luhn check digit (ISO/IEC 7812-1, annex B).
pub(crate) fn has_check_digit(text: &[u8]) -> bool {
    let weighted = text
        .iter()
        .rev()
        .filter(|byte| byte.is_ascii_digit())
        .enumerate()
        .map(|(place, digit)| {
            let digit = u32::from(digit - b'0');
            match place % 2 {
                0 => digit,
                _ => digit * 2 / 10 + digit * 2 % 10,
            }
        });
    weighted.sum::<u32>().is_multiple_of(10)
}

/// Whether some of the digits belong to a timestamp, as in `1797926400123 200`.
pub(crate) fn has_timestamp(line: &[u8], digits: &Range<usize>) -> bool {
    timestamps_near(line, digits).any(|time| time.start < digits.end && digits.start < time.end)
}

/// Whether all of the digits belong to a timestamp.
fn is_timestamp(line: &[u8], digits: &Range<usize>) -> bool {
    timestamps_near(line, digits).any(|time| time.start <= digits.start && digits.end <= time.end)
}

fn timestamps_near(line: &[u8], digits: &Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let start = digits.start.saturating_sub(TIMESTAMP_BYTES_MAX);
    let end = (digits.end + TIMESTAMP_BYTES_MAX).min(line.len());
    TIMESTAMP
        .find_iter(&line[start..end])
        .map(move |time| start + time.start()..start + time.end())
}
