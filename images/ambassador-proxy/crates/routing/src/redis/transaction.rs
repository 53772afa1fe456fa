//! Redis transactions: collects the commands from `MULTI` to `EXEC`, and then sends all of them to their server.
//!
//! Clients share the connections to a server. If each command was sent at once, requests of other clients would
//! come between them and become a part of the transaction.

use std::fmt::Display;

use cache_pools::rejections::Remedy;
use cache_protocol::commands::{Command, Local, Route};
use cache_protocol::keys::{Arguments, Key};
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::RespVersion;

use super::multi_key::{MultiKeyError, Server, locate_keys};
use super::watch::{conflict, is_with_watched_keys, unwatch};
use super::{keyless, local, redirects, split_transaction};
use crate::client::Client;
use crate::client::session::WatchFailure;
use crate::connection::dedicated;
use crate::connection::upstream::ReplyTarget;
use crate::connection::upstreams::Upstreams;
use crate::forward::{Handled, fail, note_rejection, sender};
use crate::limits::{UPSTREAM_BYTES_MAX, UPSTREAM_REQUESTS_MAX};
use crate::pool::Pool;
use crate::refusal::Unsupported;
use crate::state::request::ExpectedReply;
use crate::state::transaction::{Transaction, push_transaction};

/// Maximum number of commands in a transaction. Each of them gets a reply from the server.
const COMMANDS_MAX: usize = UPSTREAM_REQUESTS_MAX;
const WATCH_WAS_REFUSED: &str = "the WATCH before it was refused";
const SPLITTING_ALLOWS: &str = "split_transactions: true would allow it, without atomicity";
const KEYS_HAVE_MOVED: &[u8] =
    b"-EXECABORT Transaction discarded, because its keys have moved to different servers.\r\n";

/// Why a transaction cannot take a further command.
#[derive(Debug, thiserror::Error)]
enum QueueError {
    /// The whole transaction was refused before, for this reason.
    #[error("{0}")]
    Refused(&'static str),
    #[error("the transaction has more than 16 MiB")]
    TooLarge,
    #[error("the transaction has too many commands")]
    TooManyCommands,
    #[error("{}", .0.reason())]
    Keys(MultiKeyError),
    #[error(
        "its key is on another server than the keys before it; keys with the same hash tag are on one server"
    )]
    OnOtherServer,
    #[error(
        "its key is on another server than the watched keys; keys with the same hash tag are on one server"
    )]
    NotOnWatchedServer,
    #[error(
        "its key is in another slot of the cluster than the keys before it; keys with the same {{hash tag}} are in one slot"
    )]
    InOtherSlot,
}

/// Handles `MULTI`. Also handles `EXEC` and `DISCARD` if there was no `MULTI`.
pub(super) fn begin_or_end(client: &mut Client, command: &Command) {
    match command.name {
        "multi" => begin(client),
        "exec" => client.replies.reply_locally(b"-ERR EXEC without MULTI\r\n"),
        _ => client
            .replies
            .reply_locally(b"-ERR DISCARD without MULTI\r\n"),
    }
}

/// Handles `MULTI`, which also succeeds if the transaction will be refused. After an error, some libraries would send
/// the commands but no `EXEC`, and the proxy could not know where the transaction ends.
fn begin(client: &mut Client) {
    let mut transaction = Transaction::default();
    if client.session.watch_failure() == Some(WatchFailure::Refused) {
        transaction.refuse(WATCH_WAS_REFUSED);
    }
    client.session.begin_transaction(transaction);
    client.replies.reply_locally(b"+OK\r\n");
}

/// Handles a command that follows `MULTI`.
pub(super) fn handle(
    client: &mut Client,
    upstreams: &mut Upstreams,
    command: &Command,
    args: Arguments<'_>,
) -> Handled {
    match (command.name, command.route) {
        ("exec", _) if client.session.watch().is_some() && client.replies.in_flight() > 0 => {
            return Handled::Later;
        }
        ("exec", _) => {
            execute(client, upstreams);
            unwatch(client, upstreams);
        }
        ("discard", _) => {
            client.session.take_transaction();
            unwatch(client, upstreams);
            client.replies.reply_locally(b"+OK\r\n");
        }
        ("multi", _) => client
            .replies
            .reply_locally(b"-ERR MULTI calls can not be nested\r\n"),
        (_, Route::Local(kind @ (Local::Quit | Local::Reset))) => {
            client.session.take_transaction();
            return local::handle(client, upstreams, kind, args);
        }
        (name, route) => match check_route(upstreams.pool(client.pool), route, args) {
            Ok(()) => {
                let can_be_split = split_transaction::splitting(route).is_some();
                let keys = command.keys(args);
                queue(client, upstreams, name, args.frame, &keys, can_be_split);
            }
            // Redis refuses `WATCH` in a transaction too.
            Err(reason) if matches!(route, Route::Watch) => refuse_command(client, name, reason),
            Err(reason) => {
                let reason = keyless::note_refusal(client, upstreams, name, reason);
                refuse_command(client, name, reason);
            }
        },
    }
    Handled::Done
}

