//! Decides whether a client may send a Redis command in its present state.

use cache_pools::rejections::Remedy;
use cache_protocol::commands::{Command, Local, Route, lookup};
use cache_protocol::resp::RespVersion;

use crate::client::Client;

use crate::connection::upstreams::Upstreams;
use crate::forward::{close_without_reply, note_rejection};
use crate::limits::COMMAND_NAME_BYTES_MAX;
use crate::refusal::Refusal;

/// Checks that the command is known, has the right number of arguments, and is allowed for this client. `args` is
/// the number of arguments, the name included.
///
/// # Errors
/// The reply for the client.
#[inline]
pub(crate) fn admit(
    client: &Client,
    upstreams: &mut Upstreams,
    name: &[u8],
    args: usize,
) -> Result<&'static Command, Refusal> {
    let strict = upstreams.pool(client.pool).strict;
    let Some(command) = lookup(name).filter(|command| command.in_nutcracker || !strict) else {
        return Err(Refusal::unknown_command(name));
    };
    let has_valid_args = if strict {
        command.takes_strict(args)
    } else {
        command.takes(args)
    };
    if !has_valid_args {
        return Err(Refusal::WrongArity(command.name));
    }
    let needs_no_login = matches!(
        command.route,
        Route::Local(Local::Auth | Local::Hello | Local::Quit | Local::Reset)
    );
    if !client.session.is_authenticated() && !needs_no_login {
        return Err(Refusal::NeedsAuth);
    }
    if client.session.is_in_other_database() {
        return admit_in_other_database(command);
    }
    if client.session.subscriber().is_some() && client.session.resp() == RespVersion::Two {
        return admit_for_subscriber(command);
    }
    Ok(command)
}

/// Whether to query a server about a command that [`admit`] has refused.
#[cold]
pub(crate) fn is_discoverable(client: &Client, upstreams: &mut Upstreams, name: &[u8]) -> bool {
    let session = &client.session;
    let may_send_commands = session.is_authenticated()
        && !session.is_in_other_database()
        && (client.session.subscriber().is_none() || session.resp() == RespVersion::Three);
    may_send_commands
        && !upstreams.pool(client.pool).strict
        && name.len() <= COMMAND_NAME_BYTES_MAX
        && lookup(name).is_none()
}

/// Refuses a command whose reply a subscriber could not distinguish from a message in RESP2. The text is that of Redis.
#[cold]
fn admit_for_subscriber(command: &'static Command) -> Result<&'static Command, Refusal> {
    match command.route {
        Route::Subscribe(_)
        | Route::Unsubscribe(_)
        | Route::Local(Local::Ping | Local::Quit | Local::Reset) => Ok(command),
        _ => Err(Refusal::Subscribed(command.name)),
    }
}

/// Whether the client could leave an error reply to this command unread, as the PHP library phpredis does. It would
/// then take the error for the reply to its next request, and each later reply for that to another request.
#[cold]
pub(crate) fn leaves_error_unread(client: &Client, name: &[u8]) -> bool {
    // phpredis sends none of these commands in a transaction.
    let in_transaction = client.session.transaction().is_some();
    let scans = [&b"scan"[..], b"hscan", b"sscan", b"zscan"];
    !in_transaction && scans.iter().any(|scan| name.eq_ignore_ascii_case(scan))
}

/// Refuses a command because a `SELECT` before it was refused, unless this command can end that state.
#[cold]
fn admit_in_other_database(command: &'static Command) -> Result<&'static Command, Refusal> {
    let name = command.name;
    if matches!(name, "select" | "reset" | "quit") {
        return Ok(command);
    }
    Err(Refusal::InOtherDatabase(name))
}

/// Replies with an error. A strict pool closes the connection instead where nutcracker does.
#[cold]
pub(crate) fn refuse(client: &mut Client, upstreams: &mut Upstreams, refusal: &Refusal) {
    if closes(client, upstreams, refusal) {
        if let Refusal::UnknownCommand(name) = refusal
            && let Some(command) = lookup(name.as_bytes())
            && !matches!(command.route, Route::Refused(_))
        {
            note_rejection(client, upstreams, command.name, Remedy::Friendly);
        }
        return close_without_reply(client, upstreams);
    }
    client.replies.reply_locally(refusal.reply().as_bytes());
}

/// Replies that the proxy does not support the command `name`, and why.
#[cold]
pub(super) fn refuse_unsupported(client: &mut Client, name: &str, reason: &str) {
    let error = Refusal::unsupported(name, reason).reply();
    client.replies.reply_locally(error.as_bytes());
}

/// Whether the connection is closed instead of replying with this error.
pub(crate) fn closes(client: &Client, upstreams: &mut Upstreams, refusal: &Refusal) -> bool {
    upstreams.pool(client.pool).strict && refusal.closes_in_nutcracker()
}
