//! Slows a worker down after an error because of which it cannot run commands.
//!
//! After a pause, the worker starts one command, and then twice as many each second. If it started all at once, they
//! could use up the processes or descriptors of the container so that none of them ever runs.

use std::time::{Duration, Instant};

/// Time after an error in which no command is started.
const PAUSE: Duration = Duration::from_secs(5);
/// Time in which the worker reports an error. This is longer than the pause, so a worker that fails again is not
/// ready in between.
const REPORTED_FOR: Duration = Duration::from_secs(7);

/// The last error because of which a worker could not run commands.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    last_error: Option<(Instant, String)>,
}

impl Backoff {
    /// Begins a pause.
    pub(super) fn fail(&mut self, reason: String, now: Instant) {
        self.last_error = Some((now, reason));
    }

    /// Why the worker cannot run commands. `None` if it can.
    pub(super) fn error(&self, now: Instant) -> Option<&str> {
        let (since, reason) = self.last_error.as_ref()?;
        (now.duration_since(*since) < REPORTED_FOR).then_some(reason)
    }

    /// How many of its slots the worker may use.
    pub(super) fn slots(&self, all: u64, now: Instant) -> u64 {
        let Some((since, _)) = &self.last_error else {
            return all;
        };
        let Some(after_pause) = now.duration_since(*since).checked_sub(PAUSE) else {
            return 0;
        };
        let doublings = after_pause.as_secs().min(63);
        all.min(1 << doublings)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Backoff;

    #[test]
    fn worker_begins_again_with_one_command_and_reports_the_error_until_then() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut backoff = Backoff::default();
        assert_eq!(backoff.slots(6, start), 6);

        backoff.fail("no thread".to_owned(), start);
        let slots = [0, 4, 5, 6, 7, 8, 1000].map(|seconds| backoff.slots(6, at(seconds)));
        assert_eq!(slots, [0, 0, 1, 2, 4, 6, 6]);
        assert_eq!(backoff.error(at(6)), Some("no thread"));
        assert_eq!(backoff.error(at(7)), None);
    }
}
