//! Receives the lines of pushed inputs: one thread reads all statsd and Graphite sockets, and adds their values to the
//! series.
//!
//! One thread, because gauges that are shifted, conflicts of kinds and limits need an order, and
//! because it takes several million lines a second (see docs/benchmarks.md): more than a sidecar's
//! application sends.
//!
//! [`Core`] decides what a line does and is pure; `reader` is the thread, with `sockets`,
//! `receive` (datagrams), `framing` (streams) and `relay` for what it touches. `points` adds OTLP requests, on other
//! threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use management::{Traffic, TrafficKind, TrafficSource};
use mio::Waker;
use parking_lot::{Condvar, Mutex, MutexGuard};

use statsd::Dialects;
use statsd::mapping::Mapping;
use statsd::registry::{Limits, MonotonicSecs, Registry};

use crate::scrapers::{Scraper, Scrapers};

mod cache;
mod core;
mod counters;
mod failures;
mod fair_mutex;
mod framing;
mod outdated;
mod points;
mod reader;
mod receive;
mod rejections;
mod relay;
mod saved_state;
mod sockets;
mod streams;
#[cfg(test)]
mod tests;

pub use self::core::Core;
pub use counters::{
    CONFLICT_NAMES_MAX, CONFLICT_REST, CacheCounters, Conflict, Counters, GRAPHITE_REASONS,
    ListenerCounters, Protocol, REASONS, RelayCounters, SingleWriterCounter, Transport,
};
pub use fair_mutex::FairMutex;
pub(crate) use outdated::Revision;
pub use points::OtlpConfig;
use points::Points;
pub(crate) use points::PointsError;
use reader::Reader;
pub use rejections::Rejection;
use saved_state::Saving;

/// Longest wait for the end of the reader, which takes two seconds at most.
const JOIN_MAX: Duration = Duration::from_secs(3);
/// Bytes of lines that are processed before a waiting thread gets the locks. This takes some milliseconds at most, when
/// every line is short and new.
const HOLD_BYTES: usize = 32 << 10;

/// Sockets of pushed inputs, and settings for their lines.
#[derive(Debug, Default)]
pub struct IngestConfig {
    /// host:port each; Go's `:9125` means all addresses.
    pub udp: Vec<String>,
    /// host:port each.
    pub tcp: Vec<String>,
    /// Path of a unix datagram socket. An abandoned socket is replaced; any other existing file is refused.
    pub unixgram: Option<std::path::PathBuf>,
    /// Permissions of the unix socket, such as 0o755.
    pub unixgram_mode: u32,
    /// host:port each, Graphite plaintext over TCP.
    pub graphite_tcp: Vec<String>,
    /// host:port each, Graphite plaintext over UDP.
    pub graphite_udp: Vec<String>,
    /// The OTLP input, whose ports `otlp_server` binds.
    pub otlp: OtlpConfig,
    /// Wanted receive buffer of UDP and unix sockets, in bytes; 0 for the system's default.
    pub read_buffer: usize,
    /// Tag dialects of statsd.
    pub dialects: Dialects,
    /// Mapping of statsd lines.
    pub mapping: Arc<Mapping>,
    /// Mapping of Graphite lines; its observer settings are not used.
    pub graphite_mapping: Arc<Mapping>,
    /// Graphite series are forgotten after this long (default 5 min), unless a rule says otherwise.
    pub graphite_ttl: Duration,
    /// Bounds of the registry.
    pub limits: Limits,
    /// Raw lines remembered with their series, at most so many.
    pub cache_size: usize,
    /// Where lines are passed on to: `udp://host:port`, `tcp://host:port`, `unix:///path`.
    pub relay: Vec<String>,
    /// Longest packet to a relay.
    pub relay_packet_bytes_max: usize,
}

