//! `requeue`: tries items again, and makes everything again that was made from them.
//!
//! The results of a finished item have gone on to other items, joins and reduces. All of these are taken
//! back first, as if the item had never been done. Its new results then go the same way.

use std::collections::BTreeSet;

use anyhow::Result;
use timestamps::WallMs;

use super::gather::{GroupId, Passed, is_mixed_join};
use super::key::{PartKey, StageNumber};
use super::order::place_below;
use super::report::{below, following, prefix_below};
use super::{Again, Changed, Choice, Item, Part, Reply, State, Transaction, key, read, write};
use crate::id::{ItemId, RunName};
use crate::item::Group;
use crate::list::List;
use crate::pipeline::{Kind, OnDead, StagePosition};

/// Items whose results are taken back.
#[derive(Default)]
pub(super) struct Withdrawn {
    /// For each item: the id of the submitted item, and the beginning of the ids of all that follows.
    origins: BTreeSet<(ItemId, String)>,
}

impl Transaction<'_> {
    /// Retries dead-lettered items. Items that are named are retried even if they are done
    /// or cancelled.
    pub(super) fn requeue(&mut self, choice: &Choice) -> Result<Reply> {
        let named = [State::Dead, State::Done, State::Cancelled];
        let states = if choice.ids.is_empty() {
            &named[..1]
        } else {
            &named
        };
        let (items, next) = self.choose(choice, states)?;
        let (items, removed): (Vec<_>, Vec<_>) = items
            .into_iter()
            .partition(|item| self.stage_of(item).is_some());
        let is_whole_choice = next.is_none() && choice.after.is_none();
        if let Some(Item { id, stage, .. }) = removed
            .first()
            .filter(|_| items.is_empty() && is_whole_choice)
        {
            return Ok(Reply::Refused(format!(
                "item {id} was not requeued, because stage {stage} was removed from the pipeline; \
                 submit its file with --again, or use `cancel --stage {stage}`"
            )));
        }
        for item in &items {
            if is_mixed_join(item) && self.item(&item.root)?.is_none() {
                return Ok(Reply::Refused(format!(
                    "nothing was requeued, because item {} lacks parts and its input has expired; `cancel` that \
                     item, then `touch` the file and submit it again",
                    item.id
                )));
            }
            if let Some(reason) = self.why_not_renewable(item)?
                && !self.can_start_over(&item.root)?
            {
                return Ok(Reply::Refused(reason));
            }
        }

        let changed = items.len() as u64;
        for item in items {
            if self.why_not_renewable(&item)?.is_some() {
                // The queue does not know the other parts of a join. All of them are made again.
                self.make_again(&item.root, Again::All)?;
            } else {
                self.try_again(&item.id)?;
            }
        }
        Ok(Reply::Changed(Changed { changed, next }))
    }

    /// Starts a finished item again, as if it were new.
    pub(super) fn try_again(&mut self, id: &ItemId) -> Result<()> {
        // An item that was tried again before may have taken this one back, and makes it again.
        let Some(item) = self.item(id)?.filter(|item| item.state.is_final()) else {
            return Ok(());
        };
        let Some(stage) = self.stage_of(&item) else {
            return Ok(());
        };
        if is_mixed_join(&item) {
            return self.reroute_input(&item.root);
        }

        // These are removed like followers. Their groups must wait until they are back.
        let siblings = self.other_entries(&item)?;
        for (at, sibling) in &siblings {
            self.enter_groups(Some(*at), sibling)?;
            self.withdraw_results(*at, sibling)?;
        }
        self.restart(stage, item.clone())?;
        if !siblings.is_empty() {
            self.complete_entries(&item)?;
        }
        for (at, sibling) in &siblings {
            self.leave_entered(Some(*at), sibling)?;
        }
        Ok(())
    }

    /// For a submitted item that may have results: its items in the other first stages.
    fn other_entries(&self, item: &Item) -> Result<Vec<(StagePosition, Item)>> {
        let mut others = Vec::new();
        if item.id == item.root && item.state != State::Dead {
            for (at, id) in self
                .entry_ids(item)
                .into_iter()
                .filter(|(_, id)| *id != item.id)
            {
                others.extend(self.item(&id)?.map(|other| (at, other)));
            }
        }
        Ok(others)
    }

    fn restart(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        self.enter_groups_again(stage, &item)?;
        self.withdraw_results(stage, &item)?;
        if self.queue.pipeline[stage].run.is_none() {
            return self.pass_on_again(stage, item);
        }

        self.change_runs(&item, |run| {
            run.left += 1;
            *run.count(item.state) -= 1;
            run.unrouted = run.unrouted.saturating_sub(item.unrouted.len() as u64);
        })?;
        self.forget_unrouted(&item);
        item.unrouted.clear();
        item.outputs.clear();
        item.routed.clear();
        item.wrote_nothing = false;
        item.usage = None;
        item.took_ms = 0;
        item.failures = 0;
        item.crashes = 0;
        item.expires_at = WallMs::ZERO;
        item.turn = self.next_turn(stage, &item)?;
        self.enqueue(stage, item)
    }

    /// Passes on an item of a stage without a command, as if it had just come.
    fn pass_on_again(&mut self, stage: StagePosition, item: Item) -> Result<()> {
        if let Kind::Gather { .. } = self.queue.pipeline[stage].kind {
            // The files were collected from other items, and are still the same.
            return self.leave_groups(stage, &item, |_| true);
        }

        // A submitted item is removed with its joins, which must keep waiting for all that have entered them.
        let mut joins = Vec::new();
        for group_id in self.groups(Some(stage), &item) {
            let group: Option<Group> = read(self.records, &group_id.key)?;
            if let Some(group) = group.filter(|_| group_id.scope == item.id.as_str()) {
                joins.push((group_id.key, group.pending));
            }
        }
        self.remove(&item.id)?;
        for (key, pending) in joins {
            let group = Group {
                pending,
                ..Group::default()
            };
            write(self.records, &key, &group)?;
        }

        let like_new = Item {
            id: item.id.clone(),
            place: item.place.clone(),
            files: item.files.clone(),
            parts: item.parts.clone(),
            fingerprint: item.fingerprint.clone(),
            ..following(&item)
        };
        self.enter(stage, like_new)?;
        self.leave_groups(stage, &item, |_| true)
    }

    /// Makes results of a submitted item again.
    pub(super) fn make_again(&mut self, id: &ItemId, again: Again) -> Result<()> {
        let Some(known) = self.item(id)? else {
            return Ok(());
        };
        let first_items = self.complete_entries(&known)?;

        let mut chosen = Vec::new();
        if again == Again::Outdated {
            for item in &first_items {
                chosen.extend(self.followers_of(&item.id, &item.root)?);
            }
            chosen.extend(self.results_of_run(&known.run)?);
            chosen.extend(first_items);
            let is_missing = |item: &Item| matches!(item.state, State::Dead | State::Cancelled);
            chosen.retain(|item| is_missing(item) || self.is_outdated(item));
            // An item makes those after it again, so the first stages come first.
            chosen.sort_by_key(|item| self.stage_of(item));
        } else {
            chosen = first_items;
        }
        for item in chosen {
            self.try_again(&self.collector_of(&item).unwrap_or(item.id))?;
        }
        Ok(())
    }

    /// Gives a submitted item to the first stages that are new. Returns its items in the other first stages.
    fn complete_entries(&mut self, known: &Item) -> Result<Vec<Item>> {
        let mut first_items = Vec::new();
        for (position, (stage, id)) in self.entry_ids(known).into_iter().enumerate() {
            let mut item = Item {
                id,
                files: known.files.clone(),
                ..following(known)
            };
            if position > 0 {
                item.place = place_below("", position);
            }
            match self.item(&item.id)? {
                Some(first) => first_items.push(first),
                // The stage is new in the pipeline, or its item was withdrawn.
                None => {
                    self.remove_group(self.number(stage), &known.id)?;
                    self.enter(stage, item)?;
                }
            }
        }
        Ok(first_items)
    }

    /// The results of the `reduce` stages for a submission, with the items that follow from them.
    pub(super) fn results_of_run(&self, run: &RunName) -> Result<Vec<Item>> {
        let mut results = Vec::new();
        for stage in &self.queue.pipeline.stages {
            if !stage.collects_runs() {
                continue;
            }
            // Without a command, only the items after the stage have records.
            let id = below(run, &stage.name);
            results.extend(self.family(&id)?);
        }
        Ok(results)
    }

    /// Makes the groups wait for an item again. Those that wait for dead items still count it.
    fn enter_groups_again(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        let is_dead = item.state == State::Dead;
        for group_id in self.groups(Some(stage), item) {
            if is_dead && group_id.on_dead == OnDead::Wait {
                continue;
            }
            self.enter_group(&group_id)?;
            if is_dead {
                self.change_group(&group_id, |group| group.dead = group.dead.saturating_sub(1))?;
            }
        }
        Ok(())
    }

    /// Returns why the results of an item cannot be made again, if they cannot.
    pub(super) fn why_not_renewable(&self, item: &Item) -> Result<Option<String>> {
        let Some(stage) = self.stage_of(item).filter(|_| item.state != State::Dead) else {
            return Ok(None);
        };
        for group_id in self.groups(Some(stage), item) {
            let group = read::<Group>(self.records, &group_id.key)?.unwrap_or_default();
            if !self.can_reopen(&group_id, &group, item)? {
                let gather = &self.queue.pipeline[group_id.stage].name;
                return Ok(Some(format!(
                    "item {} was not requeued, because stage {gather} has used its results, and the other \
                     inputs of {gather} have expired or were not stored by an earlier version; `touch` the \
                     submitted files and submit them again",
                    item.id
                )));
            }
        }
        Ok(None)
    }

    /// Whether everything that came from a submitted item can be made again from its beginning. This also
    /// works for a `join` of an earlier version, which has not stored the parts that it has joined.
    fn can_start_over(&self, root: &ItemId) -> Result<bool> {
        let Some(submitted) = self.item(root)? else {
            return Ok(false);
        };
        for (stage, id) in self.entry_ids(&submitted) {
            let Some(first) = self.item(&id)? else {
                // The stage is new in the pipeline.
                continue;
            };
            if !first.state.is_final() {
                return Ok(false);
            }
            for group_id in self.groups(Some(stage), &first) {
                let group = read::<Group>(self.records, &group_id.key)?.unwrap_or_default();
                // All parts of such a group come from the submitted item.
                let is_made_again = group_id.scope == root.as_str() && group.rounds == 0;
                if !is_made_again && !self.can_reopen(&group_id, &group, &first)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Whether the queue knows all files that a group has passed on.
    pub(super) fn can_reopen(&self, id: &GroupId, group: &Group, item: &Item) -> Result<bool> {
        if id.scope == item.id.as_str() {
            // All files of the group come from this item, and are made again.
            return Ok(true);
        }
        if group.fired && self.passed(id, group)?.is_none() {
            return Ok(false);
        }
        for round in 1..=group.rounds {
            let step = self.item(&self.round_id(id, round))?;
            if step.is_some_and(|step| step.parts.is_empty()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes everything that was made from the results of an item.
    fn withdraw_results(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        let mut withdrawn = Withdrawn::default();
        let has_results = item.state != State::Dead;
        if has_results {
            withdrawn.add(item);
            self.remove_followers(item, &mut withdrawn)?;
        }
        // Groups come in the order of their stages, so a group sees what was removed from those before it.
        for group_id in self.groups(Some(stage), item) {
            let Some(group) = read::<Group>(self.records, &group_id.key)? else {
                continue;
            };
            // A group that has gone on without a dead item must wait for it now.
            let is_affected = group.fired || !withdrawn.origins.is_empty();
            if is_affected && self.can_reopen(&group_id, &group, item)? {
                self.reopen(&group_id, &group, item, &mut withdrawn)?;
            }
        }
        Ok(())
    }

    /// Takes back what a group has passed on, and removes the parts that are made again.
    pub(super) fn reopen(
        &mut self,
        id: &GroupId,
        group: &Group,
        item: &Item,
        withdrawn: &mut Withdrawn,
    ) -> Result<()> {
        self.queue.cache.forget_parts(&id.run());
        if group.fired {
            self.change_group(id, |group| {
                group.fired = false;
                group.parts = 0;
                group.passed = List::default();
                group.passed_files = List::default();
            })?;
        }

        // A step has only parts of earlier ones, so one look at each is enough.
        let rounds = if withdrawn.origins.is_empty() {
            0
        } else {
            group.rounds
        };
        for round in 1..=rounds {
            let Some(step) = self.item(&self.round_id(id, round))? else {
                continue;
            };
            if step.id != item.id && step.parts.iter().any(|part| withdrawn.has(&part)) {
                withdrawn.add(&step);
                self.remove(&step.id)?;
                self.put_back(id, Passed::from(step), withdrawn)?;
            }
        }

        if group.fired {
            let result = self.result_of(id, item)?;
            let passed = self.passed(id, group)?;
            // A part that came straight from the submitted item has the id of the result, and must stay.
            withdrawn.add_followers(&result);
            self.remove_followers(&result, withdrawn)?;
            self.remove(&result.id)?;
            if let Some(passed) = passed {
                self.put_back(id, passed, withdrawn)?;
            }
        }

        for (root, prefix) in &withdrawn.origins {
            let [from, to] = key::parts_below(self.number(id.stage), &id.scope, prefix);
            for (key, _) in self.records.scan(&from, &to, usize::MAX)? {
                if PartKey::read(&key, &id.scope).root() == root.as_str() {
                    self.records.remove(&key)?;
                    self.change_group(id, |group| group.parts -= 1)?;
                }
            }
        }
        Ok(())
    }

    /// Lets parts wait in their group again, without those that are made again.
    fn put_back(&mut self, id: &GroupId, passed: Passed, withdrawn: &Withdrawn) -> Result<()> {
        for (part, own) in passed.iter() {
            if withdrawn.has(&part) {
                continue;
            }
            let key = key::part_again(self.number(id.stage), &id.scope, &part);
            write(self.records, &key, &own)?;
            self.change_group(id, |group| group.parts += 1)?;
        }
        Ok(())
    }

    /// Parts that a group has passed on as its result; none if the queue does not know them any more.
    pub(super) fn passed(&self, id: &GroupId, group: &Group) -> Result<Option<Passed>> {
        if !group.passed.is_empty() {
            return Ok(Some(Passed {
                parts: group.passed.clone(),
                files: group.passed_files.clone(),
            }));
        }
        let result = self.item(&below(&id.scope, self.stage_name(id.stage)))?;
        Ok(result
            .filter(|result| !result.parts.is_empty() || result.files.is_empty())
            .map(Passed::from))
    }

    /// The item that a group was passed on as. Without a command, only the items after it have records.
    fn result_of(&self, group_id: &GroupId, item: &Item) -> Result<Item> {
        let stage = &self.queue.pipeline[group_id.stage];
        let id = below(&group_id.scope, &stage.name);
        if let Some(result) = self.item(&id)? {
            return Ok(result);
        }
        let root = if stage.collects_runs() {
            id.clone()
        } else {
            group_id.scope.as_str().into()
        };
        Ok(Item {
            id,
            root,
            run: item.run.clone(),
            stage: stage.name.clone(),
            ..Item::default()
        })
    }

    pub(super) fn round_id(&self, id: &GroupId, round: u64) -> ItemId {
        let stage = self.stage_name(id.stage);
        below(&id.scope, &format!("{stage}:{round}"))
    }

    /// Removes all items that came from another one without a join between them.
    fn remove_followers(&mut self, item: &Item, withdrawn: &mut Withdrawn) -> Result<()> {
        for follower in self.followers_of(&item.id, &item.root)? {
            withdrawn.add(&follower);
            self.remove(&follower.id)?;
        }
        Ok(())
    }

    /// Removes an item in any state. No group that waits for it is passed on by that.
    pub(super) fn remove(&mut self, id: &ItemId) -> Result<()> {
        let Some(mut item) = self.item(id)? else {
            return Ok(());
        };
        // A worker may still have the item. Its report must not count for the next item with this id.
        self.queue.summary.retire_epoch(item.epoch);
        self.queue.leases.remove(id);

        self.change_runs(&item, |run| {
            *run.count(item.state) -= 1;
            run.unrouted = run.unrouted.saturating_sub(item.unrouted.len() as u64);
        })?;
        let Some(stage) = self.position_of(&item) else {
            return self.records.remove(&key::item(id));
        };
        for group_id in self.groups(Some(stage), &item) {
            if group_id.scope == item.id.as_str() {
                self.remove_group(self.number(group_id.stage), &group_id.scope)?;
                continue;
            }
            let is_dead = item.state == State::Dead;
            let is_awaited = !item.state.is_final() || is_dead && group_id.on_dead == OnDead::Wait;
            self.change_group(&group_id, |group| {
                group.pending = group.pending.saturating_sub(u64::from(is_awaited));
                group.dead = group.dead.saturating_sub(u64::from(is_dead && !is_awaited));
            })?;
        }
        self.forget(stage, &item)?;
        self.release_key(stage, &mut item)
    }

    /// Removes a group with its parts. `number` is that of the stage in the records.
    pub(super) fn remove_group(&mut self, number: StageNumber, scope: &str) -> Result<()> {
        let [from, to] = key::parts(number, scope);
        for (key, _) in self.records.scan(&from, &to, usize::MAX)? {
            self.records.remove(&key)?;
        }
        self.records.remove(&key::group(number, scope))
    }

    /// Changes the record of a group, if there is one.
    pub(super) fn change_group(
        &mut self,
        id: &GroupId,
        change: impl FnOnce(&mut Group),
    ) -> Result<()> {
        let Some(mut group) = read::<Group>(self.records, &id.key)? else {
            return Ok(());
        };
        change(&mut group);
        write(self.records, &id.key, &group)
    }
}

// === impl Withdrawn ===

impl Withdrawn {
    fn add_followers(&mut self, item: &Item) {
        let followers = prefix_below(&item.id);
        self.origins.insert((item.root.clone(), followers));
    }

    pub(super) fn add(&mut self, item: &Item) {
        self.add_followers(item);
        // An intermediate step of a `fan` is a part of its own group, with its own id.
        self.origins
            .insert((item.root.clone(), format!("{}\0", item.id)));
    }

    /// Whether a part came from one of the items.
    fn has(&self, part: &Part) -> bool {
        let is_origin = |prefix: String| self.origins.contains(&(part.root.clone(), prefix));
        let ends = part.id.match_indices('>').map(|(at, _)| at + 1);
        is_origin(format!("{}\0", part.id))
            || ends.map(|end| part.id[..end].to_owned()).any(is_origin)
    }
}
