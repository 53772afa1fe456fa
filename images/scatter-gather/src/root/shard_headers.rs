//! Precomputes the headers of leaf requests that are the same in every request for a shard.

use axum::http::HeaderValue;
use gathering::fields;
use gathering::shard::ShardNumber;

/// The values of the headers that depend only on the shard.
pub(super) struct ShardHeaders {
    pub(super) shard: HeaderValue,
    /// `Scatter-Path` for a request that has passed through no other root.
    pub(super) path: HeaderValue,
}

impl ShardHeaders {
    pub(super) fn for_all(shards: usize) -> Vec<Self> {
        let headers = |shard: ShardNumber| Self {
            shard: shard.0.into(),
            path: path_header(None, shard, shards),
        };
        ShardNumber::all(shards).map(headers).collect()
    }
}

/// The value of `Scatter-Path`. `received` was checked when the request arrived, so the value is valid.
pub(super) fn path_header(
    received: Option<&str>,
    shard: ShardNumber,
    shards: usize,
) -> HeaderValue {
    let path = fields::path(received, shard, shards).unwrap_or_default();
    HeaderValue::try_from(path).unwrap_or(HeaderValue::from_static(""))
}
