//! One turn of a replica: passes waiting commands to Raft, and collects what Raft wants to send and
//! save.

use raft::eraftpb::{Message, MessageType, Snapshot};

use super::batching::{Batching, is_renewal};
use super::reads::QueryNumber;
use super::{Completed, Options, Pending, Ready, Replica, StepResults};
use crate::codec::Writer;
use crate::election::Command;
use crate::store::Write;
use crate::wire::{self, Frame, Proposal, RequestNumber};
use crate::{Boottime, FencingToken, MemberId};

/// Maximum size of a log entry. Many commands share one, and several entries must fit into a frame.
const ENTRY_BYTES_MAX: usize = 256 * 1024;

impl Replica {
    /// Returns what must be sent and saved next.
    pub fn ready(&mut self, now: Boottime) -> Option<Ready> {
        debug_assert!(matches!(
            self.pending,
            Pending::Nothing | Pending::FirstWrite(_)
        ));
        if let Pending::FirstWrite(write) = std::mem::replace(&mut self.pending, Pending::Nothing) {
            self.pending = Pending::OwnReady;
            return Some(Ready {
                write,
                ..Ready::default()
            });
        }
        self.flush(now);

        let mut results = std::mem::take(&mut self.results);
        let frames = std::mem::take(&mut results.frames);
        if self.node.has_ready() {
            return Some(self.take_raft_ready(now, frames, results));
        }
        if frames.is_empty() && results.completed_requests.is_empty() {
            return None;
        }
        self.pending = Pending::OwnReady;
        Some(Ready {
            frames,
            results,
            write: Write::default(),
        })
    }

    /// Collects what the Raft library wants to send and save.
    fn take_raft_ready(
        &mut self,
        now: Boottime,
        mut frames: Vec<(MemberId, Frame)>,
        mut results: StepResults,
    ) -> Ready {
        let mut ready = self.node.ready();
        self.send(now, ready.take_messages(), &mut frames);
        for state in ready.take_read_states() {
            if let Ok(context) = <[u8; 8]>::try_from(&*state.request_ctx) {
                self.reads
                    .confirm(QueryNumber(u64::from_be_bytes(context)), state.index);
            }
        }

        // A majority has already saved these entries, so callers get their results before this write is on the
        // disk.
        self.apply(now, ready.take_committed_entries(), &mut results);
        self.complete_reads(&mut results);
        let write = self.prepare_write(now, &mut ready, &mut results);
        self.pending = Pending::RaftReady(Box::new(ready));
        Ready {
            frames,
            results,
            write,
        }
    }

    /// Continues after the write of the last [`Ready`] was saved.
    ///
    /// # Panics
    /// There was no [`Ready`] before.
    pub fn after_write(&mut self, now: Boottime) -> StepResults {
        let mut results = StepResults::default();
        let mut ready = match std::mem::replace(&mut self.pending, Pending::Nothing) {
            Pending::RaftReady(ready) => *ready,
            Pending::OwnReady => return results,
            Pending::Nothing | Pending::FirstWrite(_) => {
                panic!("after_write is called after ready")
            }
        };
        // These messages confirm what the write has saved, such as a vote, so they are sent only after it.
        let confirmations = ready.take_persisted_messages();
        self.send(now, confirmations, &mut results.frames);

        let mut light_ready = self.node.advance_append(ready);
        self.send(now, light_ready.take_messages(), &mut results.frames);
        self.apply(now, light_ready.take_committed_entries(), &mut results);
        self.node.advance_apply();
        self.complete_reads(&mut results);
        self.check_role();
        results
    }

    /// Returns the write for a [`raft::Ready`], and makes the same changes to the log in memory.
    fn prepare_write(
        &mut self,
        now: Boottime,
        ready: &mut raft::Ready,
        results: &mut StepResults,
    ) -> Write {
        let mut write = Write {
            sync: ready.must_sync(),
            ..Write::default()
        };
        // A commit index alone is not worth a write, because the member learns it again.
        if let Some(hard_state) = ready.hs() {
            self.node.mut_store().set_hard_state(hard_state.clone());
            write.hard_state = ready.must_sync().then(|| hard_state.clone());
        }
        if *ready.snapshot() != Snapshot::default() {
            let snapshot = ready.snapshot().clone();
            self.restore(&snapshot, now, results);
            self.node.mut_store().restore(snapshot.clone());
            write.snapshot = Some(snapshot);
        } else if self.is_snapshot_due {
            write = self.compact(write);
        }
        let entries = ready.take_entries();
        self.node.mut_store().append(entries.clone());
        write.entries.extend(entries);
        write
    }

