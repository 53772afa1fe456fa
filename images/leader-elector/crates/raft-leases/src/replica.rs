//! One member of the group: a Raft node with a [`Table`] of leases.
//!
//! A replica uses no clock, network or disk. Time is an argument, frames and writes are returned,
//! and random numbers come from a seed. So a simulation can replay a failure.
//!
//! The driver, or the simulation, works in turns:
//!
//! 1. [`Replica::receive`] and [`Replica::request`] take what has arrived, and [`Replica::tick`] lets
//!    time pass.
//! 2. While [`Replica::ready`] returns a [`Ready`], the driver sends its frames, saves its write
//!    and calls [`Replica::after_write`]. The returned [`StepResults`] has further frames, changed leases and
//!    the results of requests.
//! 3. [`Replica::idle`] says when the next turn is due.

mod applying;
mod batching;
mod bootstrap;
#[cfg(any(test, feature = "simulation"))]
mod bugs;
mod idle;
mod lease_clock;
mod log;
mod logger;
mod members;
mod messages;
mod options;
mod reads;
mod ready;
mod recovering;
mod requests;
mod rng;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::eraftpb::{ConfState, MessageType, Snapshot};
use raft::{RawNode, SnapshotStatus, StateRole};

use crate::bootstrap::Group;
use crate::election::{Command, Lease, Table};
use crate::pods::Pods;
pub use crate::status::{Member, Status};
use crate::store::{SavedState, Write};
use crate::wire::{Frame, Proposal, RequestNumber};
use crate::{Boottime, ElectionDigest, MemberId};
use batching::Batching;
use bootstrap::first_write;
#[cfg(any(test, feature = "simulation"))]
pub use bugs::InjectedBugs;
use lease_clock::{LeaseClock, OnExpiry};
use log::Log;
use logger::logger;
use members::MembershipManager;
pub use messages::{Completed, Ready, StepResults};
pub use options::Options;
use options::raft_config;
use reads::Reads;
use requests::Requests;
pub(crate) use rng::SplitMix64;
use state::ReplicatedState;

/// Maximum number of commands from other members that wait for the next log entry. Further ones are
/// dropped, and their members send them again.
const INCOMING_MAX: usize = 50_000;
/// Maximum number of pending join requests.
const JOINS_MAX: usize = 100;
/// A request without a response times out after this time. Its caller has stopped waiting long before.
const REQUEST_AGE_MAX: Duration = Duration::from_secs(10);
/// Maximum number of Raft ticks that one call of [`Replica::tick`] makes up for if it comes late.
const TICKS_AT_ONCE: u32 = 3;

/// A member of the group.
pub struct Replica {
    options: Options,
    node: RawNode<Log>,
    state: ReplicatedState,
    conf_state: ConfState,
    requests: Requests,
    reads: Reads,
    lease_clock: LeaseClock,
    rng: SplitMix64,
    /// Ticks without a heartbeat after which this member starts an election. The number is random and
    /// changes with the term and the role.
    timeout_ticks: usize,
    /// The role at the last tick.
    role: Role,
    last_tick: Boottime,
    /// Number of ticks from the last one during which Raft has nothing to do.
    idle_ticks: u32,
    /// Time of the last tick at which expired leases and silent members were looked for.
    last_check: Boottime,
    /// When this member last heard from the leader as a member of the group.
    last_contact: Boottime,
    /// A read that a majority must confirm before any lease expires, because this member was paused.
    barrier: Option<RequestNumber>,
    /// Commands for the next log entry, if this member leads.
    incoming: Vec<Proposal>,
    /// Elections in which a lease of a superseded generation is still running.
    withheld_elections: BTreeSet<ElectionDigest>,
    batching: Batching,
    /// Whether the followers learn of the last entry's commit only with the next entry, or when `batching` ends.
    is_commit_deferred: bool,
    membership_manager: MembershipManager,
    /// State of the pods, if the group follows them.
    pods: Option<Pods>,
    /// When a member last announced its stop.
    last_stop: Boottime,
    /// When a snapshot was last sent to each member.
    snapshots_sent: BTreeMap<MemberId, Boottime>,
    /// Results that the next [`Ready`] returns first.
    results: StepResults,
    applied_index: u64,
    /// Term of the entry at `applied_index`.
    applied_term: u64,
    /// Number and size of the entries that were applied since the last snapshot.
    since_snapshot: (u64, usize),
    is_snapshot_due: bool,
    pending: Pending,
    has_lost_entries: bool,
    #[cfg(any(test, feature = "simulation"))]
    bugs: InjectedBugs,
}

