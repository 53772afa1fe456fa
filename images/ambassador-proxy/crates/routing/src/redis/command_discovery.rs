//! Serves Redis commands that the table of the proxy lacks, such as those of modules, by looking them up on a server.
//!
//! The request stays unread while the proxy sends `COMMAND INFO`, and is handled again after the reply.
//! The pool remembers each command that the server knows. Other names are looked up each time, because a module may be
//! loaded later. If the place of the keys depends on the arguments, `COMMAND GETKEYS` finds them for each request.

use std::collections::HashSet;
use std::sync::Arc;

use cache_protocol::description;
use cache_protocol::description::{Description, KeyPlaces};
use cache_protocol::keys::{Arguments, Key, Layout};
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::push_request;

use super::admission::refuse_unsupported;
use super::keyless::ONE_OF_MANY;
use super::multi_key::locate_keys;
use super::{blocking, busy_slots, transaction};
use crate::client::Client;

use crate::connection::upstream::ReplyTarget;
use crate::connection::upstreams::Upstreams;
use crate::failure::{Failure, is_overload_error};
use crate::forward::{Handled, forward_to, sender};
use crate::pool::PLACEHOLDER;
use crate::refusal::Refusal;

/// Maximum number of command descriptions that a pool caches.
const COMMANDS_MAX: usize = 1024;

/// Why a request cannot be sent.
enum LookupError {
    /// The query was sent, and its reply has not arrived yet.
    Pending,
    /// The client gets this error.
    Refused(String),
    /// The query failed.
    Failed(Failure),
}

/// Handles a request whose command is not in the table.
#[cold]
pub(super) fn handle(
    client: &mut Client,
    upstreams: &mut Upstreams,
    args: Arguments<'_>,
) -> Handled {
    let name = args.spans[0].of(args.frame).to_ascii_lowercase();
    let shown = name.escape_ascii().to_string();
    let (keys, blocks) = match find_keys(client, upstreams, &name, args) {
        Ok(found) => found,
        Err(LookupError::Pending) => return Handled::Later,
        Err(LookupError::Failed(failure)) => {
            client.session.note_refusal(&name);
            forward_to(client, upstreams, Err(failure), args.frame, ReplyKind::Line);
            return Handled::Done;
        }
        Err(LookupError::Refused(error)) => {
            client.session.note_refusal(&name);
            client.replies.reply_locally(error.as_bytes());
            return Handled::Done;
        }
    };
    if client.session.transaction().is_some() {
        transaction::queue(client, upstreams, &shown, args.frame, &keys, false);
        return Handled::Done;
    }

    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    if pool.is_cluster() && busy_slots::delays_keys(client, args.frame, &keys) {
        return Handled::Later;
    }
    match locate_keys(pool, args.frame, keys.iter().copied(), now) {
        Ok(server) if blocks => {
            return blocking::send(client, upstreams, server, args.frame, &keys);
        }
        Ok(server) => {
            client.shards.add(server);
            forward_to(client, upstreams, server, args.frame, ReplyKind::Line);
        }
        Err(spread) => refuse_unsupported(client, &shown, spread.reason()),
    }
    Handled::Done
}

/// Finds the keys of a request, and whether its command blocks. `name` is in lower case.
fn find_keys(
    client: &mut Client,
    upstreams: &mut Upstreams,
    name: &[u8],
    args: Arguments<'_>,
) -> Result<(Vec<Key>, bool), LookupError> {
    let (description, keys_reply) = match client.session.take_lookup_replies() {
        Some(lookup) => match (lookup.failure, lookup.description) {
            (Some(failure), _) => return Err(LookupError::Failed(failure)),
            (None, Some(description)) => (description, Some(lookup.last)),
            (None, None) => {
                let description = cache_description(client, upstreams, name, args, &lookup.last)?;
                (description, None)
            }
        },
        None => match upstreams.pool(client.pool).commands.get(name) {
            Some(description) => (Arc::clone(description), None),
            None => return Err(send_query(client, upstreams, args, None)),
        },
    };

    let refuse = |reason| {
        LookupError::Refused(Refusal::unsupported(&name.escape_ascii().to_string(), reason).reply())
    };
    let command = description.for_request(args);
    if let Some(reason) = command.refusal {
        return Err(refuse(reason));
    }
    let has_one_server = upstreams.pool(client.pool).has_one_server();
    let keys = match (command.keys, keys_reply) {
        (KeyPlaces::Fixed(range), _) => range.keys(args),
        (KeyPlaces::None | KeyPlaces::Movable, _) if has_one_server => Vec::new(),
        (KeyPlaces::None, _) => return Err(refuse(ONE_OF_MANY)),
        (KeyPlaces::Movable, None) => {
            return Err(send_query(
                client,
                upstreams,
                args,
                Some(Arc::clone(&description)),
            ));
        }
        (KeyPlaces::Movable, Some(reply)) => match description::strings(&reply) {
            Some(names) if !names.is_empty() => keys_among(args, names),
            None if reply.starts_with(b"-") => {
                return Err(LookupError::Refused(String::from_utf8_lossy(&reply).into()));
            }
            _ => return Err(refuse(ONE_OF_MANY)),
        },
    };
    Ok((keys, command.blocks))
}

