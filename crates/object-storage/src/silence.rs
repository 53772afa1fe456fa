//! Measures for how long a server has been silent.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// How often a wait is looked at before its limit is reached.
const LOOKS: u32 = 6;

/// Adds up short waits in which nothing moved.
///
/// A single long timer would blame the server for a pause of this program, as when `less` shows the
/// output of a command and its thread waits for the user. Such a pause counts as one short wait.
#[derive(Debug)]
pub(crate) struct IdleTimer {
    limit: Duration,
    /// Short waits since something moved.
    looks: u32,
    next_look: Pin<Box<Sleep>>,
}

// === impl IdleTimer ===

impl IdleTimer {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            looks: 0,
            next_look: Box::pin(sleep(limit / LOOKS)),
        }
    }

    /// Notes that the server has sent or taken something.
    pub(crate) fn end(&mut self) {
        self.looks = 0;
        self.schedule_tick();
    }

    /// Ready after each short wait, with the time for which nothing has moved.
    pub(crate) fn poll_tick(&mut self, context: &mut Context<'_>) -> Poll<Duration> {
        if self.next_look.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        self.looks += 1;
        self.schedule_tick();
        Poll::Ready(self.limit * self.looks / LOOKS)
    }

    /// Whether the server has been silent for as long as it may be.
    pub(crate) fn is_too_long(&self) -> bool {
        self.looks >= LOOKS
    }

    fn schedule_tick(&mut self) {
        let next = Instant::now() + self.limit / LOOKS;
        self.next_look.as_mut().reset(next);
    }
}
