//! The replicated table of elections. Every member computes the same table from the same log.
//!
//! [`Table::apply`] depends only on the log index and the command, not on a clock or on random
//! numbers. So the table never ends a lease by itself. A member that has seen no renewal for the
//! whole time to live proposes [`Command::Expire`]. This command compares the token and the number
//! of renewals, and does nothing if the lease was renewed in the meantime.
//!
//! Candidates that wait for an election are in its queue. They renew their session like a holder.
//! The command that ends a lease also grants the next one, so a resignation takes a single log
//! entry, and an expired candidate never gets a lease.

use crate::FencingToken;

#[cfg(any(test, feature = "simulation"))]
mod bugs;
mod encoding;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

#[cfg(any(test, feature = "simulation"))]
pub use bugs::TableBugs;
pub use encoding::COMMAND_BYTES_MAX;

/// Longest name of an election or a holder, in bytes.
pub const NAME_BYTES_MAX: usize = 253;
/// Longest metadata, in bytes of JSON.
pub const METADATA_BYTES_MAX: usize = 4096;
/// Longest request id, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// Maximum number of elections in a group. When it is reached, a free election is forgotten: the
/// one that changed longest ago.
pub const ELECTIONS_MAX: usize = 10_000;
/// Maximum number of candidates that wait for one election.
pub const QUEUE_MAX: usize = 1024;
/// Maximum size of the names, metadata and request ids of all candidates together, so that the
/// table always fits into a snapshot.
pub const CANDIDATES_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Size that each candidate counts in addition to its names, metadata and request id.
const CANDIDATE_BYTES: usize = 64;
/// Number of ended sessions that are remembered, so that a command that is delivered twice does not
/// bring one back.
const ENDED_SESSIONS_MAX: usize = 4096;

/// A token that no lease has.
pub const TOKEN_NONE: FencingToken = FencingToken(u64::MAX);

/// Identifies one candidacy, from `acquire` to the end of the lease. A random number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session(pub u64);

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Name of the candidate that leads.
    pub holder: Arc<str>,
    /// The candidacy. Only the holder knows this number.
    pub session: Session,
    /// The fencing token. Each lease of a group has a higher token than all earlier ones.
    pub token: FencingToken,
    /// How long the lease lasts after each renewal.
    pub ttl: Duration,
    /// JSON that the holder has attached to its lease.
    pub metadata: Option<Arc<str>>,
}

/// A change of the table, which is written to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// First command of a group. All tokens are above `token_base`.
    Init {
        /// The time at which the group was created, in seconds times 2^20, or the value of `--token-floor`.
        token_base: FencingToken,
    },
    /// Acquires the lease, or joins the queue.
    Acquire(Acquire),
    /// Renews a lease, or a place in the queue.
    Renew {
        /// Name of the election.
        election: Arc<str>,
        /// The candidacy.
        session: Session,
        /// Token of the lease, or 0 for a place in the queue.
        token: FencingToken,
    },
    /// Releases a lease, or leaves the queue.
    Resign {
        /// Name of the election.
        election: Arc<str>,
        /// The candidacy.
        session: Session,
        /// Token of the lease. 0 stands for any token, and [`TOKEN_NONE`] only leaves the queue.
        token: FencingToken,
        /// Name of the waiting candidate that gets the lease, instead of the first one in the queue.
        successor: Option<Arc<str>>,
    },
    /// Ends a lease or a place in the queue that was not renewed during its whole time to live. Does
    /// nothing if it was renewed in the meantime.
    Expire {
        /// Name of the election.
        election: Arc<str>,
        /// The candidacy.
        session: Session,
        /// Token of the lease, or 0 for a place in the queue.
        token: FencingToken,
        /// Number of renewals that the member has seen.
        sequence: u64,
    },
}

