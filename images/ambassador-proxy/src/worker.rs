//! A worker: one thread with its clients, its connections to servers, and the event loop.
//!
//! While workers handle requests, they share nothing, so they need neither locks nor messages. The kernel
//! spreads new clients over them (`SO_REUSEPORT`).
//!
//! A turn of the loop reads everything that has arrived and lets the [`Core`] decide. Then it writes once to
//! each server and once to each client, so the requests of many clients travel together.
//!
//! The loop uses `mio` instead of a tokio runtime, because a runtime would choose the order of reads and writes
//! itself (see `docs/contributing/design-decisions.md`). Each socket is registered once for reading and writing
//! (edge-triggered), so a turn needs no system calls except one wait, the reads and the writes.

mod accept;
mod coalesce;
mod connection;
mod control;
mod dial;
mod expiry;
mod linger;
mod listener;
mod opening;
mod records;
mod socket;
mod tls;
mod upstream;

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::mpsc;
use std::task::Waker;
use std::time::{Duration, Instant, SystemTime};

use mio::{Events, Poll, Token};
use routing::counters::WorkerStats;
use routing::{Budget, ClientIndex, Core, PoolIndex, TableIndex, UpstreamIndex};
use timestamps::{MonotonicUs, WallUs};

use accept::PoolListener;
use coalesce::Coalescer;
use connection::Connections;
pub(crate) use control::{Command, Handle};
use dial::{Dial, LoopWaker};
use expiry::Expiry;
use linger::Lingering;
pub(crate) use listener::{AddressUse, Listener, bind};
use opening::Opening;

/// Size of the buffer for reading from sockets, in bytes.
const READ_BYTES: usize = 64 * 1024;
/// Maximum number of reads from one socket in one turn, so that a client or server that sends much does not delay
/// others.
const READS_PER_TURN: usize = 4;
/// How often the gauges of the statistics are updated while there is traffic.
const GAUGES_INTERVAL: Duration = Duration::from_millis(100);
/// How often the worker looks for idle clients during a shutdown.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Longest wait for events. `/livez` fails after 10 s without a heartbeat, and each wake-up of an idle worker costs
/// CPU time.
const SLEEP_MAX: Duration = Duration::from_secs(5);

// The two lowest bits of a token encode what kind of socket has an event. The other bits are its index.
const KIND_CLIENT: usize = 0;
const KIND_UPSTREAM: usize = 1;
const KIND_LISTENER: usize = 2;
const KIND_LINGERING: usize = 3;
/// Token of the event that commands have arrived from [`Handle`], or that a lookup has ended.
const WAKER: Token = Token(usize::MAX);

pub(crate) struct Worker {
    poll: Poll,
    core: Core,
    /// Sockets of clients. Each has the same index as its client in the core.
    clients: Connections<ClientIndex>,
    /// Sockets of connections to servers. Each has the same index as its connection in the core.
    upstreams: Connections<UpstreamIndex>,
    /// The connections to servers that wait for DNS or TCP, by their index.
    dials: HashMap<UpstreamIndex, Dial>,
    waker: Waker,
    /// The state of the connections to servers that are not ready for requests yet, by their index.
    openings: HashMap<UpstreamIndex, Opening>,
    listeners: Vec<Option<PoolListener>>,
    lingering: Lingering,
    /// Index in the core of each pool, in the order of the configuration.
    pool_indices: Vec<PoolIndex>,
    commands: mpsc::Receiver<Command>,
    read_buffer: Box<[u8]>,
    /// Clients that may have sent more than was read in the last turn.
    unread_clients: Vec<ClientIndex>,
    /// Connections whose servers may have sent more than was read in the last turn.
    unread_upstreams: Vec<UpstreamIndex>,
    /// Connections to servers that wait until the password file has changed.
    waiting_logins: Vec<UpstreamIndex>,
    /// Memory for lists that the core fills. Empty between uses.
    spare_clients: Vec<ClientIndex>,
    spare_upstreams: Vec<UpstreamIndex>,
    clock: Instant,
    /// The time at the start of the turn, counted from `clock`.
    now: MonotonicUs,
    expiry: Expiry,
    /// When to update the gauges next.
    gauges_due: MonotonicUs,
    /// Whether there was traffic since the gauges were updated.
    gauges_are_old: bool,
    /// When to look for idle clients next. Only used during a shutdown.
    idle_check: MonotonicUs,
    /// No warning about clients that cannot be accepted is logged before this time.
    next_accept_warning: MonotonicUs,
    phase: Phase,
    /// When the listeners were last closed.
    drain_started: Instant,
    /// The flag `--close-busy-clients`.
    closes_busy_clients: bool,
    stats: Arc<WorkerStats>,
    /// Called in each turn to show that the thread is not stuck.
    heartbeat: Box<dyn Fn() + Send>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Serving,
    /// The worker accepts no clients, and disconnects idle ones.
    Draining,
    /// The worker disconnects each client as soon as it has its replies, and then stops.
    Closing,
    Stopped,
}

