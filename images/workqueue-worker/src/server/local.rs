//! The source of a worker that runs in the same process as its queue.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use queue::{Item, Request};

use crate::protocol::reply::ReplyReceiver;
use crate::protocol::source::Source;
use crate::server::broker::Broker;
use crate::server::deps_reader::DepsReader;
use crate::storage::blobs::Blobs;

/// A queue and its blobs in the same process.
pub(crate) struct Local {
    pub(crate) broker: Broker,
    pub(crate) blobs: Blobs,
    pub(crate) deps_reader: Option<Arc<DepsReader>>,
}

impl Source for Local {
    fn send(&self, request: Request) -> ReplyReceiver {
        self.broker.send(request)
    }

    fn check_deps(&self, _item: &Item) -> Result<()> {
        if let Some(reader) = &self.deps_reader {
            reader.before_report_blocking(&self.broker);
        }
        Ok(())
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        self.blobs.fetch_file(key, to)
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.blobs.store_file(from, key)
    }
}
