//! Writes the client's request and the responses of the leaves as JSON, for the merge container and for `merge: raw`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, Method};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::json::{Json, nesting_depth};
use crate::latency::micros;
use crate::media;
use crate::omitted::Omitted;
use crate::policy::{Coverage, Status};
use crate::shard::ShardNumber;

/// JSON may be nested this deep. Many JSON parsers refuse deeper documents.
const DEPTH_MAX: usize = 128;
/// Usual length of a record as JSON, without the body.
const METADATA_BYTES: usize = 256;

/// The result of one shard: the response of its leaf, or the reason why the response is missing.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Number of the shard in its route.
    pub shard: ShardNumber,
    /// Whether the shard has responded, or why not.
    pub status: Status,
    /// HTTP status of the response, if the leaf responded.
    pub http: Option<u16>,
    /// Value of the response's `Content-Type`.
    pub kind: String,
    /// Body of the response, decompressed.
    pub body: Bytes,
    /// The lists in `body` from which `topk` has removed entries.
    pub omitted: Vec<Omitted>,
    /// Whether the body is valid JSON.
    pub json: bool,
    /// Whether the leaf has marked its response as partial.
    pub partial: bool,
    /// Time from the first call for this shard to the response.
    pub took: Duration,
    /// Number of calls for this shard.
    pub attempts: usize,
    /// Whether the response comes from a hedge, a second call that was sent because the first one was slow.
    pub hedged: bool,
    /// Address of the leaf that the result comes from.
    pub endpoint: Option<SocketAddr>,
    /// Why the response is missing, as a message for the client.
    pub error: Option<String>,
    /// Whether the leaf forbids caches to store its response. The merged response then forbids it too.
    pub no_store: bool,
    /// Headers of the leaf that are passed on: `Scatter-Differing`, and those of a refusal, such as `Location`.
    pub headers: HeaderMap,
}

/// The request of a client, without the headers that leaves do not get.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    /// Identifies the request in the calls to leaves and to the merge container.
    pub id: String,
    /// HTTP method.
    pub method: Method,
    /// Path of the URL.
    pub path: String,
    /// Query of the URL, without the `?`.
    pub query: String,
    /// The headers that leaves get.
    pub headers: HeaderMap,
    /// Body of the request.
    pub body: Bytes,
}

/// The receiver of an [`envelope`], which decides its content.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reader {
    /// The client gets no request headers. They may hold a cookie that scripts must not read, or a gateway's token.
    Client,
    /// A merge container that gets everything in one document.
    Container,
    /// A merge container that gets the bodies of the responses as separate files.
    ContainerWithFiles,
}

/// Why a body does not count as JSON.
#[derive(Debug, thiserror::Error)]
pub enum JsonError {
    /// Usual JSON parsers would refuse the depth.
    #[error("the JSON is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// The body breaks the grammar.
    #[error("invalid JSON: {0}")]
    Syntax(serde_json::Error),
}

/// A [`Record`] as it is written to JSON.
#[derive(Serialize)]
struct RecordJson<'a> {
    shard: ShardNumber,
    status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    http: Option<u16>,
    #[serde(rename = "type", skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(flatten)]
    body: Option<Content<'a>>,
    partial: bool,
    ms: f64,
    attempts: usize,
    hedged: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

/// A [`ClientRequest`] as it is written to JSON.
#[derive(Serialize)]
struct RequestJson<'a> {
    id: &'a str,
    method: &'a str,
    path: &'a str,
    query: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<BTreeMap<&'a str, String>>,
    #[serde(flatten)]
    body: Option<Content<'a>>,
}

/// A body within a JSON document. `enc` names how a body that is not JSON is written: `text` or `base64`.
#[derive(Serialize)]
struct Content<'a> {
    body: Body<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enc: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Body<'a> {
    Json(&'a RawValue),
    Text(&'a str),
    Encoded(String),
}

// === impl Record ===

impl Record {
    /// The media type that [`Record::content_kind`] returns for every JSON response.
    pub(crate) const JSON_KIND: &str = "application/json";

    /// Whether the shard has responded successfully, and with a body.
    #[inline]
    pub fn has_content(&self) -> bool {
        self.status == Status::Ok && !self.body.is_empty()
    }

    /// The media type of the response, without parameters such as the encoding.
    pub(crate) fn content_kind(&self) -> String {
        if self.json {
            return Self::JSON_KIND.to_owned();
        }
        media::essence(&self.kind)
    }

    /// Writes the record as a JSON object, with the body of the response.
    pub fn to_json(&self) -> String {
        // Writing texts and numbers as JSON cannot fail.
        serde_json::to_string(&self.as_json(Reader::Container)).unwrap_or_default()
    }

    /// An upper bound for the length of the body within a JSON document.
    fn json_body_bytes(&self) -> usize {
        if self.json {
            return self.body.len();
        }
        if std::str::from_utf8(&self.body).is_err() {
            return self.body.len().div_ceil(3) * 4;
        }
        let escaped_bytes = |byte: &u8| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            ..b' ' => 6,
            _ => 1,
        };
        self.body.iter().map(escaped_bytes).sum()
    }

    fn as_json(&self, reader: Reader) -> RecordJson<'_> {
        let has_body = reader != Reader::ContainerWithFiles && self.status == Status::Ok;
        RecordJson {
            shard: self.shard,
            status: self.status,
            http: self.http,
            kind: &self.kind,
            body: has_body.then(|| content(&self.body, self.json)),
            partial: self.partial,
            ms: (micros(self.took) as f64 / 100.0).round() / 10.0,
            attempts: self.attempts,
            hedged: self.hedged,
            endpoint: self.endpoint,
            error: self.error.as_deref(),
        }
    }
}

