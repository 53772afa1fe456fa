//! The clock of leases: time since boot, including the time in which the machine sleeps.
//!
//! `std::time::Instant` stops while the machine sleeps, so a lease would last too long. The wall
//! clock can jump. Modules that decide get a [`Boottime`] as an argument and never read the clock.

use std::ops::{Add, AddAssign, Sub};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::FencingToken;

/// Time since this machine was booted, from `CLOCK_BOOTTIME`. The value has no meaning on other
/// machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Boottime(pub Duration);

/// A [`Boottime`] that threads share without a lock. It orders no other memory access.
#[derive(Debug, Default)]
pub struct AtomicBoottime(AtomicU64);

/// The wall clock, in units of 2^-20 seconds. A store that remembers no tokens begins here, so new
/// tokens are above those that it has forgotten. The value stays below 2^53.
#[must_use]
pub fn token_base() -> FencingToken {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    FencingToken(
        (since.as_secs() << 20) + ((u64::from(since.subsec_nanos()) << 20) / 1_000_000_000),
    )
}

// === impl Boottime ===

impl Boottime {
    /// The time now.
    #[must_use]
    pub fn now() -> Self {
        let time = clock_gettime(ClockId::Boottime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        Self(Duration::new(
            seconds,
            u32::try_from(time.tv_nsec).unwrap_or(0),
        ))
    }

    /// Time since `earlier`, or zero if that is in the future.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Nanoseconds since boot, as `clock_gettime(CLOCK_BOOTTIME)` shows them to any process here.
    #[must_use]
    pub fn as_nanos(self) -> u64 {
        u64::try_from(self.0.as_nanos()).unwrap_or(u64::MAX)
    }
}

impl Add<Duration> for Boottime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl AddAssign<Duration> for Boottime {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Boottime {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

// === impl AtomicBoottime ===

impl AtomicBoottime {
    /// The time that was last stored, or else the time of the boot.
    #[must_use]
    pub fn load(&self) -> Boottime {
        Boottime(Duration::from_nanos(self.0.load(Ordering::Relaxed)))
    }

    /// Replaces the time.
    pub fn store(&self, time: Boottime) {
        self.0.store(time.as_nanos(), Ordering::Relaxed);
    }
}
