//! Tests how much CPU time an idle process uses.

use std::time::{Duration, Instant};

use super::Subject;
use crate::{Child, wait};

/// How long the process is observed.
const OBSERVED_FOR: Duration = Duration::from_secs(5);
/// Limit of wake-ups per second, for all threads together. An image aims for 5 in normal operation. In
/// this test the servers on which it depends are missing, and it tries to reach them again and again.
const WAKE_UPS_MAX: f64 = 30.0;

/// The threads of an idle image sleep.
///
/// # Panics
/// The threads of the process wake up too often.
pub fn process_at_rest(subject: &Subject) {
    let child = subject.instance().start();
    // Waits for the disk count as wake-ups too, so a slow start can spoil the first period.
    let mut rate = wake_up_rate(&child);
    if rate > WAKE_UPS_MAX {
        rate = wake_up_rate(&child);
    }
    assert!(rate <= WAKE_UPS_MAX, "{rate:.1} wake-ups a second");
}

fn wake_up_rate(child: &Child) -> f64 {
    let start = Instant::now();
    let wake_ups_before = child.wake_ups();
    wait::until("the time is over", || start.elapsed() >= OBSERVED_FOR);

    let wake_ups = child.wake_ups().saturating_sub(wake_ups_before);
    wake_ups as f64 / start.elapsed().as_secs_f64()
}