/// A request to lead an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquire {
    /// Name of the election.
    pub election: Arc<str>,
    /// Name of the candidate.
    pub holder: Arc<str>,
    /// The candidacy. The candidate chooses this random number.
    pub session: Session,
    /// Time to live of the lease.
    pub ttl: Duration,
    /// The queue is sorted by priority, highest first. Candidates of the same priority are served in
    /// the order in which they came.
    pub priority: i64,
    /// Whether to join the queue if another candidate leads.
    pub wait: bool,
    /// JSON that others can read.
    pub metadata: Option<Arc<str>>,
    /// Identifies the request. If the same request is sent again, it finds the lease that it got the
    /// first time.
    pub request_id: Option<Arc<str>>,
}

/// Result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command has no result, such as [`Command::Expire`].
    Done,
    /// The candidate holds the lease.
    Holds(Lease),
    /// The candidate is in the queue. If the same request was sent before, this is the session of that
    /// time.
    Queued(Session),
    /// Another candidate leads.
    Held(Lease),
    /// Another session with the same holder name leads.
    Duplicate(Lease),
    /// The session has ended. The value is the current lease, if there is one.
    Gone(Option<Lease>),
    /// The table has no room for another election or candidate.
    Full,
}

/// A change of the lease of an election, for those that watch it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Name of the election.
    pub election: Arc<str>,
    /// Version of the election: the log index of the change.
    pub version: u64,
    /// The highest token of the election so far.
    pub token: FencingToken,
    /// The new lease, or `None` if the election is free.
    pub lease: Option<Lease>,
}

/// The state of an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Election {
    /// Log index of the last change of the lease.
    pub version: u64,
    /// The highest token of the election so far, or 0 before the first lease.
    pub token: FencingToken,
    /// The current lease.
    pub held: Option<Held>,
    /// The waiting candidates. The first one gets the lease next.
    pub queue: VecDeque<Waiting>,
}

/// The current lease of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The lease as others see it.
    pub lease: Lease,
    /// Number of renewals.
    pub sequence: u64,
    /// The request that acquired the lease.
    pub request_id: Option<Arc<str>>,
}

/// A candidate in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The request of the candidate.
    pub acquire: Acquire,
    /// Number of renewals.
    pub sequence: u64,
}

/// A holder or a waiting candidate, with the fields that decide when its session expires.
#[derive(Clone, Copy, Debug)]
pub struct LiveSession {
    /// The id of the session.
    pub session: Session,
    /// Token of the lease, or 0 for a waiting candidate.
    pub token: FencingToken,
    /// Number of renewals.
    pub sequence: u64,
    /// How long the session lasts without a renewal.
    pub ttl: Duration,
}

impl Election {
    /// The current state of the election `name`, as watchers get it.
    #[must_use]
    pub fn to_change(&self, name: &Arc<str>) -> Change {
        Change {
            election: Arc::clone(name),
            version: self.version,
            token: self.token,
            lease: self.held.as_ref().map(|held| held.lease.clone()),
        }
    }

    /// The sessions of the holder and of all waiting candidates.
    pub fn sessions(&self) -> impl Iterator<Item = LiveSession> {
        let holder = self.held.iter().map(|held| LiveSession {
            session: held.lease.session,
            token: held.lease.token,
            sequence: held.sequence,
            ttl: held.lease.ttl,
        });
        let queue = self.queue.iter().map(|waiting| LiveSession {
            session: waiting.acquire.session,
            token: FencingToken::UNSET,
            sequence: waiting.sequence,
            ttl: waiting.acquire.ttl,
        });
        holder.chain(queue)
    }
}

/// All elections of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    token_last: FencingToken,
    /// The highest version of all forgotten elections. An unknown election has this version, so that
    /// versions never decrease.
    version_forgotten: u64,
    elections: BTreeMap<Arc<str>, Election>,
    /// Ended sessions, oldest first.
    ended: VecDeque<Session>,
    /// Size of the names, metadata and request ids of all candidates; see [`CANDIDATES_BYTES_MAX`].
    bytes: usize,
    #[cfg(any(test, feature = "simulation"))]
    bugs: TableBugs,
}