/// Adds a command to the transaction of a client, and replies. The `keys` are parts of `frame`.
pub(super) fn queue(
    client: &mut Client,
    upstreams: &mut Upstreams,
    name: &str,
    frame: &[u8],
    keys: &[Key],
    can_be_split: bool,
) {
    let pool_splits = upstreams.pool(client.pool).plan.conf.split_transactions;
    if let Err(reason) = check_command(client, upstreams, frame, keys, can_be_split, pool_splits) {
        if check_command(client, upstreams, frame, keys, can_be_split, true).is_ok() {
            note_rejection(client, upstreams, name, Remedy::SplitTransactions);
            return refuse_command(client, name, format!("{reason}; {SPLITTING_ALLOWS}"));
        }
        return refuse_command(client, name, reason);
    }
    let Some(transaction) = client.session.transaction_mut() else {
        return;
    };
    transaction.push(frame, keys);
    client.replies.reply_locally(b"+QUEUED\r\n");
}

fn refuse_command(client: &mut Client, name: &str, reason: impl Display) {
    client.session.note_refusal(name.as_bytes());
    let error = format!("-ERR '{name}' is not possible in a transaction: {reason}\r\n");
    client.replies.reply_locally(error.as_bytes());
}

/// Checks that the transaction of a client has room for a command, and can reach the server of its keys.
///
/// # Errors
/// The reason for the client.
fn check_command(
    client: &Client,
    upstreams: &mut Upstreams,
    frame: &[u8],
    keys: &[Key],
    can_be_split: bool,
    pool_splits: bool,
) -> Result<(), QueueError> {
    let Some(transaction) = client.session.transaction() else {
        return Ok(());
    };
    if let Some(reason) = transaction.refusal() {
        return Err(QueueError::Refused(reason));
    }
    if transaction.bytes().len() + frame.len() > UPSTREAM_BYTES_MAX {
        return Err(QueueError::TooLarge);
    }
    if transaction.command_count() == COMMANDS_MAX {
        return Err(QueueError::TooManyCommands);
    }

    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    let may_split = pool_splits && client.session.watch().is_none();
    if keys.is_empty() || pool.ignores_keys() || (may_split && can_be_split) {
        return Ok(());
    }
    let server = match locate_keys(pool, frame, keys.iter().copied(), now) {
        Ok(Ok(server)) if !may_split => server,
        // If the server has failed, `EXEC` gets the error.
        Ok(_) => return Ok(()),
        Err(MultiKeyError::SeveralServers) if !may_split => return Err(QueueError::OnOtherServer),
        Err(spread) => return Err(QueueError::Keys(spread)),
    };

    // All earlier keys are on the server of the first one.
    let key = keys[0].span.of(frame);
    let watched_key = client.session.watch().and_then(|claim| claim.keys.first());
    let earlier_key = transaction.key_names().next();
    let first_key = watched_key.map(Vec::as_slice).or(earlier_key);
    if first_key.is_some_and(|first_key| pool.slot(first_key) != pool.slot(key)) {
        return Err(QueueError::InOtherSlot);
    }
    if let Some(first) = earlier_key {
        let first_server = pool.locate(first, now);
        if first_server.is_ok_and(|first_server| first_server != server)
            && client.session.watch().is_none()
        {
            return Err(QueueError::OnOtherServer);
        }
    }
    if !is_with_watched_keys(client, upstreams, server, key) {
        return Err(QueueError::NotOnWatchedServer);
    }
    Ok(())
}

/// Checks that commands with this route can be part of a transaction.
///
/// # Errors
/// The reason for the client.
fn check_route(pool: &Pool, route: Route, args: Arguments<'_>) -> Result<(), Unsupported> {
    match route {
        // In a transaction, no command blocks.
        Route::Key(_)
        | Route::Keys(_)
        | Route::Blocking(_)
        | Route::Scan
        | Route::SplitArray
        | Route::SplitSum
        | Route::SplitPairs
        | Route::Anywhere
        | Route::Local(Local::Ping | Local::Echo | Local::Time | Local::Unwatch) => Ok(()),
        Route::Keyless(keyless) if pool.has_one_server() => keyless::check(pool, keyless, args),
        Route::ScanServers if pool.has_one_server() => Ok(()),
        Route::Keyless(_)
        | Route::ScanServers
        | Route::Transaction
        | Route::Watch
        | Route::Subscribe(_)
        | Route::Unsubscribe(_)
        | Route::Local(_) => Err(Unsupported::WhenShared(
            "the proxy supports it only outside of transactions",
        )),
        Route::Refused(reason) => Err(Unsupported::WhenShared(reason)),
    }
}

