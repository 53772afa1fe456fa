//! Counts the clients that are active, from which a worker decides whether to let messages gather.

use timestamps::{MonotonicMs, MonotonicUs};

use crate::time::millisecond_of;

/// A client that sends this many requests at once waits for their replies for several milliseconds.
const PIPELINE_MIN: u64 = 4;
/// Such a client counts as active for this many milliseconds.
const PIPELINE_PERIOD_MS: u64 = 8;

/// The clients that have sent something lately.
#[derive(Debug, Default)]
pub(super) struct Activity {
    all: Clients<1>,
    with_pipelines: Clients<PIPELINE_PERIOD_MS>,
}

/// The number of distinct clients in periods of `MS` milliseconds.
#[derive(Debug, Default)]
struct Clients<const MS: u64> {
    period: u64,
    in_this_period: u32,
    in_last_period: u32,
}

impl Activity {
    pub(super) fn set_now(&mut self, now: MonotonicMs) {
        self.all.set_now(now);
        self.with_pipelines.set_now(now);
    }

    /// Notes that a client has sent these requests. `previous_input` is when it last sent any.
    #[inline]
    pub(super) fn note_input(&mut self, previous_input: MonotonicUs, requests: u64) {
        let previous = millisecond_of(previous_input);
        self.all.add(previous);
        if requests >= PIPELINE_MIN {
            self.with_pipelines.add(previous);
        }
    }

    #[inline]
    pub(super) fn active_clients(&self) -> u32 {
        self.all
            .in_last_period
            .max(self.with_pipelines.in_last_period)
    }
}

impl<const MS: u64> Clients<MS> {
    fn set_now(&mut self, now: MonotonicMs) {
        let period = now.ticks() / MS;
        if period != self.period {
            let is_next = period == self.period + 1;
            self.in_last_period = if is_next { self.in_this_period } else { 0 };
            self.in_this_period = 0;
            self.period = period;
        }
    }

    #[inline]
    fn add(&mut self, previous_input: MonotonicMs) {
        self.in_this_period += u32::from(previous_input.ticks() / MS != self.period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of 40 clients sends every 8 ms.
    fn active_clients(requests: u64) -> u32 {
        let mut activity = Activity::default();
        for now in 100..140 {
            activity.set_now(MonotonicMs::new(now));
            for _ in 0..5 {
                activity.note_input(MonotonicUs::new((now - 8) * 1000), requests);
            }
        }
        activity.active_clients()
    }

    #[test]
    fn clients_with_pipelines_count_while_they_wait_for_replies() {
        assert_eq!(active_clients(1), 5);
        assert_eq!(active_clients(16), 40);
    }
}
