//! Chooses the format of a page by the header `Accept`.

use super::Format;

/// The message that a page of protobuf is a sequence of.
const MESSAGE: &str = "io.prometheus.client.MetricFamily";

impl Format {
    /// Chooses the format by an `Accept` header, as Prometheus' client libraries do. The highest `q` wins, then the
    /// first entry, and the text format is the fallback. OpenMetrics 0.0.1 was a draft of 1.0.0, so a client that
    /// requests it gets 1.0.0.
    #[must_use]
    pub fn negotiate(accept: &str) -> Self {
        let mut best = None;
        for range in accept.split(',') {
            let Some((format, quality)) = parse(range) else {
                continue;
            };
            if quality > 0.0 && best.is_none_or(|(_, highest)| quality > highest) {
                best = Some((format, quality));
            }
        }
        best.map_or(Self::Text, |(format, _)| format)
    }

    /// Value of the header `Content-Type`.
    #[must_use]
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Protobuf => {
                "application/vnd.google.protobuf; \
                 proto=io.prometheus.client.MetricFamily; encoding=delimited"
            }
        }
    }
}

/// The format for a media range, and its weight. For a wildcard this is the text format, which is used only if no range
/// names a known format.
fn parse(range: &str) -> Option<(Format, f64)> {
    let mut parts = range.split(';').map(str::trim);
    let media = parts.next()?.to_ascii_lowercase();
    let mut version = None;
    let mut message = None;
    let mut encoding = None;
    let mut quality = 1.0;
    for part in parts {
        let Some((name, value)) = part.split_once('=') else {
            continue;
        };
        let value = value.trim().trim_matches('"');
        match name.trim().to_ascii_lowercase().as_str() {
            "version" => version = Some(value),
            "proto" => message = Some(value),
            "encoding" => encoding = Some(value),
            // An invalid weight is ignored.
            "q" => quality = value.parse().unwrap_or(1.0_f64).clamp(0.0, 1.0),
            _ => {}
        }
    }
    let format = match media.as_str() {
        "text/plain" if matches!(version, None | Some("" | "0.0.4")) => Format::Text,
        "application/openmetrics-text"
            if matches!(version, None | Some("" | "1.0.0" | "0.0.1")) =>
        {
            Format::OpenMetrics
        }
        "application/vnd.google.protobuf"
            if message == Some(MESSAGE) && encoding == Some("delimited") =>
        {
            Format::Protobuf
        }
        _ => return None,
    };
    Some((format, quality))
}
