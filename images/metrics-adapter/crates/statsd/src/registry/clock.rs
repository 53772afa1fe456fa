//! The time of the registry, and the time to live of its series.

use std::time::Duration;

/// A moment on a clock that never goes back. Every series stores two of them, so it has only whole seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicSecs(pub u32);

/// A time to live, in whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TtlSecs(pub u32);

// === impl MonotonicSecs ===

impl MonotonicSecs {
    pub(super) const ZERO: Self = Self(0);
    pub(super) const MAX: Self = Self(u32::MAX);

    /// The first second in which a time to live that began during this second has certainly passed.
    pub(super) fn after_ttl(self, ttl: TtlSecs) -> Self {
        Self(self.0.saturating_add(ttl.0).saturating_add(1))
    }

    /// Whole seconds since `earlier`, or 0 if that is later.
    pub(super) fn seconds_since(self, earlier: Self) -> u32 {
        self.0.saturating_sub(earlier.0)
    }
}

// === impl TtlSecs ===

impl TtlSecs {
    /// The series never expires.
    pub const UNLIMITED: Self = Self(0);

    /// Rounds up to whole seconds, so that no series expires early. Zero is [`TtlSecs::UNLIMITED`].
    #[must_use]
    pub fn rounded_up(ttl: Duration) -> Self {
        let started_second = u64::from(ttl.subsec_nanos() > 0);
        Self(u32::try_from(ttl.as_secs().saturating_add(started_second)).unwrap_or(u32::MAX))
    }

    pub(super) fn is_limited(self) -> bool {
        self != Self::UNLIMITED
    }
}
