//! Delimited protobuf.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};

use super::{Kind, Native, Pairs, ReadFamily, Sample};
use crate::number;

/// Maximum number of empty buckets that a span may stand for.
const SPAN_MAX: u64 = 100_000;

/// A field of a message.
enum Field<'a> {
    Integer(u64),
    Double(f64),
    Bytes(&'a [u8]),
}

/// Reads a sequence of families. A large one may take several messages.
pub(super) fn read(mut rest: &[u8]) -> Result<Vec<ReadFamily>> {
    let mut families: Vec<ReadFamily> = Vec::new();
    while !rest.is_empty() {
        let length = varint(&mut rest)?;
        let next = family(take(&mut rest, length)?)?;
        match families.last_mut() {
            Some(last) if (&last.name, last.kind) == (&next.name, next.kind) => {
                last.samples.extend(next.samples);
                last.natives.extend(next.natives);
                last.created.extend(next.created);
            }
            _ => families.push(next),
        }
    }
    Ok(families)
}

/// Formats a number as the text format does.
pub(super) fn format_number(value: f64) -> String {
    let mut text = Vec::new();
    number::push(&mut text, value);
    String::from_utf8(text).expect("numbers are ASCII")
}

fn family(bytes: &[u8]) -> Result<ReadFamily> {
    let mut family = ReadFamily {
        kind: Kind::Counter,
        ..ReadFamily::default()
    };
    let mut metrics = Vec::new();
    each(bytes, |number, field| {
        match (number, field) {
            (1, Field::Bytes(name)) => family.name = text(name)?,
            (2, Field::Bytes(help)) => family.help = text(help)?,
            (3, Field::Integer(kind)) => {
                use Kind::{Counter, Gauge, Histogram, Summary, Untyped};
                let kinds = [Counter, Gauge, Summary, Untyped, Histogram];
                let kind = usize::try_from(kind).ok().and_then(|kind| kinds.get(kind));
                family.kind = *kind.context("unknown metric type")?;
            }
            (4, Field::Bytes(metric)) => metrics.push(metric),
            _ => bail!("unexpected field {number} of a family"),
        }
        Ok(())
    })?;
    for bytes in metrics {
        metric(&mut family, bytes)?;
    }
    Ok(family)
}

fn metric(family: &mut ReadFamily, bytes: &[u8]) -> Result<()> {
    let mut labels = Pairs::new();
    let mut value = None;
    each(bytes, |number, field| {
        let Field::Bytes(bytes) = field else {
            bail!("unexpected field {number} of a metric");
        };
        if number == 1 {
            let mut pair = (String::new(), String::new());
            each(bytes, |number, field| match (number, field) {
                (1, Field::Bytes(name)) => text(name).map(|name| pair.0 = name),
                (2, Field::Bytes(value)) => text(value).map(|value| pair.1 = value),
                _ => Err(anyhow!("unexpected field {number} of a label")),
            })?;
            labels.push(pair);
            return Ok(());
        }
        value
            .replace((number, bytes))
            .map_or(Ok(()), |_| Err(anyhow!("a metric has two values")))
    })?;
    let (number, bytes) = value.context("a metric has no value")?;
    let expected_field = match family.kind {
        Kind::Gauge => 2,
        Kind::Counter => 3,
        Kind::Summary => 4,
        Kind::Untyped => 5,
        Kind::Histogram => 7,
    };
    if number != expected_field {
        bail!("unexpected field {number} in a {:?}", family.kind);
    }
    let created_field = match family.kind {
        Kind::Counter => Some(3),
        Kind::Summary => Some(4),
        Kind::Histogram => Some(15),
        Kind::Gauge | Kind::Untyped => None,
    };
    each(bytes, |number, field| {
        if let Field::Bytes(bytes) = field
            && Some(number) == created_field
        {
            family.created.push(timestamp(bytes)?);
        }
        Ok(())
    })?;
    let mut push = |suffix: &str, extra_label: Option<(&str, f64)>, value: f64| {
        let mut labels = labels.clone();
        labels.extend(extra_label.map(|(name, value)| (name.to_owned(), format_number(value))));
        family.samples.push(Sample {
            name: format!("{}{suffix}", family.name),
            labels,
            value,
        });
    };
    match family.kind {
        Kind::Summary => {
            let mut sum = 0.0;
            let mut count = 0.0;
            each(bytes, |number, field| match (number, field) {
                (1, Field::Integer(value)) => set(&mut count, value as f64),
                (2, Field::Double(value)) => set(&mut sum, value),
                (3, Field::Bytes(bytes)) => {
                    let [quantile, value] = doubles(bytes)?;
                    push("", Some(("quantile", quantile)), value);
                    Ok(())
                }
                (4, Field::Bytes(_)) => Ok(()),
                _ => Err(anyhow!("unexpected field {number} of a summary")),
            })?;
            push("_sum", None, sum);
            push("_count", None, count);
        }
        Kind::Histogram => {
            let Histogram {
                buckets,
                sum,
                native,
            } = histogram(bytes)?;
            for (bound, count) in buckets {
                push("_bucket", Some(("le", bound)), count);
            }
            push("_sum", None, sum);
            push("_count", None, native.count);
            if native.zero_threshold > 0.0 {
                family.natives.push((labels, native));
            }
        }
        Kind::Counter | Kind::Gauge | Kind::Untyped => {
            let mut value = 0.0;
            each(bytes, |number, field| match (number, field) {
                (1, Field::Double(found)) => set(&mut value, found),
                (3, Field::Bytes(_)) if created_field.is_some() => Ok(()),
                _ => Err(anyhow!("unexpected field {number} of a number")),
            })?;
            push("", None, value);
        }
    }
    Ok(())
}

