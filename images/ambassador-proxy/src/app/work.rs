//! Passes pauses, drains and the shutdown on to the workers.

use management::{Drain, Load};

use crate::worker::Command;
use crate::workers::Workers;

impl Drain for Workers {
    fn load(&self) -> Load {
        // A client may send its next request at any time. So a shutdown waits until the clients have disconnected.
        Load {
            in_flight: self.clients(),
            taken: self.accepted(),
        }
    }

    fn stop_accepting(&self) {
        self.drain();
    }

    fn pause(&self) {
        self.broadcast(|| Command::Pause);
    }

    fn resume(&self) {
        self.broadcast(|| Command::Resume);
    }

    fn close(&self) {
        self.broadcast(|| Command::Close);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        Ok(self.rebind()?)
    }
}
