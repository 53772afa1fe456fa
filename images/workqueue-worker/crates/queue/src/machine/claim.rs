//! Gives items to workers, each with a lease.

use std::cmp::min;
use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::{Beat, Claim, Content, Failure, Item, State, Timing, Transaction, Verdict, key};
use crate::id::{ItemId, WorkerName};
use crate::pipeline::{Stage, StagePosition};
use crate::records::key_after;

/// One transaction handles at most this many due items. The number is small in tests, so that they reach
/// the limit.
const DUE_MAX: usize = if cfg!(test) { 2 } else { 256 };
/// A claim gets no further item when its items have this many bytes of text. So large joins travel one at a time, and
/// each lease has to outlast only the transfer of its own item.
pub(super) const CLAIM_TEXT_BYTES: usize = if cfg!(test) { 4096 } else { 32 * 1024 * 1024 };
/// How far an item with the lowest priority advances the clock of its key.
const CLOCK_STEP: u64 = 1 << 10;

impl Transaction<'_> {
    /// Handles leases that have expired, and items whose time to start has come.
    pub(super) fn handle_due_items(&mut self) -> Result<()> {
        for _ in 0..DUE_MAX {
            let Some(lease) = self.queue.leases.take_expired(self.now) else {
                break;
            };
            let mut item = lease.item;
            self.queue.counters.lost += 1;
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
        for stage in self.queue.pipeline.positions() {
            if self.stage_record(stage).count(State::Delayed) == 0 {
                continue;
            }
            let [from, _] = key::items_in_state(self.number(stage), State::Delayed, "");
            let to = [from.as_slice(), &(self.now.ticks() + 1).to_be_bytes()].concat();
            for (_, id) in self.records.scan(&from, &to, DUE_MAX)? {
                let item = self.indexed_item(&id)?;
                self.enqueue(stage, item)?;
            }
        }
        Ok(())
    }

    /// Looks again at items that wait for others with the same key, because a new pipeline may allow more
    /// of them at the same time.
    pub(super) fn recheck_held_items(&mut self) -> Result<()> {
        for stage in self.queue.pipeline.positions() {
            if self.stage_record(stage).count(State::Held) == 0 {
                continue;
            }
            let [mut from, to] = key::all_items_in_state(self.number(stage), State::Held);
            while let Some((index, id)) = self.records.scan(&from, &to, 1)?.pop() {
                from = key_after(&index);
                let item = self.indexed_item(&id)?;
                if self.must_wait_for_key(stage, &item)? {
                    // All further items with this key must wait too, and are not read.
                    let [_, end_of_key] =
                        key::items_in_state(self.number(stage), State::Held, &item.key);
                    from = from.max(end_of_key);
                } else {
                    self.enqueue(stage, item)?;
                }
            }
        }
        self.queue.save(self.records)
    }

    /// Whether as many items with the key of this one have started as the stage allows.
    fn must_wait_for_key(&self, stage: StagePosition, item: &Item) -> Result<bool> {
        let concurrency = self.queue.pipeline[stage].concurrency;
        let Some(most) = concurrency.filter(|_| !item.counted) else {
            return Ok(false);
        };
        Ok(self.count(&key::busy(self.number(stage), &item.key))? >= most)
    }

    /// Makes an item ready. An item that must wait for its time or for its key is delayed or held.
    pub(super) fn enqueue(&mut self, stage: StagePosition, mut item: Item) -> Result<()> {
        if item.due_at > self.now {
            let due = item.due_at;
            return self.set_state(stage, &mut item, State::Delayed, due.ticks());
        }
        let turn = item.turn;
        let concurrency = self.queue.pipeline.get(stage).and_then(|it| it.concurrency);
        if let Some(most) = concurrency.filter(|_| !item.counted) {
            let busy = key::busy(self.number(stage), &item.key);
            let count = self.count(&busy)?;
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
        let busy = key::busy(self.number(stage), &item.key);
        match self.count(&busy)? {
            0 | 1 => self.records.remove(&busy)?,
            count => self.records.put(&busy, &(count - 1).to_be_bytes())?,
        }
        let [from, to] = key::items_in_state(self.number(stage), State::Held, &item.key);
        let Some((_, next)) = self.records.scan(&from, &to, 1)?.pop() else {
            return Ok(());
        };
        let next = self.indexed_item(&next)?;
        self.enqueue(stage, next)
    }

    fn count(&self, key: &[u8]) -> Result<u64> {
        let bytes = self.records.get(key)?.unwrap_or_default();
        Ok(key::read_number(&bytes))
    }

    /// The turn of a new item: after the last item with the same key and priority, and not before the item
    /// that was started last.
    pub(super) fn next_turn(&mut self, stage: StagePosition, item: &Item) -> Result<u64> {
        let flow = key::flow(self.number(stage), &item.key, item.priority);
        let turn =
            self.count(&flow)?.max(self.stage_record(stage).turn) + (CLOCK_STEP >> item.priority);
        self.records.put(&flow, &turn.to_be_bytes())?;
        Ok(turn)
    }

    pub(super) fn claim(&mut self, claim: &Claim) -> Result<Vec<Item>> {
        let pipeline = self.queue.pipeline.clone();
        let mut free = claim.free;
        let mut taken = Vec::new();
        let mut taken_bytes = 0;
        // Later stages come first, so that submissions end instead of piling up between the stages.
        for (at, stage) in pipeline.iter().rev() {
            if !claim.stages.is_empty() && !claim.stages.contains(&stage.name) {
                continue;
            }
            let needs = stage.needs_of_machine;
            // An item that needs more than the whole machine starts when everything is free.
            let cpu = min(needs.cpu, claim.total.cpu);
            let memory = min(needs.memory, claim.total.memory);
            while (taken.len() as u64) < claim.max && cpu <= free.cpu && memory <= free.memory {
                let Some(item) = self.begin(at, stage, &claim.worker)? else {
                    break;
                };
                taken_bytes += text_bytes(&item);
                taken.push(item);
                if taken_bytes >= CLAIM_TEXT_BYTES {
                    return Ok(taken);
                }
                free.cpu -= cpu;
                free.memory -= memory;
            }
        }
        Ok(taken)
    }

    /// Leases the next item of a stage.
    fn begin(
        &mut self,
        at: StagePosition,
        stage: &Stage,
        worker: &WorkerName,
    ) -> Result<Option<Item>> {
        let now = self.now;
        let number = self.number(at);
        let stage_record = self.stage_record(at);
        if stage_record.paused.is_some() || stage_record.count(State::Ready) == 0 {
            return Ok(None);
        }
        if let Some(rate) = stage.rate
            && !stage_record.refill(rate, now)
        {
            return Ok(None);
        }
        let [from, to] = key::items_in_state(number, State::Ready, "");
        loop {
            let Some((_, id)) = self.records.scan(&from, &to, 1)?.pop() else {
                return Ok(None);
            };
            let mut item = self.indexed_item(&id)?;
            let turn = self.stage_record(at).turn.max(item.turn);
            self.stage_record(at).turn = turn;
            let flow = key::flow(number, &item.key, item.priority);
            if self.count(&flow)? <= turn {
                self.records.remove(&flow)?;
            }
            if item.expires_at > WallMs::ZERO && item.expires_at <= now {
                self.finish(at, item, State::Cancelled)?;
                continue;
            }
            if let Some(failure) = self.overwritten_input(&item)? {
                // No worker makes this attempt.
                item.worker = WorkerName::default();
                self.failed(at, item, failure)?;
                continue;
            }
            self.stage_record(at).count_start();
            item.epoch = item.epoch.next();
            item.worker.clone_from(worker);
            item.started_at = now;
            let wait = Timing::Wait(now.since(item.changed_at));
            self.queue.timings.push((stage.name.clone(), wait));
            self.set_state(at, &mut item, State::Leased, now.ticks())?;
            self.queue.lease(at, item.clone(), now);
            return Ok(Some(item));
        }
    }

    pub(super) fn beat(&mut self, beats: Vec<Beat>) -> Result<Vec<bool>> {
        let mut held = Vec::with_capacity(beats.len());
        for beat in beats {
            if let Some(mut lease) = self.queue.leases.take(&beat.id, beat.epoch) {
                self.queue.fleet.note_beat(&lease.item.worker, self.now);
                if beat.has_read_inputs
                    && let Some(failure) = self.overwritten_input(&lease.item)?
                {
                    self.failed(lease.stage, lease.item, failure)?;
                    held.push(false);
                    continue;
                }
                lease.progress = beat.progress;
                if let Some(is_ephemeral) = beat.ephemeral {
                    let run = self.queue.pipeline[lease.stage].run.as_ref();
                    let directory = run
                        .filter(|_| is_ephemeral)
                        .and_then(|run| run.publish.clone());
                    self.stage_record(lease.stage).ephemeral_directory = directory;
                }
                self.queue.extend(lease, self.now);
                self.begin_publishing(&beat.id, &beat.publishes)?;
            }
            held.push(self.queue.leased_item(&beat.id, beat.epoch).is_some());
        }
        Ok(held)
    }

    /// Takes an item away from its worker without counting an attempt. The item starts again after `delay`.
    pub(super) fn revoke(&mut self, id: &ItemId, delay: Duration) -> Result<()> {
        let Some(mut lease) = self.queue.leases.remove(id) else {
            return Ok(());
        };
        lease.item.epoch = lease.item.epoch.next();
        lease.item.due_at = self.now + delay;
        self.enqueue(lease.stage, lease.item)
    }
}

/// Size of the input files whose content is in the item itself.
fn text_bytes(item: &Item) -> usize {
    let sizes = item.files.iter().map(|file| match &file.content {
        Content::Text(text) => text.len(),
        Content::Blob(_) | Content::Path(_) => 0,
    });
    sizes.sum()
}
