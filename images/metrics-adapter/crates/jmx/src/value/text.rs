//! Numbers as Java prints them: a rule may capture the text of a value.

use std::fmt::LowerExp;
use std::str::FromStr;

/// Longest magnitude of a big integer in bytes; printing one is quadratic.
const MAGNITUDE_BYTES_MAX: usize = 1024;

/// The text that `Float.toString` or `Double.toString` returns.
pub(super) fn floating<F>(value: F) -> String
where
    F: Copy + Into<f64> + LowerExp + FromStr + PartialEq,
{
    match value.into() {
        f64::INFINITY => return "Infinity".to_owned(),
        f64::NEG_INFINITY => return "-Infinity".to_owned(),
        wide if wide.is_nan() => return "NaN".to_owned(),
        _ => {}
    }
    let shortest = format!("{value:e}");
    // Java writes at least two digits, and chooses the nearest text: 4.9E-324, not 5.0E-324.
    let two = format!("{value:.1e}");
    let exact = !shortest.contains('.') && two.parse().is_ok_and(|two: F| two == value);
    java(if exact { &two } else { &shortest })
}

/// The text that `BigInteger.toString` returns, for a sign and a magnitude with the most significant byte first. `None`
/// if it is longer than metrics need.
pub(crate) fn big_integer(negative: bool, magnitude: &[u8]) -> Option<String> {
    let zeros = magnitude.iter().take_while(|byte| **byte == 0).count();
    let magnitude = &magnitude[zeros..];
    if magnitude.len() > MAGNITUDE_BYTES_MAX {
        return None;
    }
    // Nine decimal digits a limb, least significant first.
    const BASE: u64 = 1_000_000_000;
    let mut limbs: Vec<u64> = Vec::new();
    for byte in magnitude {
        let mut carry = u64::from(*byte);
        for limb in &mut limbs {
            carry += *limb << 8;
            *limb = carry % BASE;
            carry /= BASE;
        }
        if carry > 0 {
            limbs.push(carry);
        }
    }
    let Some((top, rest)) = limbs.split_last() else {
        return Some("0".to_owned());
    };
    let mut text = format!("{}{top}", if negative { "-" } else { "" });
    for limb in rest.iter().rev() {
        text.push_str(&format!("{limb:09}"));
    }
    Some(text)
}

/// The text that `BigDecimal.toString` returns. `unscaled` is the text of an integer, and the value is `unscaled /
/// 10^scale`.
pub(crate) fn big_decimal(unscaled: &str, scale: i32) -> String {
    if scale == 0 {
        return unscaled.to_owned();
    }
    let (sign, digits) = match unscaled.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", unscaled),
    };
    let adjusted = digits.len() as i64 - 1 - i64::from(scale);
    if scale > 0 && adjusted >= -6 {
        // At most six zeros are put in front.
        let padded = format!("{digits:0>width$}", width = scale as usize + 1);
        let (whole, fraction) = padded.split_at(padded.len() - scale as usize);
        return format!("{sign}{whole}.{fraction}");
    }
    let (first, rest) = digits.split_at(1);
    let point = if rest.is_empty() { "" } else { "." };
    match adjusted {
        0 => format!("{sign}{first}{point}{rest}"),
        _ => format!("{sign}{first}{point}{rest}E{adjusted:+}"),
    }
}

/// `-1.25e-7` as Java writes it: plain from 10^-3 to below 10^7, with at least one digit after the
/// point everywhere.
fn java(scientific: &str) -> String {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let (sign, mantissa) = match mantissa.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", mantissa),
    };
    let (first, rest) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    // 1.0e0 and 1e0 are the same digits.
    let rest = rest.trim_end_matches('0');
    let zero = first == "0";
    if !zero && !(-3..7).contains(&exponent) {
        let rest = if rest.is_empty() { "0" } else { rest };
        return format!("{sign}{first}.{rest}E{exponent}");
    }
    let digits = format!("{first}{rest}");
    if exponent < 0 {
        let zeros = "0".repeat(exponent.unsigned_abs() as usize - 1);
        return format!("{sign}0.{zeros}{digits}");
    }
    let whole = exponent as usize + 1;
    let digits = format!("{digits:0<whole$}");
    let (whole, fraction) = digits.split_at(whole);
    let fraction = if fraction.is_empty() { "0" } else { fraction };
    format!("{sign}{whole}.{fraction}")
}
