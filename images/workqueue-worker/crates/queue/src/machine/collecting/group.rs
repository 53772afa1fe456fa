//! Finds the groups of an item, and keeps the record of each group.

use anyhow::Result;
use timestamps::WallMs;

use crate::id::{self, ItemId, SubmissionName};
use crate::item::{Group, Item, State};
use crate::machine::layout::Layout;
use crate::machine::store::key::{self, StageNumber};
use crate::machine::store::{read, write};
use crate::pipeline::{Kind, OnDead, Scope, StagePosition};
use crate::records::Records;

/// Identifies the group of one stage for one submitted item or submission.
pub(crate) struct GroupId {
    /// Position of the `join` or `reduce` stage.
    pub(crate) stage: StagePosition,
    /// Number of that stage in the records.
    pub(crate) number: StageNumber,
    /// Id of the submitted item, or name of the submission.
    pub(crate) scope: String,
    /// Key of the group's record.
    pub(crate) key: Vec<u8>,
    pub(crate) on_dead: OnDead,
}

impl GroupId {
    pub(crate) fn new(layout: &Layout, stage: StagePosition, scope: &str, on_dead: OnDead) -> Self {
        let number = layout.number(stage);
        Self {
            stage,
            number,
            scope: scope.to_owned(),
            key: key::group(number, scope),
            on_dead,
        }
    }

    /// The groups in which a stage collects an item: one for a `join`, and one per submission for a `reduce`.
    pub(super) fn in_stage(layout: &Layout, stage: StagePosition, item: &Item) -> Vec<Self> {
        let kind = layout.pipeline.get(stage).map(|it| &it.kind);
        let Some(&Kind::Gather { per, on_dead, .. }) = kind else {
            return Vec::new();
        };
        let group_of = |scope: &str| Self::new(layout, stage, scope, on_dead);
        match per {
            Scope::Run => item.submissions().map(|run| group_of(run)).collect(),
            Scope::Root => vec![group_of(&item.root)],
        }
    }

    /// The groups to which more may come from an item: those of later stages, and that of its own stage
    /// if the item is an intermediate step or not collected yet.
    pub(crate) fn fed_by(layout: &Layout, stage: StagePosition, item: &Item) -> Vec<Self> {
        let is_new = item.changed_at == WallMs::ZERO && item.number == 0;
        (item.partial || is_new)
            .then_some(&stage)
            .into_iter()
            .chain(layout.stages.gathers(stage))
            .flat_map(|&at| Self::in_stage(layout, at, item))
            .collect()
    }

    /// The groups of a submission in all `reduce` stages.
    pub(crate) fn of_submission(layout: &Layout, run: &SubmissionName) -> Vec<Self> {
        let mut groups = Vec::new();
        for (at, stage) in layout.pipeline.iter() {
            if let Kind::Gather { per, on_dead, .. } = stage.kind
                && per == Scope::Run
            {
                groups.push(Self::new(layout, at, run, on_dead));
            }
        }
        groups
    }

    /// The submission, if this is the group of a `reduce`.
    pub(crate) fn submission(&self) -> SubmissionName {
        self.scope.as_str().into()
    }

    /// Whether the group counts an item that feeds it as pending.
    pub(crate) fn awaits(&self, item: &Item) -> bool {
        !item.state.is_final() || (item.state == State::Dead && self.on_dead == OnDead::Wait)
    }

    /// The id of the item of an intermediate step. The first round has the number 1.
    pub(crate) fn round_id(&self, layout: &Layout, round: u64) -> ItemId {
        let stage = layout.stage_name(self.stage);
        id::round(&self.scope, stage, round)
    }

    /// The beginning of the ids of all intermediate steps.
    pub(super) fn round_prefix(&self, layout: &Layout) -> String {
        id::round_prefix(&self.scope, layout.stage_name(self.stage))
    }

    /// A new item for the parts of a group. It inherits from `last`, the item that has completed those parts.
    pub(super) fn new_item(&self, layout: &Layout, last: &Item) -> Item {
        let mut item = last.follower();
        if layout.pipeline[self.stage].is_reduce() {
            item.run = self.submission();
            item.shared_with.clear();
        }
        item
    }

    /// Reads the record, if the group has one.
    pub(crate) fn stored(&self, records: &dyn Records) -> Result<Option<Group>> {
        read(records, &self.key)
    }

    pub(crate) fn save(&self, records: &mut dyn Records, group: &Group) -> Result<()> {
        write(records, &self.key, group)
    }

    /// Reads the record. A group without a record is empty.
    pub(crate) fn load(&self, records: &dyn Records) -> Result<Group> {
        Ok(self.stored(records)?.unwrap_or_default())
    }

    /// Makes the group wait for one more item.
    pub(crate) fn enter(&self, records: &mut dyn Records) -> Result<()> {
        let mut group = self.load(records)?;
        group.pending += 1;
        self.save(records, &group)
    }

    /// Changes the record of a group, if there is one.
    pub(crate) fn change(
        &self,
        records: &mut dyn Records,
        change: impl FnOnce(&mut Group),
    ) -> Result<()> {
        let Some(mut group) = self.stored(records)? else {
            return Ok(());
        };
        change(&mut group);
        self.save(records, &group)
    }
}

/// Removes a group with its parts. `number` is that of the stage in the records.
pub(crate) fn remove_group(
    records: &mut dyn Records,
    number: StageNumber,
    scope: &str,
) -> Result<()> {
    let [from, to] = key::parts(number, scope);
    for (key, _) in records.scan(&from, &to, usize::MAX)? {
        records.remove(&key)?;
    }
    records.remove(&key::group(number, scope))
}

/// Whether the stage with this number has a group that holds parts and waits for more.
pub(crate) fn is_collecting(records: &dyn Records, number: StageNumber) -> Result<bool> {
    let [mut from, to] = key::all_parts(number);
    while let Some((part, _)) = records.scan(&from, &to, 1)?.pop() {
        let scope = key::scope_of_group(&part);
        let group: Option<Group> = read(records, &key::group(number, &scope))?;
        if group.is_some_and(|group| group.pending > 0) {
            return Ok(true);
        }
        [_, from] = key::parts(number, &scope);
    }
    Ok(false)
}