/// The bound sockets, and the series that were received on them.
#[derive(Debug)]
pub struct Ingest {
    // Locked in this order.
    registry: FairMutex<Registry>,
    core: FairMutex<Core>,
    points: Points,
    has_otlp: bool,
    started: Instant,
    listeners: Vec<Arc<ListenerCounters>>,
    relays: Vec<Arc<RelayCounters>>,
    last_rejection: Mutex<Option<Rejection>>,
    scrapers: Mutex<Scrapers>,
    saving: Saving,
    waker: Arc<Waker>,
    stopping: AtomicBool,
    phase: Mutex<Phase>,
    ended: Condvar,
}

/// State of the reader thread.
#[derive(Debug)]
enum Phase {
    Bound(Box<Reader>),
    Running,
    Ended,
}

/// Locks the core and the registry when the first line arrives, and releases them periodically.
struct LazyGuard<'a> {
    ingest: &'a Ingest,
    beat: &'a dyn Fn(),
    locked: Option<Locked<'a>>,
    /// Bytes that may be processed before the locks are released.
    left: usize,
}

/// Core and registry.
struct Locked<'a> {
    core: MutexGuard<'a, Core>,
    registry: MutexGuard<'a, Registry>,
    now: MonotonicSecs,
    wall_time: SystemTime,
}

// === impl Ingest ===

impl Ingest {
    /// Binds every socket without reading.
    ///
    /// # Errors
    /// An address or socket file cannot be bound. The error names it.
    pub fn bind(config: IngestConfig) -> anyhow::Result<Arc<Self>> {
        let reader = Reader::bind(&config)?;
        let mut core = Core::new(config.dialects, config.mapping, config.cache_size);
        core.remap_graphite(config.graphite_mapping, config.graphite_ttl);
        Ok(Arc::new(Self {
            core: FairMutex::new("line cache", core),
            registry: FairMutex::new("series", Registry::new(config.limits)),
            points: Points::new(&config.otlp, config.limits.bytes_max),
            has_otlp: !config.otlp.listen.is_empty(),
            started: Instant::now(),
            listeners: reader.counts(),
            relays: reader.relay_counts(),
            last_rejection: Mutex::default(),
            scrapers: Mutex::default(),
            saving: Saving::default(),
            waker: reader.waker(),
            stopping: AtomicBool::new(false),
            phase: Mutex::new(Phase::Bound(Box::new(reader))),
            ended: Condvar::new(),
        }))
    }

    /// Reads until [`Ingest::stop`]; then what is in the sockets already, for at most a second, and
    /// gives what waits for relays another second. Calls `beat` at least every second.
    ///
    /// # Errors
    /// The system cannot wait for the sockets any more. A second call does nothing.
    pub fn run(&self, beat: impl Fn()) -> std::io::Result<()> {
        let mut phase = self.phase();
        let reader = match std::mem::replace(&mut *phase, Phase::Running) {
            Phase::Bound(reader) => reader,
            other => {
                *phase = other;
                return Ok(());
            }
        };
        drop(phase);
        let result = reader.run(self, &beat);
        *self.phase() = Phase::Ended;
        self.ended.notify_all();
        result
    }

