//! Waits for conditions, with a time limit that only a failing test reaches.

use std::time::{Duration, Instant};

/// Time limit for every condition. A machine that is busy with other work needs a large part of it.
pub const LONGEST: Duration = Duration::from_secs(60);
/// Shortest and longest pause between two checks. Pauses grow, so that a long wait leaves the CPUs to other
/// tests.
const PAUSE_MIN: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Waits until a condition is true. `what` completes the message "waited 60s until …".
///
/// # Panics
/// The condition is not true within [`LONGEST`].
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(came(holds), "waited {LONGEST:?} until {what}");
}

/// Calls `look` until it returns a value, and returns that value.
///
/// # Panics
/// There is no value within [`LONGEST`].
pub fn until_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    until(what, || {
        found = look();
        found.is_some()
    });
    found.unwrap()
}

/// Waits like [`until`], but returns false instead of panicking. The caller can then report more than
/// the time limit.
#[must_use]
pub fn came(mut holds: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !holds() {
        if start.elapsed() > LONGEST {
            return false;
        }
        #[expect(clippy::disallowed_methods, reason = "polls the condition")]
        std::thread::sleep((start.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX));
    }
    true
}
