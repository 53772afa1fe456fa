//! Reads and writes numbers of bytes, such as `65536`, `64K`, `64MB` and `1.5 GiB`.
//!
//! Every unit is a power of 1024, however it is spelled: `64M`, `64MB` and `64 MiB` are the same. Users can therefore
//! keep the spelling that they know from other programs.

use std::ops::RangeInclusive;

use anyhow::anyhow;

#[cfg(test)]
mod tests;

const UNITS: [(&str, u32); 5] = [("", 0), ("K", 10), ("M", 20), ("G", 30), ("T", 40)];

/// Limit of digits after the decimal point. With more, the computation could overflow 64 bits.
const FRACTION_DIGITS_MAX: usize = 6;

/// Reads a number of bytes. Returns `None` if the text is not a number, has an unknown unit, or exceeds 64 bits.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    let number_end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(number_end);
    let shift = shift(unit.trim_start())?;

    let Some((whole, fraction)) = number.split_once('.') else {
        return number.parse::<u64>().ok()?.checked_mul(1 << shift);
    };
    // A fraction needs a unit larger than a byte.
    if shift == 0 || fraction.len() > FRACTION_DIGITS_MAX {
        return None;
    }
    let digits = u32::try_from(fraction.len()).ok()?;
    let whole = whole.parse::<u64>().ok()?.checked_mul(1 << shift)?;
    let part = (fraction.parse::<u64>().ok()? << shift) / 10_u64.pow(digits);
    whole.checked_add(part)
}

/// The power of two that a unit stands for, in any spelling: `M`, `Mi`, `MB`, `MiB`, `megabytes`.
fn shift(unit: &str) -> Option<u32> {
    let unit = unit.to_ascii_lowercase();
    match unit.strip_suffix('s').unwrap_or(&unit) {
        "byte" => return Some(0),
        "kilobyte" | "kibibyte" => return Some(10),
        "megabyte" | "mebibyte" => return Some(20),
        "gigabyte" | "gibibyte" => return Some(30),
        "terabyte" | "tebibyte" => return Some(40),
        _ => {}
    }
    // The `i` of `Mi` or `MiB` is valid only after the letter of a unit.
    let short = unit.strip_suffix('b').unwrap_or(&unit);
    let letter = match short.strip_suffix('i') {
        Some("") => return None,
        Some(letter) => letter,
        None => short,
    };
    UNITS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(letter))
        .map(|(_, shift)| *shift)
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
