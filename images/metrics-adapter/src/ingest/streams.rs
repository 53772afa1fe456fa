//! Accepts, reads and closes the TCP connections of pushed inputs.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use management::listener::is_spare;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use super::Ingest;
use super::counters::{ListenerCounters, Protocol};
use super::framing::Framing;
use super::relay::Relay;
use super::sockets::Connections;

#[cfg(test)]
mod tests;

/// Maximum number of connections of all listeners. A further one evicts an idle one, or is closed at once.
const CONNECTIONS_MAX: usize = if cfg!(test) { 8 } else { 1024 };
/// Connections accepted before others get their turn.
const ACCEPT_BATCH: usize = 64;
const READ_BYTES: usize = if cfg!(test) { 4 << 10 } else { 64 << 10 };
/// Bytes of a turn of all connections together. Their senders can wait; those of datagrams cannot.
pub(super) const TURN_BYTES: usize = 4 * READ_BYTES;
/// A connection may be evicted after this many idle ticks (two minutes). Graphite clients send once a minute.
pub(super) const IDLE_TICKS: u32 = 120;

/// All connections, and the sockets they come from.
#[derive(Debug, Default)]
pub(super) struct Streams {
    pub(super) listeners: Vec<Connections>,
    slots: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// Slots that may have something to read, in the order of their turns.
    ready: VecDeque<usize>,
    ticks: u32,
    /// The token of the first slot.
    first_token: usize,
    /// The read buffer.
    buffer: Vec<u8>,
}

/// Whether a source may have more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    More,
    Empty,
    /// The listener failed and must be tried again later.
    Failed,
}

/// One stream.
#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    framing: Framing,
    counts: Arc<ListenerCounters>,
    /// The connection is in the queue.
    ready: bool,
    /// The tick in which the connection last sent data.
    last_read_tick: u32,
    /// Whether nothing was read from this connection yet.
    is_new: bool,
}

/// Why a connection was closed.
enum CloseReason {
    ClosedByClient,
    Failed,
    LongLine,
    /// The connection was idle, and another one needed its place.
    Idle,
    /// The process is shutting down.
    Stopped,
}

// === impl Streams ===

impl Streams {
    pub(super) fn new(listeners: Vec<Connections>, first_token: usize) -> Self {
        // Without listeners nothing is ever read.
        let buffer = vec![0; if listeners.is_empty() { 0 } else { READ_BYTES }];
        Self {
            listeners,
            first_token,
            buffer,
            ..Self::default()
        }
    }

    /// Queues a socket that may have data to read.
    pub(super) fn queue(&mut self, token: Token) {
        self.queue_slot(token.0 - self.first_token);
    }

    /// Puts all connections into the queue.
    pub(super) fn queue_all(&mut self) {
        for slot in 0..self.slots.len() {
            self.queue_slot(slot);
        }
    }

    /// Puts a connection into the queue, unless it stands there.
    fn queue_slot(&mut self, slot: usize) {
        if let Some(Some(connection)) = self.slots.get_mut(slot)
            && !std::mem::replace(&mut connection.ready, true)
        {
            self.ready.push_back(slot);
        }
    }

