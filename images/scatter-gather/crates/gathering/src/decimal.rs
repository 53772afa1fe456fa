//! Numbers of JSON documents, compared and added up without losing a digit.
//!
//! JSON sets no limit to a number, but most libraries read it into 64 bits, which makes
//! 12345678901234567890123 another number. Here a number stays the text that a leaf has written.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::iter;

use crate::json_text::Json;

/// Maximum number of digits before the point in a number that is added up. Parsers that use 64-bit floating point read
/// longer numbers as infinity.
const WHOLE_DIGITS_MAX: i64 = 309;
/// Maximum number of digits after the point in a number that is added up. It is enough for every 64-bit floating point
/// value.
const FRACTION_DIGITS_MAX: i64 = 1074;
/// Exponents are clamped to this value, so that adding to them cannot overflow.
const EXPONENT_MAX: i64 = 1 << 60;
/// The sum of 10^18 numbers has at most this many digits more than the longest of them.
const CARRY_DIGITS: usize = 18;
/// A division continues until it is exact, or until it has this many significant digits and this many decimal places.
const QUOTIENT_DIGITS: i64 = 20;
/// Longer numbers with zeros at the end are written with an exponent, as browsers do.
const PLAIN_DIGITS_MAX: usize = 21;
/// Numbers with more zeros after the point are written with an exponent, as browsers do.
const PLAIN_ZEROS_MAX: usize = 6;
/// Whole numbers below this are exact in 64-bit floating point.
const EXACT_BELOW: f64 = 9_007_199_254_740_992.0;

/// A number as it was written.
#[derive(Clone, Copy, Debug)]
pub struct Decimal<'v> {
    text: &'v str,
    /// -1, 0 or 1.
    sign: i64,
    /// Digits before the point.
    whole: &'v str,
    /// Digits after the point.
    fraction: &'v str,
    /// The power of ten by which both are multiplied.
    exponent: i64,
    /// The power of ten above the first digit that is not zero.
    highest: i64,
}

/// Why numbers cannot be added up.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub enum SumError {
    /// One of the numbers is out of range.
    #[error("a number is too large or too long to be added up")]
    AddendTooLarge,
    /// The result is out of range.
    #[error("the sum is larger than 1.8e308, the largest number that other programs can read")]
    SumTooLarge,
}

// === impl Decimal ===

impl<'v> Decimal<'v> {
    /// Reads a JSON value as a number. `None` for other values.
    pub fn of(value: Json<'v>) -> Option<Self> {
        Self::parse(value.get())
    }

    /// Reads a JSON value as a number, with or without quotes. Database drivers put decimals and large whole numbers in
    /// quotes.
    pub fn of_quoted(value: Json<'v>) -> Option<Self> {
        match value.get().strip_prefix('"') {
            Some(rest) => Self::of_text(rest.strip_suffix('"')?),
            None => Self::of(value),
        }
    }

    /// Parses the content of a string as a number. Also accepts spellings that JSON does not allow: `+1`, `01` and
    /// `.5`.
    pub fn of_text(text: &'v str) -> Option<Self> {
        Self::parse(text.trim_prefix('+'))
    }

    fn parse(text: &'v str) -> Option<Self> {
        let (whole, rest) = split_digits(text.trim_prefix('-'));
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let exponent = match rest {
            "" => 0,
            _ => parse_exponent(rest.strip_prefix(['e', 'E'])?)?,
        };

        let zeros = whole
            .bytes()
            .chain(fraction.bytes())
            .take_while(|digit| *digit == b'0')
            .count();
        if zeros == whole.len() + fraction.len() {
            return Some(Self {
                text,
                sign: 0,
                whole,
                fraction,
                exponent: 0,
                highest: 0,
            });
        }

        Some(Self {
            text,
            sign: if text.starts_with('-') { -1 } else { 1 },
            whole,
            fraction,
            exponent,
            highest: exponent + whole.len() as i64 - zeros as i64,
        })
    }

