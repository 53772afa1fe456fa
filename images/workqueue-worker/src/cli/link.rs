//! Connects a command to its queue.

use anyhow::{Result, bail};
use queue::ask::Ask;

use crate::client::Client;
use crate::protocol::reply::ReplyTo;
use crate::server::broker::Broker;

pub(super) enum Link {
    /// The queue at `--url`.
    Remote(Box<Client>),
    /// The queue of `make`, which is in this process and has no other user.
    Own(Broker),
}

impl Link {
    pub(super) async fn ask<A: Ask>(&self, request: A) -> ReplyTo<A> {
        match self {
            Self::Remote(client) => client.ask(request).await,
            Self::Own(broker) => broker.ask(request).await,
        }
    }

    /// The client that transfers blobs.
    pub(super) fn remote(&self) -> Result<&Client> {
        match self {
            Self::Remote(client) => Ok(client),
            Self::Own(_) => bail!("`make` reads only local files"),
        }
    }
}
