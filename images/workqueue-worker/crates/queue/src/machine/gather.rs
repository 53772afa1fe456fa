//! Groups: what the `join` and `reduce` stages collect until they are complete.
//!
//! A group counts the items from which more parts may come. An item leaves its groups only after the
//! items that follow from it have entered them. So the count reaches zero once, when all parts are there.

use anyhow::Result;
use timestamps::WallMs;

use super::key::PartKey;
use super::order::{byte_place, sort_by_name};
use super::report::{below, following};
use super::{Failure, File, Item, Part, State, Transaction, Verdict, key, read, write};
use crate::id::{ItemId, RunName};
use crate::item::Group;
use crate::list::List;
use crate::pipeline::{Kind, OnDead, Order, Scope, StagePosition};

/// The cause of a `join` that is dead-lettered instead of running. Stored items are recognized by this text.
const MIXED_ROUTES: &str = "the sources of this join were changed while its input was in progress, so \
    parts may be missing; `requeue` sends the input through the current pipeline";

/// Identifies the group of one stage for one submitted item or submission.
pub(super) struct GroupId {
    /// Position of the `join` or `reduce` stage.
    pub(super) stage: StagePosition,
    /// Id of the submitted item, or name of the submission.
    pub(super) scope: String,
    /// Key of the group's record.
    pub(super) key: Vec<u8>,
    pub(super) on_dead: OnDead,
}

/// How an item leaves a group.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Departure {
    Normal,
    /// The group counts the item as dead-lettered.
    Dead,
}

/// Parts of a group that were passed on, with their files.
#[derive(Default)]
pub(super) struct Passed {
    pub(super) parts: List<Part>,
    pub(super) files: List<File>,
}