// === impl Table ===

impl Table {
    /// All elections, by name.
    pub fn elections(&self) -> impl Iterator<Item = (&Arc<str>, &Election)> {
        self.elections.iter()
    }

    /// An election, or `None` if it is unknown.
    #[must_use]
    pub fn election(&self, name: &str) -> Option<&Election> {
        self.elections.get(name)
    }

    /// The version of an election, also of an unknown one.
    #[must_use]
    pub fn version(&self, name: &str) -> u64 {
        self.elections
            .get(name)
            .map_or(self.version_forgotten, |election| election.version)
    }

    /// The version of all unknown elections.
    #[must_use]
    pub fn version_forgotten(&self) -> u64 {
        self.version_forgotten
    }

    /// The highest token so far. Before the first lease, this is the token base of the group, or 0
    /// before [`Command::Init`].
    #[must_use]
    pub fn token_last(&self) -> FencingToken {
        self.token_last
    }

    /// Applies the command of a log entry. Indexes must grow from call to call.
    ///
    /// Changes of leases are appended to `changes`.
    pub fn apply(&mut self, index: u64, command: Command, changes: &mut Vec<Change>) -> Outcome {
        match command {
            Command::Init { token_base } => {
                self.token_last = self.token_last.max(token_base);
                Outcome::Done
            }
            Command::Acquire(acquire) => self.acquire(index, acquire, changes),
            Command::Renew {
                election,
                session,
                token,
            } => self.renew(&election, session, token),
            Command::Resign {
                election,
                session,
                token,
                successor,
            } => self.resign(
                index,
                &election,
                (session, token),
                successor.as_deref(),
                changes,
            ),
            Command::Expire {
                election,
                session,
                token,
                sequence,
            } => self.expire(index, &election, session, token, sequence, changes),
        }
    }

    fn acquire(&mut self, index: u64, acquire: Acquire, changes: &mut Vec<Change>) -> Outcome {
        if self.ended.contains(&acquire.session) {
            return Outcome::Gone(self.lease(&acquire.election));
        }
        if !self.elections.contains_key(&acquire.election) && !self.make_room() {
            return Outcome::Full;
        }
        let version = self.version_forgotten;
        let name = Arc::clone(&acquire.election);
        let election = self
            .elections
            .entry(Arc::clone(&name))
            .or_insert_with(|| Election {
                version,
                ..Election::default()
            });

        let is_full = self.bytes + acquire.cost() > CANDIDATES_BYTES_MAX;
        let Some(held) = &mut election.held else {
            if is_full {
                return Outcome::Full;
            }
            return Outcome::Holds(self.grant(index, &name, acquire, changes));
        };
        if held.is_of(&acquire) {
            held.sequence += 1;
            return Outcome::Holds(held.lease.clone());
        }
        if let Some(waiting) = election
            .queue
            .iter_mut()
            .find(|waiting| waiting.is_of(&acquire))
        {
            waiting.sequence += 1;
            return Outcome::Queued(waiting.acquire.session);
        }

        // A session belongs to one holder name, and cannot be used under another one.
        let session = acquire.session;
        let is_taken = held.lease.session == session
            || election
                .queue
                .iter()
                .any(|waiting| waiting.acquire.session == session);
        if is_taken {
            return Outcome::Held(held.lease.clone());
        }
        if !acquire.wait {
            let lease = held.lease.clone();
            return if lease.holder == acquire.holder {
                Outcome::Duplicate(lease)
            } else {
                Outcome::Held(lease)
            };
        }
        if is_full || election.queue.len() >= QUEUE_MAX {
            return Outcome::Full;
        }

        // The candidate stands behind all others of the same priority.
        self.bytes += acquire.cost();
        let position = election
            .queue
            .iter()
            .position(|waiting| waiting.acquire.priority < acquire.priority);
        election.queue.insert(
            position.unwrap_or(election.queue.len()),
            Waiting {
                acquire,
                sequence: 0,
            },
        );
        Outcome::Queued(session)
    }

