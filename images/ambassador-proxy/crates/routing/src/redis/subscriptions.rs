//! The subscriptions of Redis clients to channels, patterns and sharded channels.
//!
//! A channel has a server, like a key, and each message is published only there. A subscriber has a dedicated
//! connection to the server of each channel, and to all servers for a pattern without a hash tag. So it gets each
//! message exactly once.
//!
//! No server knows all subscriptions of a client, so the proxy writes the confirmations itself, after all servers have
//! confirmed. A client whose subscription ends at a server is disconnected, because there is no other way to signal
//! that it misses messages.

use cache_protocol::commands::Channels;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::redirect::Redirect;
use cache_protocol::resp::{RespVersion, push_bulk, push_header, push_request};
use timestamps::MonotonicUs;

use super::redirects;
use crate::client::Client;
use crate::connection::dedicated::{self, close_subscriptions};
use crate::connection::upstream::ReplyTarget;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::{Handled, fail_by_closing, sender};
use crate::pool::Pool;
use crate::state::ownership::Purpose;
use crate::state::redirects::Refused;
use crate::state::replay_buffer::ReplayRequest;
use crate::state::request::{ExpectedReply, Sender};
use crate::state::subscriber::{
    Change, Link, LinkedName, NewSubscriptions, SUBSCRIPTION_BYTES, Subscriber,
};
use crate::table::{ServerIndex, UpstreamIndex};

/// Each server publishes the events of its own keys on channels that begin like this.
const NOTIFICATION_PREFIXES: [&[u8]; 2] = [b"__keyspace@", b"__keyevent@"];

impl Subscriber {
    /// The connection to `server`. Opens it if necessary.
    fn link_to(
        &mut self,
        upstreams: &mut Upstreams,
        sender: Sender,
        server: ServerIndex,
    ) -> Result<UpstreamIndex, Failure> {
        for link in &self.links {
            if upstreams.server_of(link.upstream) == Some(server) {
                return Ok(link.upstream);
            }
        }
        let sender = Sender {
            resp: RespVersion::Two,
            ..sender
        };
        let upstream = upstreams.open_dedicated(sender, server, Purpose::Subscribing)?;
        self.links.push(Link {
            upstream,
            subscriptions: 0,
            message_seq: None,
        });
        Ok(upstream)
    }

    /// Whether one of the names has a subscription on other connections, because its server has changed since.
    fn has_any_elsewhere(&self, kind: Channels, names: &[LinkedName]) -> bool {
        names.iter().any(|(name, connections)| {
            self.names[kind as usize]
                .get(name)
                .into_iter()
                .flatten()
                .any(|upstream| !connections.contains(upstream))
        })
    }

    /// Finds the connections for each name, and opens those that are missing.
    fn link_all(
        &mut self,
        upstreams: &mut Upstreams,
        sender: Sender,
        kind: Channels,
        names: &[&[u8]],
    ) -> Result<Vec<LinkedName>, Failure> {
        upstreams.check_memory_to_queue(names.len() * SUBSCRIPTION_BYTES)?;
        let now = upstreams.now;
        let mut linked = Vec::new();
        for name in names {
            let mut connections = Vec::new();
            for server in servers_of(upstreams.pool(sender.pool), kind, name, now)? {
                connections.push(self.link_to(upstreams, sender, server)?);
            }
            linked.push((name.to_vec(), connections));
        }
        Ok(linked)
    }
}

/// The servers on which messages for a channel or a pattern can be published.
fn servers_of(
    pool: &mut Pool,
    kind: Channels,
    name: &[u8],
    now: MonotonicUs,
) -> Result<Vec<ServerIndex>, Failure> {
    let needs_all = (kind == Channels::Patterns && !has_literal_tag(pool, name))
        || is_notification(name)
        || pool.ignores_keys();
    if needs_all && !is_on_every_node(pool, kind, name) {
        return pool.live_servers();
    }
    Ok(vec![pool.locate(name, now)?])
}

/// Whether all channels that match a pattern have the same hash tag, because it precedes the first wildcard.
fn has_literal_tag(pool: &Pool, pattern: &[u8]) -> bool {
    let literal = pattern.split(|byte| b"*?[\\".contains(byte)).next();
    literal.is_some_and(|literal| pool.has_hash_tag(literal))
}

fn is_notification(name: &[u8]) -> bool {
    (NOTIFICATION_PREFIXES.iter()).any(|prefix| name.starts_with(prefix))
}

