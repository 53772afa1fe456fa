//! Decides which errors are logged while something keeps failing.

use std::collections::BTreeSet;

/// Limit of remembered reasons. Further reasons are not logged.
const REASONS_MAX: usize = 16;

/// The reasons for a failure that were logged since the last success.
///
/// An operation that fails repeatedly would fill the log with the same message. So each reason is logged once,
/// also when several reasons alternate. Reasons that differ only in numbers, such as durations and ports, count as
/// the same.
#[derive(Debug, Default)]
pub struct LoggedReasons(BTreeSet<String>);

impl LoggedReasons {
    /// Records a failure. Returns whether its reason should be logged.
    pub fn is_new(&mut self, reason: &str) -> bool {
        let without_digits = reason.replace(|character: char| character.is_ascii_digit(), "");
        self.0.len() < REASONS_MAX && self.0.insert(without_digits)
    }

    /// Records a success, after which each reason is new again.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::LoggedReasons;

    #[test]
    fn each_reason_is_logged_once_until_the_next_success() {
        let mut logged = LoggedReasons::default();
        assert!(logged.is_new("no response within 5s"));
        assert!(logged.is_new("status 403"));
        assert!(!logged.is_new("no response within 10s"));
        assert!(!logged.is_new("status 403"));
        logged.clear();
        assert!(logged.is_new("status 403"));
    }
}
