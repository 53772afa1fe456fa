//! Tracing: passes `traceparent` (W3C Trace Context) to leaves, and sends spans to an OTLP
//! collector.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, bail};
use axum::http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use reqwest::Url;
use retry_policy::RetryPolicy;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tracing::warn;

/// Maximum number of spans that wait for the collector. Further spans are dropped.
const QUEUE: usize = 10_000;
/// Maximum number of spans in one export request.
const BATCH: usize = 1_000;
const SEND_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Statuses that OTLP defines as retryable.
const TRANSIENT: [u16; 4] = [429, 502, 503, 504];
/// For how long an export request is retried.
const RETRY_TIME: Duration = Duration::from_mins(5);
const RETRY_POLICY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_secs(1),
    pause_max: Duration::from_secs(30),
};
/// Name of an attribute in OpenTelemetry's conventions.
pub(crate) const STATUS_CODE: &str = "http.response.status_code";
/// Span kinds of OTLP.
const SERVER: u8 = 2;
const CLIENT: u8 = 3;

/// The flag of a trace that is recorded.
const SAMPLED: u8 = 1;

/// Generates trace and span ids, which are never zero.
pub(crate) struct Ids(AtomicU64);

/// Identifies a span. It is displayed as in `traceparent`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpanId(u64);

/// A request's place in a trace.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    trace: String,
    /// The span of the client, if it has sent one.
    parent: Option<String>,
    /// The root's own span.
    pub(crate) span: SpanId,
    flags: u8,
    /// Whether the trace context is propagated to the leaves.
    is_passed_on: bool,
}

/// The value of a span's attribute.
#[derive(Debug)]
pub(crate) enum Attribute {
    Text(String),
    Number(u64),
}

/// Attributes of a span by their names in OpenTelemetry.
pub(crate) type Attributes = Vec<(&'static str, Attribute)>;

/// A finished span, for a client request or for a call to a leaf.
#[derive(Debug)]
pub(crate) struct Span {
    trace: String,
    id: SpanId,
    parent: String,
    name: String,
    kind: u8,
    begun: SystemTime,
    took: Duration,
    attributes: Attributes,
    failed: bool,
}

/// Queues spans for export to the collector.
#[derive(Clone)]
pub(crate) struct Exporter {
    queue: mpsc::Sender<Span>,
    /// Spans that were lost, because the collector was too slow or could not be reached for too long.
    lost: Arc<AtomicU64>,
    /// Why the last of them was lost.
    pub(crate) last_loss: Arc<Mutex<&'static str>>,
}

// === impl Ids ===

impl Ids {
    pub(crate) fn new() -> Self {
        Self(AtomicU64::new(getrandom::u64().unwrap_or(1)))
    }

    pub(crate) fn span(&self) -> SpanId {
        SpanId(self.draw())
    }

    /// Returns the next id, using splitmix64 (Steele, Lea and Flood, 2014).
    fn draw(&self) -> u64 {
        let mut z = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)).max(1)
    }
}

// === impl SpanId ===

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

// === impl Context ===

impl Context {
    /// Continues the trace of a request, or begins one. `is_recorded` is true if there is a collector: without one, the
    /// leaves of a new trace decide themselves what they record.
    pub(crate) fn of(headers: &HeaderMap, ids: &Ids, is_recorded: bool) -> Self {
        let given = headers
            .get("traceparent")
            .and_then(|value| value.to_str().ok());
        let span = ids.span();
        if let Some((trace, parent, flags)) = given.and_then(parse) {
            return Self {
                trace: trace.to_owned(),
                parent: Some(parent.to_owned()),
                span,
                flags,
                is_passed_on: true,
            };
        }
        Self {
            trace: format!("{:016x}{:016x}", ids.draw(), ids.draw()),
            parent: None,
            span,
            flags: SAMPLED,
            is_passed_on: is_recorded,
        }
    }