    fn renew(&mut self, election: &str, session: Session, token: FencingToken) -> Outcome {
        let Some(election) = self.elections.get_mut(election) else {
            return Outcome::Gone(None);
        };
        if let Some(held) = &mut election.held
            && held.lease.session == session
            && (token == FencingToken::UNSET || held.lease.token == token)
        {
            held.sequence += 1;
            return Outcome::Holds(held.lease.clone());
        }
        let mut queue = election.queue.iter_mut();
        if let Some(waiting) = queue.find(|waiting| waiting.acquire.session == session) {
            waiting.sequence += 1;
            return Outcome::Queued(session);
        }
        Outcome::Gone(election.held.as_ref().map(|held| held.lease.clone()))
    }

    fn resign(
        &mut self,
        index: u64,
        name: &Arc<str>,
        (session, token): (Session, FencingToken),
        successor: Option<&str>,
        changes: &mut Vec<Change>,
    ) -> Outcome {
        let Some(election) = self.elections.get_mut(name) else {
            self.end(session);
            return Outcome::Gone(None);
        };
        let is_holder = |held: &Held| held.lease.session == session;
        #[cfg(any(test, feature = "simulation"))]
        let is_holder = |held: &Held| self.bugs.resign_without_compare || is_holder(held);
        if let Some(held) = &election.held
            && is_holder(held)
        {
            if token != FencingToken::UNSET && token != held.lease.token {
                return Outcome::Gone(Some(held.lease.clone()));
            }
            self.release(index, name, successor, changes);
            return Outcome::Done;
        }

        let mut was_waiting = false;
        election.queue.retain(|waiting| {
            let is_resigning = waiting.acquire.session == session;
            if is_resigning {
                was_waiting = true;
                self.bytes -= waiting.acquire.cost();
            }
            !is_resigning
        });
        let lease = election.held.as_ref().map(|held| held.lease.clone());
        // The session ends even if it is unknown, because its `acquire` may still be on its way.
        self.end(session);
        if was_waiting {
            Outcome::Done
        } else {
            Outcome::Gone(lease)
        }
    }

    fn expire(
        &mut self,
        index: u64,
        name: &Arc<str>,
        session: Session,
        token: FencingToken,
        sequence: u64,
        changes: &mut Vec<Change>,
    ) -> Outcome {
        let has_expired = |held: &Held| held.sequence == sequence;
        #[cfg(any(test, feature = "simulation"))]
        let has_expired = |held: &Held| self.bugs.expire_without_compare || has_expired(held);
        let Some(election) = self.elections.get_mut(name) else {
            return Outcome::Done;
        };
        if let Some(held) = &election.held
            && held.lease.session == session
            && held.lease.token == token
            && has_expired(held)
        {
            self.release(index, name, None, changes);
            return Outcome::Done;
        }

        let position = election
            .queue
            .iter()
            .position(|waiting| waiting.acquire.session == session && waiting.sequence == sequence);
        if token == FencingToken::UNSET
            && let Some(position) = position
            && let Some(waiting) = election.queue.remove(position)
        {
            self.bytes -= waiting.acquire.cost();
            self.end(session);
        }
        Outcome::Done
    }

    /// Ends the lease and grants the next one: to `successor` if that candidate waits, otherwise to the
    /// first in the queue.
    fn release(
        &mut self,
        index: u64,
        name: &Arc<str>,
        successor: Option<&str>,
        changes: &mut Vec<Change>,
    ) {
        let Some(election) = self.elections.get_mut(name) else {
            return;
        };
        let ended_session = election.held.take().map(|held| {
            self.bytes -= held.cost();
            held.lease.session
        });
        let successor_position = election
            .queue
            .iter()
            .position(|waiting| Some(&*waiting.acquire.holder) == successor);
        match election.queue.remove(successor_position.unwrap_or(0)) {
            Some(next) => {
                self.bytes -= next.acquire.cost();
                self.grant(index, name, next.acquire, changes);
            }
            None => {
                election.version = index;
                changes.push(election.to_change(name));
            }
        }
        if let Some(session) = ended_session {
            self.end(session);
        }
    }