    /// Whether something may be there to read.
    pub(super) fn are_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// To be called once a second.
    pub(super) fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        for listener in &mut self.listeners {
            listener.failures.tick();
        }
    }

    /// Accepts the pending connections of a listener.
    pub(super) fn accept(&mut self, index: usize, registry: &Registry) -> Turn {
        let Some(listener) = self.listeners.get(index) else {
            return Turn::Empty;
        };
        let counts = Arc::clone(&listener.counts);
        for _ in 0..ACCEPT_BATCH {
            let mut stream = match self.listeners[index].socket.accept() {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Turn::Empty,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    counts.connection_errors.add(1);
                    if self.listeners[index].failures.is_new(&error.to_string()) {
                        tracing::warn!(
                            address = counts.address,
                            %error,
                            "accepting a connection failed; trying again within a second"
                        );
                    }
                    return Turn::Failed;
                }
            };
            let full = self.slots.len() - self.free.len() >= CONNECTIONS_MAX;
            if (full || !is_spare(stream.as_raw_fd())) && !self.close_idle() {
                counts.connections_refused.add(1);
                continue;
            }
            let slot = self.free.pop().unwrap_or_else(|| {
                self.slots.push(None);
                self.slots.len() - 1
            });
            let token = Token(self.first_token + slot);
            if let Err(error) = registry.register(&mut stream, token, Interest::READABLE) {
                counts.connection_errors.add(1);
                tracing::debug!(
                    address = counts.address,
                    %error,
                    "closing a new connection: it could not be added to epoll"
                );
                self.free.push(slot);
                continue;
            }
            // Keepalive frees the slot of a peer that has vanished without closing its connection.
            if let Err(error) = socket2::SockRef::from(&stream).set_keepalive(true) {
                tracing::debug!(
                    address = counts.address,
                    %error,
                    "turning on TCP keepalive failed; if this client disappears, its connection \
                     stays open"
                );
            }
            counts.connections.add(1);
            counts.open.add(1);
            self.slots[slot] = Some(Connection {
                stream,
                framing: Framing::default(),
                counts: Arc::clone(&counts),
                ready: false,
                last_read_tick: self.ticks,
                is_new: true,
            });
            // A client usually sends right after it connects, so read without waiting for an event.
            self.queue_slot(slot);
        }
        Turn::More
    }

    /// Reads from every connection that is ready, once at most, and [`TURN_BYTES`] in all; those
    /// that have had no turn are the next.
    pub(super) fn turn(&mut self, ingest: &Ingest, relay: &mut Relay, beat: &dyn Fn()) {
        let mut left = TURN_BYTES;
        for _ in 0..self.ready.len() {
            let Some(slot) = self.ready.pop_front() else {
                return;
            };
            let Some(connection) = &mut self.slots[slot] else {
                continue;
            };
            let ended = match connection.stream.read(&mut self.buffer) {
                Ok(0) => {
                    connection.take_last_line(ingest, relay, beat);
                    Err(CloseReason::ClosedByClient)
                }
                Ok(read) => {
                    left = left.saturating_sub(read);
                    connection.last_read_tick = self.ticks;
                    connection.take(&self.buffer[..read], ingest, relay, beat)
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    connection.ready = false;
                    continue;
                }
                Err(_) => Err(CloseReason::Failed),
            };
            match ended {
                Ok(()) => self.ready.push_back(slot),
                Err(ended) => self.close(slot, &ended),
            }
            if left == 0 {
                return;
            }
        }
    }

    /// Closes all connections, none with an error.
    pub(super) fn close_all(&mut self) {
        self.ready.clear();
        for slot in 0..self.slots.len() {
            self.close(slot, &CloseReason::Stopped);
        }
    }

    /// Closes the connection that has been idle longest, if one has for long enough.
    fn close_idle(&mut self) -> bool {
        let idle = |slot: usize| {
            let connection = self.slots[slot]
                .as_ref()
                .filter(|connection| !connection.ready)?;
            Some((self.ticks.wrapping_sub(connection.last_read_tick), slot))
        };
        let longest = (0..self.slots.len()).filter_map(idle).max();
        let Some((IDLE_TICKS.., slot)) = longest else {
            return false;
        };
        if self.slots[slot].as_ref().is_some_and(Connection::is_unread) {
            // The connection has just sent data, so its turn comes soon.
            self.queue_slot(slot);
            return false;
        }
        self.close(slot, &CloseReason::Idle);
        true
    }

    /// Closes a connection. The text after its last line feed is dropped: it may be incomplete, and half a line can be
    /// another valid line.
    fn close(&mut self, slot: usize, ended: &CloseReason) {
        let Some(connection) = self.slots[slot].take() else {
            return;
        };
        self.free.push(slot);
        let is_cut = connection.framing.is_partial() || connection.is_unread();
        let counts = &connection.counts;
        counts.open.set(counts.open.get() - 1);
        match ended {
            CloseReason::LongLine => counts.long_lines.add(1),
            CloseReason::Failed => counts.connection_errors.add(1),
            CloseReason::Idle => counts.connections_idle.add(1),
            CloseReason::Stopped | CloseReason::ClosedByClient => {}
        }
        if matches!(ended, CloseReason::Idle | CloseReason::Stopped) {
            counts.connections_cut.add(u64::from(is_cut));
        }
    }
}

// === impl Connection ===

impl Connection {
    /// Whether the kernel has unread bytes of the connection.
    fn is_unread(&self) -> bool {
        matches!(self.stream.peek(&mut [0]), Ok(1..))
    }

    /// The client has closed the connection, so the text after the last line feed is a line too.
    fn take_last_line(&mut self, ingest: &Ingest, relay: &mut Relay, beat: &dyn Fn()) {
        std::mem::take(&mut self.framing).finish(|line| {
            ingest.hold(beat).take(&self.counts, line);
            if self.counts.protocol == Protocol::Statsd {
                relay.lines(line);
            }
        });
    }

    fn take(
        &mut self,
        bytes: &[u8],
        ingest: &Ingest,
        relay: &mut Relay,
        beat: &dyn Fn(),
    ) -> Result<(), CloseReason> {
        if std::mem::take(&mut self.is_new) && is_http(bytes) {
            tracing::debug!("closing a connection that sent an HTTP request instead of metrics");
            return Err(CloseReason::Failed);
        }

        let counts = &self.counts;
        counts.packets.add(1);
        counts.bytes.add(bytes.len() as u64);
        let mut hold = ingest.hold(beat);
        hold.begin();
        let framed = self.framing.read(bytes, |lines| {
            hold.take(counts, lines);
            if counts.protocol == Protocol::Statsd && !relay.is_empty() {
                hold.release();
                relay.lines(lines);
            }
        });
        framed.map_err(|_| CloseReason::LongLine)
    }
}

/// Whether a connection begins with an HTTP request. Web pages can send one to any port of this
/// machine, and the lines of its body would count as metrics.
fn is_http(bytes: &[u8]) -> bool {
    let line = bytes
        .split(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default()
        .trim_ascii_end();
    let Some(space) = line.iter().rposition(|byte| *byte == b' ') else {
        return false;
    };
    let (path, version) = line.split_at(space);
    version.starts_with(b" HTTP/1.") && path.first().is_some_and(u8::is_ascii_uppercase)
}
