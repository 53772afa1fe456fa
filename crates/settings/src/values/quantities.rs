//! Whole numbers, numbers of bytes and durations.
//!
//! The constructors with a const parameter write a default beside its key: `#[serde(default = "Time::seconds::<30>")]`.

use std::time::Duration;

use schemars::json_schema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::text::scalar;
use crate::{Expected, bytes, duration, number};

/// A whole number from `MIN` to `MAX`, such as `1000`, `1_000` or `1e3`.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Number<const MIN: usize, const MAX: usize>(pub usize);

/// A number of bytes from `MIN` to `MAX`; see [`bytes::parse`].
#[derive(Clone, Copy, Debug)]
pub struct Bytes<const MIN: u64, const MAX: u64>(pub u64);

/// A duration with its unit, such as `10s`; see [`duration::parse`].
#[derive(Clone, Copy, Debug)]
pub struct Time(pub Duration);

// === impl Number ===

impl<const MIN: usize, const MAX: usize> Number<MIN, MAX> {
    /// The number `N`.
    #[must_use]
    pub fn of<const N: usize>() -> Self {
        Self(N)
    }

    /// The number as a `u32`.
    #[must_use]
    pub fn to_u32(self) -> u32 {
        const { assert!(MAX <= u32::MAX as usize) };
        self.0 as u32
    }

    /// The number as a `u64`.
    #[must_use]
    pub fn to_u64(self) -> u64 {
        self.0 as u64
    }
}

impl<'de, const MIN: usize, const MAX: usize> Deserialize<'de> for Number<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |text: Option<&str>| number::within(text.unwrap_or_default(), MIN..=MAX);
        scalar(deserializer, parse).map(Self)
    }
}

crate::schema!([const MIN: usize, const MAX: usize] Number<MIN, MAX>, |_| json_schema!({
    "type": ["integer", "string"], "minimum": MIN, "maximum": MAX, "pattern": "^\\s*[+-]?[0-9]"
}));

// === impl Bytes ===

impl<const MIN: u64, const MAX: u64> Bytes<MIN, MAX> {
    /// `N` mebibytes.
    #[must_use]
    pub fn mib<const N: u64>() -> Self {
        Self(N << 20)
    }
}

impl<'de, const MIN: u64, const MAX: u64> Deserialize<'de> for Bytes<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |text: Option<&str>| {
            let count = text.and_then(bytes::parse);
            count
                .filter(|count| (MIN..=MAX).contains(count))
                .ok_or_else(|| Expected(bytes::expected(&(MIN..=MAX))))
        };
        scalar(deserializer, parse).map(Self)
    }
}

impl<const MIN: u64, const MAX: u64> Serialize for Bytes<MIN, MAX> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = bytes::format(self.0);
        if text.ends_with(char::is_alphabetic) {
            serializer.serialize_str(&format!("{text}iB"))
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

crate::schema!([const MIN: u64, const MAX: u64] Bytes<MIN, MAX>, |_| json_schema!({
    "type": ["integer", "string"], "minimum": MIN, "maximum": MAX, "pattern": "^\\s*\\+?[0-9]"
}));

// === impl Time ===

impl Time {
    /// `N` seconds.
    #[must_use]
    pub fn seconds<const N: u64>() -> Self {
        Self(Duration::from_secs(N))
    }

    /// The whole milliseconds, or `u64::MAX` if there are more.
    #[must_use]
    pub fn millis(self) -> u64 {
        duration::millis(self.0)
    }

    /// Reads a duration.
    ///
    /// # Errors
    /// The text is not a duration. The error describes the expected value, with advice for common mistakes.
    pub fn parse(text: &str) -> Result<Duration, Expected> {
        let text = text.trim();
        duration::parse(text).map_err(|_| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            if is_number {
                Expected(format!(
                    "a duration with its unit, such as {text}s or {text}m"
                ))
            } else if text.contains(',') {
                "a duration with a point instead of the comma, such as 1.5h".into()
            } else {
                "a duration such as 10s".into()
            }
        })
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        scalar(deserializer, |text| Self::parse(text.unwrap_or_default())).map(Self)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&duration::format(self.0))
    }
}

// Only 0 needs no unit.
crate::schema!(Time, |_| json_schema!({
    "type": ["string", "integer"], "minimum": 0, "maximum": 0, "pattern": "[0-9]"
}));
