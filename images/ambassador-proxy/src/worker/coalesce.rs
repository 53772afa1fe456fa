//! Decides how long a worker pauses before it waits for events, so that more of them arrive together.
//!
//! A worker that is faster than its clients and servers wakes up for each single message, and so do they. All these
//! wake-ups take more CPU time than the messages. After a short pause, one wake-up handles several messages, and their
//! requests and replies need fewer writes.
//!
//! A pause only helps if many clients are active, their messages follow each other closely, and few of them have
//! arrived. The busier the worker is, the shorter is the pause, because messages also gather while it works. A few
//! clients, or many that send little, are never delayed.

use std::num::NonZeroU64;
use std::ops::Range;
use std::time::Duration;

use timestamps::MonotonicUs;

/// With fewer active clients, there is no pause.
const ACTIVE_CLIENTS_MIN: u32 = 8;
/// After a longer wait for an event there is no pause, because messages do not follow each other closely, in µs.
const WAIT_US_MAX: u64 = 50;
/// With as many events in the last turn there is no pause, because they arrive together already.
const EVENTS_MAX: usize = 4;
/// Longest pause, in µs. A request can be delayed twice: on its way to the server and on its way back.
const PAUSE_US_MAX: f32 = 50.0;
/// Shortest pause in µs. A shorter one would cost more CPU time than it saves, so the worker then does not pause.
const PAUSE_US_MIN: f32 = 15.0;
/// The pause is this length times the idle share of the worker's time, minus [`PAUSE_US_OFFSET`], in µs.
const PAUSE_US_IDLE: f32 = 150.0;
/// See [`PAUSE_US_IDLE`].
const PAUSE_US_OFFSET: f32 = 10.0;
/// Length of the periods for which the busy share of the worker's time is measured, in µs.
const PERIOD_US: u64 = 1_000;
/// Weight of the last period in the moving average.
const PERIOD_WEIGHT: f32 = 0.25;

/// Measures how busy a worker is, and how long it waits for events.
#[derive(Debug, Default)]
pub(super) struct Coalescer {
    /// Working time in the present period.
    busy_us: u64,
    /// Pauses and waiting time in the present period.
    idle_us: u64,
    /// Moving average of the share of working time, from 0 to 1.
    busy_share: f32,
    /// How long the worker has last waited for an event.
    last_wait_us: u64,
}

impl Coalescer {
    /// Takes the times of a turn: when the worker has worked and when it has waited for an event. Between the two, it
    /// has paused.
    #[inline]
    pub(super) fn observe_turn(&mut self, work: Range<MonotonicUs>, wait: Range<MonotonicUs>) {
        self.observe(
            work.end.ticks() - work.start.ticks(),
            wait.end.ticks() - work.end.ticks(),
            wait.end.ticks() - wait.start.ticks(),
        );
    }

    /// This runs in each turn, so it adds plain numbers, which is cheaper than adding durations.
    #[inline]
    fn observe(&mut self, busy_us: u64, idle_us: u64, wait_us: u64) {
        self.last_wait_us = wait_us;
        self.busy_us += busy_us;
        self.idle_us += idle_us;
        let total_us = self.busy_us + self.idle_us;
        if total_us >= PERIOD_US {
            let busy_share = self.busy_us as f32 / total_us as f32;
            self.busy_share += (busy_share - self.busy_share) * PERIOD_WEIGHT;
            self.busy_us = 0;
            self.idle_us = 0;
        }
    }

    /// How long to pause now. `events` is the number of events in the last turn.
    #[inline]
    pub(super) fn pause_length(&self, active_clients: u32, events: usize) -> Duration {
        if active_clients < ACTIVE_CLIENTS_MIN
            || self.last_wait_us >= WAIT_US_MAX
            || events >= EVENTS_MAX
        {
            return Duration::ZERO;
        }
        let pause_us = PAUSE_US_IDLE * (1.0 - self.busy_share) - PAUSE_US_OFFSET;
        if pause_us < PAUSE_US_MIN {
            return Duration::ZERO;
        }
        Duration::from_micros(pause_us.min(PAUSE_US_MAX) as u64)
    }
}

/// Lets this thread sleep for no longer than requested. By default, the kernel adds up to 50 µs.
pub(super) fn prepare_thread() {
    // If this fails, pauses are longer than intended, which does no other harm.
    let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1_000));
}

#[expect(clippy::disallowed_methods, reason = "the pause is the purpose")]
pub(super) fn pause(length: Duration) {
    std::thread::sleep(length);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A worker that has been busy for this share of its time, for long enough that the average has settled.
    fn steady(busy_percent: u64) -> Coalescer {
        let mut coalescer = Coalescer::default();
        for _ in 0..1_000 {
            coalescer.observe(busy_percent, 100 - busy_percent, 10);
        }
        coalescer
    }

    #[test]
    fn the_pause_for_many_clients_shrinks_as_the_worker_gets_busier() {
        let pauses =
            [10, 55, 70, 80, 85, 95].map(|busy| steady(busy).pause_length(50, 1).as_micros());
        assert_eq!(pauses, [50, 50, 35, 20, 0, 0]);
    }

    #[test]
    fn there_is_no_pause_for_few_clients_sparse_messages_or_large_batches() {
        let coalescer = steady(50);
        assert_eq!(coalescer.pause_length(7, 1), Duration::ZERO);
        assert_eq!(coalescer.pause_length(50, 4), Duration::ZERO);
        let mut sparse = steady(50);
        sparse.observe(50, 80, 80);
        assert_eq!(sparse.pause_length(50, 1), Duration::ZERO);
    }
}
