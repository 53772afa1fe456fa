//! `fsck`: compares all records of the queue with each other.

use std::collections::BTreeMap;

use anyhow::Result;

use super::Transaction;
use super::collecting::group::GroupId;
use super::message::{Checked, Reply};
use super::store::{each, key};
use crate::id::SubmissionName;
use crate::item::{Group, Item, State, SubmissionStatus};

/// Numbers that were counted in the records of items, for a comparison with all other records.
#[derive(Default)]
struct Fsck {
    /// One sentence for each problem.
    problems: Vec<String>,
    /// Number of items.
    items: u64,
    /// Number of items in each stage and state.
    counts: Vec<[u64; State::ALL.len()]>,
    /// Number of unfinished items of each submission.
    unfinished: BTreeMap<SubmissionName, u64>,
    /// Number of items for which each join waits, by the keys of the joins.
    awaited: BTreeMap<Vec<u8>, u64>,
}

/// Compares all records with each other.
pub(super) fn check(transaction: &mut Transaction<'_>) -> Result<Reply> {
    // Some changes of this transaction are only in memory.
    transaction.flush()?;
    let mut fsck = Fsck {
        counts: vec![[0; State::ALL.len()]; transaction.summary.stages().count()],
        ..Fsck::default()
    };

    each(transaction.records, key::ITEM, |key, value| {
        fsck.check_item(transaction, key, value)
    })?;
    fsck.check_index(transaction)?;
    fsck.check_stages(transaction);
    fsck.check_submissions(transaction)?;
    fsck.check_joins(transaction)?;
    Ok(Reply::Checked(Checked {
        checked: fsck.items,
        problems: fsck.problems,
        mended: 0,
    }))
}

// === impl Fsck ===

impl Fsck {
    fn check_item(
        &mut self,
        transaction: &Transaction<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<()> {
        let layout = transaction.layout;
        self.items += 1;
        let Ok(item) = serde_json::from_slice::<Item>(value) else {
            let id = String::from_utf8_lossy(&key[1..]);
            self.problems
                .push(format!("the record of item {id} is damaged"));
            return Ok(());
        };
        let Some(stage) = layout.position_of(&item) else {
            return Ok(());
        };
        let number = layout.number(stage);
        self.counts[number.index()][item.state as usize] += 1;

        let id = &item.id;
        let state = item.state.as_str();
        let indexed_id = transaction.records.get(&key::index(number, &item))?;
        if indexed_id.as_deref() != Some(id.as_bytes()) {
            self.problems.push(format!(
                "item {id} is {state}, but is missing in the index of this state"
            ));
        }
        let has_lease = transaction.leases.get(id).is_some();
        if has_lease != (item.state == State::Leased) {
            let lease = if has_lease { "a lease" } else { "no lease" };
            self.problems
                .push(format!("item {id} is {state}, but has {lease}"));
        }

        let is_unfinished = !item.state.is_final();
        for run in item.submissions() {
            *self.unfinished.entry(run.clone()).or_default() += u64::from(is_unfinished);
        }
        for join in GroupId::fed_by(layout, stage, &item) {
            let is_awaited = join.awaits(&item);
            *self.awaited.entry(join.key).or_default() += u64::from(is_awaited);
        }
        Ok(())
    }

    /// Compares the number of items with the number of entries in the index.
    fn check_index(&mut self, transaction: &Transaction<'_>) -> Result<()> {
        let items = self.items;
        let mut entries = 0;
        each(transaction.records, key::INDEX, |_, _| {
            entries += 1;
            Ok(())
        })?;
        if entries != items {
            self.problems.push(format!(
                "there are {items} items, but {entries} entries in the index"
            ));
        }
        Ok(())
    }

    /// Compares the items of each stage with the numbers that the queue keeps for `status`.
    fn check_stages(&mut self, transaction: &Transaction<'_>) {
        for ((_, stage_record), counts) in transaction.summary.stages().zip(&self.counts) {
            let pipeline = &transaction.layout.pipeline;
            let is_in_pipeline = pipeline.position(&stage_record.name).is_some();
            if is_in_pipeline && stage_record.counts() != counts {
                self.problems.push(format!(
                    "stage {} has {counts:?} items in its states, but its record says {:?}",
                    stage_record.name,
                    stage_record.counts()
                ));
            }
        }
    }

    /// Compares the items of each submission with the numbers in its record.
    fn check_submissions(&mut self, transaction: &Transaction<'_>) -> Result<()> {
        each(transaction.records, key::SUBMISSION, |key, value| {
            let name = key::submission_name(key);
            let run: SubmissionStatus = serde_json::from_slice(value)?;
            let unfinished = self.unfinished.get(&name).copied().unwrap_or_default();
            if run.left != unfinished {
                self.problems.push(format!(
                    "submission {name} has {unfinished} unfinished items, but its record says {}",
                    run.left
                ));
            }
            if run.open {
                // More files may come, so the joins of whole submissions wait for one more.
                for join in GroupId::of_submission(transaction.layout, &name) {
                    *self.awaited.entry(join.key).or_default() += 1;
                }
            }
            Ok(())
        })
    }

    /// Compares the items for which each join waits with the number in its record.
    fn check_joins(&mut self, transaction: &Transaction<'_>) -> Result<()> {
        each(transaction.records, key::GROUP, |key, value| {
            let group: Group = serde_json::from_slice(value)?;
            let awaited = self.awaited.remove(key).unwrap_or_default();
            if group.pending != awaited && !group.fired {
                let name = String::from_utf8_lossy(&key[3..]).into_owned();
                self.problems.push(format!(
                    "the join of {name} waits for {} items, but {awaited} are unfinished",
                    group.pending
                ));
            }
            Ok(())
        })
    }
}
