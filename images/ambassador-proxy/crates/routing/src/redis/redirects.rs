//! Sends a request again when a node of a Redis Cluster has refused it with `MOVED`, `ASK` or `TRYAGAIN`.
//!
//! Each connection to a node keeps its requests until their replies arrive. After a redirect, the client's next
//! requests stay unread. When all requests that were sent have a reply or a redirect, the refused ones are sent again,
//! one at a time for each slot. So a client's requests for one key keep their order.
//!
//! A redirect does not change which server has a slot. It only triggers another round of discovery.

use cache_protocol::redirect::Redirect;

use crate::client::Client;
use crate::config::Address;
use crate::connection::upstream::ReplyTarget;
use crate::connection::upstreams::Upstreams;
use crate::forward::sender;
use crate::state::redirects::{Attempt, Refused};
use crate::table::{ServerIndex, UpstreamIndex};

impl Refused {
    /// Adds the request to the output of a connection.
    pub(crate) fn send_on(
        &self,
        client: &Client,
        upstreams: &mut Upstreams,
        upstream: UpstreamIndex,
        attempt: Attempt,
    ) {
        if attempt.is_asking {
            send_asking(client, upstreams, upstream);
        }
        let last_reply = ReplyTarget::client(client.id, self.expected);
        let unread = std::iter::repeat_n(ReplyTarget::Unread, self.request.command_count() - 1);
        let sender = sender(client, self.request.len());
        upstreams.send_dedicated(upstream, sender, unread.chain([last_reply]), |out| {
            out.extend_from_slice(self.request.bytes());
        });
    }
}

/// Sends `ASKING`, after which a node serves the next request although the slot is still moving to it.
pub(super) fn send_asking(client: &Client, upstreams: &mut Upstreams, upstream: UpstreamIndex) {
    upstreams.send_unread(upstream, sender(client, 0), &[b"ASKING"]);
}

/// Reads a reply on a connection as a redirect. `None` if it is not one.
pub(crate) fn read(
    upstreams: &Upstreams,
    upstream: UpstreamIndex,
    reply: &[u8],
) -> Option<Redirect> {
    let server = &upstreams.connections[upstream].server;
    let mut redirect = Redirect::read(reply)?;
    if let Redirect::Moved(destination) | Redirect::Ask(destination) = &mut redirect
        && destination.host.is_empty()
        && let Address::Tcp { host, .. } = &server.address
    {
        destination.host.clone_from(host);
    }
    if matches!(redirect, Redirect::Moved(_)) {
        server.hooks.request_discovery();
    }
    Some(redirect)
}

/// Keeps a request for another attempt, and holds the further requests of its client.
pub(crate) fn keep(client: &mut Client, upstreams: &mut Upstreams, refused: Refused) {
    upstreams
        .stats
        .redirects
        .add(u64::from(refused.redirect != Redirect::ToPrimary));
    let pool = upstreams.pool(client.pool);
    if refused.redirect.destination().is_some() && refused.redirected_attempt(pool).is_none() {
        pool.plan.health.servers[ServerIndex::FIRST]
            .hooks
            .request_discovery();
    }

    if !upstreams.redirected_clients.contains(&client.id) {
        upstreams.redirected_clients.push(client.id);
    }
    client
        .redirects
        .get_or_insert_default()
        .refused
        .push(refused);
    client.flow.await_replies();
}