/// Parses the reply to `COMMAND INFO`, and caches the description.
fn cache_description(
    client: &Client,
    upstreams: &mut Upstreams,
    name: &[u8],
    args: Arguments<'_>,
    reply: &[u8],
) -> Result<Arc<Description>, LookupError> {
    if is_overload_error(reply) {
        return Err(LookupError::Refused(String::from_utf8_lossy(reply).into()));
    }
    let Some(description) = Description::read(reply) else {
        let mut error = Refusal::unknown_command(args.spans[0].of(args.frame)).reply();
        if let Some(reason) = reply.strip_prefix(b"-") {
            let reason = String::from_utf8_lossy(reason);
            error = format!(
                "{}; looking it up on the server failed: {reason}",
                error.trim_end()
            );
        }
        return Err(LookupError::Refused(error));
    };

    let description = Arc::new(description);
    let commands = &mut upstreams.pool(client.pool).commands;
    if commands.len() >= COMMANDS_MAX {
        commands.clear();
    }
    commands.insert(name.to_vec(), Arc::clone(&description));
    Ok(description)
}

/// Holds a client, and queries a server about its request: for the description of the command, or for the keys if the
/// `description` is known.
fn send_query(
    client: &mut Client,
    upstreams: &mut Upstreams,
    args: Arguments<'_>,
    description: Option<Arc<Description>>,
) -> LookupError {
    let mut query: Vec<&[u8]> = vec![b"COMMAND"];
    if description.is_some() {
        query.push(b"GETKEYS");
        query.extend(args.words(0));
    } else {
        query.push(b"INFO");
        query.extend(args.words(0).take(1));
    }

    // The first argument is usually the key, so the request does not depend on a server that it will not need.
    let likely_key = args.words(1).next().unwrap_or(PLACEHOLDER);
    let now = upstreams.now;
    let sender = sender(client, args.frame.len());
    let sent = upstreams.check_memory_budget().and_then(|()| {
        let server = upstreams.pool(sender.pool).locate(likely_key, now)?;
        upstreams.send(sender, server, None, |out| push_request(out, &query))
    });
    match sent {
        Ok(upstream) => upstreams.expect_replies(upstream, [ReplyTarget::CommandLookup(client.id)]),
        Err(failure) => return LookupError::Failed(failure),
    }
    client.session.expect_lookup_replies(description);
    client.flow.hold();
    LookupError::Pending
}

/// Takes a piece of the reply to the lookup of a client's next command.
pub(crate) fn take_reply(client: &mut Client, piece: &[u8], is_last: bool) {
    let Some(lookup) = client.session.lookup_replies_mut() else {
        return;
    };
    lookup.last.extend_from_slice(piece);
    if is_last {
        client.flow.release();
    }
}

/// Notes that the lookup of a client's next command has failed.
pub(crate) fn take_failure(client: &mut Client, failure: Failure) {
    if let Some(lookup) = client.session.lookup_replies_mut() {
        lookup.failure = Some(failure);
        client.flow.release();
    }
}

/// The arguments of a request that are among these names of keys.
fn keys_among(args: Arguments<'_>, names: Vec<&[u8]>) -> Vec<Key> {
    let names: HashSet<&[u8]> = names.into_iter().collect();
    let mut keys = Layout::From(1).keys(args);
    keys.retain(|key| names.contains(key.span.of(args.frame)));
    keys
}
