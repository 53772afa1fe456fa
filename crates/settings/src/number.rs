//! Reads whole numbers in every way in which YAML and the programs that write it spell them.

use std::ops::RangeInclusive;

use crate::Expected;
use crate::yaml::integer;

/// Largest exponent that is accepted. No setting needs a larger one.
const EXPONENT_MAX: usize = 30;

/// The value of `1000`, `1_000`, `0x3e8`, `1000.0`, `1e3` or `1e+03`. Helm writes large numbers as `1e+06`, and
/// spreadsheets add `.0`.
///
/// Returns `None` if the number has a fraction. `1,000` is refused too, because the comma is a decimal point in many
/// countries.
pub(crate) fn whole_number(text: &str) -> Option<i128> {
    integer(text).or_else(|| scientific(text))
}

/// Reads a whole number within a range.
pub(crate) fn within(text: &str, range: RangeInclusive<usize>) -> Result<usize, Expected> {
    let number = whole_number(text.trim()).and_then(|number| usize::try_from(number).ok());
    let number = number.filter(|number| range.contains(number));
    number.ok_or_else(|| {
        Expected(format!(
            "a whole number from {} to {}",
            range.start(),
            range.end()
        ))
    })
}

fn scientific(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent = exponent.trim_prefix('+');
    let exponent: usize = exponent.parse().ok()?;
    if exponent > EXPONENT_MAX {
        return None;
    }

    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let is_whole = fraction.len() <= exponent;
    if !is_whole || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let shift = |digits: usize| 10_i128.checked_pow(u32::try_from(digits).ok()?);
    let whole = integer(whole)?.checked_mul(shift(exponent)?)?;
    if fraction.is_empty() {
        return Some(whole);
    }
    let scale = shift(exponent - fraction.len())?;
    let part = fraction.parse::<i128>().ok()?.checked_mul(scale)?;
    if mantissa.starts_with('-') {
        whole.checked_sub(part)
    } else {
        whole.checked_add(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_are_read_in_all_spellings_and_fractions_are_refused() {
        for text in [
            "1500", "1_500", "0x5dc", "1500.0", "1.5e3", "1.5E+03", "+1500",
        ] {
            assert_eq!(whole_number(text), Some(1500), "{text}");
        }
        assert_eq!(whole_number("1e+06"), Some(1_000_000));
        assert_eq!(whole_number("-2.5e1"), Some(-25));
        for text in [
            "",
            "e3",
            "1e",
            "1.5",
            "1,500",
            "1 500",
            "0400",
            "0400.0",
            "1e-3",
            "1e99",
            "1.2.3",
            "five",
            "1.-5e3",
            "99999999999999999999999999e30",
        ] {
            assert_eq!(whole_number(text), None, "{text}");
        }
    }
}