/// The role of a member in its group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Role {
    term: u64,
    state: StateRole,
    /// Id of the Raft leader, or 0 if it is unknown.
    leader: MemberId,
}

/// The step that [`Replica::after_write`] completes.
enum Pending {
    Nothing,
    /// The first write of a founder, which the next [`Ready`] returns.
    FirstWrite(Write),
    /// The write of a [`Ready`] that the Raft library does not know of.
    OwnReady,
    /// The write that the Raft library has requested.
    RaftReady(Box<raft::Ready>),
}

// === impl Replica ===

impl Replica {
    /// Creates a member of `group` from its saved state.
    ///
    /// Without a saved state, a founder begins with all founders as voters and with log index 1
    /// applied. Any other member begins empty and waits until the group lets it join. The first
    /// [`Ready`] has what must be saved for that.
    ///
    /// # Errors
    /// The saved state is inconsistent or has the format of another version.
    pub fn new(
        options: Options,
        group: &Group,
        mut saved_state: SavedState,
        now: Boottime,
    ) -> anyhow::Result<Self> {
        let mut pending = Pending::Nothing;
        let has_no_state = saved_state == SavedState::default();
        if has_no_state && group.has_founder(options.id) {
            let write = first_write(group);
            saved_state.snapshot = write.snapshot.clone().unwrap_or_default();
            saved_state.hard_state = write.hard_state.clone().unwrap_or_default();
            pending = Pending::FirstWrite(write);
        }
        let state = if saved_state.snapshot == Snapshot::default() {
            ReplicatedState::default()
        } else {
            ReplicatedState::from_bytes(saved_state.snapshot.get_data())?
        };

        let metadata = saved_state.snapshot.get_metadata();
        let conf_state = metadata.get_conf_state().clone();
        let applied_index = metadata.index;
        let applied_term = metadata.term;
        let config = raft_config(&options, applied_index);
        config.validate()?;
        let node = RawNode::new(&config, Log::new(saved_state), &logger())?;

        let mut rng = SplitMix64(options.seed);
        let first_request = rng.next() >> 8;
        let repeat_after = options.tick * u32::from(options.election_ticks);
        let mut replica = Self {
            requests: Requests::new(options.id, first_request, repeat_after),
            state,
            conf_state,
            node,
            reads: Reads::new(rng.next()),
            lease_clock: LeaseClock::default(),
            rng,
            timeout_ticks: 0,
            role: Role {
                term: 0,
                state: StateRole::Follower,
                leader: MemberId::NONE,
            },
            last_tick: now,
            idle_ticks: 0,
            last_check: now,
            last_contact: now,
            barrier: None,
            incoming: Vec::new(),
            withheld_elections: BTreeSet::new(),
            batching: Batching::Idle,
            is_commit_deferred: false,
            membership_manager: MembershipManager::default(),
            pods: None,
            last_stop: now,
            snapshots_sent: BTreeMap::new(),
            results: StepResults::default(),
            applied_index,
            applied_term,
            since_snapshot: (0, 0),
            is_snapshot_due: false,
            pending,
            has_lost_entries: false,
            #[cfg(any(test, feature = "simulation"))]
            bugs: InjectedBugs::default(),
            options,
        };
        replica
            .lease_clock
            .find_expired(&replica.state.table, now, OnExpiry::Ignore, repeat_after);
        replica.draw_timeout();
        Ok(replica)
    }

    /// The table, with all entries that this member has applied.
    #[must_use]
    pub fn table(&self) -> &Table {
        &self.state.table
    }

