//! Keeps the submissions that a transaction changes, so that each is written once and not for each of its items.

use std::collections::BTreeMap;

use anyhow::Result;

use super::{key, read};
use crate::id::SubmissionName;
use crate::item::SubmissionStatus;
use crate::records::Records;

/// A submission in here is newer than its record, which is not read again until the submission is taken out.
#[derive(Default)]
pub(crate) struct ChangedSubmissions(BTreeMap<SubmissionName, SubmissionStatus>);

impl ChangedSubmissions {
    /// Adds a submission that has no record yet.
    pub(crate) fn add(&mut self, name: SubmissionName, run: SubmissionStatus) {
        self.0.insert(name, run);
    }

    /// The current state of a submission.
    pub(crate) fn get_mut(
        &mut self,
        records: &dyn Records,
        name: &SubmissionName,
    ) -> Result<Option<&mut SubmissionStatus>> {
        if !self.0.contains_key(name)
            && let Some(run) = read(records, &key::submission(name))?
        {
            self.0.insert(name.to_owned(), run);
        }
        Ok(self.0.get_mut(name))
    }

    /// Takes out all submissions. The caller must write them.
    pub(crate) fn take_all(&mut self) -> BTreeMap<SubmissionName, SubmissionStatus> {
        std::mem::take(&mut self.0)
    }
}
