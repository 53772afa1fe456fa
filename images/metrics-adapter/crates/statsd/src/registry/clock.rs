//! The time of the registry.

/// A moment on a clock that never goes back. Every series stores two of them, so it has only whole seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicSecs(pub u32);

impl MonotonicSecs {
    pub(super) const ZERO: Self = Self(0);
    pub(super) const MAX: Self = Self(u32::MAX);

    /// The first second in which a time to live that began during this second has certainly passed.
    pub(super) fn after_ttl(self, ttl_seconds: u32) -> Self {
        Self(self.0.saturating_add(ttl_seconds).saturating_add(1))
    }

    /// Whole seconds since `earlier`, or 0 if that is later.
    pub(super) fn seconds_since(self, earlier: Self) -> u32 {
        self.0.saturating_sub(earlier.0)
    }
}
