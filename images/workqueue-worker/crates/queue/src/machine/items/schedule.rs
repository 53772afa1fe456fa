//! Decides whether an item is ready, delayed or held, and in which order the ready items start.
//!
//! Keys and priorities take turns by start-time fair queueing (Goyal, Vin and Cheng, 1996): each has a
//! clock that advances with each of its items, and the lowest clock is next. A flood of items with one
//! key cannot delay the others.

use anyhow::Result;

use crate::item::{Failure, Item, State, Verdict};
use crate::machine::Transaction;
use crate::machine::store::key;
use crate::machine::view::View;
use crate::pipeline::StagePosition;
use crate::records::{Records, key_after};

/// One transaction handles at most this many due items. The number is small in tests, so that they reach
/// the limit.
const DUE_MAX: usize = if cfg!(test) { 2 } else { 256 };

/// How far an item with the lowest priority advances the clock of its key.
const CLOCK_STEP: u64 = 1 << 10;

impl Transaction<'_> {
    /// Makes an item ready. An item that must wait for its time or for its key is delayed or held.
    pub(crate) fn enqueue(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        if item.due_at > self.now {
            let due = item.due_at;
            return self.set_state(stage, &mut item, State::Delayed, due.ticks());
        }
        let turn = item.turn;
        let concurrency = self
            .layout
            .pipeline
            .get(stage)
            .and_then(|it| it.concurrency);
        if !item.counted
            && let Some(most) = concurrency
        {
            let busy = key::busy(self.layout.number(stage), &item.key);
            let count = read_counter(self.records, &busy)?;
            if count >= most {
                return self.set_state(stage, &mut item, State::Held, turn);
            }
            self.records.put(&busy, &(count + 1).to_be_bytes())?;
            item.counted = true;
        }
        self.set_state(stage, &mut item, State::Ready, turn)
    }

    /// Lets the next item with the same key start, because this one has ended.
    pub(super) fn release_key(&mut self, stage: StagePosition, item: &mut Item) -> Result<()> {
        if !std::mem::take(&mut item.counted) {
            return Ok(());
        }
        let busy = key::busy(self.layout.number(stage), &item.key);
        match read_counter(self.records, &busy)? {
            0 | 1 => self.records.remove(&busy)?,
            count => self.records.put(&busy, &(count - 1).to_be_bytes())?,
        }
        let [from, to] = key::items_in_state(self.layout.number(stage), State::Held, &item.key);
        let Some((_, next)) = self.records.scan(&from, &to, 1)?.pop() else {
            return Ok(());
        };
        let next = self.view().indexed_item(&next)?;
        self.enqueue(stage, next)
    }

    /// The turn of a new item: after the last item with the same key and priority, and not before the item
    /// that was started last.
    pub(crate) fn next_turn(&mut self, stage: StagePosition, item: &Item) -> Result<u64> {
        let flow = key::flow(self.layout.number(stage), &item.key, item.priority);
        let turn = read_counter(self.records, &flow)?.max(self.stage_record(stage).turn)
            + (CLOCK_STEP >> item.priority);
        self.records.put(&flow, &turn.to_be_bytes())?;
        Ok(turn)
    }

    /// Handles leases that have expired, and items whose time to start has come.
    pub(crate) fn handle_due_items(&mut self) -> Result<()> {
        for _ in 0..DUE_MAX {
            let Some(lease) = self.leases.take_expired(self.now) else {
                break;
            };
            let mut item = lease.item;
            self.counters.lost += 1;
            // The worker may still be running the command, and must not finish the item.
            item.epoch = item.epoch.next();
            let cause = format!("the lease expired: worker {} did not renew it", item.worker);
            let failure = Failure {
                cause,
                verdict: Verdict::Crash,
                ..Failure::default()
            };
            self.failed(lease.stage, item, failure)?;
        }
        for stage in self.layout.pipeline.positions() {
            if self.stage_record(stage).count(State::Delayed) == 0 {
                continue;
            }
            let [from, _] = key::items_in_state(self.layout.number(stage), State::Delayed, "");
            let to = [from.as_slice(), &(self.now.ticks() + 1).to_be_bytes()].concat();
            for (_, id) in self.records.scan(&from, &to, DUE_MAX)? {
                let item = self.view().indexed_item(&id)?;
                self.enqueue(stage, item)?;
            }
        }
        Ok(())
    }

    /// Looks again at items that wait for others with the same key, because a new pipeline may allow more
    /// of them at the same time.
    pub(crate) fn recheck_held_items(&mut self) -> Result<()> {
        for stage in self.layout.pipeline.positions() {
            if self.stage_record(stage).count(State::Held) == 0 {
                continue;
            }
            let [mut from, to] = key::all_items_in_state(self.layout.number(stage), State::Held);
            while let Some((index, id)) = self.records.scan(&from, &to, 1)?.pop() {
                from = key_after(&index);
                let item = self.view().indexed_item(&id)?;
                if must_wait_for_key(self.view(), stage, &item)? {
                    // All further items with this key must wait too, and are not read.
                    let [_, end_of_key] =
                        key::items_in_state(self.layout.number(stage), State::Held, &item.key);
                    from = from.max(end_of_key);
                } else {
                    self.enqueue(stage, item)?;
                }
            }
        }
        Ok(())
    }
}

/// Whether as many items with the key of this one have started as the stage allows.
fn must_wait_for_key(view: View<'_>, stage: StagePosition, item: &Item) -> Result<bool> {
    let concurrency = view.layout.pipeline[stage].concurrency;
    if !item.counted
        && let Some(most) = concurrency
    {
        let busy = key::busy(view.layout.number(stage), &item.key);
        return Ok(read_counter(view.records, &busy)? >= most);
    }
    Ok(false)
}

/// Reads a record that holds one number. A missing record counts as 0.
pub(super) fn read_counter(records: &dyn Records, key: &[u8]) -> Result<u64> {
    let bytes = records.get(key)?.unwrap_or_default();
    Ok(key::read_number(&bytes))
}
