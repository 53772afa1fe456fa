//! The thread that reads all sockets of pushed inputs.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use mio::event::Event;
use mio::{Events, Interest, Poll, Token, Waker};
use nix::errno::Errno;

use super::counters::{ListenerCounters, Protocol, RelayCounters, Transport};
use super::failures::RecentFailures;
use super::receive::{BATCH, RecvBatch};
use super::relay::Relay;
use super::sockets::{self, Connections, Datagrams};
use super::streams::{Streams, TURN_BYTES, Turn};
use super::{Ingest, IngestConfig};

/// Interval of the periodic work: expiring series, flushing relays and checking for dropped datagrams.
const TICK: Duration = Duration::from_secs(1);
/// Time at shutdown for emptying the sockets, and then for sending the queued lines to relays.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum pause between reads under load. Waking up for each datagram costs more than processing it.
const PAUSE_MAX: Duration = Duration::from_millis(1);
/// A shorter pause is not worth its timer.
const PAUSE_MIN: Duration = Duration::from_micros(200);
/// Part of a receive buffer that may fill in a pause ...
const PAUSE_SHARE: u64 = 8;
/// ... at a rate that loopback hardly gives: a datagram a microsecond, of a packet's overhead in
/// the kernel.
const PAUSE_BYTES_PER_MICROSECOND: u64 = 1300;
/// Batches of one socket in a turn, where streams are read too.
const BATCHES: usize = 16;
/// Ticks between two log lines about datagrams that were lost.
const DROPS_LOG_TICKS: u32 = 10;

/// Token of the waker, which other threads use.
const WAKER: Token = Token(0);
/// The first relay; the tokens before belong to listeners.
const RELAYS: usize = 1 << 16;
/// The first connection.
const CONNECTIONS: usize = 1 << 24;

/// The sockets of all pushed inputs, and the epoll instance that watches them.
#[derive(Debug)]
pub(super) struct Reader {
    poll: Poll,
    waker: Arc<Waker>,
    datagrams: Vec<Datagrams>,
    streams: Streams,
    relay: Relay,
    /// Sockets of datagrams, and listeners, that may have something to read, in the order of their
    /// turns.
    ready: VecDeque<Token>,
    /// Listeners that failed to accept a connection, for example without free file descriptors. They are retried at the
    /// next tick, because epoll does not report the connection again.
    failed: Vec<Token>,
    has_logged_non_ascii: bool,
    rejection_reasons: RecentFailures,
}

/// Logs now and then that datagrams were lost.
#[derive(Debug, Default)]
struct Drops {
    /// Datagrams that had been received when the drops were read last.
    packets: u64,
    logged: u64,
    quiet_ticks: u32,
}

// === impl Reader ===

impl Reader {
    /// Binds and registers everything.
    pub(super) fn bind(config: &IngestConfig) -> anyhow::Result<Self> {
        let poll = Poll::new()
            .context("cannot create the epoll instance for statsd and Graphite sockets")?;
        let waker = Arc::new(
            Waker::new(poll.registry(), WAKER)
                .context("cannot create the eventfd of the thread that receives metrics")?,
        );
        let buffer = config.read_buffer;
        let mut datagrams = Vec::new();
        for (addresses, protocol) in [
            (&config.udp, Protocol::Statsd),
            (&config.graphite_udp, Protocol::Graphite),
        ] {
            for address in addresses {
                datagrams.push(Datagrams::udp(address, protocol, buffer)?);
            }
        }
        if let Some(path) = &config.unixgram {
            let mode = config.unixgram_mode;
            datagrams.push(Datagrams::unix(path, mode, Protocol::Statsd, buffer)?);
        }
        let mut listeners = Vec::new();
        for (addresses, protocol) in [
            (&config.tcp, Protocol::Statsd),
            (&config.graphite_tcp, Protocol::Graphite),
        ] {
            for address in addresses {
                listeners.push(Connections::tcp(address, protocol)?);
            }
        }
        let mut token = WAKER.0;
        let mut next = || {
            token += 1;
            Token(token)
        };
        let registry = poll.registry();
        for socket in &mut datagrams {
            socket
                .register(registry, next())
                .context("cannot add a statsd or Graphite datagram socket to epoll")?;
        }
        for listener in &mut listeners {
            let socket = &mut listener.socket;
            registry
                .register(socket, next(), Interest::READABLE)
                .context("cannot add a statsd or Graphite TCP socket to epoll")?;
        }
        let relay_registry = registry
            .try_clone()
            .context("cannot duplicate the epoll instance for the statsd relay")?;
        let relay = Relay::new(
            &config.relay,
            config.relay_packet_bytes_max,
            relay_registry,
            Arc::clone(&waker),
            RELAYS,
        )?;
        Ok(Self {
            poll,
            waker,
            datagrams,
            streams: Streams::new(listeners, CONNECTIONS),
            relay,
            ready: VecDeque::new(),
            failed: Vec::new(),
            has_logged_non_ascii: false,
            rejection_reasons: RecentFailures::default(),
        })
    }

