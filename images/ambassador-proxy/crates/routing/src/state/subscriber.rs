//! The channels of a subscriber, and the connections on which it receives their messages.

use std::collections::BTreeMap;

use cache_protocol::commands::Channels;
use cache_protocol::redirect::Redirect;

use crate::table::UpstreamIndex;

/// Memory for a subscription without its name, in bytes.
pub(crate) const SUBSCRIPTION_BYTES: usize = 128;

/// For each name of a channel or pattern, the connections on which the client has subscribed to it.
type Names = BTreeMap<Vec<u8>, Vec<UpstreamIndex>>;

/// The name of a channel or pattern, and the connections on which the client subscribes to it.
pub(crate) type LinkedName = (Vec<u8>, Vec<UpstreamIndex>);

/// A client with subscriptions.
#[derive(Debug, Default)]
pub(crate) struct Subscriber {
    /// The subscriptions that the client has got a confirmation for, indexed by [`Channels`].
    pub(crate) names: [Names; 3],
    /// Memory for `names`, in bytes.
    pub(crate) bytes: usize,
    /// The dedicated connections, at most one for each server. They speak RESP2, whatever the client speaks.
    pub(crate) links: Vec<Link>,
    /// The command that waits for the replies of servers.
    pub(crate) change: Option<Change>,
}

/// A dedicated connection of a subscriber.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) upstream: UpstreamIndex,
    /// How many entries of `Subscriber::names` use the connection.
    pub(crate) subscriptions: usize,
    /// The number of the client's reply that a large message takes while it arrives.
    pub(crate) message_seq: Option<u64>,
}

/// A command of a subscriber that waits for the replies of servers.
#[derive(Debug)]
pub(crate) enum Change {
    Subscribe(NewSubscriptions),
    /// Messages that arrive until the servers confirm are sent before the confirmations.
    Unsubscribe(Channels, Vec<Vec<u8>>),
    /// The client gets this reply when all its servers have shown that they work.
    Ping(Vec<u8>),
}

#[derive(Debug)]
pub(crate) struct NewSubscriptions {
    pub(crate) kind: Channels,
    pub(crate) names: Vec<LinkedName>,
    /// Number of the request. Messages that arrive early wait behind its reply.
    pub(crate) seq: u64,
    /// Whether a server has confirmed one of the names.
    pub(crate) has_confirmation: bool,
    /// The first error.
    pub(crate) error: Option<Vec<u8>>,
}

// === impl NewSubscriptions ===

impl NewSubscriptions {
    /// Whether a node of a cluster has refused a sharded channel because another node has its slot.
    pub(crate) fn is_redirected(&self) -> bool {
        self.error.as_deref().and_then(Redirect::read).is_some()
    }
}

// === impl Subscriber ===

impl Subscriber {
    /// The number of subscriptions that a confirmation shows. Redis counts sharded channels separately.
    pub(crate) fn count(&self, kind: Channels) -> usize {
        let count = |kind: Channels| self.names[kind as usize].len();
        match kind {
            Channels::Sharded => count(Channels::Sharded),
            Channels::Plain | Channels::Patterns => {
                count(Channels::Plain) + count(Channels::Patterns)
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.iter().all(Names::is_empty)
    }

    pub(crate) fn insert(
        &mut self,
        kind: Channels,
        name: Vec<u8>,
        connections: Vec<UpstreamIndex>,
    ) {
        self.remove(kind, &name);
        self.bytes += SUBSCRIPTION_BYTES + name.len();
        for link in &mut self.links {
            link.subscriptions += usize::from(connections.contains(&link.upstream));
        }
        self.names[kind as usize].insert(name, connections);
    }

    pub(crate) fn remove(&mut self, kind: Channels, name: &[u8]) {
        let Some(connections) = self.names[kind as usize].remove(name) else {
            return;
        };
        self.bytes -= SUBSCRIPTION_BYTES + name.len();
        for link in &mut self.links {
            link.subscriptions -= usize::from(connections.contains(&link.upstream));
        }
    }
}
