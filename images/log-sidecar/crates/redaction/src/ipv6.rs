//! Finds IPv6 addresses, also between a label and a port, and distinguishes them from paths such as `std::fs`.

use std::net::Ipv6Addr;
use std::ops::Range;

use memchr::{memchr, memrchr};

/// Pattern of a run of hexadecimal digits and colons that may have an address: with two colons in the place of zeros,
/// or with all eight groups. Times have fewer.
pub(crate) const RUN: &str = r"(?-u)[0-9A-Fa-f:]*(?:::|(?::[0-9A-Fa-f]{1,4}){7})[0-9A-Fa-f:]*";

/// Adds the address in a run, if the run has one.
pub(crate) fn find(line: &[u8], run: Range<usize>, parts: &mut Vec<Range<usize>>) {
    let text = &line[run.clone()];
    let before = line[..run.start].last();
    let after = line.get(run.end);
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    if !before.is_some_and(is_of_name) && !after.is_some_and(is_of_name) && is_address(text) {
        parts.push(run);
        return;
    }

    // The run may begin with a label, as in `src:…`, or end with a port or the first letters of a word.
    let after_label = memchr(b':', text).map_or(0, |colon| colon + 1);
    let starts: &[usize] = match before.is_some_and(u8::is_ascii_alphanumeric) {
        true => &[after_label],
        false => &[0, after_label],
    };
    let last_colon = |end: usize| memrchr(b':', &text[..end]).unwrap_or(0);
    let ends: &[usize] = if after.is_some_and(u8::is_ascii_alphanumeric) {
        &[last_colon(text.len())]
    } else if text.ends_with(b":") && !text.ends_with(b"::") {
        &[text.len() - 1, last_colon(text.len() - 1)]
    } else {
        &[text.len(), last_colon(text.len())]
    };

    for &start in starts {
        let is_found = |end: &&usize| text.get(start..**end).is_some_and(is_usual_address);
        if let Some(end) = ends.iter().find(is_found) {
            parts.push(run.start + start..run.start + end);
            return;
        }
    }
}

/// Whether a text is an address with a digit, unlike `Cafe::Bed`.
fn is_address(text: &[u8]) -> bool {
    let is_valid = str::from_utf8(text).is_ok_and(|text| text.parse::<Ipv6Addr>().is_ok());
    is_valid && text.iter().any(u8::is_ascii_digit)
}

/// Whether a text is an address that networks use, unlike the end of `x86_64::add`. The first group of such an address
/// has four digits.
fn is_usual_address(text: &[u8]) -> bool {
    let is_usual = memchr(b':', text) == Some(4) || text == b"::1" || text.starts_with(b"::ffff:");
    is_usual && is_address(text)
}