    /// The number as it was written.
    pub fn text(&self) -> &'v str {
        self.text
    }

    /// Whether the number is zero.
    pub fn is_zero(&self) -> bool {
        self.sign == 0
    }

    /// The text that all spellings of this number have in common.
    pub fn canonical(&self) -> Cow<'v, str> {
        if self.is_zero() {
            return "0".into();
        }
        // Most keys are whole numbers in their shortest form.
        let is_short = self.highest <= PLAIN_DIGITS_MAX as i64;
        if is_short && self.text.trim_prefix('-') == self.whole && !self.whole.starts_with('0') {
            return self.text.into();
        }
        let zeros = self.digits().rev().take_while(|digit| *digit == 0).count();
        let digits = self
            .digits()
            .take(self.whole.len() + self.fraction.len() - zeros);
        written(self.sign < 0, digits, self.lowest() + zeros as i64).into()
    }

    /// Whether sums with this number are exact and short enough for other programs to read.
    pub(crate) fn can_be_added(&self) -> bool {
        self.highest <= WHOLE_DIGITS_MAX && self.lowest() >= -FRACTION_DIGITS_MAX
    }

    fn digits(&self) -> impl DoubleEndedIterator<Item = u8> + Clone + use<'v> {
        self.whole
            .bytes()
            .chain(self.fraction.bytes())
            .map(|digit| digit - b'0')
    }

    /// The power of ten of the last digit.
    fn lowest(&self) -> i64 {
        self.exponent - self.fraction.len() as i64
    }

    /// Compares two numbers without their signs, neither of which is zero.
    fn compare_size(&self, other: &Self) -> Ordering {
        if self.highest != other.highest {
            return self.highest.cmp(&other.highest);
        }
        if self.exponent == other.exponent && self.whole.len() == other.whole.len() {
            // Most numbers are written alike, and then their texts have the same order.
            let [fraction, others] = [self, other].map(|it| it.fraction.trim_end_matches('0'));
            return self.whole.cmp(other.whole).then(fraction.cmp(others));
        }
        let mut digits = self.digits().skip_while(|digit| *digit == 0);
        let mut others = other.digits().skip_while(|digit| *digit == 0);
        loop {
            let found = match (digits.next(), others.next()) {
                (None, None) => return Ordering::Equal,
                // Zeros at the end make no difference.
                (digit, other) => digit.unwrap_or(0).cmp(&other.unwrap_or(0)),
            };
            if found != Ordering::Equal {
                return found;
            }
        }
    }
}

impl Ord for Decimal<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.sign, other.sign) {
            (1, 1) => self.compare_size(other),
            (-1, -1) => other.compare_size(self),
            (sign, other) => sign.cmp(&other),
        }
    }
}

impl PartialOrd for Decimal<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Decimal<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Decimal<'_> {}

/// The digits at the beginning of a text, and the rest.
fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn parse_exponent(text: &str) -> Option<i64> {
    let (digits, rest) = split_digits(text.trim_prefix(['+', '-']));
    if digits.is_empty() || !rest.is_empty() {
        return None;
    }
    let size = digits.parse().unwrap_or(EXPONENT_MAX).min(EXPONENT_MAX);
    Some(if text.starts_with('-') { -size } else { size })
}

/// The value of a text such as `NaN`, `+Inf` or `-Infinity`, as Prometheus and PostgreSQL send them.
pub(crate) fn non_finite(text: &str) -> Option<f64> {
    let unsigned = text.trim_prefix(['+', '-']);
    let is_infinite =
        unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity");
    if is_infinite || text.eq_ignore_ascii_case("nan") {
        return text.parse().ok();
    }
    None
}

/// The exact sum. A single number keeps its spelling.
///
/// # Errors
/// A number cannot be added, or other programs would read the sum as infinity.
pub fn sum<'v>(numbers: impl IntoIterator<Item = Decimal<'v>>) -> Result<String, SumError> {
    let mut numbers = numbers.into_iter().peekable();
    let Some(first) = numbers.next() else {
        return Ok("0".to_owned());
    };
    if numbers.peek().is_none() {
        return Ok(first.text.to_owned());
    }

    // A column for each power of ten from `lowest` upwards, as on paper.
    let mut lowest = first.lowest();
    let mut columns = Vec::<i64>::new();
    for number in iter::once(first).chain(numbers) {
        if !number.can_be_added() {
            return Err(SumError::AddendTooLarge);
        }
        if number.lowest() < lowest {
            let further_columns = (lowest - number.lowest()) as usize;
            columns.splice(..0, iter::repeat_n(0, further_columns));
            lowest = number.lowest();
        }
        let width = (number.highest - lowest).max(0) as usize + CARRY_DIGITS;
        columns.resize(width.max(columns.len()), 0);

        let from = (number.lowest() - lowest) as usize;
        for (column, digit) in columns.iter_mut().skip(from).zip(number.digits().rev()) {
            *column += number.sign * i64::from(digit);
        }
    }
    let is_negative = carry(&mut columns) < 0;
    if is_negative {
        columns.iter_mut().for_each(|column| *column = -*column);
        carry(&mut columns);
    }

    let digits = columns.iter().rev().map(|digit| *digit as u8);
    let text = written(is_negative, digits, lowest);
    match text.parse::<f64>() {
        Ok(total) if total.is_finite() => Ok(text),
        _ => Err(SumError::SumTooLarge),
    }
}