    /// Signals the reader to stop. Series and counters remain readable.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        // The reader checks the flag at least once a second, even if it cannot be woken.
        if let Err(error) = self.waker.wake() {
            tracing::warn!(
                %error,
                "waking the thread that reads statsd and Graphite lines failed; it stops \
                 within a second"
            );
        }
    }

    /// Waits up to three seconds for the reader thread to end. If the process exits earlier, lines that
    /// were not relayed yet are lost.
    pub fn join(&self) {
        let is_running = |phase: &mut Phase| matches!(phase, Phase::Running);
        let waited = self
            .ended
            .wait_while_for(&mut self.phase(), is_running, JOIN_MAX);
        if waited.timed_out() {
            tracing::warn!(
                "reading the last statsd and Graphite lines took too long; some may be lost"
            );
        }
    }

    /// The number of statsd lines, Graphite lines and OTLP points since the start.
    pub(crate) fn lines(&self) -> u64 {
        let points = self.points.count();
        self.core().lines() + points
    }

    /// Records that a response has all series, with the values of at least this many lines.
    pub(crate) fn set_scraped(&self, scraper: Scraper, lines: u64) {
        self.scrapers.lock().add(scraper, lines);
    }

    /// The number of lines that no response has shown.
    pub(crate) fn unscraped_lines(&self) -> u64 {
        let scraped = self.scrapers.lock().shown_lines();
        self.lines() - scraped
    }

    /// Whether no scraper has all lines. With `awaits_round`, also whether any scraper may lack some.
    pub(crate) fn needs_scrape(&self, awaits_round: bool) -> bool {
        let lines = self.lines();
        let scrapers = self.scrapers.lock();
        scrapers.shown_lines() < lines || (awaits_round && scrapers.may_lack(lines))
    }

    /// Warns about lines that no response has shown. Must be called after the reader has ended.
    pub(crate) fn log_unscraped(&self) {
        let lines = self.unscraped_lines();
        if lines > 0 {
            tracing::warn!(
                lines,
                "exiting with pushed samples that were never scraped; a last scrape needs a running \
                 scraper, --await-scrape, and a --grace above the scrape interval"
            );
        }
    }

    /// The series; hold it for a slice of a page only, the reader waits meanwhile. Between two
    /// slices it has its turn.
    pub fn registry(&self) -> &FairMutex<Registry> {
        &self.registry
    }

    /// Seconds on the clock of the registry.
    #[must_use]
    pub fn now(&self) -> MonotonicSecs {
        MonotonicSecs(u32::try_from(self.started.elapsed().as_secs()).unwrap_or(u32::MAX))
    }

    /// Takes another mapping of statsd lines; see [`Core::remap`].
    pub fn remap(&self, mapping: Arc<Mapping>) {
        let Locked { core, registry, .. } = &mut self.lock();
        core.remap(registry, mapping);
    }

    /// Takes another mapping of Graphite lines; series stay. Series without a time to live of their
    /// own get `ttl`.
    pub fn remap_graphite(&self, mapping: Arc<Mapping>, ttl: Duration) {
        self.core().remap_graphite(mapping, ttl);
    }

    /// Returns all counters, after reading the kernel's current drop counts.
    #[must_use]
    pub fn counters(&self) -> Counters {
        let mut counters = self.core().counters();
        counters.listeners = self.listener_counters();
        counters.relays = self.relay_counters();
        counters
    }

    /// Reads the counters of the sockets, without waiting for the reader.
    #[must_use]
    pub fn listener_counters(&self) -> Vec<ListenerCounters> {
        let listeners = self.listeners.iter().map(Arc::as_ref);
        sockets::read_kernel_drops(listeners.clone());
        listeners.cloned().collect()
    }

    /// Reads the counters of the relays, without waiting for the reader.
    #[must_use]
    pub fn relay_counters(&self) -> Vec<RelayCounters> {
        self.relays.iter().map(Arc::as_ref).cloned().collect()
    }

    /// Returns a line that was rejected in the last second in which any was, without waiting for the reader.
    #[must_use]
    pub fn last_rejection(&self) -> Option<Rejection> {
        self.lock_last_rejection().clone()
    }

    fn lock_last_rejection(&self) -> MutexGuard<'_, Option<Rejection>> {
        self.last_rejection.lock()
    }

    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock()
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// For lines that may be many; calls `beat` now and then.
    fn hold<'a>(&'a self, beat: &'a dyn Fn()) -> LazyGuard<'a> {
        LazyGuard {
            ingest: self,
            beat,
            locked: None,
            left: HOLD_BYTES,
        }
    }

    fn lock(&self) -> Locked<'_> {
        #[cfg(test)]
        HELD.set(true);
        // After a panic, some counters may be wrong, but all data is valid.
        let mut registry = self.registry.lock();
        let wall_time = SystemTime::now();
        registry.set_wall_time(wall_time.duration_since(UNIX_EPOCH).unwrap_or_default());
        Locked {
            core: self.core(),
            registry,
            now: self.now(),
            wall_time,
        }
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        self.core.lock()
    }
}

