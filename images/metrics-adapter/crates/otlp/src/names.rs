//! Translates names and units, as OpenTelemetry's specification for Prometheus says.

use statsd::mapping::NonAsciiNames;

const UNITS: [(&str, &str); 27] = [
    ("d", "days"),
    ("h", "hours"),
    ("min", "minutes"),
    ("s", "seconds"),
    ("ms", "milliseconds"),
    ("us", "microseconds"),
    ("ns", "nanoseconds"),
    ("By", "bytes"),
    ("KiBy", "kibibytes"),
    ("MiBy", "mebibytes"),
    ("GiBy", "gibibytes"),
    ("TiBy", "tebibytes"),
    ("kBy", "kilobytes"),
    ("KBy", "kilobytes"),
    ("MBy", "megabytes"),
    ("GBy", "gigabytes"),
    ("TBy", "terabytes"),
    ("m", "meters"),
    ("V", "volts"),
    ("A", "amperes"),
    ("J", "joules"),
    ("W", "watts"),
    ("g", "grams"),
    ("Cel", "celsius"),
    ("Hz", "hertz"),
    ("%", "percent"),
    ("1", ""),
];

/// The units after the slash of a rate.
const PERIODS: [(&str, &str); 8] = [
    ("s", "second"),
    ("m", "minute"),
    ("min", "minute"),
    ("h", "hour"),
    ("d", "day"),
    ("w", "week"),
    ("mo", "month"),
    ("y", "year"),
];

/// The name of a metric, with its unit, and with `_total` for a counter.
pub(crate) fn metric_name(name: &str, unit: &str, is_counter: bool) -> String {
    let mut name = sanitized(&NonAsciiNames::encode(name), |c| {
        c.is_ascii_alphanumeric() || c == ':'
    });
    if is_counter && let Some(stem) = name.strip_suffix("_total") {
        name.truncate(stem.len());
    }
    push_suffix(&mut name, &unit_words(unit));
    if is_counter {
        name.truncate(name.trim_end_matches('_').len());
        name.push_str("_total");
    }
    name
}

pub(crate) fn label_name(key: &str) -> String {
    sanitized(&NonAsciiNames::encode(key), |c| c.is_ascii_alphanumeric())
}

/// Appends words, unless the name already ends with them.
fn push_suffix(name: &mut String, words: &str) {
    let before = name.strip_suffix(words);
    if words.is_empty() || before.is_some_and(|it| it.is_empty() || it.ends_with('_')) {
        return;
    }
    if !name.ends_with('_') {
        name.push('_');
    }
    name.push_str(words);
}

fn unit_words(unit: &str) -> String {
    // Text in braces is a comment, such as `{request}`.
    let mut parts = unit.split('{');
    let first = parts.next().unwrap_or_default();
    let after_comments = parts.map(|part| part.split_once('}').map_or(part, |(_, rest)| rest));
    let unit: String = [first].into_iter().chain(after_comments).collect();

    let words = match unit.split_once('/') {
        Some((unit, "")) => word(&UNITS, unit).to_owned(),
        Some((unit, period)) => format!("{}_per_{}", word(&UNITS, unit), word(&PERIODS, period)),
        None => word(&UNITS, &unit).to_owned(),
    };
    sanitized(&words, |c| c.is_ascii_alphanumeric())
        .trim_matches('_')
        .to_owned()
}

fn word<'a>(table: &[(&str, &'a str)], unit: &'a str) -> &'a str {
    let unit = unit.trim();
    let known = table.iter().find(|(short, _)| *short == unit);
    known.map_or(unit, |(_, word)| word)
}

/// Replaces each run of other characters with one underscore, and puts one before a leading digit.
fn sanitized(text: &str, is_kept: impl Fn(char) -> bool) -> String {
    let mut name = String::with_capacity(text.len());
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        name.push('_');
    }
    for character in text.chars() {
        if is_kept(character) {
            name.push(character);
        } else if !name.ends_with('_') {
            name.push('_');
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gets_its_unit_and_its_ending_once() {
        for (name, unit, is_counter, expected) in [
            (
                "http.server.duration",
                "ms",
                false,
                "http_server_duration_milliseconds",
            ),
            ("sent.bytes", "By", true, "sent_bytes_total"),
            ("sent_total", "By", true, "sent_bytes_total"),
            ("orders.total", "{order}", true, "orders_total"),
            ("subtotal", "1", true, "subtotal_total"),
            ("speed", "m/s", false, "speed_meters_per_second"),
            ("rate", "{packet}/s", false, "rate_per_second"),
            (
                "2xx--replies/größe",
                "",
                false,
                "_2xx_replies_gru00f6_u00df_e",
            ),
            ("job:load", "%", false, "job:load_percent"),
            ("milliseconds", "s", false, "milliseconds_seconds"),
            ("cost", "US $", false, "cost_US"),
        ] {
            assert_eq!(metric_name(name, unit, is_counter), expected);
        }
    }
}
