//! The thread that owns a replica, with its clock and its disk.
//!
//! Each turn takes everything that has arrived since the last one. So all requests that waited for
//! the disk share one log entry and one transaction (group commit).

mod bootstrap;
mod fence;
mod pods;
mod responses;
mod shared;
mod silence;
mod slow_syncs;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use anyhow::{Context, bail};
use management::Heartbeat;
use parking_lot::Mutex;
use raft_leases::bootstrap::{Bootstrap, Fence, Hello, Identity};
use raft_leases::election::{Command, Outcome};
use raft_leases::recovery::Recovery;
use raft_leases::replica::{Completed, Options, Replica, Status, StepResults};
use raft_leases::store::Store;
use raft_leases::wire::{Frame, Join, RequestNumber};
use raft_leases::{Boottime, MemberId};
use tokio::sync::oneshot;

pub use bootstrap::{identity, random};
pub use raft_leases::bootstrap::KnownPeers;
use responses::Responses;
pub use shared::{Phase, Shared};

/// Maximum number of waiting inputs. Further frames are dropped, as a network may do, and further
/// requests are refused.
const INBOX_MAX: usize = 65_536;
/// Maximum number of inputs in one turn, so that timers and the disk are served under any load.
const TURN_MAX: usize = 8_192;
/// Pause between two requests to join the group.
const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// Pause between two attempts to bootstrap or join a group, unless the connected members change.
const BOOTSTRAP_PAUSE: Duration = Duration::from_millis(100);

/// Result of a command, or `None` if it was not carried out and never will be.
pub type CommandResult = Option<Outcome>;

/// Input of the driver.
pub enum Input {
    /// Another member has sent a frame.
    Frame {
        /// Id of that member.
        from: MemberId,
        frame: Frame,
    },
    /// A frame to this member could not be sent.
    Unreachable(MemberId),
    /// The connected members.
    Peers(KnownPeers),
    /// A command to carry out. The result may never come.
    Request {
        command: Command,
        /// Gets the result, if the caller waits for it.
        reply: Option<oneshot::Sender<CommandResult>>,
    },
    /// A linearizable read, which must not be served from an old state.
    Read {
        /// Gets `true` when the table is new enough, or `false` if that cannot be known.
        reply: oneshot::Sender<bool>,
    },
    /// Removes a member permanently.
    Remove {
        name: Arc<str>,
        /// Gets `true` if the group has a member with this name.
        reply: oneshot::Sender<bool>,
    },
    /// Calls a function with the replica, which can read its state.
    Inspect(Box<dyn FnOnce(&Replica) + Send>),
    /// Continues with this member alone after a permanent loss of quorum. Gets the reason if that would do harm.
    Recover(oneshot::Sender<anyhow::Result<()>>),
    /// Hands the leadership of the group to another member, because this one is about to exit.
    TransferLeadership,
}

/// Sends frames to other members.
pub trait Peers: Send {
    /// Sends a frame. Returns false if that is impossible.
    fn send(&self, to: MemberId, frame: Frame) -> bool;

    /// Sends a changed hello to the other members.
    fn greet(&self, hello: Hello);
}

/// Sends inputs to a driver. Cheap to clone.
#[derive(Clone)]
pub struct Mailbox {
    sender: Sender<Input>,
    backlog: Arc<Backlog>,
}

/// Receives the inputs of a driver.
pub struct Inputs {
    receiver: Receiver<Input>,
    backlog: Arc<Backlog>,
}

/// The state that both ends of a mailbox share.
#[derive(Default)]
struct Backlog {
    /// Inputs that can wait until the driver wakes for something else.
    deferred: Mutex<VecDeque<Input>>,
    /// Number of waiting inputs. A bounded channel would reserve memory for all of them.
    count: AtomicUsize,
}

/// Creates the two ends of a driver's mailbox.
#[must_use]
pub fn mailbox() -> (Mailbox, Inputs) {
    let (sender, receiver) = channel();
    let backlog = Arc::default();
    let inputs = Inputs {
        receiver,
        backlog: Arc::clone(&backlog),
    };
    (Mailbox { sender, backlog }, inputs)
}