    /// Passes waiting commands to Raft if this member leads, and otherwise to the leader.
    fn flush(&mut self, now: Boottime) {
        let leader = self.leader();
        if leader == MemberId::NONE {
            return;
        }
        if let Some(context) = self.reads.next_query(now, self.options.tick * 4) {
            self.node.read_index(context.0.to_be_bytes().to_vec());
        }

        let own_proposals = self.requests.take_unsent(now);
        if !self.leads() {
            for part in parts(own_proposals) {
                self.results.frames.push((leader, Frame::Propose(part)));
            }
            return;
        }
        self.incoming.extend(own_proposals);
        self.drop_withheld_commands();

        let commit_index = self.node.raft.raft_log.committed;
        self.batching
            .advance(now, commit_index, self.incoming.len());
        // After a restart, the log may have a token base that is not applied yet. A second base would lift the tokens
        // of an old majority above those of a recovered group.
        let is_base_unknown = self.state.table.token_last() == FencingToken::UNSET
            && !self.node.raft.apply_to_current_term();
        if is_base_unknown || self.batching.should_wait(&self.incoming) {
            return;
        }
        if !self.incoming.is_empty() {
            self.propose_incoming(now);
        } else if self.is_commit_deferred {
            self.set_commit_deferred(false);
            self.node.raft.bcast_append();
        }
    }

    /// Appends the waiting commands to the leader's log.
    fn propose_incoming(&mut self, now: Boottime) {
        let mut batch = std::mem::take(&mut self.incoming);
        let command_count = batch.len();

        // No follower waits for the leader's own renewals, and several of them suggest that another entry will follow.
        let log = &self.node.raft.raft_log;
        let is_own_renewal = |it: &Proposal| it.origin == self.options.id && is_renewal(it);
        let can_defer = command_count > 1
            && log.committed == log.last_index()
            && batch.iter().all(is_own_renewal);
        self.set_commit_deferred(can_defer);

        // The token base is sent with each batch until it is applied, because any batch may be dropped.
        // Applying it twice does no harm.
        if let Some(init) = self.token_base() {
            batch.insert(
                0,
                Proposal {
                    origin: MemberId::NONE,
                    request: RequestNumber(0),
                    command: init,
                },
            );
        }
        for part in parts(batch) {
            // Raft drops the entry if too many are uncommitted or leadership is being handed over. The callers
            // then send their commands again.
            let mut writer = Writer::default();
            wire::encode_proposals(&part, &mut writer);
            let _ = self.node.propose(Vec::new(), writer.bytes);
        }
        self.batching = Batching::Replicating {
            index: self.node.raft.raft_log.last_index(),
            command_count,
            since: now,
        };
    }

    /// Switches off the messages that only announce a new commit index, or switches them on again.
    pub(super) fn set_commit_deferred(&mut self, is_deferred: bool) {
        self.is_commit_deferred = is_deferred;
        self.node.skip_bcast_commit(is_deferred);
    }

    /// The command that raises the lowest token, if the table does not have it yet.
    fn token_base(&self) -> Option<Command> {
        let Options {
            token_base,
            token_floor,
            ..
        } = self.options;
        let last = self.state.table.token_last();
        let token_base = if last == FencingToken::UNSET {
            token_floor.max(token_base)
        } else {
            token_floor
        };
        (last < token_base).then_some(Command::Init { token_base })
    }

    /// Adds messages of the Raft library to the frames for other members.
    pub(super) fn send(
        &mut self,
        now: Boottime,
        messages: Vec<Message>,
        frames: &mut Vec<(MemberId, Frame)>,
    ) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshots_sent.insert(MemberId(message.to), now);
            }
            frames.push((MemberId(message.to), Frame::Raft(message)));
        }
    }

    /// Adds the reads for which the table is new enough to the results.
    fn complete_reads(&mut self, results: &mut StepResults) {
        for request in self.reads.complete(self.applied_index) {
            if self.barrier == Some(request) {
                self.barrier = None;
            } else {
                results.completed_requests.push(Completed::Read { request });
            }
        }
    }
}

/// Divides proposals into log entries of limited size.
fn parts(proposals: Vec<Proposal>) -> Vec<Vec<Proposal>> {
    let mut parts: Vec<Vec<Proposal>> = Vec::new();
    let mut bytes = usize::MAX;
    for proposal in proposals {
        // Upper limit of the size. Only `acquire` has long members.
        let size = match &proposal.command {
            Command::Acquire(_) => crate::election::COMMAND_BYTES_MAX,
            _ => 600,
        };
        if bytes.saturating_add(size) > ENTRY_BYTES_MAX {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        if let Some(part) = parts.last_mut() {
            part.push(proposal);
        }
    }
    parts
}
