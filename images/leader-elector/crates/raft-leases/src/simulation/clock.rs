//! Clocks of simulated machines. Each one has its own speed and its own start.

use std::ops::{Add, Sub};
use std::time::Duration;

use super::rng::Rng;
use crate::Boottime;

/// One millisecond of simulated time.
pub(super) const MS: Duration = Duration::from_millis(1);
/// One second of simulated time.
pub(super) const SECOND: Duration = Duration::from_secs(1);
/// Ticks of a correct clock in a million ticks of simulated time.
const MILLION: u64 = 1_000_000;
/// Largest error of a clock, in parts of a million.
pub(super) const DRIFT_PPM_MAX: u64 = 50_000;

/// The true time of a simulation, which no machine can read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SimTime(Duration);

/// The clock of a machine, from one boot to the next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    rate_ppm: u64,
    /// Simulated time at which the machine was booted.
    boot_time: SimTime,
    /// The value of the clock at that time.
    offset: Duration,
}

/// Converts a duration for the trace, or for exact arithmetic.
pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

// === impl SimTime ===

impl SimTime {
    pub(super) const START: Self = Self(Duration::ZERO);
    pub(super) const MAX: Self = Self(Duration::MAX);

    pub(super) fn as_nanos(self) -> u64 {
        nanos(self.0)
    }
}

impl Add<Duration> for SimTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl Sub for SimTime {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

// === impl Clock ===

impl Clock {
    /// Creates a clock with a random error. Most clocks have the largest one.
    pub(super) fn any(rng: &mut Rng) -> Self {
        let rate_ppm = match rng.below(4) {
            0 => MILLION - DRIFT_PPM_MAX,
            1 => MILLION + DRIFT_PPM_MAX,
            _ => rng.between(MILLION - DRIFT_PPM_MAX, MILLION + DRIFT_PPM_MAX + 1),
        };
        Self {
            rate_ppm,
            boot_time: SimTime::START,
            offset: rng.duration(SECOND, 1_000_000 * SECOND),
        }
    }

    /// Boots the machine. The clock keeps its error and starts near zero.
    pub(super) fn boot(&mut self, now: SimTime, rng: &mut Rng) {
        self.boot_time = now;
        self.offset = rng.duration(SECOND, 20 * SECOND);
    }

    /// The value of the clock at a simulated time.
    pub(super) fn time_at(&self, now: SimTime) -> Boottime {
        let elapsed = nanos(now - self.boot_time) * self.rate_ppm / MILLION;
        Boottime(self.offset + Duration::from_nanos(elapsed))
    }

    /// Simulated time in which this much time passes on the clock.
    pub(super) fn simulated_duration(&self, duration: Duration) -> Duration {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX / MILLION);
        Duration::from_nanos(nanos * MILLION / self.rate_ppm)
    }
}
