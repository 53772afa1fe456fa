//! Inputs whose items have expired, and that must not be processed twice.
//!
//! Clients query the inputs that they see. One that was not queried for `retention.inputs` is gone, and is forgotten.

use std::collections::BinaryHeap;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::{each, key, read, write};
use crate::id::ItemId;
use crate::records::Records;

pub(crate) const DAY: Duration = Duration::from_hours(24);

/// The summary of an input's expired items. There may be millions of these records, so their names are short.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Results {
    #[serde(rename = "f", default, skip_serializing_if = "String::is_empty")]
    pub(crate) fingerprint: String,
    /// The checksum of the pipeline, if all results were current for that one.
    #[serde(rename = "p")]
    pub(crate) pipeline: Option<u64>,
    /// Whether an item was cancelled, or its output overwritten.
    #[serde(rename = "l", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lost: bool,
    /// The file system of a worker that has published for the input.
    #[serde(rename = "w", default, skip_serializing_if = "String::is_empty")]
    pub(crate) file_system: String,
}

pub(crate) fn remember(
    records: &mut dyn Records,
    now: WallMs,
    id: &ItemId,
    results: &Results,
) -> Result<()> {
    records.put(&key::remembered(id), &now.ticks().to_be_bytes())?;
    write(records, &key::remembered_results(id), results)
}

pub(crate) fn is_remembered(records: &dyn Records, id: &ItemId) -> Result<bool> {
    Ok(records.get(&key::remembered(id))?.is_some())
}

pub(crate) fn results(records: &dyn Records, id: &ItemId) -> Result<Option<Results>> {
    read(records, &key::remembered_results(id))
}

/// Replaces the fingerprint of a remembered input, unless the new one is empty.
pub(crate) fn set_fingerprint(
    records: &mut dyn Records,
    id: &ItemId,
    fingerprint: String,
) -> Result<()> {
    match results(records, id)? {
        Some(results) if !fingerprint.is_empty() => write(
            records,
            &key::remembered_results(id),
            &Results {
                fingerprint,
                ..results
            },
        ),
        _ => Ok(()),
    }
}

/// Does the same as [`is_remembered`] for a client that sees the input, so that its `retention` begins again.
pub(crate) fn renew(
    records: &mut dyn Records,
    now: WallMs,
    retention: Duration,
    id: &ItemId,
) -> Result<bool> {
    let key = key::remembered(id);
    let Some(seen_at) = records.get(&key)? else {
        return Ok(false);
    };
    // A write for each query would cost too much.
    if now.since(key::read_time(&seen_at)) > DAY.min(retention / 10) {
        records.put(&key, &now.ticks().to_be_bytes())?;
    }
    Ok(true)
}

pub(crate) fn forget(records: &mut dyn Records, id: &ItemId) -> Result<()> {
    records.remove(&key::remembered(id))?;
    records.remove(&key::remembered_results(id))
}

/// The `count_max` oldest inputs that were last seen by this time.
pub(crate) fn oldest(
    records: &dyn Records,
    seen_by: WallMs,
    count_max: usize,
) -> Result<Vec<ItemId>> {
    let mut oldest = BinaryHeap::new();
    each(records, key::REMEMBERED, |key, value| {
        let seen_at = key::read_time(value);
        if seen_at <= seen_by {
            oldest.push((seen_at, key::read_id(&key[1..])?));
        }
        if oldest.len() > count_max {
            oldest.pop();
        }
        Ok(())
    })?;
    Ok(oldest.into_iter().map(|(_, id)| id).collect())
}
