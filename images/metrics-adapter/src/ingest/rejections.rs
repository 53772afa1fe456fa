//! Counts rejected lines, and keeps a few of them for the log and the status.

use super::counters::Protocol;

/// Maximum number of lines that are kept between two calls of [`Rejections::take`].
const EXAMPLES_MAX: usize = 10;
/// How many bytes from the start of a line are kept.
const LINE_BYTES_MAX: usize = 200;

/// A line of which at least one part was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub protocol: Protocol,
    /// The reason, such as `malformed_line`.
    pub reason: &'static str,
    line: Vec<u8>,
}

/// Why a line is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RejectReason {
    /// The statsd parser refuses the line.
    Statsd(statsd::Reason),
    /// The Graphite parser refuses the line.
    Graphite(statsd::graphite::Reason),
    EmptyName,
    NegativeCounter,
    TypeConflict,
    OverLimit,
    ExpiredTimestamp,
}

/// The rejected lines of all inputs.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    count: u64,
    examples: Vec<Rejection>,
}

// === impl Rejection ===

impl Rejection {
    /// The start of the line, with control characters escaped so that it is safe to print.
    #[must_use]
    pub fn line(&self) -> String {
        let mut text = String::new();
        for character in String::from_utf8_lossy(&self.line).chars() {
            if character.is_control() {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        text
    }
}

// === impl RejectReason ===

impl RejectReason {
    /// The name in the log and in the status.
    fn as_str(self) -> &'static str {
        match self {
            Self::Statsd(reason) => reason.as_str(),
            Self::Graphite(reason) => reason.as_str(),
            Self::EmptyName => "empty_metric_name",
            Self::NegativeCounter => "illegal_negative_counter",
            Self::TypeConflict => "type_conflict",
            Self::OverLimit => "over_limit",
            Self::ExpiredTimestamp => "expired_timestamp",
        }
    }
}

// === impl Rejections ===

impl Rejections {
    /// Counts a line. It is kept only once, so that a frequent line does not hide the others.
    #[cold]
    pub(super) fn add(&mut self, protocol: Protocol, reason: RejectReason, line: &[u8]) {
        self.count += 1;
        let line = &line[..line.len().min(LINE_BYTES_MAX)];
        if self.examples.len() < EXAMPLES_MAX && self.examples.iter().all(|it| it.line != line) {
            self.examples.push(Rejection {
                protocol,
                reason: reason.as_str(),
                line: line.to_vec(),
            });
        }
    }

    /// Number of rejected lines since the start.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the lines that were kept since the last call.
    pub(super) fn take(&mut self) -> Vec<Rejection> {
        std::mem::take(&mut self.examples)
    }
}
