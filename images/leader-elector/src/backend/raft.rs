//! Stores leases in the group of sidecars.

mod readiness;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft_leases::election::{Command, Lease, Outcome};
use raft_leases::replica::Replica;
use raft_leases::{Boottime, FencingToken, MemberId};
use tokio::sync::{oneshot, watch};

use super::{
    Acquire, Backend, Claim, ClusterStatus, Consistency, Expiry, Failure, Grant, MemberStatus,
    NotReady, Reply, Session, View,
};
use crate::driver::{Input, Mailbox, Phase, Shared};

/// The group of sidecars as a backend.
pub struct Raft {
    mailbox: Mailbox,
    shared: Arc<Shared>,
    /// Longest wait for the result of a command.
    request_timeout: Duration,
    /// After hearing nothing from the Raft leader for this time, the group counts as unavailable.
    silence: Duration,
    /// Whether this member has once been ready with `--follow-pods`.
    has_joined: AtomicBool,
    /// Whether `/pod-readyz` has passed once.
    was_pod_ready: AtomicBool,
    start: Boottime,
}

/// Result of a request for a lease.
enum AcquireResult {
    Granted(Grant),
    /// The candidate is in the queue with this session. The request was sent after this time.
    Queued(Session, Boottime),
}

// === impl Raft ===

impl Raft {
    /// Creates the backend. `election` is the longest election timeout of the group.
    #[must_use]
    pub fn new(mailbox: Mailbox, shared: Arc<Shared>, election: Duration) -> Self {
        // Enough time for two elections, because the first may end without a leader, and for a slow disk.
        let request_timeout = election * 4 + Duration::from_secs(1);
        Self {
            mailbox,
            shared,
            request_timeout,
            silence: election * 2,
            has_joined: AtomicBool::new(false),
            was_pod_ready: AtomicBool::new(false),
            start: Boottime::now(),
        }
    }

    /// Sends an input to the driver.
    fn send(&self, input: Input) -> Result<(), Failure> {
        if self.mailbox.send(input) {
            Ok(())
        } else {
            Err(Failure::Limit(
                "too many requests are waiting for the Raft group; try again later",
            ))
        }
    }

    /// Carries out a command. A caller that gets a lease must read the clock before this call, because the lease
    /// counts from that time.
    async fn execute(&self, command: Command) -> Result<Outcome, Failure> {
        if matches!(command, Command::Resign { .. }) {
            return self.replicate(command).await;
        }
        self.shared
            .check_fence()
            .map_err(|reason| Failure::NoQuorum(reason.to_string()))?;
        let outcome = self.replicate(command).await?;
        // A process that was frozen may send a request before it notices that its connections have closed.
        self.shared
            .check_fence()
            .map_err(|reason| Failure::Unknown(reason.to_string()))?;
        Ok(outcome)
    }

    async fn replicate(&self, command: Command) -> Result<Outcome, Failure> {
        let (reply, outcome) = oneshot::channel();
        self.send(Input::Request {
            command,
            reply: Some(reply),
        })?;
        match tokio::time::timeout(self.request_timeout, outcome).await {
            Ok(Ok(Some(outcome))) => Ok(outcome),
            Ok(Ok(None)) => Err(Failure::NoQuorum(self.why_not_ready())),
            // Without a replica or a driver, the request is dropped unread.
            Ok(Err(_)) if self.shared.phase() == Phase::Member => Err(Failure::Unknown(
                "this sidecar stopped before the Raft group responded".to_owned(),
            )),
            Ok(Err(_)) => Err(Failure::NoQuorum(self.why_not_ready())),
            Err(_) => Err(Failure::Unknown(
                "the request to the Raft group timed out".to_owned(),
            )),
        }
    }

    /// Sends a command without waiting for its result.
    fn send_without_reply(&self, command: Command) {
        // If the command is lost, the lease or the place in the queue expires by itself.
        let _ = self.mailbox.send(Input::Request {
            command,
            reply: None,
        });
    }