/// Whether the servers are a cluster that passes the messages for this channel or pattern on to all its nodes.
fn is_on_every_node(pool: &Pool, kind: Channels, name: &[u8]) -> bool {
    let is_local = match kind {
        Channels::Plain => is_notification(name),
        Channels::Patterns => name.starts_with(b"__key"),
        Channels::Sharded => true,
    };
    pool.is_cluster() && !is_local
}

// === Commands ===

/// Handles `SUBSCRIBE`, `PSUBSCRIBE` and `SSUBSCRIBE`.
pub(super) fn subscribe(
    client: &mut Client,
    upstreams: &mut Upstreams,
    kind: Channels,
    names: &[&[u8]],
) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }
    let seq = client.replies.expect_reply();
    send_subscriptions(client, upstreams, kind, names, seq);
    Handled::Done
}

/// Sends `SSUBSCRIBE` again, which a node of a cluster has refused. It takes effect when the proxy knows the new node.
pub(super) fn subscribe_again(client: &mut Client, upstreams: &mut Upstreams, refused: &Refused) {
    let names: Vec<&[u8]> = refused
        .request
        .commands()
        .flat_map(|args| args.words(1))
        .collect();
    let seq = refused.expected.seq;
    send_subscriptions(client, upstreams, Channels::Sharded, &names, seq);
}

/// Sends the names of request `seq` to their servers.
fn send_subscriptions(
    client: &mut Client,
    upstreams: &mut Upstreams,
    kind: Channels,
    names: &[&[u8]],
    seq: u64,
) {
    let sender = sender(client, 0);
    let mut new = NewSubscriptions {
        kind,
        names: Vec::new(),
        seq,
        has_confirmation: false,
        error: None,
    };
    let protocol = client.protocol;
    let subscriber = client.session.subscriptions();
    match subscriber.link_all(upstreams, sender, kind, names) {
        // The previous server would go on sending messages, on a connection that seems unused.
        Ok(names) if subscriber.has_any_elsewhere(kind, &names) => {
            return fail_by_closing(client, upstreams, seq);
        }
        Ok(names) => new.names = names,
        Err(failure) if failure.is_lost_server() => {
            return fail_by_closing(client, upstreams, seq);
        }
        Err(failure) => {
            upstreams.pool_stats(sender.pool).forward_error.add(1);
            new.error = Some(failure.reply(protocol).into_bytes());
        }
    }

    for (name, connections) in &new.names {
        for server in connections.iter().filter_map(|&it| upstreams.server_of(it)) {
            client.shards.add(Ok(server));
        }
        let command = [kind.subscribe().as_bytes(), name];
        send(upstreams, sender, connections, &command);
    }
    begin(client, upstreams, Change::Subscribe(new));
}

/// Handles `UNSUBSCRIBE`, `PUNSUBSCRIBE` and `SUNSUBSCRIBE`. Without names, they end all subscriptions of their kind.
pub(super) fn unsubscribe(
    client: &mut Client,
    upstreams: &mut Upstreams,
    kind: Channels,
    names: &[&[u8]],
) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }
    let sender = sender(client, 0);
    let subscribed = &client.session.subscriptions().names[kind as usize];
    let names: Vec<Vec<u8>> = if names.is_empty() {
        subscribed.keys().cloned().collect()
    } else {
        names.iter().map(|name| name.to_vec()).collect()
    };

    for name in &names {
        if let Some(connections) = subscribed.get(name) {
            let command = [kind.unsubscribe().as_bytes(), name];
            send(upstreams, sender, connections, &command);
        }
    }
    begin(client, upstreams, Change::Unsubscribe(kind, names));
    Handled::Done
}

/// Handles `PING` of a subscriber. Libraries send it to find out whether they still get messages, so it is sent to the
/// servers too.
pub(super) fn ping(client: &mut Client, upstreams: &mut Upstreams, text: Option<&[u8]>) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }
    let mut reply = Vec::new();
    if client.session.resp() == RespVersion::Two {
        reply.extend_from_slice(b"*2\r\n$4\r\npong\r\n");
        push_bulk(&mut reply, text.unwrap_or_default());
    } else if let Some(text) = text {
        push_bulk(&mut reply, text);
    } else {
        reply.extend_from_slice(b"+PONG\r\n");
    }

    let sender = sender(client, 0);
    send(upstreams, sender, &connections(client), &[b"PING"]);
    begin(client, upstreams, Change::Ping(reply));
    Handled::Done
}

/// Sends a command with a single reply on each of the connections.
fn send(
    upstreams: &mut Upstreams,
    sender: Sender,
    connections: &[UpstreamIndex],
    command: &[&[u8]],
) {
    for &upstream in connections {
        upstreams.send_unread(upstream, sender, command);
    }
}

