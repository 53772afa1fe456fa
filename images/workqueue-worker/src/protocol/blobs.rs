//! The keys of blobs, and what clients and the queue tell each other about them.

use std::collections::BTreeSet;
use std::time::Duration;

use queue::Item;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::calls::SUBMITTED;

/// A younger blob is kept, because its item may not name it yet.
pub(crate) const BLOB_AGE: Duration = Duration::from_hours(1);
/// Start of the name of a marker. While a marker is younger than [`BLOB_AGE`], all blobs in and below its directory
/// are kept. Markers are in the store, so that they count after a restart and for all processes of a queue.
pub(crate) const KEEP_MARKER: &str = ".wq-keep-";
/// Start of the keys of commands' logs.
const LOGS: &str = "logs/";

/// A list of blobs.
#[derive(Deserialize, JsonSchema, Serialize)]
pub(crate) struct BlobKeys {
    /// The keys of the blobs.
    pub(crate) keys: BTreeSet<String>,
}

/// Error: the store has no blob with this key.
#[derive(Debug, thiserror::Error)]
#[error("the blob {0} is missing in the store{remedy}", remedy = remedy_for_missing(.0))]
pub(crate) struct MissingBlob(pub(crate) String);

/// Error: the store already has a blob with this key.
#[derive(Debug, thiserror::Error)]
#[error("the blob {0} already exists, and blobs cannot be replaced; use another key")]
pub(crate) struct BlobExists(pub(crate) String);

/// The directory of the outputs of an item's current attempt.
pub(crate) fn attempt_dir(item: &Item) -> String {
    format!("{}.{}", item.number, item.epoch)
}

/// The key of the log of an item's current attempt.
pub(crate) fn log_key(item: &Item) -> String {
    format!("{LOGS}{}", attempt_dir(item))
}

/// The directory of the call that has uploaded a submitted file.
pub(crate) fn call_of(key: &str) -> Option<&str> {
    let (call, _) = key.strip_prefix(SUBMITTED)?.split_once('/')?;
    Some(call)
}

/// Accepts [`BlobExists`] for a key that no other writer uses: an earlier try has succeeded, and its response was lost.
pub(crate) fn allow_existing(result: anyhow::Result<()>) -> anyhow::Result<()> {
    match result {
        Err(error) if error.is::<BlobExists>() => Ok(()),
        result => result,
    }
}

fn remedy_for_missing(key: &str) -> &'static str {
    if key.starts_with(SUBMITTED) {
        "; submit the same file again to restore it"
    } else if key.starts_with(LOGS) {
        ""
    } else {
        "; to recompute it, repeat the whole `submit`, with all its inputs, and add --again"
    }
}
