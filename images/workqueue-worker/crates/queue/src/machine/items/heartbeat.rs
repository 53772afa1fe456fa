//! Renews leases, and applies the decisions of [`Publications`] to them.

use std::time::Duration;

use anyhow::Result;

use super::leases::Lease;
use crate::id::ItemId;
use crate::machine::Transaction;
use crate::machine::message::{Beat, Held, PlannedOutput};
use crate::machine::publications::{Decision, Publications};

/// Delay for an item whose output path another worker is still writing.
const BUSY_PATH_DELAY: Duration = Duration::from_secs(1);

impl Transaction<'_> {
    /// Returns for each heartbeat whether its worker still has the item. Only then may the worker publish.
    pub(crate) fn beat(&mut self, beats: Vec<Beat>) -> Result<Held> {
        let mut held = Vec::with_capacity(beats.len());
        let mut own = Vec::new();
        for beat in beats {
            if let Some(mut lease) = self.leases.take(&beat.id, beat.epoch) {
                self.fleet.note_beat(&lease.item.worker, self.now);
                if beat.has_read_inputs
                    && let Some(failure) = self.publications().overwritten_input(&lease.item)?
                {
                    self.failed(lease.stage, lease.item, failure)?;
                    held.push(false);
                    continue;
                }
                if let Some(found) = &beat.found
                    && self.publications().is_own_output(&lease.item, found)?
                {
                    own.push(beat.id.clone());
                }
                lease.progress = beat.progress;
                if let Some(is_ephemeral) = beat.ephemeral {
                    let run = self.layout.pipeline[lease.stage].run.as_ref();
                    let directory = match run {
                        Some(run) if is_ephemeral => run.publish.clone(),
                        _ => None,
                    };
                    self.stage_record(lease.stage).ephemeral_directory = directory;
                }
                self.leases.renew(lease, &self.layout.pipeline, self.now);
                self.begin_publishing(&beat.id, &beat.publishes)?;
            }
            held.push(self.leases.item(&beat.id, beat.epoch).is_some());
        }
        Ok(Held { held, own })
    }

    /// Lets a leased item publish its outputs, or takes the lease away if it must not.
    fn begin_publishing(&mut self, id: &ItemId, outputs: &[PlannedOutput]) -> Result<()> {
        let Some(Lease { item, .. }) = self.leases.get(id) else {
            return Ok(());
        };
        let mut publications =
            Publications::new(self.layout, self.records, self.summary, self.runs, self.now);

        match publications.announce(item, outputs, |other| self.leases.is_publishing(other))? {
            Decision::Untracked => {}
            Decision::Publish { sequence } => self.leases.allow_publishing(id, sequence),
            Decision::Wait => self.revoke(id, BUSY_PATH_DELAY)?,
            Decision::Superseded => {
                let root = item.root.clone();
                self.supersede(&root)?;
            }
        }
        Ok(())
    }
}