impl Transaction<'_> {
    /// The groups in which a stage collects an item: one for a `join`, and one per submission for a `reduce`.
    pub(super) fn groups_in(&self, stage: StagePosition, item: &Item) -> Vec<GroupId> {
        let kind = self.queue.pipeline.get(stage).map(|it| &it.kind);
        let Some(&Kind::Gather { per, on_dead, .. }) = kind else {
            return Vec::new();
        };
        let group_of = |scope: &str| GroupId {
            stage,
            scope: scope.to_owned(),
            key: key::group(self.number(stage), scope),
            on_dead,
        };
        match per {
            Scope::Run => item.runs().map(|run| group_of(run)).collect(),
            Scope::Root => vec![group_of(&item.root)],
        }
    }

    /// A new item for the parts of a group. It inherits from `last`, the item that has completed those parts.
    fn collecting(&self, id: &GroupId, last: &Item) -> Item {
        let mut item = following(last);
        if self.queue.pipeline[id.stage].collects_runs() {
            item.run = id.run();
            item.shared_with.clear();
        }
        item
    }

    /// The groups to which more may come from an item: those of later stages, and that of its own stage
    /// if the item is an intermediate step or not collected yet. Without a stage, the item stands for a
    /// whole submission.
    pub(super) fn groups(&self, stage: Option<StagePosition>, item: &Item) -> Vec<GroupId> {
        let Some(stage) = stage else {
            let pipeline = &self.queue.pipeline;
            return pipeline
                .positions()
                .filter(|&at| pipeline[at].collects_runs())
                .flat_map(|at| self.groups_in(at, item))
                .collect();
        };

        let is_new = item.changed_at == WallMs::ZERO && item.number == 0;
        (item.partial || is_new)
            .then_some(&stage)
            .into_iter()
            .chain(self.queue.stages.gathers(stage))
            .flat_map(|&at| self.groups_in(at, item))
            .collect()
    }

    /// Makes the groups wait for an item.
    pub(super) fn enter_groups(&mut self, stage: Option<StagePosition>, item: &Item) -> Result<()> {
        for id in self.groups(stage, item) {
            self.enter_group(&id)?;
        }
        Ok(())
    }

    pub(super) fn enter_group(&mut self, id: &GroupId) -> Result<()> {
        let mut group: Group = read(self.records, &id.key)?.unwrap_or_default();
        group.pending += 1;
        write(self.records, &id.key, &group)
    }

    /// Records that no more parts come from an item that [`Transaction::enter_groups`] has announced.
    pub(super) fn leave_entered(
        &mut self,
        stage: Option<StagePosition>,
        item: &Item,
    ) -> Result<()> {
        for id in self.groups(stage, item) {
            self.leave_group(&id, item, Departure::Normal)?;
        }
        Ok(())
    }

    /// Records that no more parts come from an item, in those groups for which `leaves` is true.
    pub(super) fn leave_groups(
        &mut self,
        stage: StagePosition,
        item: &Item,
        leaves: impl Fn(OnDead) -> bool,
    ) -> Result<()> {
        let departure = if item.state == State::Dead {
            Departure::Dead
        } else {
            Departure::Normal
        };
        for id in self.groups(Some(stage), item) {
            if leaves(id.on_dead) {
                self.leave_group(&id, item, departure)?;
            }
        }
        Ok(())
    }

    pub(super) fn leave_group(
        &mut self,
        id: &GroupId,
        item: &Item,
        departure: Departure,
    ) -> Result<()> {
        let mut group: Group = read(self.records, &id.key)?.unwrap_or_default();
        group.pending = group.pending.saturating_sub(1);
        group.dead += u64::from(departure == Departure::Dead);
        write(self.records, &id.key, &group)?;

        if group.pending > 0 {
            return Ok(());
        }
        self.fire(id, item, group)
    }

    /// For the record of a file that was submitted straight to a `join` or `reduce`: the id of the item that runs
    /// the command. The record itself has no results.
    pub(super) fn collector_of(&self, item: &Item) -> Option<ItemId> {
        let group_id = self.groups_in(self.stage_of(item)?, item).pop()?;
        let stage = &self.queue.pipeline[group_id.stage];
        let id = below(&group_id.scope, &stage.name);
        (stage.run.is_some() && !item.partial && item.id != id).then_some(id)
    }

    /// Adds the files of an item to its groups in a stage.
    pub(super) fn gather(&mut self, at: StagePosition, item: Item) -> Result<()> {
        for id in self.groups_in(at, &item) {
            self.add_part(&id, &item)?;
        }
        Ok(())
    }

    fn add_part(&mut self, id: &GroupId, item: &Item) -> Result<()> {
        let mut group: Group = read(self.records, &id.key)?.unwrap_or_default();
        if group.fired {
            // The group has not waited for the item, for example because its stage had other `needs`.
            if !item.shared_with.contains(&id.run()) {
                self.queue.routing.note_dropped_file();
            }
            return Ok(());
        }

        self.queue.cache.forget_parts(&id.run());
        let part = key::part(self.number(id.stage), &id.scope, item);
        group.parts += u64::from(self.records.get(&part)?.is_none());
        write(self.records, &part, &item.files)?;
        self.start_rounds(id, &mut group, item)?;
        write(self.records, &id.key, &group)
    }

    /// Starts an intermediate step whenever the number of waiting parts reaches the stage's `fan`.
    fn start_rounds(&mut self, id: &GroupId, group: &mut Group, last: &Item) -> Result<()> {
        let Kind::Gather { fan: Some(fan), .. } = self.queue.pipeline[id.stage].kind else {
            return Ok(());
        };
        while group.parts >= fan {
            group.rounds += 1;
            let taken = self.take_parts(id, Some(fan))?;
            group.parts -= taken.parts.len() as u64;
            // The new item enters this group, so the record must be up to date.
            write(self.records, &id.key, group)?;

            let item = Item {
                id: self.round_id(id, group.rounds),
                place: place_of(&taken.parts),
                files: taken.files,
                parts: taken.parts,
                partial: true,
                ..self.collecting(id, last)
            };
            self.insert(id.stage, item)?;
            if let Some(stored) = read(self.records, &id.key)? {
                *group = stored;
            }
        }
        Ok(())
    }

    /// Passes a group on, because nothing more can come.
    fn fire(&mut self, id: &GroupId, last: &Item, mut group: Group) -> Result<()> {
        if group.fired {
            return Ok(());
        }
        let pipeline = self.queue.pipeline.clone();
        let stage = &pipeline[id.stage];
        let is_mixed = self.has_mixed_routes(id)?;
        if group.parts == 0 && group.dead == 0 && !is_mixed {
            // A later submission finds the parts of cancelled rounds through this record.
            if group.rounds == 0 {
                self.records.remove(&id.key)?;
            }
            return Ok(());
        }
        self.start_rounds(id, &mut group, last)?;
        if group.pending > 0 {
            return write(self.records, &id.key, &group);
        }

        let taken = self.take_parts(id, None)?;
        let is_result_of_rounds = group.parts == 1 && group.rounds > 0;
        let fails = is_mixed || (id.on_dead == OnDead::Fail && group.dead > 0);
        // Rounds publish nothing, so their result needs a last command that does.
        let run = stage.run.as_ref();
        let has_command = run.is_some_and(|run| !is_result_of_rounds || run.publish.is_some());
        group.fired = true;
        if !has_command && !fails {
            group.passed.clone_from(&taken.parts);
            group.passed_files.clone_from(&taken.files);
        }
        write(self.records, &id.key, &group)?;

        let mut item = Item {
            id: below(&id.scope, &stage.name),
            place: place_of(&taken.parts),
            files: taken.files,
            ..self.collecting(id, last)
        };
        if stage.collects_runs() {
            item.place.clear();
            item.root = item.id.clone();
            stage.name.as_str().clone_into(&mut item.name);
        }
        if stage.collects_runs() && self.run(&id.run())?.is_some_and(|run| run.superseded) {
            // The result would lack inputs, or overwrite a newer one.
            item.parts = taken.parts;
            return self.insert_ended(id.stage, item, State::Cancelled);
        }
        if fails {
            let cause = if is_mixed {
                MIXED_ROUTES.to_owned()
            } else {
                format!(
                    "{} items of this join were dead-lettered, and `on_dead` is `fail`",
                    group.dead
                )
            };
            let failure = Failure {
                cause,
                verdict: Verdict::Dead,
                at: self.now,
                ..Failure::default()
            };
            item.attempts = vec![failure];
            item.parts = taken.parts;
            // Later groups count the result like any other dead-lettered item.
            for later in self
                .groups(Some(id.stage), &item)
                .iter()
                .filter(|it| it.stage != id.stage)
            {
                match later.on_dead {
                    OnDead::Wait => self.enter_group(later)?,
                    OnDead::Skip | OnDead::Fail => {
                        self.change_group(later, |group| group.dead += 1)?
                    }
                }
            }
            return self.insert_ended(id.stage, item, State::Dead);
        }
        if has_command {
            item.parts = taken.parts;
            return self.insert(id.stage, item);
        }
        self.pass_on(id.stage, None, item)
    }

    /// The keys of the parts that wait in a group, in their order.
    pub(super) fn waiting_parts(&self, id: &GroupId) -> Result<Vec<PartKey>> {
        let mut found = Vec::new();
        self.each_between(key::parts(self.number(id.stage), &id.scope), |key, _| {
            found.push(PartKey::read(key, &id.scope));
            Ok(())
        })?;
        Ok(found)
    }

    /// Reads waiting parts with their files.
    pub(super) fn read_parts(&self, id: &GroupId, keys: &[PartKey]) -> Result<Passed> {
        let mut passed = Passed::default();
        for key in keys {
            let files: Vec<File> =
                read(self.records, &key.in_stage(self.number(id.stage)))?.unwrap_or_default();
            passed.parts.push(key.to_part(files.len()));
            passed.files.extend(files);
        }
        Ok(passed)
    }

    /// Takes parts out of a group in their order, at most `limit` of them.
    fn take_parts(&mut self, id: &GroupId, limit: Option<u64>) -> Result<Passed> {
        let mut found = self.waiting_parts(id)?;
        // Parts with the same root are sorted by their place, and the roots by their names.
        found.sort_by(|one, other| one.fields().cmp(&other.fields()));
        match self.queue.pipeline[id.stage].order {
            Order::Natural => sort_by_name(&mut found, |key| name_of_root(key.root())),
            Order::Bytes => found.sort_by_cached_key(|key| {
                let [root, place, _] = key.fields();
                (
                    name_of_root(root).to_owned(),
                    root.to_owned(),
                    byte_place(place),
                )
            }),
        }
        found.truncate(limit.map_or(usize::MAX, |limit| limit as usize));

        let taken = self.read_parts(id, &found)?;
        for key in found {
            self.records.remove(&key.in_stage(self.number(id.stage)))?;
        }
        Ok(taken)
    }
}

