//! Shows for `check` how the `zone` and the `time-format` of a log read its first timestamp.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use tailing::disk::{File, Found};
use tailing::generation::escaped;
use tailing::timeline::LogName;

use crate::times::{Description, Descriptions, LineTimes, TimeFormat, zone_name};

const SEARCHED_KIB: usize = 256;

#[derive(Debug, thiserror::Error)]
pub(super) enum NoTimestamp {
    #[error("no timestamp was found, because the file is empty")]
    Empty,
    #[error("no timestamp was found in the first {SEARCHED_KIB} KiB; set or correct `time-format`")]
    Unmatched,
    #[error("no timestamp was found: {0}")]
    Unreadable(#[from] std::io::Error),
}

/// Describes the first timestamp of a file, without its line, which may have secrets. `None` if the configuration does
/// not describe the log.
pub(super) fn describe(
    descriptions: &Descriptions,
    found: &Found,
    file: &impl File,
) -> Result<Option<String>, NoTimestamp> {
    let name = escaped(
        found
            .path
            .file_name()
            .unwrap_or_default()
            .as_encoded_bytes(),
    );
    let description = descriptions.of(LogName {
        stream: &found.stream,
        file: &name,
    });
    if *description == Description::default() {
        return Ok(None);
    }

    // This finds the hole that `copytruncate` may have left before the first line.
    let modified_at = file.stat()?.modified_at;
    let mut text = vec![0; SEARCHED_KIB * 1024];
    let length = file.read_at(&mut text, 0)?;
    if length == 0 {
        return Err(NoTimestamp::Empty);
    }

    let zone = description.zone.clone().unwrap_or_else(TimeZone::system);
    let written = Timestamp::from_nanosecond(modified_at.ticks().into()).unwrap_or(Timestamp::MAX);
    let mut times = LineTimes::described(TimeFormat::Auto, &zone, description);
    times.begin_part(&text[..length], written)?;
    let time = times.last().ok_or(NoTimestamp::Unmatched)?;
    let alternative = times.alternative().map_or_default(|it| format!(" or {it}"));
    Ok(Some(format!(
        "{} in {}, which is {time}{alternative}",
        zone.to_datetime(time).strftime("%F %T"),
        zone_name(&zone)
    )))
}
