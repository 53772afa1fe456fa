//! Stores and removes items, and keeps the index, the stages and the submissions consistent with their states.

use anyhow::Result;
use timestamps::WallMs;

use crate::id::ItemId;
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::machine::collecting::group::{GroupId, remove_group};
use crate::machine::store::key;
use crate::pipeline::{OnDead, StagePosition};

impl Transaction<'_> {
    /// Puts an item into a state, at the position `order` among the items in this state.
    pub(crate) fn set_state(
        &mut self,
        stage: StagePosition,
        item: &mut Item,
        state: State,
        order: u64,
    ) -> Result<()> {
        self.cache.forget_item(&item.id);
        let number = self.layout.number(stage);
        if item.changed_at > WallMs::ZERO {
            if item.state == State::Dead {
                self.causes.remove(number, item);
            }
            self.records.remove(&key::index(number, item))?;
            self.stage_record(stage).remove(item);
        } else {
            self.stage_record(stage).forget_version(item);
        }
        // A replay restores a failure that was announced when its attempt ended.
        if state == State::Dead && (item.state == State::Leased || item.worker.is_empty()) {
            self.notify_of_dead(item)?;
        }
        // The pipeline may change while a command runs.
        let has_version = item.state == State::Leased && !item.made_by.is_empty();
        if state == State::Leased || (state == State::Done && !has_version) {
            self.layout
                .stages
                .version(stage)
                .clone_into(&mut item.made_by);
        }
        item.state = state;
        item.order = order;
        item.changed_at = self.now;
        self.stage_record(stage).add(item);
        self.records
            .put(&key::index(number, item), item.id.as_bytes())?;
        self.records.put(&key::item(&item.id), &item.to_json()?)
    }

    /// Stores an item whose state and position have not changed.
    pub(crate) fn update(&mut self, item: &Item) -> Result<()> {
        self.cache.forget_item(&item.id);
        if let Some(lease) = self.leases.get_mut(&item.id) {
            lease.item = Item {
                publication: lease.item.publication,
                ..item.clone()
            };
        }
        self.records.put(&key::item(&item.id), &item.to_json()?)
    }

    /// Puts an item into a final state, and updates its submission and its groups.
    pub(crate) fn finish(
        &mut self,
        stage: StagePosition,
        mut item: Item,
        state: State,
    ) -> Result<()> {
        self.fleet.forget_item(&item);
        self.release_key(stage, &mut item)?;
        item.due_at = WallMs::ZERO;
        let now = self.now;
        self.set_state(stage, &mut item, state, now.ticks())?;

        self.change_submissions(&item, |run| {
            run.left = run.left.saturating_sub(1);
            run.changed_at = now;
            run.aborted += u64::from(item.aborted);
            *run.count(state) += 1;
        })?;

        let is_dead = state == State::Dead;
        self.leave_groups(stage, &item, |on_dead| !is_dead || on_dead != OnDead::Wait)
    }

    /// Removes an item in any state. A join or reduce stops waiting for the item, but does not start even if this
    /// was its last part.
    pub(crate) fn remove(&mut self, id: &ItemId) -> Result<()> {
        let Some(mut item) = self.view().item(id)? else {
            return Ok(());
        };
        // A worker may still have the item. Its report must not count for the next item with this id.
        self.summary.retire_epoch(item.epoch);
        self.leases.remove(id);

        self.change_submissions(&item, |run| run.subtract(&item))?;
        let Some(stage) = self.layout.position_of(&item) else {
            return self.records.remove(&key::item(id));
        };
        for group_id in GroupId::fed_by(self.layout, stage, &item) {
            if group_id.scope == item.id.as_str() {
                remove_group(self.records, group_id.number, &group_id.scope)?;
                continue;
            }
            let is_dead = item.state == State::Dead;
            let is_awaited = group_id.awaits(&item);
            group_id.change(self.records, |group| {
                group.pending = group.pending.saturating_sub(u64::from(is_awaited));
                group.dead = group.dead.saturating_sub(u64::from(is_dead && !is_awaited));
                group.aborted = group.aborted.saturating_sub(u64::from(item.aborted));
            })?;
        }
        self.forget(stage, &item)?;
        self.release_key(stage, &mut item)
    }

    /// Removes an item that is finished.
    pub(crate) fn forget(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        self.cache.forget_item(&item.id);
        if item.state == State::Dead {
            let number = self.layout.number(stage);
            self.causes.remove(number, item);
        }
        self.fleet.forget_item(item);
        self.summary.forget_unrouted(item);
        self.records
            .remove(&key::index(self.layout.number(stage), item))?;
        self.stage_record(stage).remove(item);
        self.records.remove(&key::item(&item.id))
    }
}