    async fn acquire_once(&self, acquire: Acquire) -> Result<AcquireResult, Failure> {
        let sent_at = Boottime::now();
        match self.execute(Command::Acquire(acquire)).await? {
            Outcome::Holds(lease) => Ok(AcquireResult::Granted(Grant {
                lease,
                since: sent_at,
            })),
            Outcome::Queued(session) => Ok(AcquireResult::Queued(session, sent_at)),
            Outcome::Held(leader) => Err(self.held_failure(leader).await),
            Outcome::Duplicate(leader) => Err(Failure::DuplicateId(leader)),
            Outcome::Full => Err(Failure::Limit(
                "too many elections, or too many candidates for this election; try again later",
            )),
            Outcome::Gone(leader) => Err(Failure::Lost(leader)),
            Outcome::Done => Err(unexpected()),
        }
    }

    /// The failure for a candidate while another one leads.
    async fn held_failure(&self, leader: Lease) -> Failure {
        let lease = leader.clone();
        let retry_after = match self.inspect(move |replica| replica.lease_end(&lease)).await {
            Ok(Some(end)) => end.since(Boottime::now()),
            _ => leader.ttl,
        };
        Failure::Held {
            leader,
            retry_after,
        }
    }

    /// Reads a value from the replica, on the thread of the driver.
    async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let (reply, value) = oneshot::channel();
        self.send(Input::Inspect(Box::new(move |replica| {
            let _ = reply.send(read(replica));
        })))?;
        match tokio::time::timeout(self.request_timeout, value).await {
            Ok(Ok(value)) => Ok(value),
            _ => Err(Failure::NoQuorum(self.why_not_ready())),
        }
    }

    /// Waits until the table of this member is as new as this request.
    async fn refresh(&self) -> Result<(), Failure> {
        self.shared
            .check_fence()
            .map_err(|reason| Failure::NoQuorum(reason.to_string()))?;
        let (reply, done) = oneshot::channel();
        self.send(Input::Read { reply })?;
        match tokio::time::timeout(self.request_timeout, done).await {
            Ok(Ok(true)) => Ok(()),
            _ => Err(Failure::NoQuorum(self.why_not_ready())),
        }
    }

    fn why_not_ready(&self) -> String {
        let reason = match self.shared.phase() {
            Phase::Starting => {
                "this sidecar has just started and is looking for the other members".to_owned()
            }
            Phase::Waiting(reason) => self.shared.why_waiting(reason),
            Phase::Member => self.shared.why_no_leader(Boottime::now()),
        };
        match self.shared.refusal() {
            Some(refusal) => format!("{reason}; {refusal}"),
            None => reason,
        }
    }
}