/// Whether an item is a `join` that must not run with the files that it has.
pub(super) fn is_mixed_join(item: &Item) -> bool {
    item.worker.is_empty()
        && item
            .attempts
            .last()
            .is_some_and(|it| it.cause == MIXED_ROUTES)
}

/// Name of a submitted file. `submit` adds `@` and a hash of its version to make the id.
pub(super) fn name_of_root(root: &str) -> &str {
    const HASH_DIGITS: usize = 16;
    match root.rsplit_once('@') {
        Some((name, hash)) if hash.len() == HASH_DIGITS => name,
        _ => root,
    }
}

/// The place of an item that was collected from these parts: that of the first one.
fn place_of(parts: &List<Part>) -> String {
    parts.first().map_or("", |part| &part.place).to_owned()
}

// === impl GroupId ===

impl GroupId {
    /// The submission, if this is the group of a `reduce`.
    pub(super) fn run(&self) -> RunName {
        self.scope.as_str().into()
    }
}

// === impl Passed ===

impl Passed {
    /// Each part with its own files.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Part, Vec<File>)> {
        let mut files = self.files.values();
        self.parts.values().map(move |part| {
            let own = files.by_ref().take(part.files).collect();
            (part, own)
        })
    }
}

impl From<Item> for Passed {
    fn from(Item { parts, files, .. }: Item) -> Self {
        Self { parts, files }
    }
}
