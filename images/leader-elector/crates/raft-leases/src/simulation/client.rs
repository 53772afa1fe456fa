//! Simulated applications, with the rules of `leader-elector`'s agent and backend in a short form.
//!
//! A client relies on its lease for nine tenths of the time to live. The time counts from the last
//! request that has certainly found the lease, or its candidate in the queue. A client survives the
//! end of its sidecar, but not of its machine.

use std::sync::Arc;
use std::time::Duration;

use super::clock::{MS, SimTime, nanos};
use super::history::Attempt;
use super::trace::TraceEvent;
use super::transfer::Transfer;
use super::{Event, World};
use crate::election::{Acquire, Command, Lease, Outcome, Session};
use crate::{Boottime, FencingToken};

/// An application that wants to lead an election.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) node: usize,
    pub(super) election: usize,
    pub(super) holder: Arc<str>,
    pub(super) state: State,
    /// The sessions of this candidacy. There are several if the request was repeated with the same
    /// request id.
    sessions: Vec<Session>,
    request: Option<Acquire>,
    tries: u32,
    pub(super) token: FencingToken,
    /// The session that was last renewed, and when the renewal was sent. Other sessions are not renewed
    /// by that.
    last_renewal: Option<(Session, Boottime)>,
    /// The client is not the leader after this moment.
    pub(super) deadline: Boottime,
    /// The last transfer of this lease.
    pub(super) transfer: Option<Transfer>,
    /// Timers with an earlier generation are ignored.
    generation: u64,
    /// The application is paused until this time.
    pub(super) paused_until: SimTime,
}

/// The state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Idle,
    Acquiring,
    Queued,
    Holding,
    /// The process has ended.
    Dead,
}

// === impl Client ===

impl Client {
    pub(super) fn new(node: usize, election: usize, number: usize) -> Self {
        Self {
            node,
            election,
            holder: format!("app-{number}").into(),
            state: State::Idle,
            sessions: Vec::new(),
            request: None,
            tries: 0,
            token: FencingToken::UNSET,
            last_renewal: None,
            deadline: Boottime::default(),
            transfer: None,
            generation: 0,
            paused_until: SimTime::START,
        }
    }

    /// Whether the client may call itself the leader.
    pub(super) fn is_valid(&self, local: Boottime) -> bool {
        self.state == State::Holding && local < self.deadline
    }

    pub(super) fn ttl(&self) -> Duration {
        self.request.as_ref().map_or(Duration::ZERO, |it| it.ttl)
    }

    /// The session that the group knows.
    pub(super) fn session(&self) -> Option<Session> {
        self.sessions.last().copied()
    }

    /// When the last successful renewal of this session was sent, if it is the session that was renewed last.
    fn last_renewal_of(&self, session: Session) -> Option<Boottime> {
        let (renewed_session, time) = self.last_renewal?;
        (renewed_session == session).then_some(time)
    }

    fn is_acquiring(&self) -> bool {
        matches!(self.state, State::Acquiring | State::Queued)
    }

    fn forget(&mut self, state: State) {
        self.state = state;
        self.sessions.clear();
        self.request = None;
        self.tries = 0;
        self.last_renewal = None;
        self.deadline = Boottime::default();
        self.transfer = None;
    }
}

// === impl World: what clients do ===

impl World {
    pub(super) fn local(&self, client: usize) -> Boottime {
        self.nodes[self.clients[client].node]
            .clock
            .time_at(self.now)
    }

    /// Schedules the client's next turn, after this time on its own clock.
    fn wake_after(&mut self, client: usize, after: Duration) {
        self.clients[client].generation += 1;
        let generation = self.clients[client].generation;
        let after = self.nodes[self.clients[client].node]
            .clock
            .simulated_duration(after);
        self.schedule(after, Event::Act { client, generation });
    }

    fn wake_within(&mut self, client: usize, low: Duration, high: Duration) {
        let [low_ms, high_ms] = [low, high].map(|limit| nanos(limit) / nanos(MS));
        let after = Duration::from_millis(self.rng.between(low_ms, high_ms));
        self.wake_after(client, after);
    }

    /// Lets a client act.
    pub(super) fn act(&mut self, client: usize, generation: u64) {
        if self.clients[client].generation != generation {
            return;
        }
        match self.clients[client].state {
            State::Dead | State::Idle => self.start_candidacy(client),
            State::Acquiring => self.repeat_request(client),
            State::Queued => {
                if !self.have_faults_ended && self.rng.permille(60) {
                    return self.abandon(client);
                }
                self.renew(client, FencingToken::UNSET);
            }
            State::Holding => {
                let is_expired = !self.clients[client].is_valid(self.local(client));
                let resign_permille = if is_expired { 500 } else { 120 };
                if (is_expired || !self.have_faults_ended) && self.rng.permille(resign_permille) {
                    return self.abandon(client);
                }
                if self.is_withdrawn(client) {
                    // The renewal is refused. Only some applications resign then.
                    if self.rng.permille(300) {
                        return self.abandon(client);
                    }
                    return self.wake_within(client, 100 * MS, 500 * MS);
                }
                self.renew(client, self.clients[client].token);
            }
        }
    }