    /// The state of this member and of its group, as far as this member knows it.
    #[must_use]
    pub fn status(&self) -> Status {
        let raft = &self.node.raft;
        let conf = &self.conf_state;
        let mut voters = conf.voters.clone();
        voters.extend(
            conf.voters_outgoing
                .iter()
                .filter(|id| !conf.voters.contains(id)),
        );
        Status {
            leader: MemberId(raft.leader_id),
            leads: raft.state == StateRole::Leader,
            term: raft.term,
            applied: self.applied_index,
            log_entries: self.node.store().len(),
            voters: voters.into_iter().map(MemberId).collect(),
            learners: conf.learners.iter().copied().map(MemberId).collect(),
            members: self.state.members.clone(),
        }
    }

    /// Whether this member must send a join request: it is not a member yet, or it hears from no leader. The second
    /// case is needed because a member that was removed while it was cut off still finds itself among the members.
    #[must_use]
    pub fn must_join(&self, now: Boottime) -> bool {
        let silence = now.since(self.last_contact);
        let is_cut_off = !self.leads() && silence >= self.election_timeout() * 3;
        is_cut_off || !self.state.members.contains_key(&self.options.id)
    }

    /// The id of the Raft leader, or 0 if it is unknown.
    #[must_use]
    pub fn leader(&self) -> MemberId {
        MemberId(self.node.raft.leader_id)
    }

    /// Whether entries are missing that this member has confirmed to the leader. In this case its disk
    /// is an older copy, such as a restored backup. The member must stop, because its votes may be
    /// missing too.
    #[must_use]
    pub fn has_lost_entries(&self) -> bool {
        self.has_lost_entries
    }

    /// When a lease ends if it is not renewed, by the clock of this member.
    #[must_use]
    pub fn lease_end(&self, lease: &Lease) -> Option<Boottime> {
        let last_renewal = self.lease_clock.last_renewal(lease.session)?;
        Some(last_renewal + lease.ttl)
    }

    /// Handles a frame from another member.
    pub fn receive(&mut self, now: Boottime, from: MemberId, frame: Frame) {
        self.wake(now);
        self.membership_manager.note_contact(now, from);
        if from == self.leader() && is_for_members(&frame) {
            self.last_contact = now;
        }
        match frame {
            Frame::Raft(message) => self.step(from, message),
            Frame::Propose(proposals) => {
                if self.leads() && self.incoming.len() + proposals.len() <= INCOMING_MAX {
                    // Only the leader proposes the other commands.
                    let requests = proposals.into_iter().filter(|proposal| {
                        use Command::{Acquire, Renew, Resign};
                        matches!(proposal.command, Acquire(_) | Renew { .. } | Resign { .. })
                    });
                    self.incoming.extend(requests);
                }
            }
            Frame::Join(join) if self.leads() => {
                if join.id != MemberId::NONE {
                    self.membership_manager.join(now, join);
                }
            }
            Frame::Remove(name) if self.leads() => {
                self.remove(&name);
            }
            // A request to join is passed on only if it comes from the new member itself. Otherwise members that
            // take each other for the leader would pass it on without end.
            Frame::Join(join) => {
                let leader = self.leader();
                if leader != MemberId::NONE && from == join.id {
                    self.results.frames.push((leader, Frame::Join(join)));
                }
            }
            Frame::Remove(_) => {}
        }
    }

    /// Passes a message to the Raft library, if the library can handle it.
    fn step(&mut self, from: MemberId, message: raft::eraftpb::Message) {
        let kind = message.get_msg_type();
        let is_authentic = message.from == from.0
            && message.to == self.options.id.0
            && !raft::raw_node::is_local_msg(kind);
        // The library panics if it gets an invalid message.
        let is_valid = match kind {
            MessageType::MsgPropose => false,
            MessageType::MsgSnapshot => {
                ReplicatedState::from_bytes(message.get_snapshot().get_data()).is_ok()
            }
            MessageType::MsgReadIndex => message.get_entries().len() == 1,
            MessageType::MsgHeartbeat if message.commit > self.node.raft.raft_log.last_index() => {
                self.has_lost_entries |= is_authentic && message.term >= self.node.raft.term;
                false
            }
            _ => true,
        };
        if is_authentic && is_valid {
            // The library returns an error for outdated messages, which are normal.
            let _ = self.node.step(message);
            self.check_role();
        }
    }