/// Leaves one digit in each column, from the lowest. Returns the carry out of the highest column.
fn carry(columns: &mut [i64]) -> i64 {
    let mut left = 0;
    for column in columns {
        let all = *column + left;
        *column = all.rem_euclid(10);
        left = all.div_euclid(10);
    }
    left
}

/// Writes a number whose last digit has the power of ten `lowest`.
fn written(is_negative: bool, digits: impl Iterator<Item = u8>, lowest: i64) -> String {
    let mut text: String = digits
        .skip_while(|digit| *digit == 0)
        .map(|digit| char::from(b'0' + digit))
        .collect();
    let after_point = usize::try_from(-lowest).unwrap_or(0);
    if text.is_empty() {
        return if after_point > 0 { "0.0" } else { "0" }.to_owned();
    }

    let zeros = usize::try_from(lowest).unwrap_or(0);
    let is_long = zeros > 0 && text.len() + zeros > PLAIN_DIGITS_MAX;
    if is_long || after_point > text.len() + PLAIN_ZEROS_MAX {
        text = format!("{text}e{lowest}");
    } else if zeros > 0 {
        text.push_str(&"0".repeat(zeros));
    } else if after_point > 0 {
        let whole_digits = text.len().max(after_point + 1);
        text = format!("{text:0>whole_digits$}");
        text.insert(text.len() - after_point, '.');
    }
    if is_negative {
        text.insert(0, '-');
    }
    text
}

/// A sum divided by a count. A non-terminating quotient is rounded to 64-bit floating point, and a terminating one
/// keeps all its digits. `None` if the count is zero.
pub fn average(sum: &str, count: &str) -> Option<String> {
    let (sum, count) = (Decimal::of_text(sum)?, Decimal::of_text(count)?);
    if count.sign == 0 {
        return None;
    }
    let rounded = sum.text.parse::<f64>().ok()? / count.text.parse::<f64>().ok()?;
    let digits: String = [count.whole, count.fraction].concat();
    let Ok(divisor) = digits.parse::<u64>().map(u128::from) else {
        return serde_json::to_string(&rounded).ok();
    };

    // Long division, as on paper.
    let mut digits = sum.digits();
    let mut lowest = sum.lowest() - count.lowest();
    let mut quotient = Vec::new();
    let mut significant = 0;
    let mut rest = 0;
    loop {
        let digit = match digits.next() {
            Some(digit) => digit,
            None if rest == 0 || significant >= QUOTIENT_DIGITS && lowest <= -QUOTIENT_DIGITS => {
                break;
            }
            None => {
                lowest -= 1;
                0
            }
        };
        rest = rest * 10 + u128::from(digit);
        let next = (rest / divisor) as u8;
        rest %= divisor;
        if next > 0 || significant > 0 {
            significant += 1;
        }
        quotient.push(next);
    }
    let is_negative = sum.sign * count.sign < 0;
    let exact = written(is_negative, quotient.into_iter(), lowest);

    let rounded = exact.parse::<f64>().ok()?;
    let short = serde_json::to_string(&rounded).ok()?;
    let is_short = Decimal::parse(&short)? == Decimal::parse(&exact)?;
    let is_endless = rest > 0 && rounded.abs() < EXACT_BELOW;
    Some(if is_short || is_endless { short } else { exact })
}

#[cfg(test)]
mod tests {
    use testing::Rng;

    use super::*;

    fn sum_of(numbers: &[&str]) -> Result<String, SumError> {
        sum(numbers.iter().filter_map(|it| Decimal::parse(it)))
    }