    fn start_candidacy(&mut self, client: usize) {
        let session = Session(self.rng.number());
        let wait = self.have_faults_ended || self.rng.permille(650);
        let number = self.history.attempts.len();
        let request_id = self
            .rng
            .permille(500)
            .then(|| format!("request-{number}").into());
        let candidate = &self.clients[client];
        let request = Acquire {
            election: Arc::clone(&self.elections[candidate.election]),
            holder: Arc::clone(&candidate.holder),
            session,
            ttl: Duration::from_millis(1_000 + 500 * self.rng.below(4)),
            priority: self.rng.below(3).cast_signed() - 1,
            wait,
            metadata: None,
            request_id,
        };
        let candidate = &mut self.clients[client];
        candidate.forget(State::Acquiring);
        candidate.sessions.push(session);
        candidate.request = Some(request.clone());
        self.send_request(client, session, Command::Acquire(request));
        self.wake_within(client, 200 * MS, 1_500 * MS);
    }

    /// Repeats a request that got no response, which must do no harm.
    fn repeat_request(&mut self, client: usize) {
        self.clients[client].tries += 1;
        if self.clients[client].tries > 4 && self.rng.permille(500) {
            return self.abandon(client);
        }
        let Some(mut request) = self.clients[client].request.clone() else {
            return;
        };
        if request.request_id.is_some() && self.rng.permille(300) {
            request.session = Session(self.rng.number());
            self.clients[client].sessions.push(request.session);
            self.clients[client].request = Some(request.clone());
        }
        self.send_request(client, request.session, Command::Acquire(request));
        self.wake_within(client, 200 * MS, 1_500 * MS);
    }

    fn renew(&mut self, client: usize, token: FencingToken) {
        let candidate = &self.clients[client];
        let (Some(request), Some(session)) = (&candidate.request, candidate.session()) else {
            return;
        };
        let pause = request.ttl / 3;
        let election = Arc::clone(&request.election);
        self.send_request(
            client,
            session,
            Command::Renew {
                election,
                session,
                token,
            },
        );
        self.wake_after(client, pause);
    }

    /// Resigns. The client stops relying on the lease before it sends the request.
    fn abandon(&mut self, client: usize) {
        let sessions = std::mem::take(&mut self.clients[client].sessions);
        let election = Arc::clone(&self.elections[self.clients[client].election]);
        let successor_of_transfer = self.successor_of(client);
        self.clients[client].forget(State::Idle);
        for session in sessions {
            let own_choice = self.rng.permille(200).then(|| {
                let other = self.rng.index(self.clients.len());
                Arc::clone(&self.clients[other].holder)
            });
            let successor = successor_of_transfer.clone().or(own_choice);
            let election = Arc::clone(&election);
            self.send_request(
                client,
                session,
                Command::Resign {
                    election,
                    session,
                    token: FencingToken::UNSET,
                    successor,
                },
            );
        }
        self.wake_within(client, 20 * MS, 1_500 * MS);
    }

    /// Ends an application. With `is_noticed`, its sidecar notices that and resigns.
    pub(super) fn kill_client(&mut self, client: usize, is_noticed: bool) {
        if is_noticed {
            self.abandon(client);
        }
        self.clients[client].forget(State::Dead);
        self.wake_within(client, 500 * MS, 4_000 * MS);
    }

    pub(super) fn send_request(&mut self, client: usize, session: Session, command: Command) {
        let what = match &command {
            Command::Acquire(_) => "acquire",
            Command::Renew { .. } => "renew",
            _ => "resign",
        };
        let node = self.clients[client].node;
        let election = self.clients[client].election;
        let attempt = self.history.attempts.len();
        let note = TraceEvent::Request {
            client,
            node,
            attempt,
            what,
            session: session.0,
        };
        self.trace.note(self.now, note);
        self.history.attempts.push(Attempt {
            client,
            election,
            session,
            command,
            sent: self.now,
            sent_local: self.local(client),
            done: None,
            dropped: false,
        });
        let delay = self.rng.duration(MS / 100, MS / 2);
        self.schedule(delay, Event::Request { node, attempt });
    }

