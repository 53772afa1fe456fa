//! Decides how long no worker is started after new workers have ended at once.

use std::time::{Duration, Instant};

use retry_policy::RetryPolicy;

const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_secs(5),
    pause_max: Duration::from_mins(5),
};

/// The starts that have failed since the last one that succeeded.
#[derive(Default)]
pub(super) struct FailedStarts {
    /// Why the last start has failed, and when.
    last: Option<(String, Instant)>,
    /// The pause after the last failure.
    pause: Duration,
    failures: u32,
}

impl FailedStarts {
    /// Notes a failure, which doubles the pause.
    pub(super) fn add(&mut self, reason: String, now: Instant) {
        self.pause = RETRY.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.last = Some((reason, now));
    }

    pub(super) fn is_pausing(&self, now: Instant) -> bool {
        self.last
            .as_ref()
            .is_some_and(|(_, at)| now < *at + self.pause)
    }

    pub(super) fn error(&self) -> Option<String> {
        let (reason, _) = self.last.as_ref()?;
        let pause = management::duration::format(self.pause);
        Some(format!(
            "no worker is started for {pause}, because {reason}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_limit() {
        let now = Instant::now();
        let mut starts = FailedStarts::default();
        assert!(!starts.is_pausing(now));
        for seconds in [5, 10, 20, 40, 80, 160, 300, 300] {
            starts.add("a copy ended".to_owned(), now);
            assert!(starts.is_pausing(now + Duration::from_secs(seconds - 1)));
            assert!(!starts.is_pausing(now + Duration::from_secs(seconds)));
        }
    }
}