impl Worker {
    /// A worker without pools. `clock` is the clock of the process. The worker calls `heartbeat` at least
    /// every [`SLEEP_MAX`].
    ///
    /// # Errors
    /// The kernel cannot create an epoll instance.
    pub(crate) fn new(
        budget: Budget,
        seed: u64,
        clock: Instant,
        heartbeat: Box<dyn Fn() + Send>,
    ) -> io::Result<(Worker, Handle)> {
        let poll = Poll::new()?;
        let waker = mio::Waker::new(poll.registry(), WAKER)?;
        let waker = Waker::from(Arc::new(LoopWaker(waker)));
        let (sender, commands) = mpsc::channel();
        let stats = Arc::<WorkerStats>::default();
        let handle = Handle {
            commands: sender,
            waker: waker.clone(),
            stats: Arc::clone(&stats),
        };
        let worker = Worker {
            poll,
            core: Core::new(Vec::new(), budget, seed, Arc::clone(&stats)),
            clients: Connections::new(),
            upstreams: Connections::new(),
            dials: HashMap::new(),
            waker,
            openings: HashMap::new(),
            listeners: Vec::new(),
            lingering: Lingering::default(),
            pool_indices: Vec::new(),
            commands,
            read_buffer: vec![0; READ_BYTES].into_boxed_slice(),
            unread_clients: Vec::new(),
            unread_upstreams: Vec::new(),
            waiting_logins: Vec::new(),
            spare_clients: Vec::new(),
            spare_upstreams: Vec::new(),
            clock,
            now: MonotonicUs::ZERO,
            expiry: Expiry::new(),
            gauges_due: MonotonicUs::ZERO,
            gauges_are_old: false,
            idle_check: MonotonicUs::ZERO,
            next_accept_warning: MonotonicUs::ZERO,
            phase: Phase::Serving,
            drain_started: clock,
            closes_busy_clients: false,
            stats,
            heartbeat,
        };
        Ok((worker, handle))
    }

    /// Runs the event loop until a command stops it.
    ///
    /// # Errors
    /// Waiting for events has failed, or a listener could not be added to epoll.
    pub(crate) fn run(mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(1024);
        coalesce::prepare_thread();
        let mut coalescer = Coalescer::default();
        let mut event_count = 0;
        while self.phase != Phase::Stopped {
            let last_turn_start = self.now;
            let last_turn_end = self.read_clock();
            let mut wait = self.time_until_next_task(last_turn_end);
            let pause = coalescer.pause_length(self.core.active_clients(), event_count);
            let mut wait_start = last_turn_end;
            if !pause.is_zero() && pause < wait {
                coalesce::pause(pause);
                wait -= pause;
                wait_start = self.read_clock();
            }

            match self.poll.poll(&mut events, Some(wait)) {
                // A signal or the profiler has interrupted the wait. `events` is empty, and no event is lost.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => result?,
            }
            (self.heartbeat)();
            self.now = self.read_clock();
            self.core.set_now(self.now);

            coalescer.observe_turn(last_turn_start..last_turn_end, wait_start..self.now);
            event_count = events.iter().count();
            self.turn(&events)?;
        }
        Ok(())
    }

    fn read_clock(&self) -> MonotonicUs {
        MonotonicUs::after_origin(self.clock.elapsed())
    }

    /// How long the worker may wait for events before it has something else to do.
    fn time_until_next_task(&self, now: MonotonicUs) -> Duration {
        if !self.unread_clients.is_empty() || !self.unread_upstreams.is_empty() {
            return Duration::ZERO;
        }
        let mut next = self.expiry.next_check(self.core.next_deadline());
        if self.is_shutting_down() {
            next = next.min(self.now + IDLE_CHECK_INTERVAL);
        }
        if self.gauges_are_old || !self.waiting_logins.is_empty() {
            next = next.min(self.gauges_due);
        }
        for listener in self.listeners.iter().flatten() {
            if listener.may_have_clients {
                next = next.min(listener.retry_at);
            }
        }
        // The kernel waits for whole milliseconds. Rounding down would make the loop turn without a pause until
        // the task is due.
        let wait_ms = next.ticks().saturating_sub(now.ticks()).div_ceil(1000);
        Duration::from_micros(wait_ms.saturating_mul(1000)).min(SLEEP_MAX)
    }

    /// Reads everything that has arrived, handles timeouts, and writes all output.
    fn turn(&mut self, events: &Events) -> io::Result<()> {
        self.stats.turns.add(1);
        for index in std::mem::take(&mut self.unread_clients) {
            self.read_listed_client(index);
        }
        for index in std::mem::take(&mut self.unread_upstreams) {
            self.read_listed_upstream(index);
        }

        for event in events {
            let token = event.token();
            if token == WAKER {
                self.handle_commands()?;
                self.poll_lookups();
                continue;
            }
            let index = token.0 >> 2;
            match token.0 & 3 {
                KIND_CLIENT => self.client_event(ClientIndex::new(index), event),
                KIND_UPSTREAM => self.upstream_event(UpstreamIndex::new(index), event),
                KIND_LINGERING => {
                    self.lingering
                        .drain(index, &mut self.read_buffer, self.poll.registry());
                }
                _ => self.listener_event(index),
            }
        }

        self.retry_listeners();
        if let Some(cutoff) = self.expiry.advance(self.now, self.core.next_deadline()) {
            self.core.expire_due_by(cutoff);
        }
        if self.is_shutting_down() {
            self.close_idle_clients();
        }
        let gauges_are_due = self.now >= self.gauges_due;
        if gauges_are_due {
            self.retry_logins();
        }
        self.flush();

        if gauges_are_due {
            self.refresh_gauges();
        }
        self.gauges_are_old = !gauges_are_due;
        Ok(())
    }

