//! Messages from other threads to the supervisor.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use rustix::event::{EventfdFlags, eventfd};

/// A request to the supervisor.
#[derive(Debug)]
pub(crate) enum Event {
    /// Everything that the program waits for is there.
    Start,
    /// The program cannot be run, for this reason.
    Fail(String),
    /// Send the signals of a stop, and kill what is left after this time.
    Stop(Duration),
    /// Kill the program now.
    Kill,
}

/// The supervisor's end. Its descriptor is readable while events wait.
pub(crate) struct Events {
    receiver: mpsc::Receiver<Event>,
    sender: Sender,
}

/// The end of the other threads.
#[derive(Clone)]
pub(crate) struct Sender {
    channel: mpsc::Sender<Event>,
    wake_up: Arc<OwnedFd>,
}

impl Events {
    pub(super) fn new() -> io::Result<Self> {
        let (channel, receiver) = mpsc::channel();
        let wake_up = Arc::new(eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?);
        Ok(Self {
            receiver,
            sender: Sender { channel, wake_up },
        })
    }

    pub(super) fn sender(&self) -> Sender {
        self.sender.clone()
    }

    pub(super) fn next(&self) -> Option<Event> {
        // The counter is reset first, so that an event that comes in between wakes the loop again.
        let _ = rustix::io::read(self, &mut [0; 8]);
        self.receiver.try_recv().ok()
    }
}

impl AsFd for Events {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.sender.wake_up.as_fd()
    }
}

impl Sender {
    /// Sends an event. After the end of the program, it has no effect.
    pub(crate) fn send(&self, event: Event) {
        if self.channel.send(event).is_ok() {
            // The write fails only if the counter is full, in which case the loop wakes up anyway.
            let _ = rustix::io::write(&self.wake_up, &1_u64.to_ne_bytes());
        }
    }
}