    fn grant(
        &mut self,
        index: u64,
        name: &Arc<str>,
        acquire: Acquire,
        changes: &mut Vec<Change>,
    ) -> Lease {
        self.bytes += acquire.cost();
        self.token_last = self.token_last.next();
        let lease = Lease {
            holder: acquire.holder,
            session: acquire.session,
            token: self.token_last,
            ttl: acquire.ttl,
            metadata: acquire.metadata,
        };
        let election = self.elections.entry(Arc::clone(name)).or_default();
        debug_assert!(
            election.held.is_none(),
            "a lease is granted only when none is held"
        );
        election.version = index;
        election.token = lease.token;
        election.held = Some(Held {
            lease: lease.clone(),
            sequence: 0,
            request_id: acquire.request_id,
        });
        changes.push(election.to_change(name));
        lease
    }

    /// The lease of an election.
    #[must_use]
    pub fn lease(&self, name: &str) -> Option<Lease> {
        let held = self.elections.get(name)?.held.as_ref()?;
        Some(held.lease.clone())
    }

    /// Whether a candidate of this name is in the queue of an election.
    #[must_use]
    pub fn is_waiting(&self, name: &str, holder: &str) -> bool {
        let Some(election) = self.elections.get(name) else {
            return false;
        };
        election
            .queue
            .iter()
            .any(|waiting| *waiting.acquire.holder == *holder)
    }

    /// Remembers that a session has ended.
    fn end(&mut self, session: Session) {
        if self.ended.contains(&session) {
            return;
        }
        if self.ended.len() == ENDED_SESSIONS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back(session);
    }

    /// Forgets a free election if there are too many. Returns false if all elections have a lease.
    fn make_room(&mut self) -> bool {
        if self.elections.len() < ELECTIONS_MAX {
            return true;
        }
        let Some((name, oldest)) = self
            .elections
            .iter()
            .filter(|(_, election)| election.held.is_none())
            .min_by_key(|(_, election)| election.version)
        else {
            return false;
        };
        self.version_forgotten = self.version_forgotten.max(oldest.version);
        let name = Arc::clone(name);
        self.elections.remove(&name);
        true
    }
}

// === impl Acquire, Held, Waiting ===

impl Acquire {
    /// Size of the candidate; see [`CANDIDATES_BYTES_MAX`].
    fn cost(&self) -> usize {
        cost(
            &self.holder,
            self.metadata.as_deref(),
            self.request_id.as_deref(),
        )
    }
}

fn cost(holder: &str, metadata: Option<&str>, request_id: Option<&str>) -> usize {
    let length = |text: Option<&str>| text.map_or(0, str::len);
    CANDIDATE_BYTES + holder.len() + length(metadata) + length(request_id)
}

impl Held {
    fn cost(&self) -> usize {
        let lease = &self.lease;
        cost(
            &lease.holder,
            lease.metadata.as_deref(),
            self.request_id.as_deref(),
        )
    }

    /// Whether `acquire` comes from the session that holds this lease, or is the request that acquired
    /// it.
    fn is_of(&self, acquire: &Acquire) -> bool {
        let same_request = self.request_id.is_some() && self.request_id == acquire.request_id;
        self.lease.holder == acquire.holder
            && (self.lease.session == acquire.session || same_request)
    }
}

impl Waiting {
    fn is_of(&self, acquire: &Acquire) -> bool {
        let own = &self.acquire;
        let same_request = own.request_id.is_some() && own.request_id == acquire.request_id;
        own.holder == acquire.holder && (own.session == acquire.session || same_request)
    }
}
