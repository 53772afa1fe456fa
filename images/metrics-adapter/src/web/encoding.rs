//! Chooses the format and the compression of a response.

use axum::http::{HeaderMap, HeaderValue, header};
use exposition::Format;

/// Format and compression of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    pub(super) format: Format,
    pub(super) gzip: bool,
    /// Whether the client reads quoted UTF-8 names.
    pub(super) reads_quotes: bool,
    /// Whether the client is Prometheus 3, or negotiates the escaping of names as that version does.
    pub(super) is_prometheus_3: bool,
}

impl Encoding {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut accept = String::new();
        for value in headers.get_all(header::ACCEPT) {
            if !accept.is_empty() {
                accept.push(',');
            }
            accept.push_str(value.to_str().unwrap_or_default());
        }
        let agent = headers.get(header::USER_AGENT);
        let gzip = takes_gzip(headers.get_all(header::ACCEPT_ENCODING).iter());
        Self {
            format: Format::negotiate(&accept),
            reads_quotes: accept.contains("escaping=allow-utf-8"),
            is_prometheus_3: accept.contains("escaping=")
                || agent.is_some_and(|it| it.as_bytes().starts_with(b"Prometheus/3.")),
            gzip,
        }
    }
}

/// Whether the values of `Accept-Encoding` allow gzip. A value for gzip counts more than one for `*`.
fn takes_gzip<'a>(values: impl Iterator<Item = &'a HeaderValue>) -> bool {
    let mut named = None;
    let mut any = None;
    for item in values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|it| it.split(','))
    {
        let (coding, parameters) = item.split_once(';').unwrap_or((item, ""));
        let quality = parameters.trim().strip_prefix(['q', 'Q']).unwrap_or("=1");
        let quality = quality
            .trim_start()
            .strip_prefix('=')
            .unwrap_or_default()
            .trim();
        let taken = quality.parse::<f64>().is_ok_and(|quality| quality > 0.0);
        match coding.trim() {
            "*" => any = Some(taken),
            coding if coding.eq_ignore_ascii_case("gzip") => named = Some(taken),
            _ => {}
        }
    }
    named.or(any).unwrap_or(false)
}