    /// Whether the spans of this trace go to the collector. Those of a client that records nothing do not.
    pub(crate) fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// The header for calls that are made under a span.
    pub(crate) fn header(&self, span: SpanId) -> Option<HeaderValue> {
        if !self.is_passed_on {
            return None;
        }
        let text = format!("00-{}-{span}-{:02x}", self.trace, self.flags);
        HeaderValue::try_from(text).ok()
    }

    /// A unique name for the request.
    pub(crate) fn id(&self) -> String {
        format!("{}-{}", self.trace, self.span)
    }

    /// The root's own span, which ends now.
    pub(crate) fn root(&self, name: &str, took: Duration, status: u16) -> Span {
        Span {
            trace: self.trace.clone(),
            id: self.span,
            parent: self.parent.clone().unwrap_or_default(),
            name: name.to_owned(),
            kind: SERVER,
            begun: SystemTime::now() - took,
            took,
            attributes: vec![(STATUS_CODE, Attribute::Number(status.into()))],
            failed: status >= 500,
        }
    }

    /// The span of a call, which ends now.
    pub(crate) fn call(
        &self,
        id: SpanId,
        name: &str,
        took: Duration,
        attributes: Attributes,
        failed: bool,
    ) -> Span {
        Span {
            trace: self.trace.clone(),
            id,
            parent: self.span.to_string(),
            name: name.to_owned(),
            kind: CLIENT,
            begun: SystemTime::now() - took,
            took,
            attributes,
            failed,
        }
    }
}

/// Trace, span and flags of a `traceparent` header. Later versions of the standard may add further parts.
fn parse(header: &str) -> Option<(&str, &str, u8)> {
    let is_hex = |text: &&str| {
        text.bytes()
            .all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
    };
    let is_zero = |text: &str| text.bytes().all(|byte| byte == b'0');

    let parts: Vec<&str> = header.trim().split('-').collect();
    let [version, trace, parent, flags, ref more @ ..] = parts[..] else {
        return None;
    };
    let lengths = [version, trace, parent, flags].map(str::len);
    let is_valid = lengths == [2, 32, 16, 2]
        && [version, trace, parent, flags].iter().all(is_hex)
        && version != "ff"
        && (version != "00" || more.is_empty())
        && !is_zero(trace)
        && !is_zero(parent);
    let flags = u8::from_str_radix(flags, 16).ok()?;
    is_valid.then_some((trace, parent, flags))
}

// === impl Exporter ===

impl Exporter {
    /// An exporter, and the task that sends its spans.
    pub(crate) fn new(collector: &str) -> anyhow::Result<(Self, impl Future<Output = ()> + use<>)> {
        let url = traces_url(collector)?;
        let client = http_client::build(http_client::builder(&[&url]).timeout(TIMEOUT))
            .context("setting up the HTTP client for --otlp failed")?;
        let (queue, mut spans) = mpsc::channel(QUEUE);
        let lost = Arc::new(AtomicU64::new(0));
        let last_loss = Arc::new(Mutex::new(""));
        let exporter = Self {
            queue,
            lost: Arc::clone(&lost),
            last_loss: Arc::clone(&last_loss),
        };
        let sending = async move {
            let mut batch = Vec::new();
            while spans.recv_many(&mut batch, BATCH).await > 0 {
                if !deliver(&client, &url, &message(&batch)).await {
                    lost.fetch_add(batch.len() as u64, Relaxed);
                    *last_loss.lock() = "the export failed";
                }
                batch.clear();
                // The next batch is sent at once if it is full.
                if spans.len() < BATCH {
                    tokio::time::sleep(SEND_INTERVAL).await;
                }
            }
        };
        Ok((exporter, sending))
    }

    /// Takes a span, without waiting for the collector.
    pub(crate) fn send(&self, span: Span) {
        if self.queue.try_send(span).is_err() {
            self.lost.fetch_add(1, Relaxed);
            *self.last_loss.lock() = "the queue is full";
        }
    }

    /// The number of spans that never arrived.
    pub(crate) fn lost(&self) -> &AtomicU64 {
        &self.lost
    }
}

