//! Remembers the inputs of a submission whose items expire before it does.
//!
//! A dead-lettered item can hold back a `reduce` for months. A later call with one of the expired inputs must still
//! find that submission, so that the old `reduce` does not overwrite the new result.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::id::SubmissionName;
use crate::machine::store::{each, key, read, write};
use crate::records::Records;

type SubmissionNames = BTreeSet<SubmissionName>;

/// Records that the submission `run` has had an item from this source.
pub(crate) fn add(records: &mut dyn Records, source: &str, run: &SubmissionName) -> Result<()> {
    let key = key::expired_source(source);
    let mut names: SubmissionNames = read(records, &key)?.unwrap_or_default();
    if names.insert(run.clone()) {
        write(records, &key, &names)?;
    }
    Ok(())
}

/// The submissions whose items from this source have expired.
pub(super) fn submissions_of(records: &dyn Records, source: &str) -> Result<SubmissionNames> {
    Ok(read(records, &key::expired_source(source))?.unwrap_or_default())
}

/// Forgets the inputs of all submissions but these.
pub(crate) fn keep_only(records: &mut dyn Records, runs: &SubmissionNames) -> Result<()> {
    let mut changes = Vec::new();
    each(records, key::EXPIRED_SOURCE, |key, value| {
        let names: SubmissionNames = serde_json::from_slice(value)?;
        if !names.is_subset(runs) {
            changes.push((key.to_vec(), &names & runs));
        }
        Ok(())
    })?;

    for (key, names) in changes {
        if names.is_empty() {
            records.remove(&key)?;
        } else {
            write(records, &key, &names)?;
        }
    }
    Ok(())
}