#[derive(Default)]
struct Histogram {
    buckets: Vec<(f64, f64)>,
    sum: f64,
    native: Native,
}

fn histogram(bytes: &[u8]) -> Result<Histogram> {
    let mut all = Histogram::default();
    let mut native = Native::default();
    let mut spans = [Vec::new(), Vec::new()];
    let mut counts = [Vec::new(), Vec::new()];
    each(bytes, |number, field| {
        let side = usize::from(number >= 12);
        match (number, field) {
            (1, Field::Integer(count)) => set(&mut native.count, count as f64)?,
            (4, Field::Double(value)) => native.count = value,
            (8, Field::Double(value)) => native.zero_count = value,
            (2, Field::Double(value)) => all.sum = value,
            (3, Field::Bytes(bytes)) => all.buckets.push(bucket(bytes)?),
            (5, Field::Integer(schema)) => {
                native.schema =
                    i32::try_from(zigzag(schema)).context("the schema is out of range")?;
            }
            (6, Field::Double(value)) => native.zero_threshold = value,
            (7, Field::Integer(count)) => native.zero_count = count as f64,
            (9 | 12, Field::Bytes(bytes)) => spans[side].push(span(bytes)?),
            (10 | 13, Field::Bytes(mut rest)) => {
                let mut count = 0_i64;
                while !rest.is_empty() {
                    count = count
                        .checked_add(zigzag(varint(&mut rest)?))
                        .context("a count is out of range")?;
                    counts[side].push(count as f64);
                }
            }
            (11 | 14, Field::Bytes(bytes)) => {
                let (values, rest) = bytes.as_chunks::<8>();
                if !rest.is_empty() {
                    bail!("a list of doubles ends within one");
                }
                counts[side].extend(values.iter().map(|bytes| f64::from_le_bytes(*bytes)));
            }
            (15, Field::Bytes(_)) => {}
            _ => bail!("unexpected field {number} of a histogram"),
        }
        Ok(())
    })?;
    native.negative = join(&spans[0], &counts[0])?;
    native.positive = join(&spans[1], &counts[1])?;
    all.native = native;
    Ok(all)
}

fn bucket(bytes: &[u8]) -> Result<(f64, f64)> {
    let mut bound = 0.0;
    let mut count = 0.0;
    let mut exact = None;
    each(bytes, |number, field| match (number, field) {
        (1, Field::Integer(value)) => set(&mut count, value as f64),
        (2, Field::Double(value)) => set(&mut bound, value),
        (4, Field::Double(value)) => {
            exact = Some(value);
            Ok(())
        }
        _ => Err(anyhow!("unexpected field {number} of a bucket")),
    })?;
    Ok((bound, exact.unwrap_or(count)))
}