    /// Passes the result of a command to the client.
    pub(super) fn handle_response(&mut self, attempt: usize, outcome: &Outcome) {
        let Attempt {
            client,
            session,
            sent_local,
            ..
        } = self.history.attempts[attempt];
        let (what, token) = match outcome {
            Outcome::Done => ("done", 0),
            Outcome::Holds(lease) => ("holds", lease.token.0),
            Outcome::Queued(_) => ("queued", 0),
            Outcome::Held(lease) => ("held", lease.token.0),
            Outcome::Duplicate(lease) => ("duplicate", lease.token.0),
            Outcome::Gone(lease) => ("gone", lease.as_ref().map_or(0, |lease| lease.token.0)),
            Outcome::Full => ("full", 0),
        };
        self.trace.note(
            self.now,
            TraceEvent::Response {
                client,
                attempt,
                what,
                token,
            },
        );
        if !self.clients[client].sessions.contains(&session) {
            return;
        }
        let since = if self.setup.deadline_after_send {
            self.local(client)
        } else {
            sent_local
        };
        match outcome {
            Outcome::Holds(lease) => self.get_lease(client, lease, Some(since)),
            Outcome::Queued(queued) => self.stay_in_queue(client, *queued, since),
            Outcome::Held(_) | Outcome::Duplicate(_) | Outcome::Full => {
                self.clients[client].forget(State::Idle);
                self.wake_within(client, 50 * MS, 1_000 * MS);
            }
            Outcome::Gone(_) => self.abandon(client),
            Outcome::Done => {}
        }
    }

    /// Stores that a session is in the queue. A holder relies on its lease for longer, because the lease was
    /// granted after that.
    fn stay_in_queue(&mut self, client: usize, session: Session, since: Boottime) {
        let candidate = &mut self.clients[client];
        let last_renewal = candidate.last_renewal_of(session).max(Some(since));
        candidate.last_renewal = last_renewal.map(|time| (session, time));
        match candidate.state {
            State::Holding if candidate.sessions.last() == Some(&session) => {
                let Some(request) = &candidate.request else {
                    return;
                };
                let deadline = since + request.ttl * 9 / 10;
                self.extend_deadline(client, deadline);
            }
            State::Acquiring => {
                candidate.state = State::Queued;
                use_session(candidate, session);
                let ttl = candidate.ttl();
                self.wake_after(client, ttl / 3);
            }
            _ => {}
        }
    }

    /// Notifies a client that it holds a lease, as a response or the table shows. Without `since`, the lease counts
    /// from the last renewal.
    fn get_lease(&mut self, client: usize, lease: &Lease, since: Option<Boottime>) {
        let candidate = &mut self.clients[client];
        if !candidate.sessions.contains(&lease.session) {
            let text = format!("client {client} is told to hold {lease:?}, which is not its own");
            return self.report_violation(text);
        }
        let was_holding = candidate.state == State::Holding;
        candidate.state = State::Holding;
        candidate.token = lease.token;
        use_session(candidate, lease.session);
        let since = since.max(candidate.last_renewal_of(lease.session));
        if !was_holding {
            let wait_max = nanos(lease.ttl) / 3;
            // A candidate without a successful renewal must not rely on the lease yet.
            let wait = if since.is_some() {
                self.rng.below(wait_max)
            } else {
                0
            };
            self.wake_after(client, Duration::from_nanos(wait));
        }
        if let Some(since) = since {
            self.extend_deadline(client, since + lease.ttl * 9 / 10);
        }
    }

    /// Lets a client call itself the leader until `deadline`, and checks that no other client does so at the
    /// same time.
    fn extend_deadline(&mut self, client: usize, deadline: Boottime) {
        if self.is_deadline_fixed(client) {
            return;
        }
        let local = self.local(client);
        let candidate = &mut self.clients[client];
        candidate.deadline = candidate.deadline.max(deadline);
        let election = candidate.election;
        let token = candidate.token;
        if !candidate.is_valid(local) {
            return;
        }
        let micros = u64::try_from(candidate.deadline.since(local).as_micros()).unwrap_or(u64::MAX);
        self.trace.note(
            self.now,
            TraceEvent::Valid {
                client,
                token: token.0,
                micros,
            },
        );
        for other in 0..self.clients.len() {
            let candidate = &self.clients[other];
            if other != client
                && candidate.election == election
                && candidate.is_valid(self.local(other))
            {
                let text = format!(
                    "clients {client} (token {token}) and {other} (token {}) both lead",
                    candidate.token
                );
                self.report_violation(text);
            }
        }
    }

    /// Tells the candidates at a node of a lease that the node's table shows.
    pub(super) fn notify_clients(&mut self, node: usize, lease: &Lease) {
        for client in 0..self.clients.len() {
            let candidate = &self.clients[client];
            let is_own_lease = candidate.node == node
                && candidate.is_acquiring()
                && candidate.sessions.contains(&lease.session);
            if is_own_lease && candidate.paused_until <= self.now {
                self.get_lease(client, lease, None);
            }
        }
    }
}

/// Continues with the session that the group knows.
fn use_session(client: &mut Client, session: Session) {
    client.sessions.retain(|it| *it != session);
    client.sessions.push(session);
}
