//! Messages of etcd's JSON gateway. They are protobuf messages in JSON, in which 64-bit numbers are
//! strings and bytes are in Base64.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Deserializer};

/// Response to `/v3/auth/authenticate`.
#[derive(Deserialize)]
pub(super) struct AuthResponse {
    pub(super) token: String,
}

/// Header of every response.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Header {
    /// Revision of the store at the time of the response.
    #[serde(default, deserialize_with = "number")]
    pub(super) revision: u64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct KeyValue {
    #[serde(deserialize_with = "bytes")]
    pub(super) key: Vec<u8>,
    #[serde(deserialize_with = "bytes")]
    pub(super) value: Vec<u8>,
    #[serde(deserialize_with = "number")]
    pub(super) mod_revision: u64,
    /// Id of the etcd lease to which the key belongs, or 0. Negative ids have the same bits.
    #[serde(deserialize_with = "number")]
    pub(super) lease: u64,
}

/// Response to `/v3/kv/range`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Range {
    pub(super) header: Header,
    pub(super) kvs: Vec<KeyValue>,
    pub(super) more: bool,
    #[serde(deserialize_with = "number")]
    pub(super) count: u64,
}

/// Response to `/v3/kv/txn`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Txn {
    pub(super) header: Header,
    pub(super) succeeded: bool,
}

/// One message of the stream of `/v3/lease/keepalive`.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct KeepAliveResponse {
    pub(super) result: TimeToLive,
}

/// Remaining time of an etcd lease, also in responses to `/v3/lease/timetolive`.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct TimeToLive {
    /// Remaining seconds, or 0 if the etcd lease does not exist.
    #[serde(default, rename = "TTL", deserialize_with = "number")]
    pub(super) ttl: u64,
    /// Seconds for which the etcd lease was granted, or 0 if it does not exist. Only `/v3/lease/timetolive` returns
    /// this.
    #[serde(default, rename = "grantedTTL", deserialize_with = "number")]
    pub(super) granted_ttl: u64,
}

/// One message of the stream of `/v3/watch`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct WatchResponse {
    pub(super) result: WatchResult,
    /// Present if the stream has failed.
    pub(super) error: Option<serde_json::Value>,
}

/// Content of a message of a watch.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct WatchResult {
    pub(super) canceled: bool,
    pub(super) events: Vec<Event>,
}

/// A change of a key.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Event {
    #[serde(default, rename = "type")]
    pub(super) kind: EventKind,
    pub(super) kv: KeyValue,
}

/// Kind of a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum EventKind {
    /// The key was written.
    #[default]
    Put,
    /// The key was deleted. The event has only its name and the revision.
    Delete,
}

/// Response to a request that has failed.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ErrorResponse {
    /// Error code of gRPC.
    pub(super) code: u32,
    pub(super) message: String,
}

/// Encodes bytes in Base64.
pub(super) fn encode(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    let text = String::deserialize(deserializer)?;
    BASE64_STANDARD
        .decode(text)
        .map_err(serde::de::Error::custom)
}

/// Reads a 64-bit number. A negative one keeps its bits.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let number: i64 = text.parse().map_err(serde::de::Error::custom)?;
    Ok(number.cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_strings_and_may_be_negative() {
        let kv: KeyValue =
            serde_json::from_str(r#"{"key":"Zg==","mod_revision":"7","lease":"-5"}"#).unwrap();
        assert_eq!((kv.mod_revision, kv.lease.cast_signed()), (7, -5));
    }
}
