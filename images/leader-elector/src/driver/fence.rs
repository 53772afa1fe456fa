//! Fences this member while another group could grant leases, and moves it to the group that has replaced its own.

use anyhow::Context;
use raft_leases::Boottime;
use raft_leases::bootstrap::{Fenced, Hello};
use raft_leases::replica::Status;
use tracing::{error, warn};

use super::{Driver, identity};

impl Driver {
    /// Decides whether this member is fenced, and reports a second group.
    pub(super) fn update_fence(&mut self, now: Boottime, status: &Status) {
        let Some(replica) = &mut self.replica else {
            return;
        };
        let last_token = replica.table().token_last();
        let fenced = self
            .fence
            .update(now, &mut self.hello, &self.known, status, last_token);
        let superseded = self
            .recovery
            .update(now, &mut self.hello, &self.known, status, replica);
        if superseded.is_some() && self.shared.fenced() != superseded {
            warn!(
                had_quorum = self.hello.is_split(),
                "the group was recovered without this member, which is fenced and rejoins once its \
                 known leases have expired"
            );
        }
        self.shared.set_fenced(superseded.or(fenced));
        if self.known.group_members(&self.hello).any(Hello::is_split) {
            self.shared.note_conflict(now);
        }

        if let Some(rival) = self.known.rivals(&self.hello).next() {
            if !self.shared.has_conflict(now) {
                error!(
                    group = %self.hello.group_id(),
                    other_group = %rival.group_id(),
                    other_member = &*rival.name,
                    "met a second Raft group; only one of the two keeps granting leases, and \
                     `ctl status` says whether this member is fenced"
                );
            }
            self.shared.note_conflict(now);
        }
    }

    /// Discards the state of a group that can never serve this member, so that it can find another one.
    pub(super) fn leave_abandoned_group(&mut self) -> anyhow::Result<()> {
        if self.shared.fenced() != Some(Fenced::Abandoned) {
            return Ok(());
        }
        warn!(
            group = %self.hello.group_id(),
            "the group was replaced, or has lost its quorum before it admitted this member; \
             discarding its state and looking for a group again"
        );
        self.replica = None;
        // The closed channels tell the callers that their requests have failed.
        self.commands.clear();
        self.reads.clear();
        self.store
            .clear()
            .context("failed to clear the state of the previous group in the data directory")?;

        self.identity = identity(&mut *self.store, &self.options.name)?;
        self.options.id = self.identity.id;
        self.hello.id = self.identity.id;
        self.hello.group = None;
        self.fence.reset();
        self.shared.start_over(self.identity.id);
        Ok(())
    }
}