/// All dedicated connections of a subscriber.
fn connections(client: &Client) -> Vec<UpstreamIndex> {
    client
        .session
        .subscriber()
        .into_iter()
        .flat_map(|own| &own.links)
        .map(|link| link.upstream)
        .collect()
}

/// Holds the further requests of a client until its servers have replied.
fn begin(client: &mut Client, upstreams: &mut Upstreams, change: Change) {
    client.session.subscriptions().change = Some(change);
    client.flow.hold();
    finish_change(client, upstreams);
}

// === Replies of servers ===

/// Takes the reply of a server to a command of a subscriber.
pub(crate) fn take_reply(client: &mut Client, upstreams: &mut Upstreams, reply: &[u8]) {
    let change = client
        .session
        .subscriber_mut()
        .and_then(|own| own.change.as_mut());
    let is_error = reply.starts_with(b"-");
    match change {
        Some(Change::Subscribe(new)) if is_error => {
            new.error.get_or_insert_with(|| reply.to_vec());
        }
        Some(Change::Subscribe(new)) => new.has_confirmation = true,
        Some(Change::Unsubscribe(..)) if is_error => {
            // The server would go on sending messages.
            client.replies.reply_locally(reply);
            return disconnect(client, upstreams);
        }
        Some(Change::Ping(pong)) if is_error => *pong = reply.to_vec(),
        Some(Change::Unsubscribe(..) | Change::Ping(_)) | None => {}
    }
    finish_change(client, upstreams);
}

/// Replies to the command of a subscriber if all servers have replied, and frees the connections that are not needed.
fn finish_change(client: &mut Client, upstreams: &mut Upstreams) {
    let resp = client.session.resp();
    let Some(subscriber) = client.session.subscriber_mut() else {
        return;
    };
    let waits = subscriber.links.iter().any(|link| {
        let pending_replies = &upstreams.connections[link.upstream].pending;
        let last_target = pending_replies.back().map(|pending| pending.target);
        last_target == Some(ReplyTarget::Unread)
    });
    let Some(change) = subscriber.change.take_if(|_| !waits) else {
        return;
    };
    client.flow.release();

    let mut reply = Vec::new();
    match change {
        Change::Subscribe(new) if new.is_redirected() && !new.has_confirmation => {
            retry(client, upstreams, new);
        }
        Change::Subscribe(new) if new.error.is_some() => {
            if !refuse(client, upstreams, new) {
                return;
            }
        }
        Change::Subscribe(NewSubscriptions {
            kind, names, seq, ..
        }) => {
            for (name, connections) in names {
                subscriber.insert(kind, name.clone(), connections);
                let count = subscriber.count(kind);
                push_confirmation(&mut reply, resp, kind.subscribe(), Some(&name), count);
            }
            client.replies.reply(seq, &reply);
        }
        Change::Unsubscribe(kind, names) => {
            for name in &names {
                subscriber.remove(kind, name);
                let count = subscriber.count(kind);
                push_confirmation(&mut reply, resp, kind.unsubscribe(), Some(name), count);
            }
            if names.is_empty() {
                let count = subscriber.count(kind);
                push_confirmation(&mut reply, resp, kind.unsubscribe(), None, count);
            }
            client.replies.reply_locally(&reply);
        }
        Change::Ping(pong) => client.replies.reply_locally(&pong),
    }
    release_unused(client, upstreams);
}

/// Replies with the error of a command that subscribes. Returns whether the client keeps its other subscriptions.
fn refuse(client: &mut Client, upstreams: &mut Upstreams, new: NewSubscriptions) -> bool {
    let has_early_messages = client.replies.in_flight() > 1;
    let had_subscriptions = client
        .session
        .subscriber()
        .is_some_and(|own| !own.is_empty());
    let error = if new.is_redirected() {
        Failure::SlotIsMoving.reply(client.protocol).into_bytes()
    } else {
        new.error.unwrap_or_default()
    };
    if upstreams.pool(client.pool).disconnects_after_reply(&error) {
        fail_by_closing(client, upstreams, new.seq);
        return false;
    }
    if !new.has_confirmation {
        client.replies.reply(new.seq, &error);
        return true;
    }

    // The command has to fail as a whole, but a server has subscribed to some of the names.
    if had_subscriptions || has_early_messages {
        // The client would take messages for these names for replies.
        client.replies.close_after_partial_reply();
        client.replies.reply_locally(&error);
        disconnect(client, upstreams);
    } else {
        client.replies.reply(new.seq, &error);
        close_subscriptions(client, upstreams);
    }
    false
}