/// Writes a body as JSON if it is JSON, else as text, and as base64 if it is not even UTF-8.
fn content(body: &[u8], is_json: bool) -> Content<'_> {
    let (body, enc) = if is_json && let Ok(value) = serde_json::from_slice(body) {
        (Body::Json(value), None)
    } else if let Ok(text) = std::str::from_utf8(body) {
        (Body::Text(text), Some("text"))
    } else {
        (Body::Encoded(STANDARD.encode(body)), Some("base64"))
    };
    Content { body, enc }
}

/// Checks that a body is valid JSON and not nested deeper than usual JSON parsers accept. Returns its value.
///
/// # Errors
/// The body is invalid.
pub fn check_json(body: &[u8]) -> Result<Json<'_>, JsonError> {
    if nesting_depth(body) > DEPTH_MAX {
        return Err(JsonError::TooDeep);
    }
    let value: &RawValue = serde_json::from_slice(body).map_err(JsonError::Syntax)?;
    Ok(Json::valid(value.get()))
}

// === impl ClientRequest ===

impl ClientRequest {
    /// Writes the request as a JSON object.
    pub fn to_json(&self, reader: Reader) -> String {
        let mut headers = BTreeMap::new();
        for (name, value) in &self.headers {
            let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
            headers.insert(name.as_str(), value);
        }
        let is_json = check_json(&self.body).is_ok();
        let request = RequestJson {
            id: &self.id,
            method: self.method.as_str(),
            path: &self.path,
            query: &self.query,
            headers: (reader != Reader::Client).then_some(headers),
            body: (!self.body.is_empty()).then(|| content(&self.body, is_json)),
        };
        // Writing texts as JSON cannot fail.
        serde_json::to_string(&request).unwrap_or_default()
    }
}

/// Writes the request, the coverage and the results of all shards as one JSON document.
pub fn envelope(
    request: &ClientRequest,
    coverage: &Coverage,
    records: &[Record],
    reader: Reader,
) -> String {
    let head = format!(
        "{{\"v\":1,\"request\":{},\"coverage\":{},\"results\":",
        request.to_json(reader),
        coverage.to_json(),
    );
    let mut document = head.into_bytes();
    if reader != Reader::ContainerWithFiles {
        document.reserve_exact(envelope_bytes(records));
    }

    let results = records.iter().map(|record| record.as_json(reader));
    // Writing texts and numbers to memory cannot fail.
    let _ = serde_json::Serializer::new(&mut document).collect_seq(results);
    document.push(b'}');
    String::from_utf8(document).unwrap_or_default()
}

/// Estimates the bytes that these records take in an [`envelope`] with bodies.
pub fn envelope_bytes(records: &[Record]) -> usize {
    records
        .iter()
        .map(|record| METADATA_BYTES + record.json_body_bytes())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_written_as_json_text_or_base64() {
        let record = |body: &'static [u8], json| Record {
            status: Status::Ok,
            body: Bytes::from_static(body),
            json,
            ..Record::default()
        };
        for (body, json, expected) in [
            (&b"{\"a\": 1.10}"[..], true, r#""body":{"a": 1.10}"#),
            (b"a \"text\"", false, r#""body":"a \"text\"","enc":"text""#),
            (b"\xff\x00", false, r#""body":"/wA=","enc":"base64""#),
        ] {
            let line = record(body, json).to_json();
            assert!(line.contains(expected), "{line}");
            assert!(check_json(line.as_bytes()).is_ok());
        }
    }

    /// One example for each kind of invalid and valid document in JSONTestSuite (Seriot, 2016).
    #[test]
    fn json_is_validated_as_rfc_8259_specifies() {
        let invalid = r#"[1, [,1] [1,] [1]] ["a" {"a":1}} {"a":1,} {a:1} {1:1} {'a':1} ["a":1] nul True [truth]
            NaN [Infinity] - +1 -01 012 1. .5 1.e1 1e 1e+ 0x1 1_000 １ " 'a' "\x" "\u00g0" "\u12 "\" /**/1 1// <1>"#;
        let spaced = [
            "",
            " ",
            "[1 2]",
            "{\"a\" 1}",
            "1 000",
            "\u{feff}1",
            "\u{a0}1",
            "1\0",
        ];
        for document in invalid
            .split_whitespace()
            .chain(spaced)
            .chain(["\"\u{1}\"", "\"a\nb\""])
        {
            assert!(check_json(document.as_bytes()).is_err(), "{document:?}");
        }
        for document in [
            &b"\"\xff\""[..],
            b"[\"\xc0\xaf\"]",
            b"\xe5",
            b"\"\xed\xa0\x80\"",
        ] {
            assert!(check_json(document).is_err(), "{}", document.escape_ascii());
        }
        let valid = r#"0 -0 1E+2 1.5e-9 "" "\u0000\/" [[]] {"a":1,"a":2} {"":[null,true]} 1e9999"#;
        for document in
            valid
                .split_whitespace()
                .chain([" 1\t", "\r\nfalse\n", "\"\u{7f}\u{2028}\""])
        {
            assert!(check_json(document.as_bytes()).is_ok(), "{document:?}");
        }
    }

    #[test]
    fn a_million_brackets_are_refused() {
        assert!(matches!(
            check_json("[".repeat(1_000_000).as_bytes()),
            Err(JsonError::TooDeep)
        ));
        assert!(check_json(br#"{"[[": "\"[["}"#).is_ok());
    }
}
