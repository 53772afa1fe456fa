//! The log of the process, with the limits for the clients that read it.

use std::sync::Arc;

use http_server::LargeResponses;
use telemetry::logging::Logging;
use tokio::sync::Semaphore;

/// How many clients may follow the log at the same time.
pub(crate) const LOG_STREAMS_MAX: usize = 8;

/// The log of the process, with the limits for the clients that read it.
pub struct LogReaders {
    pub(crate) logging: Logging,
    /// A permit for each client that may follow the log.
    pub(crate) streams: Arc<Semaphore>,
    pub(crate) responses: LargeResponses,
}

impl LogReaders {
    /// Makes a log available to clients.
    #[must_use]
    pub fn new(logging: Logging) -> Self {
        Self {
            logging,
            streams: Arc::new(Semaphore::new(LOG_STREAMS_MAX)),
            responses: LargeResponses::default(),
        }
    }
}