    pub(super) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    pub(super) fn counts(&self) -> Vec<Arc<ListenerCounters>> {
        self.datagrams
            .iter()
            .map(|socket| &socket.counts)
            .chain(self.streams.listeners.iter().map(|socket| &socket.counts))
            .cloned()
            .collect()
    }

    pub(super) fn relay_counts(&self) -> Vec<Arc<RelayCounters>> {
        self.relay.counts().cloned().collect()
    }

    /// Reads until a stop is requested, and then empties the sockets.
    pub(super) fn run(mut self, ingest: &Ingest, beat: &dyn Fn()) -> io::Result<()> {
        let mut batch = RecvBatch::new();
        let mut events = Events::with_capacity(256);
        let mut next_tick = Instant::now();
        let mut drops = Drops::default();
        let pause = self.pause();
        while !ingest.is_stopping() {
            beat();
            let now = Instant::now();
            if now >= next_tick {
                next_tick = now + TICK;
                self.tick(ingest);
                drops.check(&self.datagrams);
            }
            let idle = if self.is_idle() {
                next_tick - now
            } else {
                Duration::ZERO
            };
            self.wait(&mut events, idle)?;
            let is_busy = now.elapsed() < pause;
            self.turn(ingest, &mut batch, beat);
            if is_busy && self.is_idle() {
                #[expect(clippy::disallowed_methods, reason = "collects input into batches")]
                std::thread::sleep(pause);
            }
        }
        self.finish(ingest, &mut batch, &mut events, beat)
    }

    /// Returns the pause between two polls, which is short enough that no receive buffer can fill.
    fn pause(&self) -> Duration {
        let buffers = self
            .datagrams
            .iter()
            .map(|socket| match socket.counts.transport {
                Transport::Udp | Transport::Tcp => socket.counts.receive_buffer_bytes,
                // By default, the queue of a unix socket holds only ten datagrams of any size.
                Transport::Unixgram => 0,
            });
        let pause = buffers.min().map_or(PAUSE_MAX, |bytes| {
            Duration::from_micros(bytes / PAUSE_SHARE / PAUSE_BYTES_PER_MICROSECOND)
        });
        if pause < PAUSE_MIN {
            Duration::ZERO
        } else {
            pause.min(PAUSE_MAX)
        }
    }

    /// Waits for readiness events, and queues their sockets.
    fn wait(&mut self, events: &mut Events, timeout: Duration) -> io::Result<()> {
        match self.poll.poll(events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            waited => waited?,
        }
        for event in events.iter() {
            self.note(event);
        }
        Ok(())
    }

    fn note(&mut self, event: &Event) {
        match event.token() {
            WAKER => self.relay.woken(),
            token @ Token(CONNECTIONS..) => self.streams.queue(token),
            token @ Token(RELAYS..) => self.relay.ready(token),
            // There are few, and the queue has one place for each.
            token if !self.ready.contains(&token) => self.ready.push_back(token),
            _ => {}
        }
    }

    /// Whether no source is known to have data.
    fn is_idle(&self) -> bool {
        self.ready.is_empty() && !self.streams.are_ready()
    }

    /// Gives every socket of datagrams that is ready a turn, and all streams together one.
    fn turn(&mut self, ingest: &Ingest, batch: &mut RecvBatch, beat: &dyn Fn()) {
        for _ in 0..self.ready.len() {
            let Some(token) = self.ready.pop_front() else {
                break;
            };
            let index = token.0 - WAKER.0 - 1;
            let turn = match index.checked_sub(self.datagrams.len()) {
                None => self.read_datagrams(ingest, batch, index, beat),
                Some(index) => self.streams.accept(index, self.poll.registry()),
            };
            match turn {
                Turn::More => self.ready.push_back(token),
                Turn::Failed => self.failed.push(token),
                Turn::Empty => {}
            }
        }
        self.streams.turn(ingest, &mut self.relay, beat);
        self.relay.turn();
    }

    /// Reads several batches if streams are ready too, because unread datagrams are dropped while streams can wait.
    fn read_datagrams(
        &mut self,
        ingest: &Ingest,
        batch: &mut RecvBatch,
        index: usize,
        beat: &dyn Fn(),
    ) -> Turn {
        let batches = if self.streams.are_ready() { BATCHES } else { 1 };
        let before = self.datagrams[index].counts.bytes.get();
        for _ in 0..batches {
            if self.read_batch(ingest, batch, index, beat) == Turn::Empty {
                return Turn::Empty;
            }
            if self.datagrams[index].counts.bytes.get() - before > TURN_BYTES as u64 {
                break;
            }
        }
        Turn::More
    }

