//! Counters of the peer port, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

/// Why a connection or a frame was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    /// The other side does not speak our protocol.
    #[error("the other side does not speak the protocol of leader-elector's peer port")]
    Garbage,
    /// A message with another version of the protocol than agreed.
    #[error(
        "the other side sent a message in another version of the peer protocol than both have agreed on"
    )]
    Version,
    /// The other side authenticates in another way, or has a wrong secret or certificate.
    #[error(
        "authentication failed: both sides need the same --peer-secret-file, or certificates that \
         --peer-ca has signed"
    )]
    Auth,
    /// The handshake took too long.
    #[error("the other side did not finish the handshake in time")]
    Slow,
    /// A frame that is too long.
    #[error("the other side sent a message that is too long")]
    Oversized,
    /// A frame with a wrong authentication code.
    #[error("the other side sent a message with a wrong signature")]
    Forged,
    /// A genuine frame that was repeated or is out of order.
    #[error("the other side sent a message that was repeated or out of order")]
    Replayed,
    /// A frame for another group.
    #[error("the other side sent a message for another group of members")]
    Foreign,
    /// A frame that cannot be decoded.
    #[error("the other side sent a message that could not be decoded")]
    Malformed,
    /// A frame for another member.
    #[error("the other side sent a message for another member")]
    Misdirected,
    /// Another process with the id of this member.
    #[error(
        "another process runs with a copy of this member's data directory; stop one of the two and \
         empty its data directory"
    )]
    Copied,
}

/// Counters of the peer port. `open_*` are the current numbers of connections.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    refused: [AtomicU64; Refused::ALL.len()],
    /// Received frames.
    pub frames_in: AtomicU64,
    /// Frames that were queued for sending.
    pub frames_out: AtomicU64,
    /// Bytes received after handshakes.
    pub bytes_in: AtomicU64,
    /// Bytes sent after handshakes.
    pub bytes_out: AtomicU64,
    /// Frames that were not sent, because there was no connection or its queue was full.
    pub dropped: AtomicU64,
    /// Frames that arrived before this member belonged to a group.
    pub early: AtomicU64,
    /// Accepted connections of members.
    pub accepted: AtomicU64,
    /// Connections that this member has opened.
    pub dialed: AtomicU64,
    /// Accepted connections that are open.
    pub open_in: AtomicU64,
    /// Connections of this member that are open.
    pub open_out: AtomicU64,
}

// === impl Refused ===

impl Refused {
    /// All reasons.
    pub(crate) const ALL: [Self; 11] = [
        Self::Garbage,
        Self::Version,
        Self::Auth,
        Self::Slow,
        Self::Oversized,
        Self::Forged,
        Self::Replayed,
        Self::Foreign,
        Self::Malformed,
        Self::Misdirected,
        Self::Copied,
    ];

    /// The value of the label `reason`.
    #[must_use]
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Garbage => "garbage",
            Self::Version => "version",
            Self::Auth => "auth",
            Self::Slow => "slow",
            Self::Oversized => "oversized",
            Self::Forged => "forged",
            Self::Replayed => "replayed",
            Self::Foreign => "foreign",
            Self::Malformed => "malformed",
            Self::Misdirected => "misdirected",
            Self::Copied => "copied",
        }
    }
}

// === impl Counters ===

impl Counters {
    /// Number of refusals for this reason.
    #[must_use]
    pub(crate) fn refused(&self, reason: Refused) -> u64 {
        self.refused[reason as usize].load(Ordering::Relaxed)
    }

    /// Counts a refusal. Returns whether it should be logged: the first, second, fourth, eighth and so
    /// on.
    pub(super) fn refuse(&self, reason: Refused) -> bool {
        let before = self.refused[reason as usize].fetch_add(1, Ordering::Relaxed);
        (before + 1).is_power_of_two()
    }
}

pub(super) fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(count as u64, Ordering::Relaxed);
}

/// Increases a counter until this is dropped.
pub(super) struct Gauge<'c>(&'c AtomicU64);

impl<'c> Gauge<'c> {
    pub(super) fn up(counter: &'c AtomicU64) -> Self {
        add(counter, 1);
        Self(counter)
    }
}

impl Drop for Gauge<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
