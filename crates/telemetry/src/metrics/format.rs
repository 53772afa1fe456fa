//! Chooses and writes the format of the `/metrics` response: Prometheus' text format or OpenMetrics.

use std::collections::HashMap;
use std::fmt::Write;

use http::{HeaderMap, header};
use metrics_text::accept;

/// A format of the `/metrics` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus' text format, version 0.0.4.
    Text,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

// === impl Format ===

impl Format {
    /// The format that `Accept` prefers.
    pub fn of(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::ACCEPT).iter();
        let accept = Vec::from_iter(values.filter_map(|value| value.to_str().ok())).join(",");
        let preferred = accept::preferred(&accept, |range| {
            if range.is("application/openmetrics-text") {
                return Some(Self::OpenMetrics);
            }
            range.is("text/plain").then_some(Self::Text)
        });
        preferred.unwrap_or(Self::Text)
    }

    /// The value of the header `Content-Type` for this format.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// Converts an exposition from Prometheus' text format to this format.
    ///
    /// Both formats have the same samples. In OpenMetrics, the name of a counter's family lacks the ending
    /// `_total` of its samples, help texts escape quotes, and the last line is `# EOF`.
    ///
    /// A counter whose family would get the name of another metric, as `x_total` beside a gauge `x`, keeps its full
    /// name and gets the type `unknown`. Strict parsers refuse an exposition in which a name appears twice.
    pub fn convert(self, text: String) -> String {
        if self == Self::Text {
            return text;
        }

        let types: HashMap<&str, &str> = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE "))
            .filter_map(|it| it.split_once(' '))
            .collect();

        let mut exposition = String::with_capacity(text.len() + 16);
        for line in text.lines() {
            let Some(comment) = line.strip_prefix("# ") else {
                exposition.push_str(line);
                exposition.push('\n');
                continue;
            };
            let mut words = comment.splitn(3, ' ');
            let keyword = words.next().unwrap_or_default();
            let name = words.next().unwrap_or_default();
            let rest = words.next().unwrap_or_default();

            let is_counter = types.get(name) == Some(&"counter");
            let stem = name
                .strip_suffix("_total")
                .filter(|stem| is_counter && !types.contains_key(stem));
            let family = stem.unwrap_or(name);
            let rest = match keyword {
                "TYPE" if is_counter && stem.is_none() => "unknown".to_owned(),
                "TYPE" if rest == "untyped" => "unknown".to_owned(),
                _ => rest.replace('"', "\\\""),
            };
            // Writing to a string cannot fail.
            let _ = writeln!(exposition, "# {keyword} {family} {rest}");
        }
        exposition.push_str("# EOF\n");
        exposition
    }
}
