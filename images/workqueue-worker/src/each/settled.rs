//! Lets `run --each` leave out the files that have not changed since its last successful call.
//!
//! The rule is that of [`queue::call::SettledOutputs`]. Here, no input can overwrite a settled output, because
//! [`super::owners`] refuses that.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use anyhow::Result;
use queue::name::hash;
use queue::{Item, ItemId, StageStatus, State};

use super::{Each, Planned};
use crate::rerun::call_record::{CallRecord, hash_of};
use crate::rerun::outputs::OutputCheck;
use crate::rerun::requests::{for_each, small_pages};
use crate::server::broker::Broker;

/// The findings from the finished items of earlier calls.
#[derive(Default)]
pub(crate) struct Finished {
    /// Whether some belong to other inputs or versions. This call may overwrite their outputs.
    pub(crate) has_others: bool,
    /// Hashes of the names of the outputs that the current inputs have.
    pub(crate) outputs: HashSet<u64>,
}

impl Each {
    pub(crate) fn call_record(&self, state: &Path) -> CallRecord {
        let settings = (&self.command_in_ids, &self.input, &self.output);
        CallRecord::new(state, (settings, self.pipeline().version))
    }

    /// Marks the files that the last call has had in the same version, if that call has succeeded.
    pub(crate) fn mark_unchanged(
        &self,
        planned: &mut [Planned],
        record: &CallRecord,
        stages: &[StageStatus],
    ) {
        // An output becomes obsolete when another input that has written it too is gone, so `--prune` needs all inputs.
        if self.again || self.prunes {
            return;
        }
        let versions: HashSet<u64> = record.read(stages).unwrap_or_default();
        for file in planned {
            file.is_settled = self.version(file).is_some_and(|it| versions.contains(&it));
        }
    }

    /// The versions of these files, as a successful call remembers them.
    pub(crate) fn versions(&self, planned: &[Planned]) -> Vec<u64> {
        planned
            .iter()
            .filter_map(|file| self.version(file))
            .collect()
    }

    /// Returns `None` for an input that each call must examine: a row, or a file that a command has edited.
    fn version(&self, planned: &Planned) -> Option<u64> {
        let is_plain =
            planned.at_rest && planned.edit.is_none() && !self.is_original_again(planned);
        let stamp = planned.stamp().filter(|_| is_plain)?;
        Some(hash_of((&planned.id, stamp)))
    }

    /// Reads all finished items once. A marked file stays settled only if it has such an item with all its outputs.
    pub(crate) async fn examine_finished(
        &self,
        planned: &mut [Planned],
        broker: &Broker,
        check: &mut OutputCheck,
    ) -> Result<Finished> {
        // A file that is still being written gets another id.
        let positions: HashMap<&ItemId, usize> = planned
            .iter()
            .enumerate()
            .filter(|(_, file)| file.at_rest)
            .map(|(position, file)| (&file.id, position))
            .collect();

        let mut finished = Finished::default();
        let mut is_settled = vec![false; planned.len()];
        let visit = |item: Item| {
            if self.is_current(&item) {
                let names = item.outputs.iter().map(|output| hash(&output.name));
                finished.outputs.extend(names);
            }
            match positions.get(&item.id) {
                Some(&at) if planned[at].is_settled => {
                    is_settled[at] = !self.lacks_output(&planned[at], &item, check);
                }
                Some(_) => {}
                None => finished.has_others = true,
            }
            Ok(())
        };
        for_each(broker, small_pages(State::Done), visit).await?;

        for (file, is_settled) in planned.iter_mut().zip(is_settled) {
            file.is_settled = is_settled;
        }
        Ok(finished)
    }
}
