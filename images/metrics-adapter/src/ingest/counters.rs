//! Counters of received lines. [`crate::metrics`] gives them their names.

use std::sync::atomic::{AtomicU64, Ordering};

use statsd::graphite;
use statsd::{EVENT_KINDS, EventKind, Reason};

/// All reasons, in the order of [`Counters::sample_errors`].
pub const REASONS: [Reason; 10] = [
    Reason::MalformedLine,
    Reason::MixedTaggingStyles,
    Reason::NotEnoughParts,
    Reason::InvalidExtendedAggregateType,
    Reason::MalformedComponent,
    Reason::MalformedValue,
    Reason::InvalidSampleFactor,
    Reason::MalformedContainerId,
    Reason::IllegalEvent,
    Reason::NotFinite,
];

/// All reasons of Graphite, in the order of [`Counters::graphite_errors`].
pub const GRAPHITE_REASONS: [graphite::Reason; 5] = [
    graphite::Reason::MalformedLine,
    graphite::Reason::TooLong,
    graphite::Reason::MalformedValue,
    graphite::Reason::NotANumber,
    graphite::Reason::MalformedTimestamp,
];

/// Everything that the core has counted since its start.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counters {
    /// Number of batches. A batch is the datagrams of one system call, or one read from a stream.
    pub batches: u64,
    /// Lines that were not empty.
    pub lines: u64,
    /// Samples in them, refused ones too.
    pub samples: u64,
    /// Refused lines and samples, in the order of [`REASONS`].
    pub sample_errors: [u64; REASONS.len()],
    /// Samples with at least one label: that is what the original counts under this name.
    pub tags: u64,
    /// Invalid tags. The rest of the line is used.
    pub tag_errors: u64,
    /// Events that were applied, in the order of [`EVENT_KINDS`]. A sampled timer is one event with a weight.
    pub events: [u64; EVENT_KINDS.len()],
    /// Events that no rule matched.
    pub events_unmapped: u64,
    /// Events that a rule with `action: map` matched.
    pub events_mapped: u64,
    /// Events that a rule with `action: drop` matched.
    pub events_dropped: u64,
    /// Negative counter increments, which are rejected.
    pub illegal_negative_counter: u64,
    /// Rules that made no name.
    pub empty_metric_name: u64,
    /// Events refused because a limit of the registry was met.
    pub events_over_limit: u64,
    /// Events in whose name or tag names characters outside ASCII became `_`.
    pub non_ascii_replaced: u64,
    /// Events whose name is of another kind. At most [`CONFLICT_NAMES_MAX`] names; further ones
    /// are counted under [`CONFLICT_REST`].
    pub conflicts: Vec<Conflict>,
    pub graphite_lines: u64,
    /// Invalid Graphite lines, in the order of [`GRAPHITE_REASONS`].
    pub graphite_errors: [u64; GRAPHITE_REASONS.len()],
    /// Samples of Graphite that were too old when they came.
    pub graphite_expired: u64,
    /// Samples of Graphite that a rule discards.
    pub graphite_dropped: u64,
    /// Bad tags of Graphite lines.
    pub graphite_tag_errors: u64,
    /// Rules of the mapping of statsd lines that is in use.
    pub statsd_rules: u64,
    /// Rules of the mapping of Graphite lines that is in use.
    pub graphite_rules: u64,
    /// The memory of lines.
    pub cache: CacheCounters,
    /// Sockets that are listened on.
    pub listeners: Vec<ListenerCounters>,
    /// Targets that lines are passed on to.
    pub relays: Vec<RelayCounters>,
}

/// Names that [`Counters::conflicts`] tells apart.
pub const CONFLICT_NAMES_MAX: usize = 256;
/// Stands for all other names; no metric can have it.
pub const CONFLICT_REST: &str = "<other>";

/// One row of `events_conflict_total`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Type of the refused values.
    pub kind: EventKind,
    /// The name that is taken.
    pub name: String,
    /// How often.
    pub count: u64,
}

/// The memory of lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheCounters {
    /// Lines remembered.
    pub length: u64,
    /// Bytes of their keys.
    pub bytes: u64,
    /// Lookups.
    pub gets: u64,
    /// Lookups that found something.
    pub hits: u64,
    /// Lines forgotten to make room.
    pub evictions: u64,
}

