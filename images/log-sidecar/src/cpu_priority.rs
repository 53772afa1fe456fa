//! Keeps log-sidecar from slowing down the application beside it.
//!
//! Threads that read and compress logs use the policy `SCHED_IDLE`, so they and their disk accesses wait while other
//! threads of the same cgroup are busy. Between containers, the weights of their cgroups decide, and only
//! the user can set these. The weight of this container is therefore logged at startup.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use processes::Cgroup;
use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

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

/// Gives the calling thread idle priority. This cannot be undone without privileges, so such threads are replaced when
/// uploads are urgent.
pub(crate) fn set_idle_priority() {
    // Tests share their cgroup with each other, so such a thread would hardly run at all.
    if management::for_tests::is_set("NORMAL_PRIORITY") {
        return;
    }
    let policy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    let result = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, policy);
    if let Err(error) = result {
        tracing::debug!(
            target: "log_sidecar::spare",
            %error,
            "this thread could not get idle priority; it may slow the application down"
        );
    }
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
        None => "the CPU weight of this container is not visible; other processes of this user come first".to_owned(),
        Some((path, weight, low)) if weight <= low => {
            format!("other containers come first ({path} is {weight})")
        }
        Some((path, weight, _)) => format!(
            "this container may slow others down ({path} is {weight}); set no CPU request in \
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