/// Sends a message, and retries transient failures for up to [`RETRY_TIME`]. Returns whether it has arrived.
async fn deliver(client: &reqwest::Client, url: &Url, message: &Value) -> bool {
    let delivered = http_client::deliver(
        || client.post(url.clone()).json(message),
        RETRY_POLICY,
        RETRY_TIME,
        |status| TRANSIENT.contains(&status.as_u16()),
        |error| {
            warn!(
                error,
                "sending trace spans to the collector of --otlp failed; trying again"
            );
        },
    );
    let Err(error) = delivered.await else {
        return true;
    };
    warn!(
        error = error.to_string(),
        "sending trace spans to the collector of --otlp failed; these spans are lost"
    );
    false
}

/// The collector's endpoint for spans: its URL with `/v1/traces` appended to the path.
///
/// # Errors
/// The URL is invalid. The error describes what was expected.
pub(crate) fn traces_url(collector: &str) -> anyhow::Result<Url> {
    let expected = "expected a URL such as http://127.0.0.1:4318";
    let mut url = Url::parse(collector).map_err(|_| anyhow!(expected))?;
    if !["http", "https"].contains(&url.scheme()) {
        bail!(expected);
    }
    if url.fragment().is_some() {
        bail!("expected a URL without `#`; write %23 for that character");
    }
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().extend(["v1", "traces"]);
    }
    Ok(url)
}

fn message(spans: &[Span]) -> Value {
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let nanos = |time: SystemTime| {
        time.duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_nanos()
            .to_string()
    };
    let span = |span: &Span| {
        let attributes = span.attributes.iter().map(|(key, value)| match value {
            Attribute::Text(value) => text(key, value),
            // OTLP writes whole numbers as text, because JavaScript cannot read all of them.
            Attribute::Number(value) => {
                json!({"key": key, "value": {"intValue": value.to_string()}})
            }
        });
        json!({
            "traceId": span.trace,
            "spanId": span.id.to_string(),
            "parentSpanId": span.parent,
            "name": span.name,
            "kind": span.kind,
            "startTimeUnixNano": nanos(span.begun),
            "endTimeUnixNano": nanos(span.begun + span.took),
            "attributes": attributes.collect::<Vec<_>>(),
            "status": if span.failed { json!({"code": 2}) } else { json!({}) },
        })
    };
    json!({"resourceSpans": [{
        "resource": {"attributes": [text("service.name", crate::IMAGE.name)]},
        "scopeSpans": [{
            "scope": {"name": crate::IMAGE.name, "version": crate::IMAGE.version},
            "spans": spans.iter().map(span).collect::<Vec<_>>(),
        }],
    }]})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_traceparent_is_continued() {
        let ids = Ids::new();
        let header = |text: &str| {
            let value = HeaderValue::from_str(text).unwrap();
            let headers = HeaderMap::from_iter([(http_name(), value)]);
            Context::of(&headers, &ids, true).header(SpanId(7)).unwrap()
        };
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        let given = header(&format!("00-{trace}-00f067aa0ba902b7-00"));
        assert_eq!(given, format!("00-{trace}-0000000000000007-00").as_str());
        for odd in [
            "",
            "00-4bf9-1-00",
            &format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            &format!("00-{trace}-00f067aa0ba902b7-zz"),
            &format!("0x-{trace}-00f067aa0ba902b7-01"),
            &format!("00-{trace}-00f067aa0ba902b7-01-more"),
        ] {
            let new = header(odd);
            assert!(
                new.len() == 55 && !new.to_str().unwrap().contains(trace),
                "{new:?}"
            );
        }
    }

    #[test]
    fn no_trace_is_started_without_a_collector() {
        let ids = Ids::new();
        let new = Context::of(&HeaderMap::new(), &ids, false);
        assert_eq!(new.header(SpanId(7)), None);
        let new = Context::of(&HeaderMap::new(), &ids, true);
        assert!(new.is_sampled() && new.header(SpanId(7)).is_some());
    }

    fn http_name() -> axum::http::HeaderName {
        axum::http::HeaderName::from_static("traceparent")
    }
}
