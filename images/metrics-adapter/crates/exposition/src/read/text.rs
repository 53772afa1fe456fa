//! The text formats.

use anyhow::{Result, anyhow, bail};

use super::{Kind, Pairs, ReadFamily, Sample, suffixes};
use crate::{Format, labels};

/// Reads the families of a text.
pub(super) fn read(text: &str, format: Format) -> Result<Vec<ReadFamily>> {
    let text = match (text.strip_suffix("# EOF\n"), format == Format::OpenMetrics) {
        (Some(text), true) => text,
        (None, true) => bail!("the page does not end with # EOF"),
        (_, false) => text,
    };
    if !text.is_empty() && !text.ends_with('\n') {
        bail!("the last line does not end with a line feed");
    }
    let mut families: Vec<ReadFamily> = Vec::new();
    // Help stands before the type, and only once.
    let mut help = None;
    for line in text.split_terminator('\n') {
        let wrong = |what: &str| Err(anyhow!("{what}: {line:?}"));
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let Some((name, text)) = rest.split_once(' ') else {
                return wrong("a HELP line has no text");
            };
            if help.replace((name, unescape(text)?)).is_some() {
                return wrong("two HELP lines follow each other without a TYPE line");
            }
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let Some((name, kind)) = rest.split_once(' ') else {
                return wrong("a TYPE line has no type");
            };
            let mut family = ReadFamily {
                name: name.to_owned(),
                ..ReadFamily::default()
            };
            family.kind = match kind {
                "counter" => Kind::Counter,
                "gauge" => Kind::Gauge,
                "summary" => Kind::Summary,
                "histogram" => Kind::Histogram,
                "untyped" if format != Format::OpenMetrics => Kind::Untyped,
                "unknown" if format == Format::OpenMetrics => Kind::Untyped,
                _ => return wrong("a TYPE line has an unknown type"),
            };
            match help.take() {
                Some((of, text)) if of == name => family.help = text,
                Some(_) => return wrong("the HELP line before belongs to another metric"),
                None => {}
            }
            families.push(family);
        } else if line.starts_with('#') || line.is_empty() {
            return wrong("comments and empty lines are not allowed");
        } else {
            let Some(family) = families.last_mut().filter(|_| help.is_none()) else {
                return wrong("the metric has no TYPE line");
            };
            let sample = sample(line, family.kind, format)?;
            let suffix = sample.name.strip_prefix(&family.name);
            if !suffix.is_some_and(|suffix| suffixes(family.kind, format).contains(&suffix)) {
                return wrong("the sample does not belong to the TYPE line before it");
            }
            family.samples.push(sample);
        }
    }
    if help.is_some() {
        Err(anyhow!("the page ends with a HELP line"))
    } else {
        Ok(families)
    }
}

fn sample(line: &str, kind: Kind, format: Format) -> Result<Sample> {
    let wrong = |what: &str| anyhow!("{what}: {line:?}");
    let (name, mut labels, value) = match line.split_once('{') {
        Some((name, rest)) => {
            let (labels, rest) = pairs(rest).ok_or_else(|| wrong("the labels are not valid"))?;
            (
                name,
                labels,
                rest.strip_prefix(' ')
                    .ok_or_else(|| wrong("expected a space before the value"))?,
            )
        }
        None => {
            let (name, value) = line
                .split_once(' ')
                .ok_or_else(|| wrong("expected a space before the value"))?;
            (name, Pairs::new(), value)
        }
    };
    let value = number(value).ok_or_else(|| wrong("the value is not a number"))?;
    // These names mean nothing special for a counter or a gauge.
    if !matches!(kind, Kind::Counter | Kind::Gauge)
        && let Some((name, text)) = labels.last_mut()
        && matches!(name.as_str(), "le" | "quantile")
        && let Some(value) = number(text)
    {
        if format == Format::OpenMetrics && value.is_finite() && !text.contains(['.', 'e']) {
            return Err(wrong("OpenMetrics wants this number with a decimal point"));
        }
        *text = super::protobuf::format_number(value);
    }
    Ok(Sample {
        name: name.to_owned(),
        labels,
        value,
    })
}

/// Labels up to the brace that closes them, and what follows.
fn pairs(mut rest: &str) -> Option<(Pairs, &str)> {
    let mut pairs = Pairs::new();
    loop {
        let (name, tail) = rest.split_once("=\"")?;
        if !labels::is_label_name(name) {
            return None;
        }
        let mut escaped = false;
        let end = tail.bytes().position(|byte| {
            let ends = byte == b'"' && !escaped;
            escaped = byte == b'\\' && !escaped;
            ends
        })?;
        pairs.push((name.to_owned(), unescape(&tail[..end]).ok()?));
        let tail = &tail[end + 1..];
        match tail.strip_prefix(',') {
            Some(tail) => rest = tail,
            None => return Some((pairs, tail.strip_prefix('}')?)),
        }
    }
}

fn unescape(text: &str) -> Result<String> {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        out.push(match char {
            '\\' => match chars.next() {
                Some('n') => '\n',
                Some(char @ ('\\' | '"')) => char,
                other => bail!("unknown escape {other:?} in {text:?}"),
            },
            char => char,
        });
    }
    Ok(out)
}

/// A number as Go writes it.
fn number(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "+Inf" => Some(f64::INFINITY),
        "-Inf" => Some(f64::NEG_INFINITY),
        text if text.starts_with(|first: char| first.is_ascii_digit() || first == '-') => {
            text.parse().ok().filter(|value: &f64| value.is_finite())
        }
        _ => None,
    }
}
