//! Sends many requests to published ports of containers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use parking_lot::{Mutex, MutexGuard};
use testing::http::{self, Response};

use crate::wait::pause;

/// Time limit of a request. The container may be paused.
const RESPONSE_WITHIN: Duration = Duration::from_secs(1);
/// Pause after a failed request, before the address is looked up again. Each lookup starts a
/// `docker` process, and ten threads without a pause would leave the containers no CPU time.
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);

type Lookup = Box<dyn Fn(usize) -> Result<SocketAddr> + Send + Sync>;

/// The addresses at which one port of several numbered containers is published.
///
/// An address changes whenever its container starts. So it is looked up again after a request
/// that failed.
pub(crate) struct Published {
    lookup: Lookup,
    addresses: Mutex<BTreeMap<usize, SocketAddr>>,
}

// === impl Published ===

impl Published {
    pub(crate) fn new(
        lookup: impl Fn(usize) -> Result<SocketAddr> + Send + Sync + 'static,
    ) -> Self {
        Self {
            lookup: Box::new(lookup),
            addresses: Mutex::default(),
        }
    }

    /// Sends a request to a container. Returns nothing when the container is gone or paused.
    pub(crate) fn send(&self, number: usize, request: &[u8]) -> Option<Response> {
        let response = self.try_send(number, request);
        if response.is_none() {
            self.addresses().remove(&number);
            pause(LOOKUP_PAUSE);
        }
        response
    }

    fn try_send(&self, number: usize, request: &[u8]) -> Option<Response> {
        let known = self.addresses().get(&number).copied();
        let address = match known {
            Some(address) => address,
            None => (self.lookup)(number).ok()?,
        };

        let stream = http::connect(address, RESPONSE_WITHIN).ok()?;
        let response = http::exchange(stream, request).ok()?;
        self.addresses().insert(number, address);
        Some(response)
    }

    fn addresses(&self) -> MutexGuard<'_, BTreeMap<usize, SocketAddr>> {
        self.addresses.lock()
    }
}