/// A replica with its store and its connections.
pub struct Driver {
    inbox: Inputs,
    shared: Arc<Shared>,
    store: Box<dyn Store>,
    peers: Box<dyn Peers>,
    options: Options,
    identity: Identity,
    hello: Hello,
    /// The hello that the other members have.
    sent_hello: Hello,
    bootstrap: Bootstrap,
    fence: Fence,
    recovery: Recovery,
    responses: Responses,
    /// `None` until this member belongs to a group.
    replica: Option<Replica>,
    /// The connected members.
    known: KnownPeers,
    /// Ids of the members to which this process was ever connected. Kept only with `--follow-pods`.
    met_members: BTreeSet<MemberId>,
    /// Callers that wait for the result of a command, by the number of the request.
    commands: HashMap<RequestNumber, oneshot::Sender<CommandResult>>,
    /// Callers that wait for a read, by the number of the request.
    reads: HashMap<RequestNumber, oneshot::Sender<bool>>,
    /// When this member last sent a join request.
    last_join: Boottime,
    /// When this member last requested the removal of a voter whose pod is gone.
    last_removal: Boottime,
    /// When this member last looked for callers that have stopped waiting.
    last_cleanup: Boottime,
    /// Whether this member has no peer port.
    requires_solitude: bool,
}

// === impl Mailbox ===

impl Mailbox {
    /// Sends an input to the driver. Returns false if the driver cannot keep up or has ended.
    #[must_use]
    pub fn send(&self, input: Input) -> bool {
        if self.backlog.count.fetch_add(1, Ordering::Relaxed) >= INBOX_MAX {
            self.backlog.count.fetch_sub(1, Ordering::Relaxed);
            return false;
        }
        if matches!(&input, Input::Frame { frame, .. } if frame.can_wait()) {
            self.backlog.deferred.lock().push_back(input);
            return true;
        }
        self.sender.send(input).is_ok()
    }
}

// === impl Inputs ===

impl Inputs {
    /// Waits for the next input, but not for one that can wait.
    fn next(&self, wait: Duration) -> Result<Input, RecvTimeoutError> {
        let input = self.receiver.recv_timeout(wait)?;
        self.backlog.count.fetch_sub(1, Ordering::Relaxed);
        Ok(input)
    }

    /// Returns an input that has already arrived.
    fn try_next(&self) -> Option<Input> {
        let input = match self.receiver.try_recv() {
            Ok(input) => input,
            Err(_) => self.backlog.deferred.lock().pop_front()?,
        };
        self.backlog.count.fetch_sub(1, Ordering::Relaxed);
        Some(input)
    }
}

// === impl Driver ===

impl Driver {
    /// Creates a driver. [`Driver::run`] starts it. `identity` comes from [`identity`], and `inbox` from [`mailbox`].
    /// The group follows its pods if `hello` has the state of a pod.
    #[must_use]
    pub fn new(
        inbox: Inputs,
        store: Box<dyn Store>,
        peers: Box<dyn Peers>,
        identity: Identity,
        options: Options,
        hello: Hello,
        fencing_delay: Duration,
    ) -> Self {
        // Outside Kubernetes, all disks are emptied only by an operator, who can wait for the leases.
        let bootstrap_delay = if hello.pod.is_some() {
            fencing_delay
        } else {
            Duration::ZERO
        };
        let shared = Arc::new(Shared::new(Arc::clone(&options.name), identity.id));
        Self {
            inbox,
            shared,
            store,
            peers,
            responses: Responses::new(&options),
            options,
            identity,
            sent_hello: hello.clone(),
            hello,
            bootstrap: Bootstrap::new(bootstrap_delay),
            requires_solitude: false,
            fence: Fence::new(fencing_delay),
            recovery: Recovery::default(),
            replica: None,
            known: KnownPeers::default(),
            met_members: BTreeSet::new(),
            commands: HashMap::new(),
            reads: HashMap::new(),
            last_join: Boottime::default(),
            last_removal: Boottime::default(),
            last_cleanup: Boottime::default(),
        }
    }