    fn read_batch(
        &mut self,
        ingest: &Ingest,
        batch: &mut RecvBatch,
        index: usize,
        beat: &dyn Fn(),
    ) -> Turn {
        let Datagrams { counts, .. } = &self.datagrams[index];
        let received = match batch.receive(self.datagrams[index].fd()) {
            Ok(received) => received,
            Err(Errno::EINTR) => return Turn::More,
            Err(Errno::EAGAIN) => return Turn::Empty,
            Err(error) => {
                let socket = &mut self.datagrams[index];
                if socket.failures.is_new(error.desc()) {
                    tracing::warn!(
                        address = socket.counts.address,
                        %error,
                        "reading datagrams failed; trying again when more arrive"
                    );
                }
                return Turn::Empty;
            }
        };
        let mut bytes = 0;
        let mut hold = ingest.hold(beat);
        hold.begin();
        for index in 0..received.count {
            let (lines, read) = batch.get(index);
            bytes += read;
            hold.take(counts, lines);
        }
        drop(hold);
        if !self.relay.is_empty() && counts.protocol == Protocol::Statsd {
            for index in 0..received.count {
                self.relay.lines(batch.get(index).0);
            }
        }
        counts.packets.add(received.count as u64);
        counts.bytes.add(bytes as u64);
        counts.truncated.add(received.truncated);
        if received.count == BATCH {
            Turn::More
        } else {
            Turn::Empty
        }
    }

    /// Does the work that is due every second.
    fn tick(&mut self, ingest: &Ingest) {
        let renewed = ingest.lock().sweep();
        if renewed > 0 {
            tracing::info!(
                series = renewed,
                "summaries and histograms were reset: the new mapping changes their \
                 buckets or quantiles"
            );
        }
        if !self.has_logged_non_ascii && ingest.core().has_replaced_non_ascii() {
            self.has_logged_non_ascii = true;
            tracing::warn!(
                "characters outside ASCII in names of metrics or tags become `_`, so different \
                 metrics may be mixed; to keep them apart, set `non_ascii_names: encode` under \
                 `defaults` in the mapping file"
            );
        }
        self.report_rejections(ingest);
        self.relay.tick();
        self.streams.tick();
        for socket in &mut self.datagrams {
            socket.failures.tick();
        }
        while let Some(token) = self.failed.pop() {
            if !self.ready.contains(&token) {
                self.ready.push_back(token);
            }
        }
    }

    /// Logs some of the lines that were rejected since the last tick, and keeps one for the status.
    fn report_rejections(&mut self, ingest: &Ingest) {
        self.rejection_reasons.tick();
        let mut rejections = ingest.core().rejections.take();
        for rejection in &rejections {
            let protocol = rejection.protocol.as_str();
            let reason = rejection.reason;
            if self.rejection_reasons.is_new(reason) {
                tracing::warn!(
                    protocol,
                    reason,
                    "lines are being rejected; `ctl status` and the debug log show examples"
                );
            }
            tracing::debug!(protocol, reason, line = rejection.line(), "rejected a line");
        }
        if let Some(rejection) = rejections.pop() {
            *ingest.lock_last_rejection() = Some(rejection);
        }
    }

    /// Reads what the kernel holds, ends the streams, and lets relays send what waits.
    fn finish(
        mut self,
        ingest: &Ingest,
        batch: &mut RecvBatch,
        events: &mut Events,
        beat: &dyn Fn(),
    ) -> io::Result<()> {
        let until = Instant::now() + DRAIN_TIMEOUT;
        self.ready.clear();
        self.ready
            .extend((1..=self.datagrams.len() + self.streams.listeners.len()).map(Token));
        self.streams.queue_all();
        while !self.is_idle() && Instant::now() < until {
            beat();
            self.turn(ingest, batch, beat);
        }
        self.streams.close_all();
        sockets::read_kernel_drops(self.datagrams.iter().map(|socket| &*socket.counts));
        self.relay.flush();
        let until = Instant::now() + DRAIN_TIMEOUT;
        while self.relay.is_busy() && Instant::now() < until {
            beat();
            self.wait(events, Duration::from_millis(100))?;
        }
        Ok(())
    }
}

// === impl Drops ===

impl Drops {
    fn check(&mut self, sockets: &[Datagrams]) {
        let packets = sockets
            .iter()
            .map(|socket| socket.counts.packets.get())
            .sum();
        if packets != self.packets {
            self.packets = packets;
            sockets::read_kernel_drops(sockets.iter().map(|socket| &*socket.counts));
        }

        let drops: u64 = sockets
            .iter()
            .map(|socket| socket.counts.kernel_drops.get())
            .sum();
        self.quiet_ticks = self.quiet_ticks.saturating_sub(1);
        if drops > self.logged && self.quiet_ticks == 0 {
            let lost = drops - self.logged;
            tracing::warn!(
                lost,
                total = drops,
                "the kernel dropped datagrams because the receive buffer was full; a larger \
                 buffer may help"
            );
            self.logged = drops;
            self.quiet_ticks = DROPS_LOG_TICKS;
        }
    }
}