impl TrafficSource for Ingest {
    fn snapshot(&self) -> Vec<Traffic> {
        let Counters {
            listeners, relays, ..
        } = self.counters();
        let listeners = listeners.into_iter().map(|listener| Traffic {
            kind: TrafficKind::Listener,
            name: format!(
                "{}-{}",
                listener.protocol.as_str(),
                listener.transport.as_str()
            ),
            address: listener.address,
            open: listener.open.get(),
            connections: listener.connections.get(),
            bytes_in: listener.bytes.get(),
            messages_in: listener.packets.get(),
            errors: listener.kernel_drops.get()
                + listener.connections_refused.get()
                + listener.connection_errors.get()
                + listener.long_lines.get(),
            ..Traffic::default()
        });
        let relays = relays.into_iter().map(|relay| Traffic {
            kind: TrafficKind::Upstream,
            name: "relay".to_owned(),
            address: relay.target,
            open: relay.connected.get(),
            bytes_out: relay.bytes.get(),
            messages_out: relay.packets.get(),
            errors: relay.errors.get(),
            ..Traffic::default()
        });
        listeners.chain(relays).collect()
    }
}

// === impl LazyGuard ===

impl<'a> LazyGuard<'a> {
    /// Counts a batch.
    fn begin(&mut self) {
        self.locked().core.begin();
    }

    /// Takes whole lines that a listener has received.
    #[inline]
    fn take(&mut self, listener: &ListenerCounters, lines: &[u8]) {
        let mut rest = lines;
        loop {
            let (lines, later) = cut(rest, self.left);
            let rejected = self.locked().take(listener.protocol, lines);
            listener.add_rejected(rejected);
            self.left = self.left.saturating_sub(lines.len());
            if self.left == 0 {
                self.release();
            }
            if later.is_empty() {
                return;
            }
            rest = later;
        }
    }

    /// Releases the locks, so that waiting threads get them.
    #[cold]
    fn release(&mut self) {
        self.locked = None;
        self.left = HOLD_BYTES;
        (self.beat)();
    }

    #[inline]
    fn locked(&mut self) -> &mut Locked<'a> {
        self.locked.get_or_insert_with(|| self.ingest.lock())
    }
}

/// Cuts after the first line that ends at `bytes` or later.
#[inline]
fn cut(lines: &[u8], bytes: usize) -> (&[u8], &[u8]) {
    if lines.len() <= bytes {
        return (lines, &[]);
    }
    let end = memchr::memchr(b'\n', &lines[bytes..]);
    lines.split_at(end.map_or(lines.len(), |end| bytes + end + 1))
}

// Whether this thread holds the locks. In tests, code that may take long asserts that it does not.
#[cfg(test)]
thread_local!(static HELD: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });

#[cfg(test)]
impl Drop for Locked<'_> {
    fn drop(&mut self) {
        HELD.set(false);
    }
}

// === impl Locked ===

impl Locked<'_> {
    /// Takes whole lines, and returns how many of them were rejected.
    #[inline]
    fn take(&mut self, protocol: Protocol, lines: &[u8]) -> u64 {
        let rejected_before = self.core.rejections.count();
        match protocol {
            Protocol::Statsd => self.core.datagram(&mut self.registry, lines, self.now),
            Protocol::Graphite => {
                self.core
                    .graphite(&mut self.registry, lines, self.now, self.wall_time);
            }
        }
        self.core.rejections.count() - rejected_before
    }

    fn sweep(&mut self) -> u64 {
        self.core.sweep(&mut self.registry, self.now)
    }
}
