//! Messages from other threads to the supervisor.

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
    /// Send the signals of a stop, and kill what is left after this time, if there is one.
    Stop(Option<Duration>),
    /// Kill the program now.
    Kill,
    /// The thread of the management interface has stopped for good.
    InterfaceFailed,
}

/// The receiving end of the event channel, which the supervisor owns.
pub(crate) struct Events {
    receiver: mpsc::Receiver<Event>,
    sender: Sender,
}

/// The sending end of the event channel, for the other threads.
#[derive(Clone)]
pub(crate) struct Sender {
    channel: mpsc::Sender<Event>,
    /// `None` if the kernel has refused the descriptor.
    wake_up: Option<Arc<OwnedFd>>,
}

impl Events {
    pub(super) fn new() -> Self {
        let (channel, receiver) = mpsc::channel();
        let wake_up = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)
            .ok()
            .map(Arc::new);
        Self {
            receiver,
            sender: Sender { channel, wake_up },
        }
    }

    pub(super) fn sender(&self) -> Sender {
        self.sender.clone()
    }

    pub(super) fn next(&self) -> Option<Event> {
        // The counter is reset first, so that an event that comes in between wakes the loop again.
        if let Some(wake_up) = self.descriptor() {
            let _ = rustix::io::read(wake_up, &mut [0; 8]);
        }
        self.receiver.try_recv().ok()
    }

    /// The descriptor that is readable while events wait. Without one, the caller must poll.
    pub(super) fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.sender.wake_up.as_deref().map(AsFd::as_fd)
    }
}

impl Sender {
    /// Sends an event. After the program has exited, it has no effect.
    pub(crate) fn send(&self, event: Event) {
        if self.channel.send(event).is_ok()
            && let Some(wake_up) = &self.wake_up
        {
            // The write fails only if the counter is full, in which case the loop wakes up anyway.
            let _ = rustix::io::write(wake_up, &1_u64.to_ne_bytes());
        }
    }
}