/// Description and counters of one listener. The reader thread updates them; a clone is a snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListenerCounters {
    /// Transport of the socket.
    pub transport: Transport,
    /// Protocol of the lines.
    pub protocol: Protocol,
    /// Address or path, with the port that the kernel gave.
    pub address: String,
    /// Datagrams, or reads of a stream.
    pub packets: SingleWriterCounter,
    pub bytes: SingleWriterCounter,
    /// Datagrams longer than what can be read (unix only): their last line is lost.
    pub truncated: SingleWriterCounter,
    /// Datagrams that the kernel dropped because the receive buffer was full. On a unix socket the sender waits or gets
    /// an error instead.
    pub kernel_drops: SingleWriterCounter,
    /// Receive buffer in bytes, as the kernel accounts it (twice the requested size).
    pub receive_buffer_bytes: u64,
    /// Connections accepted.
    pub connections: SingleWriterCounter,
    /// Connections open.
    pub open: SingleWriterCounter,
    /// Connections closed at once because there are too many.
    pub connections_refused: SingleWriterCounter,
    /// Connections closed because they were idle and others found no place.
    pub connections_idle: SingleWriterCounter,
    /// Connections closed here in the middle of a line or with bytes unread, which are lost.
    pub connections_cut: SingleWriterCounter,
    /// Connections that ended with an error, and failures to take one.
    pub connection_errors: SingleWriterCounter,
    /// Connections closed because a line did not end.
    pub long_lines: SingleWriterCounter,
    /// Lines of which at least one part was rejected.
    pub rejected_lines: SingleWriterCounter,
    /// Inode of the socket, which identifies it in `/proc/net/udp`.
    pub(super) inode: u64,
}

/// How bytes come in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    #[default]
    Udp,
    Tcp,
    /// Unix datagram.
    Unixgram,
}

/// Protocol of received lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// statsd in any dialect.
    #[default]
    Statsd,
    /// Graphite plaintext.
    Graphite,
}

/// Description and counters of one relay target. The reader thread updates them; a clone is a snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RelayCounters {
    /// Address of the target, as configured.
    pub target: String,
    /// Packets handed to the system.
    pub packets: SingleWriterCounter,
    pub bytes: SingleWriterCounter,
    /// Lines put into packets.
    pub lines: SingleWriterCounter,
    /// Lines that no packet can take.
    pub long_lines: SingleWriterCounter,
    /// Lines thrown away because the target is down or slow.
    pub dropped_lines: SingleWriterCounter,
    /// Failures to resolve, connect or send.
    pub errors: SingleWriterCounter,
    /// 1 while there is a socket to the target, else 0.
    pub connected: SingleWriterCounter,
}

/// A counter that only the reader thread writes, and all threads read.
#[derive(Debug, Default)]
pub struct SingleWriterCounter(AtomicU64);

// === impl Counters ===

impl Counters {
    pub(super) fn refused(&mut self, reason: Reason) {
        self.sample_errors[reason as usize] += 1;
    }

    /// How often lines or samples were refused so.
    #[must_use]
    pub fn sample_errors(&self, reason: Reason) -> u64 {
        self.sample_errors[reason as usize]
    }

    /// Number of applied events of a kind.
    #[must_use]
    pub fn events(&self, kind: EventKind) -> u64 {
        self.events[kind as usize]
    }

    pub(super) fn conflict(&mut self, kind: EventKind, name: &str) {
        let same = |row: &&mut Conflict| row.kind == kind && row.name == name;
        if let Some(row) = self.conflicts.iter_mut().find(same) {
            row.count += 1;
        } else if name == CONFLICT_REST || self.conflicts.len() < CONFLICT_NAMES_MAX {
            self.conflicts.push(Conflict {
                kind,
                name: name.to_owned(),
                count: 1,
            });
        } else {
            self.conflict(kind, CONFLICT_REST);
        }
    }
}

// === impl Transport ===

impl Transport {
    /// Name in logs and labels.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::Tcp => "tcp",
            Self::Unixgram => "unixgram",
        }
    }
}

// === impl Protocol ===

impl Protocol {
    /// Name in logs and labels.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Statsd => "statsd",
            Self::Graphite => "graphite",
        }
    }
}

// === impl SingleWriterCounter ===

impl SingleWriterCounter {
    /// There is one writer, so that no read-modify-write is needed.
    pub(super) fn add(&self, amount: u64) {
        self.0
            .store(self.get().wrapping_add(amount), Ordering::Relaxed);
    }

    pub(super) fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// For readings that several threads take.
    pub(super) fn raise(&self, value: u64) {
        self.0.fetch_max(value, Ordering::Relaxed);
    }

    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Clone for SingleWriterCounter {
    fn clone(&self) -> Self {
        Self(AtomicU64::new(self.get()))
    }
}

impl PartialEq for SingleWriterCounter {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}