fn span(bytes: &[u8]) -> Result<(i32, u64)> {
    let mut offset = 0;
    let mut length = 0;
    each(bytes, |number, field| match (number, field) {
        (1, Field::Integer(value)) => {
            offset = i32::try_from(zigzag(value)).context("an offset is out of range")?;
            Ok(())
        }
        (2, Field::Integer(value)) if value <= SPAN_MAX => {
            length = value;
            Ok(())
        }
        _ => Err(anyhow!("unexpected field {number} of a span")),
    })?;
    Ok((offset, length))
}

/// Pairs each count with the bucket index that the spans give it, and drops empty buckets.
fn join(spans: &[(i32, u64)], counts: &[f64]) -> Result<Vec<(i32, f64)>> {
    let mut counts = counts.iter();
    let mut buckets = Vec::new();
    let mut index = 0_i32;
    for &(offset, length) in spans {
        index = index
            .checked_add(offset)
            .context("an offset is out of range")?;
        for _ in 0..length {
            buckets.push((
                index,
                *counts
                    .next()
                    .context("the spans need more counts than there are")?,
            ));
            index = index
                .checked_add(1)
                .context("a bucket index is out of range")?;
        }
    }
    buckets.retain(|(_, count)| *count != 0.0);
    if counts.next().is_some() {
        Err(anyhow!("there are more counts than the spans need"))
    } else {
        Ok(buckets)
    }
}

fn timestamp(bytes: &[u8]) -> Result<Duration> {
    let mut time = Duration::ZERO;
    each(bytes, |number, field| {
        time = time.saturating_add(match (number, field) {
            (1, Field::Integer(seconds)) => Duration::from_secs(seconds),
            (2, Field::Integer(nanos @ ..1_000_000_000)) => Duration::from_nanos(nanos),
            _ => bail!("unexpected field {number} of a timestamp"),
        });
        Ok(())
    })?;
    Ok(time)
}

/// Reads a message of up to two doubles.
fn doubles(bytes: &[u8]) -> Result<[f64; 2]> {
    let mut values = [0.0; 2];
    each(bytes, |number, field| match (number, field) {
        (1, Field::Double(value)) => set(&mut values[0], value),
        (2, Field::Double(value)) => set(&mut values[1], value),
        _ => Err(anyhow!(
            "unexpected field {number} where doubles were expected"
        )),
    })?;
    Ok(values)
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "ends arms of a match that can fail"
)]
fn set(to: &mut f64, value: f64) -> Result<()> {
    *to = value;
    Ok(())
}

fn each<'a>(
    mut rest: &'a [u8],
    mut take_field: impl FnMut(u64, Field<'a>) -> Result<()>,
) -> Result<()> {
    while !rest.is_empty() {
        let key = varint(&mut rest)?;
        let field = match key & 7 {
            0 => Field::Integer(varint(&mut rest)?),
            1 => {
                let bytes = take(&mut rest, 8)?
                    .try_into()
                    .context("a double is not 8 bytes long")?;
                Field::Double(f64::from_le_bytes(bytes))
            }
            2 => {
                let length = varint(&mut rest)?;
                Field::Bytes(take(&mut rest, length)?)
            }
            wire => bail!("unknown wire type {wire}"),
        };
        take_field(key >> 3, field)?;
    }
    Ok(())
}

fn varint(rest: &mut &[u8]) -> Result<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, tail) = rest.split_first().context("the data ends too early")?;
        *rest = tail;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(anyhow!("an integer is longer than 64 bits"))
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let at = usize::try_from(length).context("a length is out of range")?;
    let (bytes, tail) = rest
        .split_at_checked(at)
        .context("the data ends too early")?;
    *rest = tail;
    Ok(bytes)
}

fn zigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

fn text(bytes: &[u8]) -> Result<String> {
    Ok(String::from_utf8(bytes.to_vec())?)
}
