//! Implements the idle timeout of a request.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Number of ticks into which the timeout is divided.
const TICKS: u32 = 6;

/// Counts the ticks in which no bytes were transferred.
///
/// A single long timer would blame the server for a pause of this process, as when `less` shows the
/// output of a command and its thread waits for the user. Such a pause counts as one tick.
#[derive(Debug)]
pub(crate) struct IdleTimer {
    limit: Duration,
    /// Ticks since the last transfer.
    ticks: u32,
    next_tick: Pin<Box<Sleep>>,
}

// === impl IdleTimer ===

impl IdleTimer {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            ticks: 0,
            next_tick: Box::pin(sleep(limit / TICKS)),
        }
    }

    /// Restarts the timer, because the server has sent or received bytes.
    pub(crate) fn reset(&mut self) {
        self.ticks = 0;
        self.schedule_tick();
    }

    /// Ready after each tick, with the idle time so far.
    pub(crate) fn poll_tick(&mut self, context: &mut Context<'_>) -> Poll<Duration> {
        ready!(self.next_tick.as_mut().poll(context));
        self.ticks += 1;
        self.schedule_tick();
        Poll::Ready(self.limit * self.ticks / TICKS)
    }

    /// Whether the idle timeout has expired.
    pub(crate) fn has_expired(&self) -> bool {
        self.ticks >= TICKS
    }

    fn schedule_tick(&mut self) {
        let next = Instant::now() + self.limit / TICKS;
        self.next_tick.as_mut().reset(next);
    }
}
