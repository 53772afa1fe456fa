//! Keeps log-sidecar from slowing down the application beside it.
//!
//! All threads have the same priority, because they share locks with the thread that reads files. The application is
//! favoured by a rate limit, and by the weights of cgroups. Only the user can set those, so ours is logged at startup.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use processes::Cgroup;

/// Files with the CPU weight of this container, and half the default weight, for cgroups v2 and v1.
const LOW_WEIGHTS: [(&str, u64); 2] = [("cpu.weight", 50), ("cpu.shares", 512)];

/// How often a throttled reader checks whether the rate limit still applies.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Limits how many bytes are read in a second.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    rate: Option<u64>,
    /// Time at which the next bytes can be read.
    free: Mutex<Option<Instant>>,
}

/// Describes whether the application has priority over this process.
#[must_use]
pub(crate) fn describe_cpu_weight() -> String {
    let cgroup = Cgroup::own("cpu");
    let weight = |(name, low): (&str, u64)| {
        let path = cgroup.file(&[name])?.display().to_string();
        Some((path, cgroup.number(&[name])?, low))
    };
    match LOW_WEIGHTS.into_iter().find_map(weight) {
        None => "the CPU weight of this container is not visible".to_owned(),
        Some((path, weight, low)) if weight <= low => {
            format!("other containers come first ({path} is {weight})")
        }
        Some((path, weight, _)) => format!(
            "this container may slow others down ({path} is {weight}); request 50m of CPU in \
             Kubernetes, or `cpu_shares: 256` in compose"
        ),
    }
}

// === impl RateLimiter ===

impl RateLimiter {
    /// Allows `rate` bytes per second; `None` means no limit.
    #[must_use]
    pub(crate) fn new(rate: Option<u64>) -> Self {
        Self {
            rate,
            ..Self::default()
        }
    }

    /// Waits until `bytes` more bytes may be read, or until `is_lifted` reports that the limit was lifted because of a
    /// backlog.
    pub(crate) fn wait(&self, bytes: usize, is_lifted: impl Fn() -> bool) {
        let Some(rate) = self.rate else { return };
        let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);
        let now = Instant::now();
        let allowed_at = {
            let mut next_free = self.free.lock();
            let allowed_at = next_free.unwrap_or(now).max(now);
            *next_free = Some(allowed_at + cost);
            allowed_at
        };
        while let Some(remaining) = allowed_at.checked_duration_since(Instant::now()) {
            if is_lifted() {
                // Otherwise the bytes of a backlog would delay all lines that follow it.
                *self.free.lock() = None;
                return;
            }
            #[expect(clippy::disallowed_methods, reason = "limits the rate")]
            thread::sleep(remaining.min(POLL_INTERVAL));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_were_read_without_the_limit_delay_no_later_ones() {
        let pace = RateLimiter::new(Some(1));
        for _ in 0..2 {
            pace.wait(1_000_000, || true);
        }
        pace.wait(1, || panic!("the next byte has to wait"));
    }
}
