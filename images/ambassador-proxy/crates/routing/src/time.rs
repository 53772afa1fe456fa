//! Conversions of the worker's time. Some run for each request, so they avoid the detour through a [`Duration`].

use std::ops::Add;
use std::time::Duration;

use timestamps::{MonotonicMs, MonotonicUs, WallUs};

/// The timeout of a pool, converted once to the unit of the worker's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout {
    micros: u64,
}

/// Derives the Unix time from the worker's time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WallClock {
    /// Wraps around if the Unix time is the smaller one.
    offset_us: u64,
}

/// The millisecond in which `time` lies.
#[inline]
pub(crate) fn millisecond_of(time: MonotonicUs) -> MonotonicMs {
    MonotonicMs::new(time.ticks() / 1_000)
}

// === impl Timeout ===

impl Timeout {
    pub(crate) fn new(duration: Duration) -> Timeout {
        Timeout {
            micros: duration.as_micros() as u64,
        }
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_micros(self.micros)
    }
}

impl Add<Timeout> for MonotonicUs {
    type Output = MonotonicUs;

    #[inline]
    fn add(self, timeout: Timeout) -> MonotonicUs {
        MonotonicUs::new(self.ticks().saturating_add(timeout.micros))
    }
}

// === impl WallClock ===

impl WallClock {
    /// A clock that shows `wall` at the time `now`.
    pub(crate) fn new(wall: WallUs, now: MonotonicUs) -> WallClock {
        WallClock {
            offset_us: wall.ticks().wrapping_sub(now.ticks()),
        }
    }

    pub(crate) fn at(self, now: MonotonicUs) -> WallUs {
        WallUs::new(self.offset_us.wrapping_add(now.ticks()))
    }
}