    /// Starts to carry out a command, and returns the number of the request. The result comes in an
    /// [`StepResults`], or never. Call [`Replica::forget`] after a while. The command may have been carried
    /// out even then. Sending a command again creates a new request, and commands allow this.
    pub fn request(&mut self, now: Boottime, command: Command) -> RequestNumber {
        match self.requests.add(now, command) {
            Ok(request) => request,
            Err(request) => {
                self.results
                    .completed_requests
                    .push(Completed::Dropped { request });
                request
            }
        }
    }

    /// Starts a linearizable read, and returns the number of the request. A [`Completed::Read`] with this
    /// number says that the table is at least as new as this call.
    pub fn read(&mut self, now: Boottime) -> RequestNumber {
        #[cfg(any(test, feature = "simulation"))]
        if self.bugs.lease_read && self.leads() {
            let request = self.requests.number();
            self.results
                .completed_requests
                .push(Completed::Read { request });
            return request;
        }
        self.start_read(now)
    }

    fn start_read(&mut self, now: Boottime) -> RequestNumber {
        let request = self.requests.number();
        self.reads.add(now, request);
        request
    }

    /// Stops waiting for the result of a request.
    pub fn forget(&mut self, request: RequestNumber) {
        self.requests.forget(request);
        self.reads.forget(request);
    }

    /// Lets time pass: sends heartbeats, starts elections, expires leases and removes silent members.
    /// Call this every tick, or when [`Replica::idle`] has passed.
    pub fn tick(&mut self, now: Boottime) {
        self.wake(now);
        self.idle_ticks = 0;
        let tick = self.options.tick;
        let elapsed = now.since(self.last_tick);
        let elapsed_ticks = u32::try_from(elapsed.as_nanos() / tick.as_nanos()).unwrap_or(u32::MAX);
        if elapsed >= self.election_timeout() {
            // This member was paused, so the others may not have been silent at all. A majority must respond before
            // leases expire or members count as dead.
            if let Some(previous_barrier) = self.barrier.take() {
                self.reads.forget(previous_barrier);
            }
            self.barrier = Some(self.start_read(now));
            self.membership_manager.forget_silence();
            self.node.tick();
            self.last_tick = now;
        } else {
            for _ in 0..elapsed_ticks.min(TICKS_AT_ONCE) {
                self.node.tick();
            }
            self.last_tick += tick * elapsed_ticks;
        }

        if self.last_check == self.last_tick {
            return;
        }
        self.last_check = self.last_tick;
        self.forget_silent_leader();
        self.check_role();
        self.time_out_requests(now);
        self.propose_expirations(now);
        self.change_members(now);
        self.retry_snapshots(now);
    }

    /// Lets a member without a vote forget a leader that is silent. A voter forgets it by starting an election.
    fn forget_silent_leader(&mut self) {
        let raft = &mut self.node.raft;
        if !raft.promotable() && raft.election_elapsed >= self.timeout_ticks {
            raft.leader_id = 0;
        }
    }

    /// Repeats requests without a response, and drops those that are too old.
    fn time_out_requests(&mut self, now: Boottime) {
        let unsent_age_max = self.election_timeout() * 3;
        let mut dropped_requests = self.requests.tick(now, unsent_age_max);
        dropped_requests.extend(self.reads.time_out(now, unsent_age_max * 2));
        for request in dropped_requests {
            if self.barrier == Some(request) {
                self.barrier = Some(self.start_read(now));
            } else {
                self.results
                    .completed_requests
                    .push(Completed::Dropped { request });
            }
        }
    }

