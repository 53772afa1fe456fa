//! Points in time for cores, which get the time as an argument and so cannot use `Instant`.
//!
//! A [`Time`] is one number, and is stored and printed as that number. Its type names the clock and the resolution, so
//! mixing two clocks or two units does not compile.

#![forbid(unsafe_code)]

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Monotonic time in milliseconds.
pub type MonotonicMs = Time<Monotonic, 1_000>;
/// Monotonic time in microseconds.
pub type MonotonicUs = Time<Monotonic, 1_000_000>;
/// Wall-clock time in milliseconds.
pub type WallMs = Time<Wall, 1_000>;
/// Wall-clock time in microseconds.
pub type WallUs = Time<Wall, 1_000_000>;
/// Wall-clock time in nanoseconds, as file systems report it.
pub type WallNs = Time<Wall, 1_000_000_000>;

/// A clock that never goes back. Its origin is arbitrary, so its times mean nothing to another process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic;

/// The clock whose origin is the Unix epoch. It can jump in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wall;

/// A number of ticks since the origin of a clock. All arithmetic saturates, and rounds durations down to whole ticks.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time<Clock, const PER_SECOND: u64>(u64, PhantomData<Clock>);

// === impl Time ===

impl<Clock, const PER_SECOND: u64> Time<Clock, PER_SECOND> {
    /// The origin of the clock.
    pub const ZERO: Self = Self::new(0);
    /// A time after all others.
    pub const NEVER: Self = Self::new(u64::MAX);

    const NANOS_PER_TICK: u64 = NANOS_PER_SECOND / PER_SECOND;

    /// Takes a number of ticks that was stored or received.
    #[inline]
    #[must_use]
    pub const fn new(ticks: u64) -> Self {
        Self(ticks, PhantomData)
    }

    /// The time this long after the origin of the clock.
    #[inline]
    #[must_use]
    pub const fn after_origin(elapsed: Duration) -> Self {
        let whole = elapsed.as_secs().saturating_mul(PER_SECOND);
        Self::new(whole.saturating_add(elapsed.subsec_nanos() as u64 / Self::NANOS_PER_TICK))
    }

    /// The number of ticks, to be stored or sent.
    #[inline]
    #[must_use]
    pub const fn ticks(self) -> u64 {
        self.0
    }

    /// How long after `earlier` this time is, or zero if it is before.
    #[inline]
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        let ticks = self.0.saturating_sub(earlier.0);
        let nanos = ticks % PER_SECOND * Self::NANOS_PER_TICK;
        Duration::new(ticks / PER_SECOND, nanos as u32)
    }

    /// The same time in another resolution.
    #[inline]
    #[must_use]
    pub const fn convert<const OTHER: u64>(self) -> Time<Clock, OTHER> {
        Time::after_origin(self.since(Self::ZERO))
    }
}

impl<Clock, const PER_SECOND: u64> Add<Duration> for Time<Clock, PER_SECOND> {
    type Output = Self;

    #[inline]
    fn add(self, duration: Duration) -> Self {
        Self::new(self.0.saturating_add(Self::after_origin(duration).0))
    }
}

impl<Clock: Copy, const PER_SECOND: u64> AddAssign<Duration> for Time<Clock, PER_SECOND> {
    #[inline]
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl<Clock, const PER_SECOND: u64> Sub<Duration> for Time<Clock, PER_SECOND> {
    type Output = Self;

    #[inline]
    fn sub(self, duration: Duration) -> Self {
        Self::new(self.0.saturating_sub(Self::after_origin(duration).0))
    }
}

impl<Clock, const PER_SECOND: u64> fmt::Debug for Time<Clock, PER_SECOND> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<Clock, const PER_SECOND: u64> Serialize for Time<Clock, PER_SECOND> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, Clock, const PER_SECOND: u64> Deserialize<'de> for Time<Clock, PER_SECOND> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u64::deserialize(deserializer).map(Self::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_equals_that_of_saturating_numbers() {
        let numbers = [0, 1, 999, 1_000, 1_001, 1 << 40, u64::MAX - 1, u64::MAX];
        for a in numbers {
            for b in numbers {
                let time = WallMs::new(a);
                let duration = Duration::from_millis(b);
                assert_eq!((time + duration).ticks(), a.saturating_add(b));
                assert_eq!((time - duration).ticks(), a.saturating_sub(b));
                assert_eq!(
                    time.since(WallMs::new(b)),
                    Duration::from_millis(a.saturating_sub(b))
                );
            }
        }
        assert_eq!(WallNs::ZERO + Duration::MAX, WallNs::NEVER);
    }

    #[test]
    fn parts_of_a_tick_are_rounded_down() {
        assert_eq!(
            (MonotonicMs::ZERO + Duration::from_micros(1_999)).ticks(),
            1
        );
        assert_eq!(WallNs::new(3_001_999_999).convert(), WallMs::new(3_001));
    }
}