/// Handles `EXEC`: sends all commands of the transaction to their server. The client gets only the reply to `EXEC`,
/// because each command has got the reply `QUEUED` already.
fn execute(client: &mut Client, upstreams: &mut Upstreams) {
    let Some(transaction) = client.session.take_transaction() else {
        return;
    };
    // The commands move to the connection of their server, and must not count twice.
    upstreams.account_requests(client);
    if let Some(reason) = transaction.refusal() {
        let error = format!("-EXECABORT Transaction discarded, because {reason}\r\n");
        return client.replies.reply_locally(error.as_bytes());
    }
    if transaction.is_aborted() {
        return client
            .replies
            .reply_locally(b"-EXECABORT Transaction discarded because of previous errors.\r\n");
    }
    if client.session.watch_failure().is_some() {
        return client.replies.reply_locally(conflict(client));
    }
    if transaction.command_count() == 0 && client.session.watch().is_none() {
        return client.replies.reply_locally(b"*0\r\n");
    }

    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    let may_split = pool.plan.conf.split_transactions;
    let keys = transaction.keys().iter().copied();
    let located = locate_keys(pool, transaction.bytes(), keys, now);
    match located {
        _ if client.session.watch().is_some() => {
            execute_watched(client, upstreams, &transaction, located)
        }
        Ok(server) if server.is_ok() || !may_split => send(client, upstreams, &transaction, server),
        _ => {
            if !may_split || split_transaction::execute(client, upstreams, &transaction).is_err() {
                // A server has failed, come back or been added since the commands were queued.
                client.replies.reply_locally(KEYS_HAVE_MOVED);
            }
        }
    }
}

/// Sends a transaction on a shared connection.
fn send(client: &mut Client, upstreams: &mut Upstreams, transaction: &Transaction, server: Server) {
    if !transaction.keys().is_empty() {
        client.shards.add(server);
    }
    let seq = client.replies.expect_reply();
    let sender = sender(client, transaction.bytes().len());
    let has_room = upstreams.check_room(sender, server.into_iter());
    let sent = has_room.and(server).and_then(|server| {
        let count = transaction.command_count();
        let expected = ExpectedReply::whole(seq, ReplyKind::Line);
        upstreams.send_transaction(sender, server, transaction.bytes(), count, expected)
    });
    if let Err(failure) = sent {
        fail(client, upstreams, seq, failure);
    }
}

/// Sends a transaction on the connection that has got the `WATCH` before it.
fn execute_watched(
    client: &mut Client,
    upstreams: &mut Upstreams,
    transaction: &Transaction,
    located: Result<Server, MultiKeyError>,
) {
    let checked = match (transaction.key_names().next(), located) {
        (None, _) => Ok(()),
        (Some(key), Ok(Ok(server))) if is_with_watched_keys(client, upstreams, server, key) => {
            Ok(())
        }
        (_, Ok(Err(failure))) => Err(failure),
        _ => return client.replies.reply_locally(KEYS_HAVE_MOVED),
    };
    if let Err(failure) = checked.and(upstreams.check_memory_budget()) {
        let seq = client.replies.expect_reply();
        return fail(client, upstreams, seq, failure);
    }
    let Some(claim) = client.session.take_watch() else {
        return;
    };

    let sender = sender(client, transaction.bytes().len());
    let up = &mut upstreams.connections[claim.upstream];
    if up.resp != sender.resp {
        // The client has changed its protocol since `WATCH`.
        up.resp = sender.resp;
        let version = if sender.resp == RespVersion::Three {
            b"3"
        } else {
            b"2"
        };
        upstreams.send_unread(claim.upstream, sender, &[b"HELLO", version]);
    }
    // Only the watched keys are known to have left the former node of their slot.
    let is_watched = |key| claim.keys.iter().any(|watched| watched == key);
    if claim.is_asking && transaction.key_names().all(is_watched) {
        redirects::send_asking(client, upstreams, claim.upstream);
    }
    let targets = std::iter::repeat_n(ReplyTarget::Unread, transaction.command_count() + 1)
        .chain([dedicated::expect_reply(client)]);
    upstreams.send_dedicated(claim.upstream, sender, targets, |out| {
        push_transaction(out, transaction.bytes());
    });
    upstreams.finish_dedicated(claim.upstream);
    client.flow.await_replies();
}
