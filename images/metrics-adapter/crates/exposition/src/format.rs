//! Chooses the format of a page by the header `Accept`.

use metrics_text::accept::{MediaRange, preferred};

use super::Format;

/// The message that a page of protobuf is a sequence of.
const MESSAGE: &str = "io.prometheus.client.MetricFamily";

impl Format {
    /// Chooses the format by an `Accept` header, as Prometheus' client libraries do. The highest `q` wins, then the
    /// first entry, and the text format is the fallback. OpenMetrics 0.0.1 was a draft of 1.0.0, so a client that
    /// requests it gets 1.0.0.
    #[must_use]
    pub fn negotiate(accept: &str) -> Self {
        preferred(accept, format_of).unwrap_or(Self::Text)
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

fn format_of(range: MediaRange<'_>) -> Option<Format> {
    match range.parameter("version").unwrap_or_default() {
        "" | "0.0.4" if range.is("text/plain") => Some(Format::Text),
        "" | "1.0.0" | "0.0.1" if range.is("application/openmetrics-text") => {
            Some(Format::OpenMetrics)
        }
        _ => {
            let is_protobuf = range.is("application/vnd.google.protobuf")
                && range.parameter("proto") == Some(MESSAGE)
                && range.parameter("encoding") == Some("delimited");
            is_protobuf.then_some(Format::Protobuf)
        }
    }
}