impl Backend for Raft {
    fn name(&self) -> &'static str {
        "raft"
    }

    fn acquire(&self, mut acquire: Acquire, wait: Duration) -> Reply<'_, Grant> {
        acquire.wait = !wait.is_zero();
        Box::pin(async move {
            if acquire.wait {
                self.acquire_waiting(acquire, wait).await
            } else {
                match self.acquire_once(acquire).await? {
                    AcquireResult::Granted(grant) => Ok(grant),
                    AcquireResult::Queued(..) => Err(unexpected()),
                }
            }
        })
    }

    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant> {
        Box::pin(async move {
            let since = Boottime::now();
            match self.execute(claim.renewal()).await? {
                Outcome::Holds(lease) => Ok(Grant { lease, since }),
                Outcome::Gone(leader) => Err(Failure::Lost(leader)),
                Outcome::Queued(_) => Err(Failure::Lost(self.shared.view(claim.election).lease)),
                _ => Err(unexpected()),
            }
        })
    }

    fn resign<'a>(&'a self, claim: Claim<'a>, successor: Option<Arc<str>>) -> Reply<'a, ()> {
        Box::pin(async move {
            match self.execute(claim.resignation(successor)).await? {
                Outcome::Done => Ok(()),
                Outcome::Gone(leader) => Err(Failure::Lost(leader)),
                _ => Err(unexpected()),
            }
        })
    }

    fn is_waiting<'a>(&'a self, election: &'a Arc<str>, holder: &'a Arc<str>) -> Reply<'a, bool> {
        Box::pin(async move {
            self.refresh().await?;
            let election = Arc::clone(election);
            let holder = Arc::clone(holder);
            self.inspect(move |replica| replica.table().is_waiting(&election, &holder))
                .await
        })
    }

    fn read<'a>(&'a self, election: &'a Arc<str>, consistency: Consistency) -> Reply<'a, View> {
        Box::pin(async move {
            if consistency == Consistency::Local {
                return Ok(self.shared.view(election));
            }
            let sent_at = Boottime::now();
            self.refresh().await?;
            Ok(View {
                observed: sent_at,
                ..self.shared.view(election)
            })
        })
    }

    fn expiry<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, Option<Expiry>> {
        Box::pin(async move {
            self.refresh().await?;
            let Some(lease) = self.shared.view(election).lease else {
                return Ok(None);
            };
            let inspected = lease.clone();
            let end = self.inspect(move |replica| replica.lease_end(&inspected));
            Ok(Some(match end.await? {
                Some(end) => Expiry::exact(&lease, end.since(Boottime::now())),
                None => Expiry::within_ttl(&lease),
            }))
        })
    }

    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>> {
        Box::pin(async move { Ok(self.shared.watch(election)) })
    }

    fn known_elections(&self) -> Vec<(Arc<str>, View)> {
        self.shared.views()
    }

    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken> {
        Box::pin(async move {
            self.refresh().await?;
            Ok(self.shared.token_highest(election))
        })
    }

    fn ready(&self) -> Result<(), NotReady> {
        self.shared
            .check_fence()
            .map_err(|reason| NotReady(reason.to_string()))?;
        if self.shared.phase() != Phase::Member || !self.has_leader() {
            return Err(NotReady(self.why_not_ready()));
        }
        // Until the group has accepted this member, it may still rely on the old member of the same name.
        let id = self.shared.id();
        let name = self.shared.name();
        let members = self.shared.status().members;
        let is_replaced = |(other, member): (&MemberId, &raft_leases::replica::Member)| {
            *other != id && member.name == *name
        };
        if !members.contains_key(&id) || members.iter().any(is_replaced) {
            return Err(NotReady(
                "this member has asked to join the group and is not accepted yet".to_owned(),
            ));
        }
        Ok(())
    }

    fn cluster(&self) -> ClusterStatus {
        let status = self.shared.status();
        let members = status.members.iter().map(|(&id, member)| MemberStatus {
            name: member.name.to_string(),
            id: format!("{:016x}", id.0),
            role: match (status.voters.contains(&id), member.witness) {
                (true, true) => "witness",
                (true, false) => "voter",
                (false, _) => "learner",
            },
            leads: status.leader == id,
            reachable: self.shared.is_reachable(id),
            silent: self.shared.is_silent(id),
        });
        ClusterStatus {
            backend: "raft",
            group: self.shared.group().map(|group| group.id.to_string()),
            name: self.shared.name().to_string(),
            quorum: self.has_leader(),
            term: status.term,
            applied: status.applied,
            members: members.collect(),
        }
    }

    fn remove_member<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            let (reply, is_member) = oneshot::channel();
            self.send(Input::Remove {
                name: name.into(),
                reply,
            })?;
            match is_member.await {
                Ok(true) => Ok(()),
                Ok(false) => Err(Failure::Invalid(format!(
                    "the group has no member with the name {name}"
                ))),
                Err(_) => Err(Failure::NoQuorum(self.why_not_ready())),
            }
        })
    }

    fn recover(&self) -> Reply<'_, ()> {
        Box::pin(async move {
            let (reply, result) = oneshot::channel();
            self.send(Input::Recover(reply))?;
            match result.await {
                Ok(result) => result.map_err(|reason| Failure::Refused(reason.to_string())),
                Err(_) => Err(Failure::Refused(
                    "this member has not joined a group yet, so there is nothing to recover"
                        .to_owned(),
                )),
            }
        })
    }
}

impl Raft {
    /// Whether this member has recently heard from a Raft leader.
    fn has_leader(&self) -> bool {
        Boottime::now().since(self.shared.contact()) < self.silence
    }

    fn lease_of(&self, election: &str, session: Session) -> Option<Lease> {
        self.shared
            .view(election)
            .lease
            .filter(|lease| lease.session == session)
    }
}

/// The failure of a command whose result does not fit it, which can only be a bug.
fn unexpected() -> Failure {
    Failure::Unknown(
        "unexpected response from the Raft group; this is a bug in leader-elector".to_owned(),
    )
}