    fn is_shutting_down(&self) -> bool {
        matches!(self.phase, Phase::Draining | Phase::Closing)
    }

    /// Does what has to be done about ten times a second: updates the gauges and the difference to the Unix time,
    /// and closes lingering connections.
    fn refresh_gauges(&mut self) {
        self.gauges_due = self.now + GAUGES_INTERVAL;
        self.core.refresh_gauges();
        self.lingering.expire(self.now);

        // The Unix time may have been set since the last time.
        let unix_time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.core.set_wall_time(WallUs::after_origin(unix_time));
    }

    // === Reading ===

    fn client_event(&mut self, index: ClientIndex, event: &mio::event::Event) {
        let Some(connection) = self.clients.get_mut(index) else {
            return;
        };
        connection.handle_event(event);
        if event.is_writable() && !self.core.client_output(index).is_empty() {
            self.flush_client(index);
        }
        self.read_client(index);
    }

    fn read_listed_client(&mut self, index: ClientIndex) {
        if let Some(connection) = self.clients.get_mut(index) {
            connection.is_listed = false;
            self.read_client(index);
        }
    }

    fn read_client(&mut self, index: ClientIndex) {
        for _ in 0..READS_PER_TURN {
            let Some(connection) = self.clients.get_mut(index) else {
                return;
            };
            if !connection.readable || !self.core.client_wants_read(index) {
                return;
            }
            match connection.read(&mut self.read_buffer) {
                Ok(0) => return self.core.client_eof(index),
                Ok(length) => self.core.client_input(index, &self.read_buffer[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => return self.core.client_failed(index),
            }
        }
        self.clients
            .list_if_readable(&mut self.unread_clients, index);
    }

    // === Writing ===

    /// Writes the output of all connections. Then reads from the clients and servers that had to wait until
    /// there was room, which may cause more output.
    fn flush(&mut self) {
        let mut clients = std::mem::take(&mut self.spare_clients);
        let mut upstreams = std::mem::take(&mut self.spare_upstreams);
        loop {
            self.core.take_upstreams_to_flush(&mut upstreams);
            let upstream_count = upstreams.len();
            for index in upstreams.drain(..) {
                self.flush_upstream(index);
            }
            self.core.take_clients_to_flush(&mut clients);
            let client_count = clients.len();
            for index in clients.drain(..) {
                self.flush_client(index);
            }

            let resumed_clients = self.resume_clients(&mut clients);
            self.core.take_upstreams_to_resume(&mut upstreams);
            let resumed = resumed_clients + upstreams.len();
            for index in upstreams.drain(..) {
                self.read_upstream(index);
            }
            if upstream_count == 0 && client_count == 0 && resumed == 0 {
                break;
            }
        }
        self.spare_clients = clients;
        self.spare_upstreams = upstreams;
    }

    /// Reads from the clients that had to wait and may send requests again. `list` is empty before and afterwards.
    /// Returns their number.
    #[inline]
    fn resume_clients(&mut self, list: &mut Vec<ClientIndex>) -> usize {
        self.core.take_clients_to_resume(list);
        let count = list.len();
        for index in list.drain(..) {
            if self.core.has_client(index) {
                self.core.client_resume(index);
                self.read_client(index);
            }
        }
        count
    }

    /// Writes the output of a client, and closes the connection if the core has finished with the client.
    fn flush_client(&mut self, index: ClientIndex) {
        if !self.core.has_client(index) {
            return;
        }
        let Some(connection) = self.clients.get_mut(index) else {
            return;
        };
        if self.core.client_ends_with_output(index) {
            connection.socket.send_with_end();
        }
        connection.writable = connection.writable || self.core.client_needs_write_probe(index);
        while connection.writable && !self.core.client_output(index).is_empty() {
            match connection.write(self.core.client_output(index)) {
                Ok(sent) => self.core.client_sent(index, sent),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(_) => {
                    self.core.client_failed(index);
                    break;
                }
            }
        }
        if self.core.client_is_finished(index) {
            // The socket is closed when `connection` is dropped. This also removes it from epoll.
            let connection = self.clients.remove(index);
            if let Some(connection) = connection
                && self.core.client_lingers(index)
            {
                self.lingering
                    .take(connection.socket, self.poll.registry(), self.now);
            }
            self.core.remove_client(index);
        }
    }
}
