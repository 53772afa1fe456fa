//! The source of a worker that runs in the same process as its queue.

use std::path::Path;

use anyhow::Result;
use queue::Request;

use crate::protocol::reply::ReplyReceiver;
use crate::protocol::source::Source;
use crate::server::broker::Broker;
use crate::storage::blobs::Blobs;

/// A queue and its blobs in the same process.
pub(crate) struct Local {
    pub(crate) broker: Broker,
    pub(crate) blobs: Blobs,
}

impl Source for Local {
    fn send(&self, request: Request) -> ReplyReceiver {
        self.broker.send(request)
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        self.blobs.fetch_file(key, to)
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.blobs.store_file(from, key)
    }
}
