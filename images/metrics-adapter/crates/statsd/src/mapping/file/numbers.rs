//! Reads numbers and durations as `statsd_exporter` does.

use std::time::Duration;

use serde::{Deserialize, Deserializer};
use settings::{Expected, scalar, schema, values};

use crate::number;

/// A whole number from 0 to `MAX`.
pub(super) struct Count<const MAX: u32>(pub(super) u32);

scalar!(pub(super) Bound(f64), "a number", yaml_number);
scalar!(pub(super) Finite(f64) as f64, "a finite number", |text| {
    yaml_number(text).filter(|number| number.is_finite())
});
scalar!(pub(super) Share(f64) as f64, "a number from 0 to 1", |text| {
    yaml_number(text).filter(|number| (0.0..=1.0).contains(number))
});
// A number without a unit is nanoseconds.
scalar!(pub(super) GoDuration(Duration) as f64, "a duration such as 90s, 10m or 1h30m", |text| {
    text.parse().ok().map(Duration::from_nanos).or_else(|| go_duration(text))
});
schema!([const MAX: u32] Count<MAX>, |generator| generator.subschema_for::<u32>());

impl<'de, const MAX: u32> Deserialize<'de> for Count<MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        values::scalar(deserializer, |text| match text.and_then(yaml_number) {
            Some(count) if count.fract() == 0.0 && (0.0..=f64::from(MAX)).contains(&count) => {
                Ok(Self(count as u32))
            }
            _ => Err(Expected(format!("a whole number from 0 to {MAX}"))),
        })
    }
}

/// YAML's own spellings, then what Go takes.
fn yaml_number(text: &str) -> Option<f64> {
    let unsigned = text.trim_start_matches(['+', '-']);
    match unsigned {
        ".inf" | ".Inf" | ".INF" if text.starts_with('-') => return Some(f64::NEG_INFINITY),
        ".inf" | ".Inf" | ".INF" => return Some(f64::INFINITY),
        ".nan" | ".NaN" | ".NAN" => return Some(f64::NAN),
        // Words are texts in YAML.
        _ if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') => return None,
        _ => {}
    }
    number(text.as_bytes())
}

/// At least one number with a unit; no sign but `+`, since no time here may be negative.
fn go_duration(text: &str) -> Option<Duration> {
    let mut rest = text.trim_prefix('+');
    let mut seconds = 0.0;
    if rest == "0" {
        return Some(Duration::ZERO);
    }
    while !rest.is_empty() {
        let unit = rest.find(|c: char| !(c.is_ascii_digit() || c == '.'))?;
        let (value, tail) = rest.split_at(unit);
        let next = tail
            .find(|c: char| c.is_ascii_digit() || c == '.')
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(next);
        let unit_seconds = match unit {
            "ns" => 1e-9,
            "us" | "µs" | "μs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        seconds += number(value.as_bytes())? * unit_seconds;
        rest = tail;
    }
    (!text.is_empty()).then(|| Duration::try_from_secs_f64(seconds).ok())?
}
