//! Gives items to workers, each with a lease.

use std::cmp::min;
use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::leases::Lease;
use super::schedule::read_counter;
use crate::id::{ItemId, WorkerName};
use crate::item::{Content, Item, State};
use crate::machine::message::Claim;
use crate::machine::store::key;
use crate::machine::{Timing, Transaction};
use crate::pipeline::{Stage, StagePosition};

/// A claim gets no further item when its items have this many bytes of text. So large joins travel one at a time, and
/// each lease has to outlast only the transfer of its own item.
pub(crate) const CLAIM_TEXT_BYTES: usize = if cfg!(test) { 4096 } else { 32 * 1024 * 1024 };

impl Transaction<'_> {
    pub(crate) fn claim(&mut self, claim: &Claim) -> Result<Vec<Item>> {
        let pipeline = &self.layout.pipeline;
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
                let Some(item) = self.lease_next(at, stage, &claim.worker)? else {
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
    fn lease_next(
        &mut self,
        at: StagePosition,
        stage: &Stage,
        worker: &WorkerName,
    ) -> Result<Option<Item>> {
        let now = self.now;
        let number = self.layout.number(at);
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
            let mut item = self.view().indexed_item(&id)?;
            let turn = self.stage_record(at).turn.max(item.turn);
            self.stage_record(at).turn = turn;
            let flow = key::flow(number, &item.key, item.priority);
            if read_counter(self.records, &flow)? <= turn {
                self.records.remove(&flow)?;
            }
            if item.expires_at > WallMs::ZERO && item.expires_at <= now {
                item.aborted = true;
                self.finish(at, item, State::Cancelled)?;
                continue;
            }
            let overwritten = self.publications().overwritten_input(&item)?;
            if let Some(failure) = stage.missing_key(&item).or(overwritten) {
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
            self.timings.push((stage.name.clone(), wait));
            self.set_state(at, &mut item, State::Leased, now.ticks())?;
            self.leases
                .renew(Lease::new(at, item.clone()), &self.layout.pipeline, now);
            stage.add_defaults(&mut item);
            return Ok(Some(item));
        }
    }

    /// Takes an item away from its worker without counting an attempt. The item starts again after `delay`.
    pub(crate) fn revoke(&mut self, id: &ItemId, delay: Duration) -> Result<()> {
        let Some(mut lease) = self.leases.remove(id) else {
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
