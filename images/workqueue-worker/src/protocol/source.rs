//! Where a worker's items and files come from: the queue of this process, or a server.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use queue::ask::Ask;
use queue::{Held, Item, Request};
use tracing::warn;

use crate::protocol::reply::{AskError, Pending, ReplyReceiver};

const LOG_TARGET: &str = "workqueue_worker::source";
/// Pause before a request is repeated, if the queue did not respond.
pub(crate) const RETRY: Duration = Duration::from_secs(1);

/// The queue of a worker: in this process, or at a URL.
pub(crate) trait Source: Send + Sync {
    /// Sends a request of any type, and returns a receiver for the response. Workers call `ask` instead.
    fn send(&self, request: Request) -> ReplyReceiver;

    /// Writes a blob to a file. If the store cannot be reached, the error contains [`crate::protocol::reply::Unavailable`].
    fn fetch(&self, key: &str, to: &Path) -> Result<()>;

    /// Stores a file as a blob, and may remove the file. Errors are those of [`Source::fetch`], and
    /// [`crate::protocol::blobs::BlobExists`].
    fn store(&self, from: &Path, key: &str) -> Result<()>;

    /// Whether the worker may publish without notifying the queue, which has no other worker, no client, and no item of
    /// other inputs or versions.
    fn is_exclusive(&self) -> bool {
        false
    }

    /// Is called right before the command of an item starts.
    fn note_start(&self, _item: &Item) {}

    /// Compares the `deps` of an item whose command has ended with the content that the queue knows. After an error, the
    /// outputs are discarded. A server does this itself when it gets the report.
    fn check_deps(&self, _item: &Item) -> Result<()> {
        Ok(())
    }

    /// Whether the call that owns this queue reads the file at this path.
    fn is_input(&self, _path: &Path) -> bool {
        false
    }

    /// Checks whether an item may publish these outputs. If another input has made one of them, the error is
    /// [`OutputTaken`].
    fn reserve(&self, _item: &Item, _outputs: &[Output]) -> Result<()> {
        Ok(())
    }
}

/// An output that is about to be published.
pub(crate) struct Output {
    /// Encoded path of the file, relative to the output directory.
    pub(crate) name: String,
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
    /// Whether there was a file at `to` when the output was checked.
    pub(crate) exists: bool,
}

/// Error: two inputs have the same output.
#[derive(Debug, thiserror::Error)]
#[error(
    "{output} has the result of {owner} already, so the result of {input} was not saved; put the \
     new extension after {{out}}, as in {{out}}.jpg, to get different names"
)]
pub(crate) struct OutputTaken {
    pub(crate) output: String,
    pub(crate) input: String,
    pub(crate) owner: String,
}

impl dyn Source + '_ {
    /// Sends a request. The caller may wait for its reply later, or never.
    pub(crate) fn ask<A: Ask>(&self, request: A) -> Pending<A> {
        Pending::send(request, |request| self.send(request))
    }
}

/// Waits for the response to a heartbeat or report, and returns whether the worker still has the item.
pub(crate) fn is_held<A: Ask<Reply = Held> + Clone>(
    item: &Item,
    source: &dyn Source,
    request: &A,
    pending: Pending<A>,
) -> bool {
    await_held(item, source, request, pending).is_some_and(|reply| reply.held == [true])
}

/// Waits for the response to a heartbeat or report, unless the queue refuses it. While the queue cannot be reached,
/// the request is repeated, so that a finished result is not lost.
pub(crate) fn await_held<A: Ask<Reply = Held> + Clone>(
    item: &Item,
    source: &dyn Source,
    request: &A,
    mut pending: Pending<A>,
) -> Option<Held> {
    loop {
        match pending.blocking_reply() {
            Err(AskError::Unavailable(error)) => {
                warn!(target: LOG_TARGET, item = item.id.as_str(), %error, "the queue does not respond; keeping the result and \
                                               trying again");
                #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
                thread::sleep(RETRY);
            }
            reply => return reply.ok(),
        }
        pending = source.ask(request.clone());
    }
}