    /// State that other threads can read.
    #[must_use]
    pub fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// Runs until every [`Mailbox`] is dropped. Calls `beat` at least once every
    /// [`Heartbeat::PAUSE_MAX`].
    ///
    /// # Errors
    /// The store has failed. The process must exit, because it does not know what is on the disk.
    pub fn run(mut self, beat: impl Fn()) -> anyhow::Result<()> {
        self.start()?;
        self.find_group()?;

        loop {
            beat();
            let pause = match &mut self.replica {
                Some(replica) => replica.idle(Boottime::now()).min(Heartbeat::PAUSE_MAX),
                None => BOOTSTRAP_PAUSE,
            };

            match self.inbox.next(pause) {
                Ok(input) => self.handle_input(input)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            for _ in 1..TURN_MAX {
                let Some(input) = self.inbox.try_next() else {
                    break;
                };
                self.handle_input(input)?;
            }

            self.finish_turn()?;
        }
    }

    fn handle_input(&mut self, input: Input) -> anyhow::Result<()> {
        let now = Boottime::now();
        if let Input::Peers(known) = &input {
            self.known = known.clone();
            self.shared.set_known(now, known.clone());
            // Even a short disagreement must restart the delay of a bootstrap.
            self.find_group()?;
        }
        let Some(replica) = &mut self.replica else {
            // The closed channel tells the caller that the command was not carried out.
            return Ok(());
        };
        match input {
            Input::Frame { from, frame } => {
                self.responses.note_frame(now, from);
                if !self
                    .recovery
                    .accepts(now, from, &frame, &self.known, replica)
                {
                    return Ok(());
                }
                if from == replica.leader() {
                    self.shared.set_contact(now);
                }
                replica.receive(now, from, frame);
            }
            Input::Unreachable(id) => replica.unreachable(id),
            Input::Peers(_) => {
                let status = replica.status();
                self.update_fence(now, &status);
            }
            Input::Request { command, reply } => {
                let number = replica.request(now, command);
                if let Some(reply) = reply {
                    self.commands.insert(number, reply);
                }
            }
            Input::Read { reply } => {
                let number = replica.read(now);
                self.reads.insert(number, reply);
            }
            Input::Remove { name, reply } => {
                let members = replica.status().members;
                let is_member = members.values().any(|member| member.name == name);
                let is_accepted = !is_member
                    || replica.remove(&name)
                    || self.peers.send(replica.leader(), Frame::Remove(name));
                // If the request was not accepted, the closed channel tells the caller that nothing was removed.
                if is_accepted {
                    let _ = reply.send(is_member);
                }
            }
            Input::Inspect(read) => read(replica),
            Input::Recover(reply) => {
                let permission = self.shared.may_recover(now);
                if permission.is_ok() {
                    self.go_on_alone()?;
                }
                let _ = reply.send(permission);
            }
            Input::TransferLeadership => replica.transfer_leadership(),
        }
        Ok(())
    }

    /// Lets time pass, and sends, saves and publishes what is ready.
    fn finish_turn(&mut self) -> anyhow::Result<()> {
        self.leave_abandoned_group()?;
        self.find_group()?;
        let Some(replica) = &mut self.replica else {
            return Ok(());
        };
        replica.tick(Boottime::now());
        if replica.has_lost_entries() {
            self.store.clear().context(
                "the data directory holds an older copy of the state and could not be emptied",
            )?;
            bail!(
                "the data directory held an older copy of the state, such as a restored backup; the \
                 directory was emptied, and after a restart this process joins the group as a new \
                 member"
            );
        }
        while let Some(replica) = &mut self.replica
            && let Some(ready) = replica.ready(Boottime::now())
        {
            self.send(ready.frames);
            self.publish(ready.results);
            if !ready.write.is_empty() {
                let start = Boottime::now();
                self.store
                    .save(&ready.write)
                    .context("saving the state of the group in the data directory failed")?;
                self.shared.count_save(Boottime::now().since(start));
            }
            if let Some(replica) = &mut self.replica {
                let results = replica.after_write(Boottime::now());
                self.publish(results);
            }
        }
        self.forget_abandoned_requests();
        self.check_solitude()?;
        self.publish_status();
        Ok(())
    }

    /// Lets the driver end as soon as its log names another member, which could not reach this one.
    pub fn require_solitude(&mut self) {
        self.requires_solitude = true;
    }

    fn check_solitude(&self) -> anyhow::Result<()> {
        let replica = self.replica.as_ref().filter(|_| self.requires_solitude);
        let Some(status) = replica.map(Replica::status) else {
            return Ok(());
        };
        // A sole voter applies the end of its log, which may remove a learner, only when it leads.
        let is_current = status.leads || status.voters != [self.identity.id];
        if is_current && status.members.len() > 1 {
            anyhow::bail!(
                "the data directory belongs to a group with other members, which this member does not admit \
                 without authentication; give all members --peer-secret-file, or --peer-cert, --peer-key and \
                 --peer-ca, or --insecure-peers"
            );
        }
        Ok(())
    }

    fn send(&mut self, frames: Vec<(MemberId, Frame)>) {
        for (to, frame) in frames {
            if !self.peers.send(to, frame)
                && let Some(replica) = &mut self.replica
            {
                replica.unreachable(to);
            }
        }
    }

    /// Publishes changes before results, so that a caller who gets a result can also see its effect.
    fn publish(&mut self, results: StepResults) {
        self.send(results.frames);
        if let Some(replica) = &self.replica {
            self.shared
                .set_forgotten(replica.table().version_forgotten());
        }
        self.shared.publish(results.changes);
        for request in results.completed_requests {
            match request {
                Completed::Command { request, outcome } => {
                    if let Some(reply) = self.commands.remove(&request) {
                        let _ = reply.send(Some(outcome));
                    }
                }
                Completed::Read { request } => {
                    if let Some(reply) = self.reads.remove(&request) {
                        let _ = reply.send(true);
                    }
                }
                Completed::Dropped { request } => {
                    if let Some(reply) = self.commands.remove(&request) {
                        let _ = reply.send(None);
                    }
                    if let Some(reply) = self.reads.remove(&request) {
                        let _ = reply.send(false);
                    }
                }
            }
        }
    }

    /// Forgets requests whose callers have stopped waiting.
    fn forget_abandoned_requests(&mut self) {
        let Some(replica) = &mut self.replica else {
            return;
        };
        // Checking all requests takes as long as serving one, so this happens only once in a tick.
        let now = Boottime::now();
        if now.since(self.last_cleanup) < self.options.tick {
            return;
        }
        self.last_cleanup = now;
        let commands = self.commands.extract_if(|_, reply| reply.is_closed());
        let reads = self.reads.extract_if(|_, reply| reply.is_closed());
        let requests = commands.map(|(number, _)| number);
        for request in requests.chain(reads.map(|(number, _)| number)) {
            replica.forget(request);
        }
    }

    /// Publishes the state of the replica, and sends join requests if needed.
    fn publish_status(&mut self) {
        let Some(replica) = &self.replica else { return };
        let status = replica.status();
        let now = Boottime::now();
        if status.leads {
            self.shared.set_contact(now);
        }
        if replica.must_join(now) && now.since(self.last_join) >= JOIN_PAUSE {
            self.last_join = now;
            let Options {
                id, name, witness, ..
            } = &self.options;
            for &peer in self.known.hellos.keys() {
                let join = Join {
                    id: *id,
                    name: Arc::clone(name),
                    witness: *witness,
                };
                self.peers.send(peer, Frame::Join(join));
            }
        }
        self.update_fence(now, &status);
        self.follow_pods(&status);
        self.publish_silent_members(now, &status);
        self.send_hello();
        self.shared.set_status(status);
    }

    fn publish_silent_members(&mut self, now: Boottime, status: &Status) {
        let silent = self.responses.silent(now, status, &self.known);
        self.hello.log.get_or_insert_default().silent = if status.leads {
            silent.clone()
        } else {
            Vec::new()
        };
        self.shared.set_silent(silent);
    }

    /// Sends the hello to the other members, if it has changed.
    fn send_hello(&mut self) {
        if self.hello != self.sent_hello {
            self.sent_hello = self.hello.clone();
            self.peers.greet(self.hello.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Message, MessageType};

    use super::*;

    #[test]
    fn heartbeat_responses_do_not_wake_the_driver() {
        let (mailbox, inputs) = mailbox();
        let send = |msg_type| {
            let frame = Frame::Raft(Message {
                msg_type,
                ..Message::default()
            });
            assert!(mailbox.send(Input::Frame {
                from: MemberId(1),
                frame
            }));
        };
        send(MessageType::MsgHeartbeatResponse);
        assert!(
            inputs.next(Duration::ZERO).is_err(),
            "the driver goes on sleeping"
        );
        send(MessageType::MsgAppendResponse);
        assert!(inputs.next(Duration::ZERO).is_ok());
        assert!(
            inputs.try_next().is_some() && inputs.try_next().is_none(),
            "both are taken"
        );
        assert_eq!(inputs.backlog.count.load(Ordering::Relaxed), 0);
    }
}