/// Keeps a command that a node of a cluster has refused with a redirect, for another attempt.
fn retry(client: &mut Client, upstreams: &mut Upstreams, new: NewSubscriptions) {
    let servers = &upstreams.pool(client.pool).plan.health.servers;
    servers[ServerIndex::FIRST].hooks.request_discovery();

    let mut args = vec![new.kind.subscribe().as_bytes()];
    args.extend(new.names.iter().map(|(name, _)| name.as_slice()));
    let mut request = Vec::new();
    push_request(&mut request, &args);
    let refused = Refused {
        expected: ExpectedReply::whole(new.seq, ReplyKind::Line),
        request: ReplayRequest::new(request),
        purpose: Some(Purpose::Subscribing),
        redirect: Redirect::TryAgain,
    };
    redirects::keep(client, upstreams, refused);
}

fn release_unused(client: &mut Client, upstreams: &mut Upstreams) {
    let Some(subscriber) = client.session.subscriber_mut() else {
        return;
    };
    for link in (subscriber.links).extract_if(.., |link| link.subscriptions == 0) {
        upstreams.release_dedicated(link.upstream);
    }
    if subscriber.is_empty() {
        client.session.take_subscriber();
    }
}

/// Appends a confirmation such as `subscribe news 1`.
fn push_confirmation(
    out: &mut Vec<u8>,
    resp: RespVersion,
    command: &str,
    name: Option<&[u8]>,
    count: usize,
) {
    push_header(
        out,
        if resp == RespVersion::Three {
            b'>'
        } else {
            b'*'
        },
        3,
    );
    push_bulk(out, command.as_bytes());
    match name {
        Some(name) => push_bulk(out, name),
        None if resp == RespVersion::Three => out.extend_from_slice(b"_\r\n"),
        None => out.extend_from_slice(b"$-1\r\n"),
    }
    push_header(out, b':', count as u64);
}

// === The end of subscriptions ===

/// Handles a connection of a subscriber that has failed although its server is reachable.
pub(crate) fn connection_failed(
    client: &mut Client,
    upstreams: &mut Upstreams,
    upstream: UpstreamIndex,
    error: &[u8],
) {
    let Some(subscriber) = client.session.subscriber_mut() else {
        return;
    };
    let Some(at) = (subscriber.links.iter()).position(|link| link.upstream == upstream) else {
        return;
    };
    let link = subscriber.links.remove(at);
    if link.message_seq.is_some() {
        client.replies.close_after_partial_reply();
    }
    if link.subscriptions > 0 || link.message_seq.is_some() {
        return disconnect(client, upstreams);
    }

    // The connection was opened for the command that waits.
    upstreams.pool_stats(client.pool).forward_error.add(1);
    take_reply(client, upstreams, error);
}

/// The connections of a subscriber if one of its channels has moved to another server, and otherwise none.
pub(crate) fn obsolete_connections(
    client: &Client,
    upstreams: &mut Upstreams,
) -> Vec<UpstreamIndex> {
    let Some(subscriber) = client.session.subscriber() else {
        return Vec::new();
    };
    let now = upstreams.now;
    let mut has_moved = |kind: Channels, name: &[u8], connections: &[UpstreamIndex]| {
        if is_on_every_node(upstreams.pool(client.pool), kind, name) {
            return (connections.iter()).any(|&up| upstreams.server_of(up).is_none());
        }
        let Ok(servers) = servers_of(upstreams.pool(client.pool), kind, name, now) else {
            return true;
        };
        let mut used = connections.iter().map(|&up| upstreams.server_of(up));
        connections.len() != servers.len()
            || !used.all(|server| server.is_some_and(|server| servers.contains(&server)))
    };

    let mut is_obsolete = false;
    for kind in [Channels::Plain, Channels::Patterns, Channels::Sharded] {
        let mut names = subscriber.names[kind as usize].iter();
        is_obsolete |= names.any(|(name, connections)| has_moved(kind, name, connections));
    }
    // After an error, the list may have a connection that is closed.
    if let Some(Change::Subscribe(new)) = &subscriber.change
        && new.error.is_none()
    {
        let mut names = new.names.iter();
        is_obsolete |= names.any(|(name, connections)| has_moved(new.kind, name, connections));
    }
    if is_obsolete {
        connections(client)
    } else {
        Vec::new()
    }
}

/// Ends all subscriptions of a client, and disconnects it after the messages that have arrived.
pub(crate) fn disconnect(client: &mut Client, upstreams: &mut Upstreams) {
    upstreams.pool_stats(client.pool).client_err.add(1);
    dedicated::disconnect(client, upstreams);
}