    #[test]
    fn sums_are_exact() {
        for (numbers, expected) in [
            (
                &["12345678901234567890123", "1"][..],
                "12345678901234567890124",
            ),
            (&["0.1", "0.2"], "0.3"),
            (&["1.10"], "1.10"),
            (&["1.10", "2.2"], "3.30"),
            (&["1e2", "5"], "105"),
            (&["1e2", "1E+2"], "200"),
            (&["1e30", "1e30"], "2e30"),
            (&["1e30", "1"], "1000000000000000000000000000001"),
            (&["1e-300", "1e-300"], "2e-300"),
            (&["0.000001", "0.000001"], "0.000002"),
            (&["5", "-7"], "-2"),
            (&["-0.5", "0.25"], "-0.25"),
            (&["1000000000000000000000", "-1"], "999999999999999999999"),
            (&["-99999999999999999999", "-1"], "-100000000000000000000"),
            (&["1.5", "-1.5"], "0.0"),
            (&["0e99999", "-0"], "0"),
            (&[], "0"),
        ] {
            assert_eq!(sum_of(numbers).as_deref(), Ok(expected), "{numbers:?}");
        }
        assert!(sum_of(&["1.7e308", "1.7e308"]).is_err());
        for (text, expected) in [
            ("1.7e308", true),
            ("1e309", false),
            ("0.0001e312", true),
            ("5e-324", true),
            ("1e-99999", false),
            ("1e-99999999999999999999999", false),
        ] {
            let number = Decimal::parse(text).unwrap();
            assert_eq!(number.can_be_added(), expected, "{text}");
        }
    }

    /// As whole numbers of 128 bits are, which serve as the model.
    #[test]
    fn all_sums_orders_and_averages_agree_with_whole_numbers() {
        let mut rng = Rng::from_environment();
        for _ in 0..20_000 {
            let mut draw = || {
                let size = 10_i128.pow(rng.below(19) as u32);
                let number = rng.below(usize::MAX) as i128 % size;
                if rng.below(2) == 0 { number } else { -number }
            };
            let (one, other) = (draw(), draw());
            let count = draw().abs() % 1000 + 1;
            // The same numbers in thousandths, each in another form.
            let [text, mut point] = [one, other].map(|number| format!("{number}e-3"));
            if other >= 0 {
                point = format!("{}.{:03}", other / 1000, other % 1000);
            }
            let pair = [&text, &point].map(|text| Decimal::parse(text).unwrap());
            assert_eq!(pair[0].cmp(&pair[1]), one.cmp(&other), "{text} {point}");

            let total = sum(pair).unwrap();
            let expected = format!("{}e-3", one + other);
            assert_eq!(
                Decimal::parse(&total),
                Decimal::parse(&expected),
                "{text} {point}"
            );

            let product = (one * count).to_string();
            let quotient = average(&product, &count.to_string()).unwrap();
            assert_eq!(
                Decimal::parse(&quotient),
                Decimal::parse(&one.to_string()),
                "{product} {count}"
            );
        }
    }

    #[test]
    fn averages_are_exact_or_rounded_as_floating_point() {
        for (sum, count, expected) in [
            ("9", "3", Some("3.0")),
            ("2", "3", Some("0.6666666666666666")),
            ("0.3", "3", Some("0.1")),
            ("-1", "8", Some("-0.125")),
            ("1", "3000000000000000000", Some("3.3333333333333334e-19")),
            (
                "12345678901234567890123",
                "1",
                Some("12345678901234567890123"),
            ),
            (
                "12345678901234567890123",
                "2",
                Some("6172839450617283945061.5"),
            ),
            (
                "12345678901234567890124",
                "3",
                Some("4115226300411522630041.33333333333333333333"),
            ),
            ("7", "2.0", Some("3.5")),
            ("0", "3", Some("0.0")),
            ("1", "0", None),
        ] {
            assert_eq!(average(sum, count).as_deref(), expected, "{sum} / {count}");
        }
    }

    #[test]
    fn numbers_are_ordered_by_all_their_digits() {
        let rising = [
            "-1e999",
            "-12345678901234567890124",
            "-12345678901234567890123",
            "-1.5",
            "-1e-999",
            "0",
            "1e-999",
            "0.1",
            "1",
            "1.0000000000000000000001",
            "9007199254740992.0",
            "9007199254740993",
            "1e22",
            "1e999",
        ];
        for (nth, one) in rising.iter().enumerate() {
            for (other_nth, other) in rising.iter().enumerate() {
                let [one, other] = [one, other].map(|text| Decimal::parse(text).unwrap());
                assert_eq!(one.cmp(&other), nth.cmp(&other_nth), "{one:?} {other:?}");
            }
        }
        for (one, same) in [
            ("1", "1.00"),
            ("100", "1E+2"),
            ("0.001", "1e-3"),
            ("-0.0", "0e7"),
        ] {
            assert_eq!(Decimal::parse(one), Decimal::parse(same));
        }
        assert!(
            ["\"1\"", "null", "[1]", "{}", "true"]
                .iter()
                .all(|text| Decimal::parse(text).is_none())
        );
    }
}
