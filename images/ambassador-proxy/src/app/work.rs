//! Passes pauses, drains and the shutdown on to the workers.

use std::sync::Arc;

use management::{Drain, Load};

use crate::workers::Workers;

/// The work of the proxy as the management interface sees it: the connected clients.
pub(super) struct Work {
    workers: Arc<Workers>,
}

impl Work {
    pub(super) fn new(workers: Arc<Workers>) -> Work {
        Work { workers }
    }
}

impl Drain for Work {
    fn load(&self) -> Load {
        // A client may send its next request at any time. So a shutdown waits until the clients have disconnected.
        Load {
            in_flight: self.workers.clients(),
            taken: self.workers.accepted(),
        }
    }

    fn stop_accepting(&self) {
        self.workers.drain();
    }

    fn pause(&self) {
        self.workers.pause();
    }

    fn resume(&self) {
        self.workers.resume();
    }

    fn close(&self) {
        self.workers.close();
    }

    fn undrain(&self) -> Result<(), String> {
        self.workers.undrain().map_err(|error| error.to_string())
    }
}
