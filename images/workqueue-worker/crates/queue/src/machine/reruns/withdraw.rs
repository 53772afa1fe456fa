//! Takes back all that was made from the results of an item: its followers, its parts, and the results of its groups.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::id::{self, ItemId};
use crate::item::{Group, Item, Part, State};
use crate::list::List;
use crate::machine::Transaction;
use crate::machine::collecting::group::{GroupId, remove_group};
use crate::machine::collecting::parts::Passed;
use crate::machine::store::key::{self, PartKey};
use crate::machine::store::write;
use crate::machine::view::View;
use crate::pipeline::StagePosition;
use crate::records::Records;

/// Items whose results are taken back.
#[derive(Default)]
pub(super) struct Withdrawn {
    /// For each item: the id of the submitted item, and the beginning of the ids of all that follows.
    origins: BTreeSet<(ItemId, String)>,
}

/// Removes everything that was made from the results of an item.
pub(super) fn withdraw_results(
    transaction: &mut Transaction<'_>,
    stage: StagePosition,
    item: &Item,
) -> Result<()> {
    let mut withdrawn = Withdrawn::default();
    let has_results = item.state != State::Dead;
    if has_results {
        withdrawn.add(item);
        withdrawn.remove_followers(transaction, item)?;
    }
    // Groups come in the order of their stages, so a group sees what was removed from those before it.
    for group_id in GroupId::fed_by(transaction.layout, stage, item) {
        let Some(group) = group_id.stored(transaction.records)? else {
            continue;
        };
        // A group that has gone on without a dead item must wait for it now.
        let is_affected = group.fired || !withdrawn.origins.is_empty();
        if is_affected && group_id.can_reopen(transaction.view(), &group, item)? {
            withdrawn.reopen(transaction, &group_id, &group, item)?;
        }
    }
    Ok(())
}

/// The item that a group was passed on as. Without a command, only the items after it have records.
fn result_of(view: View<'_>, group_id: &GroupId, item: &Item) -> Result<Item> {
    let stage = &view.layout.pipeline[group_id.stage];
    let id = id::below(&group_id.scope, &stage.name);
    if let Some(result) = view.item(&id)? {
        return Ok(result);
    }
    let root = if stage.is_reduce() {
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

// === impl Withdrawn ===

impl Withdrawn {
    /// Takes back what a group has passed on, and removes the parts that are made again.
    pub(super) fn reopen(
        &mut self,
        transaction: &mut Transaction<'_>,
        id: &GroupId,
        group: &Group,
        item: &Item,
    ) -> Result<()> {
        transaction.cache.forget_parts(&id.submission());
        if group.fired {
            id.change(transaction.records, |group| {
                group.fired = false;
                group.parts = 0;
                group.passed = List::default();
                group.passed_files = List::default();
            })?;
        }

        // A step has only parts of earlier ones, so one look at each is enough.
        let rounds = if self.origins.is_empty() {
            0
        } else {
            group.rounds
        };
        for round in 1..=rounds {
            let Some(step) = transaction
                .view()
                .item(&id.round_id(transaction.layout, round))?
            else {
                continue;
            };
            if step.id != item.id && step.parts.iter().any(|part| self.has(&part)) {
                self.add(&step);
                transaction.remove(&step.id)?;
                self.put_back(transaction.records, id, Passed::from(step))?;
            }
        }

        if group.fired {
            let result = result_of(transaction.view(), id, item)?;
            let passed = id.passed(transaction.view(), group)?;
            // A part that came straight from the submitted item has the id of the result, and must stay.
            self.add_followers(&result);
            self.remove_followers(transaction, &result)?;
            transaction.remove(&result.id)?;
            // A `reduce` without a command has no record whose removal would take its later joins along.
            for later in GroupId::fed_by(transaction.layout, id.stage, &result) {
                if later.scope == result.id.as_str() {
                    remove_group(transaction.records, later.number, &later.scope)?;
                }
            }
            if let Some(passed) = passed {
                self.put_back(transaction.records, id, passed)?;
            }
        }

        for (root, prefix) in &self.origins {
            let [from, to] = key::parts_below(id.number, &id.scope, prefix);
            for (key, _) in transaction.records.scan(&from, &to, usize::MAX)? {
                if PartKey::read(&key, &id.scope).root() == root.as_str() {
                    transaction.records.remove(&key)?;
                    id.change(transaction.records, |group| group.parts -= 1)?;
                }
            }
        }
        Ok(())
    }

    /// Lets parts wait in their group again, without those that are made again.
    fn put_back(&self, records: &mut dyn Records, id: &GroupId, passed: Passed) -> Result<()> {
        for (part, own) in passed.iter() {
            if self.has(&part) {
                continue;
            }
            let key = key::part_again(id.number, &id.scope, &part);
            write(records, &key, &own)?;
            id.change(records, |group| group.parts += 1)?;
        }
        Ok(())
    }

    /// Removes all items that came from another one without a join between them.
    fn remove_followers(&mut self, transaction: &mut Transaction<'_>, item: &Item) -> Result<()> {
        for follower in transaction.view().followers_of(&item.id, &item.root)? {
            self.add(&follower);
            transaction.remove(&follower.id)?;
        }
        Ok(())
    }

    fn add_followers(&mut self, item: &Item) {
        let followers = id::prefix_below(&item.id);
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
        is_origin(format!("{}\0", part.id))
            || id::prefixes(&part.id).map(str::to_owned).any(is_origin)
    }
}