    /// Lets the leader end leases and places in the queue that have expired.
    fn propose_expirations(&mut self, now: Boottime) {
        let may_expire =
            self.leads() && self.node.raft.apply_to_current_term() && self.barrier.is_none();
        let on_expiry = if may_expire {
            OnExpiry::Propose
        } else {
            OnExpiry::Ignore
        };
        let repeat_after = self.election_timeout();
        let proposals = self
            .lease_clock
            .find_expired(&self.state.table, now, on_expiry, repeat_after)
            .into_iter()
            .map(|command| Proposal {
                origin: MemberId::NONE,
                request: RequestNumber(0),
                command,
            });
        self.incoming.extend(proposals);
    }

    /// Sends a lost snapshot again, because its receiver would wait for it forever.
    fn retry_snapshots(&mut self, now: Boottime) {
        let repeat_after = self.election_timeout() * 4;
        let is_late = |_: &MemberId, sent_at: &mut Boottime| now.since(*sent_at) >= repeat_after;
        for (id, _) in self.snapshots_sent.extract_if(.., is_late) {
            self.node.report_snapshot(id.0, SnapshotStatus::Failure);
        }
    }

    /// Tells the Raft library that a frame to another member could not be sent.
    pub fn unreachable(&mut self, id: MemberId) {
        self.node.report_unreachable(id.0);
    }

    /// Removes a member permanently. Returns false if this member does not lead, or if the others would not be a
    /// majority; the request must then go to the leader. The removal takes a while.
    pub fn remove(&mut self, name: &str) -> bool {
        let mut members = self.state.members.values();
        if !self.leads() || !members.any(|member| &*member.name == name) {
            return false;
        }
        self.membership_manager.remove(name);
        true
    }

    /// Hands the leadership of the group to another voter, for example before a restart.
    pub fn transfer_leadership(&mut self) {
        if !self.leads() {
            return;
        }
        let own_id = self.options.id.0;
        let active_voters = self.node.raft.prs().iter().filter(|(id, progress)| {
            **id != own_id && progress.recent_active && self.conf_state.voters.contains(id)
        });
        let successor = active_voters
            .filter(|(id, _)| {
                self.pods
                    .as_ref()
                    .is_none_or(|it| it.running.contains(&MemberId(**id)))
            })
            .max_by_key(|(id, progress)| (progress.matched, **id))
            .map(|(&id, _)| id);
        if let Some(successor) = successor {
            self.node.transfer_leader(successor);
        }
    }

    fn leads(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    fn election_timeout(&self) -> Duration {
        self.options.tick * u32::from(self.options.election_ticks)
    }

    /// Reacts to a change of the term, the role or the leader.
    fn check_role(&mut self) {
        let raft = &self.node.raft;
        let role = Role {
            term: raft.term,
            state: raft.state,
            leader: MemberId(raft.leader_id),
        };
        if role != self.role {
            if role.leader != self.role.leader || role.term != self.role.term {
                self.requests.repeat_all();
            }
            if !self.leads() {
                self.incoming.clear();
                self.batching = Batching::Idle;
                self.set_commit_deferred(false);
                self.snapshots_sent.clear();
                // A removal that an operator has requested continues after an election.
                let frames = self
                    .membership_manager
                    .clear(role.leader != MemberId::NONE)
                    .into_iter()
                    .map(|name| (role.leader, Frame::Remove(name)));
                self.results.frames.extend(frames);
            }
            self.role = role;
            self.draw_timeout();
        }
        // The library uses its own random numbers here, so a run could not be replayed.
        self.node
            .raft
            .set_randomized_election_timeout(self.timeout_ticks);
    }

    /// Chooses a random election timeout, so that members seldom start an election at the same time.
    fn draw_timeout(&mut self) {
        let min_ticks = u64::from(self.options.election_ticks);
        let random_ticks = min_ticks + self.rng.next() % min_ticks;
        self.timeout_ticks = usize::try_from(random_ticks).unwrap_or(usize::MAX);
        self.node
            .raft
            .set_randomized_election_timeout(self.timeout_ticks);
    }
}

/// Whether a frame proves that the leader regards the receiver as a member. A leader sends other frames also to
/// non-members.
fn is_for_members(frame: &Frame) -> bool {
    let Frame::Raft(message) = frame else {
        return false;
    };
    matches!(
        message.get_msg_type(),
        MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
    )
}
