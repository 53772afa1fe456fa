//! Reads and writes numbers of bytes, such as `65536`, `64K`, `64MB` and `1.5 GiB`.
//!
//! Every unit is a power of 1024, however it is spelled: `64M`, `64MB` and `64 MiB` are the same. Users can therefore
//! keep the spelling that they know from other programs.

use std::ops::RangeInclusive;

use anyhow::anyhow;

#[cfg(test)]
mod tests;

const UNITS: [(&str, u32); 5] = [("", 0), ("K", 10), ("M", 20), ("G", 30), ("T", 40)];

/// Reads a number of bytes. Returns `None` if the text is not a number, has an unknown unit, or exceeds 64 bits.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim();
    // The library would round a fraction of a byte, and so read `64.000` as 64.
    let has_unit = text.to_ascii_uppercase().contains(['K', 'M', 'G', 'T']);
    if text.contains('.') && !has_unit {
        return None;
    }
    parse_size::Config::new()
        .with_binary()
        .parse_size(text)
        .ok()
}

/// Writes a number of bytes with the largest unit that needs no fraction. [`parse`] can read the result.
#[must_use]
pub fn format(bytes: u64) -> String {
    UNITS
        .iter()
        .rev()
        .find(|(_, shift)| bytes > 0 && bytes.is_multiple_of(1 << shift))
        .map_or(bytes.to_string(), |(unit, shift)| {
            format!("{}{unit}", bytes >> shift)
        })
}

/// Returns a parser for clap that accepts a number of bytes within `range`:
/// `value_parser = management::bytes::within(1 << 20..=1 << 40)`.
pub fn within(range: RangeInclusive<u64>) -> impl Fn(&str) -> anyhow::Result<u64> + Clone {
    move |text| {
        parse(text)
            .filter(|bytes| range.contains(bytes))
            .ok_or_else(|| anyhow!("expected {}", expected(&range)))
    }
}

pub(crate) fn expected(range: &RangeInclusive<u64>) -> String {
    let from = format(*range.start());
    let range = match *range.end() {
        u64::MAX => format!("of at least {from}"),
        to => format!("from {from} to {}", format(to)),
    };
    format!("a number of bytes {range}, such as 65536, 64K or 64MiB")
}
