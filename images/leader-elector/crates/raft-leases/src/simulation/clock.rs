//! Clocks of simulated machines. Each one has its own speed and its own start.

use std::time::Duration;

use super::rng::Rng;
use crate::Boottime;

/// One millisecond of simulated time, in nanoseconds.
pub(super) const MS: u64 = 1_000_000;
/// One second of simulated time, in nanoseconds.
pub(super) const SECOND: u64 = 1_000 * MS;
/// Ticks of a correct clock in a million ticks of simulated time.
const MILLION: u64 = 1_000_000;
/// Largest error of a clock, in parts of a million.
pub(super) const DRIFT_PPM_MAX: u64 = 50_000;

/// The clock of a machine, from one boot to the next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    rate_ppm: u64,
    /// Simulated time at which the machine was booted.
    boot_time: u64,
    /// The value of the clock at that time.
    offset: u64,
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
            boot_time: 0,
            offset: rng.between(SECOND, 1_000_000 * SECOND),
        }
    }

    /// Boots the machine. The clock keeps its error and starts near zero.
    pub(super) fn boot(&mut self, now: u64, rng: &mut Rng) {
        self.boot_time = now;
        self.offset = rng.between(SECOND, 20 * SECOND);
    }

    /// The value of the clock at a simulated time.
    pub(super) fn time_at(&self, now: u64) -> Boottime {
        let elapsed = (now - self.boot_time) * self.rate_ppm / MILLION;
        Boottime(Duration::from_nanos(self.offset + elapsed))
    }

    /// Simulated time in which this much time passes on the clock.
    pub(super) fn simulated_duration(&self, duration: Duration) -> u64 {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX / MILLION);
        nanos * MILLION / self.rate_ppm
    }
}
