//! Redis commands without keys that concern the state of servers, such as `SCRIPT LOAD`, `KEYS` and `FUNCTION`.
//!
//! The only server of a pool gets them as they are. With several servers, a command goes to all of them if their
//! replies can be merged, and is refused otherwise.

use cache_pools::rejections::Remedy;
use cache_protocol::commands::{Command, Keyless};
use cache_protocol::keys::{Arguments, Layout};
use cache_protocol::memcache::ReplyKind;

use super::admission::refuse_unsupported;
use super::blocking;
use super::multi_key::locate_keys;
use crate::client::Client;
use crate::config::Compat;
use crate::connection::upstreams::Upstreams;
use crate::forward::{Handled, close_after_error, forward_to, note_rejection, send_merged};
use crate::pool::{PLACEHOLDER, Pool};
use crate::refusal::Unsupported;
use crate::state::fragments::{Merge, MergedReply};

/// Reason to refuse a command without keys in a pool with several servers.
pub(super) const ONE_OF_MANY: &str =
    "it concerns all servers of the pool, but a request goes to one";
const DISTURBS: &str =
    "this subcommand would disturb other clients; connect to the server directly";

/// Checks that a pool serves a command.
///
/// # Errors
/// The reason for the client.
pub(super) fn check(pool: &Pool, keyless: Keyless, args: Arguments<'_>) -> Result<(), Unsupported> {
    let has_one_server = pool.has_one_server();
    let allows_keyspace = pool.plan.conf.keyspace_commands;
    match keyless {
        Keyless::Script | Keyless::Function if args.is(1, b"kill") || args.is(1, b"debug") => {
            Err(Unsupported::WhenShared(DISTURBS))
        }
        Keyless::Flush if !allows_keyspace => Err(Unsupported::NeedsKeyspaceCommands),
        _ if has_one_server => Ok(()),
        Keyless::Script if args.is_one_of(1, &[b"load", b"exists", b"flush"]) => Ok(()),
        Keyless::Script => Err(Unsupported::WhenShared(
            "only the subcommands LOAD, EXISTS and FLUSH are",
        )),
        Keyless::Keys | Keyless::Count if !allows_keyspace => {
            Err(Unsupported::NeedsKeyspaceCommands)
        }
        Keyless::Keys | Keyless::Count | Keyless::Flush | Keyless::PubSub => Ok(()),
        Keyless::Function | Keyless::Wait | Keyless::Other => {
            Err(Unsupported::WhenShared(ONE_OF_MANY))
        }
    }
}

/// Notes the refusal of a command if a pool key would allow it. Returns the reason for the client, which names that key.
#[cold]
pub(super) fn note_refusal(
    client: &Client,
    upstreams: &mut Upstreams,
    name: &str,
    reason: Unsupported,
) -> String {
    if let Unsupported::NeedsKeyspaceCommands = reason {
        note_rejection(client, upstreams, name, Remedy::KeyspaceCommands);
    } else if upstreams.pool(client.pool).has_one_server() {
        note_rejection(client, upstreams, name, Remedy::Passthrough);
        return format!("{reason}; passthrough: true would allow it");
    }
    reason.to_string()
}

/// Refuses a command that is not possible on shared connections, or needs a pool key.
#[cold]
pub(super) fn refuse(
    client: &mut Client,
    upstreams: &mut Upstreams,
    name: &str,
    reason: Unsupported,
) {
    let reason = note_refusal(client, upstreams, name, reason);
    refuse_unsupported(client, name, &reason);
}

/// Handles a command without keys outside of transactions.
pub(super) fn handle(
    client: &mut Client,
    upstreams: &mut Upstreams,
    command: &Command,
    keyless: Keyless,
    args: Arguments<'_>,
) -> Handled {
    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    if let Err(reason) = check(pool, keyless, args) {
        refuse(client, upstreams, command.name, reason);
        if keyless == Keyless::Script && args.is(1, b"debug") {
            // The client expects that its next script changes no data. Without the debugger, it would.
            close_after_error(client, upstreams);
        }
        return Handled::Done;
    }

    match merge_of(keyless, args).filter(|_| !pool.has_one_server()) {
        Some(merge) => send_to_all(client, upstreams, merge, args.frame),
        None if keyless == Keyless::Wait => {
            let server = pool.locate(PLACEHOLDER, now);
            return blocking::send_wait(client, upstreams, server, args.frame);
        }
        // The arguments of `PUBSUB NUMSUB` are channels. The other commands need no particular server.
        None => match locate_keys(pool, args.frame, Layout::From(2).keys(args), now) {
            Ok(server) => forward_to(client, upstreams, server, args.frame, ReplyKind::Line),
            Err(spread) => refuse_unsupported(client, command.name, spread.reason()),
        },
    }
    Handled::Done
}

/// How the replies of all servers to a command are merged. `None` if one server can reply.
fn merge_of(keyless: Keyless, args: Arguments<'_>) -> Option<Merge> {
    match keyless {
        Keyless::Script if args.is(1, b"flush") => Some(Merge::Least),
        Keyless::Script => Some(Merge::LeastOfWorking),
        Keyless::Keys => Some(Merge::Names),
        Keyless::PubSub if args.is_one_of(1, &[b"channels", b"shardchannels"]) => {
            Some(Merge::Names)
        }
        Keyless::Count => Some(Merge::Sum),
        Keyless::Flush => Some(Merge::AllOk),
        Keyless::PubSub | Keyless::Function | Keyless::Wait | Keyless::Other => None,
    }
}

fn send_to_all(client: &mut Client, upstreams: &mut Upstreams, merge: Merge, frame: &[u8]) {
    let pool = upstreams.pool(client.pool);
    let needs_ejected_servers = match merge {
        // A server that comes back must not bring keys that a client has deleted.
        Merge::AllOk => true,
        Merge::Names | Merge::Sum => pool.fail_fast,
        // A server that lacks a script replies with `NOSCRIPT`, and the client loads the script again.
        _ => false,
    };
    let servers = match pool.live_servers() {
        _ if needs_ejected_servers => pool.primaries().collect(),
        Ok(servers) => servers,
        Err(failure) => return forward_to(client, upstreams, Err(failure), frame, ReplyKind::Line),
    };

    // Scripts are no data, and a job queue loads them on all servers.
    if !matches!(merge, Merge::Least | Merge::LeastOfWorking) {
        servers
            .iter()
            .for_each(|&server| client.shards.add(Ok(server)));
    }
    let mut merged = MergedReply::new(merge, Compat::Friendly, servers.len() as u16, Vec::new());
    if merge == Merge::Names {
        merged = merged.with_owners(pool.owners(servers.clone()));
    }
    let seq = client.replies.expect_merged(merged);
    send_merged(client, upstreams, &servers, frame, Some(seq));
}
