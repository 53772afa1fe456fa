//! Applies committed entries to the table of leases and to the list of members, and restores
//! snapshots.

use std::fmt::Display;

use raft::StateRole;
use raft::eraftpb::{Entry, EntryType, Snapshot};

use super::lease_clock::OnExpiry;
use super::members::decode_change;
use super::state::ReplicatedState;
use super::{Completed, Member, Replica, StepResults, log};
use crate::Boottime;
use crate::election::{Change, Outcome};
use crate::membership::decode_context;
use crate::store::Write;
use crate::wire;

/// Size of the applied entries after which a snapshot is taken, even if there are few entries.
const SNAPSHOT_BYTES: usize = 1024 * 1024;

impl Replica {
    /// Applies committed entries.
    ///
    /// # Panics
    /// This version cannot read an entry. Without it, the table of this member would differ from the
    /// others.
    pub(super) fn apply(&mut self, now: Boottime, entries: Vec<Entry>, results: &mut StepResults) {
        for entry in entries {
            self.applied_index = entry.index;
            self.applied_term = entry.term;
            self.since_snapshot.0 += 1;
            self.since_snapshot.1 += log::size(&entry);
            match entry.get_entry_type() {
                EntryType::EntryNormal if entry.data.is_empty() => {}
                EntryType::EntryNormal => self.apply_commands(now, &entry, results),
                EntryType::EntryConfChangeV2 => {
                    self.apply_change(&entry);
                    self.step_down_if_removed(now, results);
                }
                EntryType::EntryConfChange => {
                    panic!(
                        "log entry {} has a format that is not supported",
                        entry.index
                    )
                }
            }
        }
        self.is_snapshot_due |= self.since_snapshot.0 >= self.options.snapshot_every
            || self.since_snapshot.1 >= SNAPSHOT_BYTES
            || self.node.store().take_snapshot_request();
    }

    /// Applies the commands of an entry to the table.
    fn apply_commands(&mut self, now: Boottime, entry: &Entry, results: &mut StepResults) {
        let proposals = wire::decode_proposals(&entry.data)
            .unwrap_or_else(|error| unreadable(entry.index, error));
        for proposal in proposals {
            let outcome =
                self.state
                    .table
                    .apply(entry.index, proposal.command, &mut results.changes);
            // The session comes from the outcome, because a repeated request continues the session of the first
            // one.
            match &outcome {
                Outcome::Holds(lease) => self.lease_clock.renew(lease.session, now),
                Outcome::Queued(session) => self.lease_clock.renew(*session, now),
                _ => {}
            }
            let request = proposal.request;
            if let Some(outcome) = self.requests.complete(proposal.origin, request, outcome) {
                results
                    .completed_requests
                    .push(Completed::Command { request, outcome });
            }
        }
    }

    /// Applies a change of the membership.
    fn apply_change(&mut self, entry: &Entry) {
        let index = entry.index;
        let change = decode_change(&entry.context).unwrap_or_else(|error| unreadable(index, error));
        let newcomers =
            decode_context(change.get_context()).unwrap_or_else(|error| unreadable(index, error));
        // If the library refuses the change, it does so on every member, so the members stay the same.
        let Ok(conf_state) = self.node.apply_conf_change(&change) else {
            return;
        };
        self.state.members.extend(newcomers);
        let is_member = |id: &u64| {
            conf_state.voters.contains(id)
                || conf_state.voters_outgoing.contains(id)
                || conf_state.learners.contains(id)
                || conf_state.learners_next.contains(id)
        };
        self.state
            .members
            .retain(|id, _: &mut Member| is_member(&id.0));
        self.conf_state = conf_state;
        // A new member needs a snapshot that names it.
        self.is_snapshot_due = true;
    }

    /// Lets a leader step down when it has lost its vote. After a removal, the library would otherwise panic when the
    /// next member responds, because it looks for the leader among the members.
    fn step_down_if_removed(&mut self, now: Boottime, results: &mut StepResults) {
        let raft = &mut self.node.raft;
        if raft.state != StateRole::Leader || raft.promotable() {
            return;
        }
        // Messages of the old leader may still be sent, but a follower must have none of them left.
        let messages = std::mem::take(&mut raft.msgs);
        let term = raft.term;
        raft.become_follower(term, 0);
        self.send(now, messages, &mut results.frames);
    }

    /// Takes over a snapshot from the leader.
    pub(super) fn restore(
        &mut self,
        snapshot: &Snapshot,
        now: Boottime,
        results: &mut StepResults,
    ) {
        let state = ReplicatedState::from_bytes(snapshot.get_data()).unwrap_or_else(|error| {
            panic!(
                "cannot read the leader's snapshot: {error}; is this member older than the leader?"
            )
        });
        let metadata = snapshot.get_metadata();
        let previous_state = std::mem::replace(&mut self.state, state);
        #[cfg(any(test, feature = "simulation"))]
        self.set_bugs(self.bugs);
        self.conf_state = metadata.get_conf_state().clone();
        self.applied_index = metadata.index;
        self.applied_term = metadata.term;
        self.since_snapshot = (0, 0);
        self.is_snapshot_due = false;
        self.lease_clock.reset();
        self.lease_clock.find_expired(
            &self.state.table,
            now,
            OnExpiry::Ignore,
            std::time::Duration::ZERO,
        );
        for (name, election) in previous_state.table.elections() {
            // The other members have forgotten this election in the meantime.
            if self.state.table.election(name).is_none() {
                let version = self.state.table.version_forgotten().max(election.version);
                let token = election.token;
                let election = name.clone();
                results.changes.push(Change {
                    election,
                    version,
                    token,
                    lease: None,
                });
            }
        }
        for (name, election) in self.state.table.elections() {
            if previous_state.table.version(name) != election.version {
                results.changes.push(election.to_change(name));
            }
        }
    }

    /// Adds a snapshot of the applied state to a write, and drops the log entries before it.
    pub(super) fn compact(&mut self, mut write: Write) -> Write {
        self.is_snapshot_due = false;
        self.since_snapshot = (0, 0);
        let index = self.applied_index;
        let Ok(term) = self.node.raft.raft_log.term(index) else {
            return write;
        };
        let snapshot = self.state.to_snapshot(index, term, self.conf_state.clone());
        self.node.mut_store().compact(snapshot.clone());
        write.snapshot = Some(snapshot);
        write.hard_state = Some(self.node.raft.hard_state());
        write.sync = true;
        write
    }
}

/// Panics, because without this entry the member would differ from the others.
fn unreadable(index: u64, error: impl Display) -> ! {
    panic!("cannot read log entry {index}: {error}; is this member older than the others?")
}
