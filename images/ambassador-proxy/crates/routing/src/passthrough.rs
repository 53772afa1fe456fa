//! Passes the requests of a client unchanged to a connection that opens and closes together with the client's.
//!
//! The proxy finds the end of each request only to count it, to shut down between two requests, and to notice `QUIT`
//! and `RESET`. The server decides what is valid.

use std::time::Duration;

use cache_protocol::commands::{Keyless, Route, lookup};
use cache_protocol::keys::Layout;
use cache_protocol::resp::{RequestTail, RespVersion, push_request};
use cache_protocol::{ProtocolError, Scan};

use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::dedicated::{disconnect, is_answered};
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::sender;
use crate::limits::STREAMING_BYTES;
use crate::pool::PLACEHOLDER;
use crate::refusal::TOO_MANY_CLIENTS;
use crate::state::ownership::Purpose;
use crate::state::passthrough::{Passthrough, RoleCheck};
use crate::state::request::Sender;
use crate::state::scanner::Scanner;

/// How long a server may stay silent while its connection is closing.
pub(crate) const CLOSING_TIME_MAX: Duration = Duration::from_secs(30);

/// How long a server may stay silent before it learns that its client has left. If it replies sooner, the connection
/// ends with a reset, which frees the local port at once.
const HALF_CLOSE_DELAY: Duration = Duration::from_millis(100);

/// A command after which no further request is passed on.
#[derive(Clone, Copy)]
enum LastCommand {
    Quit,
    Reset,
    /// `AUTH` or `HELLO`, while the role of the server is unknown.
    Login,
}

/// Opens the connection of a client as soon as the client is authenticated. Does nothing in other pools.
pub(crate) fn open(client: &mut Client, upstreams: &mut Upstreams) {
    // The client chooses its protocol with the server.
    let sender = Sender {
        resp: RespVersion::Two,
        ..sender(client, 0)
    };
    let is_ready = client.session.is_authenticated() && client.replies.ending() == CloseState::Open;
    let Some(state) = client.passthrough.as_mut().filter(|_| is_ready) else {
        return;
    };

    let now = upstreams.now;
    let server = upstreams.pool(client.pool).locate(PLACEHOLDER, now);
    match server.and_then(|server| upstreams.open_dedicated(sender, server, Purpose::Passthrough)) {
        Ok(upstream) => {
            state.upstream = Some(upstream);
            let conf = &upstreams.pool(client.pool).plan.conf;
            if conf.sentinel.is_some() && !conf.has_password() {
                state.role_check = RoleCheck::Outstanding;
            }
            return;
        }
        Err(Failure::DedicatedLimit) => {
            upstreams.stats.refused_clients.add(1);
            client.replies.reply_locally(TOO_MANY_CLIENTS);
        }
        Err(failure) if failure.is_lost_server() => {}
        Err(failure) => client
            .replies
            .reply_locally(failure.reply(client.protocol).as_bytes()),
    }
    disconnect(client, upstreams);
}

/// Opens the connection of a client that has authenticated with `HELLO`, and sends that command without the password.
pub(crate) fn open_with_hello(client: &mut Client, upstreams: &mut Upstreams) {
    open(client, upstreams);

    let version = if client.session.resp() == RespVersion::Three {
        b"3"
    } else {
        b"2"
    };
    let mut words: Vec<&[u8]> = vec![b"HELLO", version];
    if !client.session.name().is_empty() {
        words.extend([b"SETNAME", client.session.name()]);
    }
    let mut request = Vec::new();
    push_request(&mut request, &words);
    pass_requests(client, upstreams, &request);
}

/// Sends `bytes` to the server. Returns how many were used; the caller passes the others again.
pub(crate) fn pass_requests(client: &mut Client, upstreams: &mut Upstreams, bytes: &[u8]) -> usize {
    if !client.takes_requests() {
        client.flow.set_paused(true);
        return 0;
    }
    let (Some(upstream), Some(state)) = (client.passthrough_upstream(), &mut client.passthrough)
    else {
        return 0;
    };

    let previously_owed = state.owed_replies;
    state.may_block &= previously_owed > 0;
    let framed = frame_requests(state, &mut client.scanner, bytes);
    state.is_opaque |= framed.is_err();
    let (used, last_command) = framed.unwrap_or((bytes.len(), None));

    let up = &mut upstreams.connections[upstream];
    up.out.extend(&bytes[..used]);
    up.stats.requests.add(state.owed_replies - previously_owed);
    up.stats.request_bytes.add(used as u64);
    upstreams.account_upstream(upstream);
    upstreams.list_for_flush(upstream);

    match last_command {
        Some(LastCommand::Quit) => {
            // The server disconnects by itself after its last reply, which is not a failure.
            upstreams.connections[upstream].out.expect_close();
            return bytes.len();
        }
        Some(LastCommand::Reset) => {
            // `RESET` undoes the proxy's authentication, so later requests wait for a new connection.
            client.flow.hold();
            client.flow.set_paused(true);
        }
        Some(LastCommand::Login) => {
            state.role_check = RoleCheck::AfterLogin;
            client.flow.hold();
            client.flow.set_paused(true);
        }
        None => {}
    }
    used
}

/// Counts the requests in `bytes`. Returns how many bytes can be passed on.
fn frame_requests(
    state: &mut Passthrough,
    scanner: &mut Scanner,
    bytes: &[u8],
) -> Result<(usize, Option<LastCommand>), ProtocolError> {
    let (Scanner::Redis(scanner), false) = (scanner, state.is_opaque) else {
        return Ok((bytes.len(), None));
    };
    let mut used = 0;
    loop {
        if let Some(tail) = &mut state.tail {
            used += tail.pass(&bytes[used..])?;
            if !tail.is_done() {
                return Ok((used, None));
            }
            state.tail = None;
        }

        let request = &bytes[used..];
        scanner.reset();
        let scanned = scanner.scan(request)?;
        if let Some(name) = scanner.args.first() {
            state.may_block |= may_block(name.of(request));
        }
        let is_login = state.role_check == RoleCheck::Outstanding
            && is_login(
                scanner
                    .args
                    .first()
                    .map_or(request, |name| name.of(request)),
            );
        match scanned {
            Scan::Done(length) if is_login => {
                state.owed_replies += 1;
                return Ok((used + length, Some(LastCommand::Login)));
            }
            Scan::Done(length) => {
                used += length;
                state.owed_replies += 1;
                let name = match scanner.args[..] {
                    [] => request[..length].trim_ascii(),
                    [name] => name.of(request),
                    [name, word, _] if word.of(request).eq_ignore_ascii_case(b"reply") => {
                        // After `CLIENT REPLY`, some replies never come.
                        state.may_block |= name.of(request).eq_ignore_ascii_case(b"client");
                        continue;
                    }
                    _ => continue,
                };
                // An inline command has its arguments on the same line, and an empty line gets no reply.
                state.may_block |= name
                    .split(|&byte| byte == b' ')
                    .next()
                    .is_some_and(may_block);
                state.owed_replies -= u64::from(name.is_empty());
                if name.eq_ignore_ascii_case(b"quit") {
                    return Ok((used, Some(LastCommand::Quit)));
                }
                if name.eq_ignore_ascii_case(b"reset") {
                    return Ok((used, Some(LastCommand::Reset)));
                }
            }
            Scan::More { need }
                if (scanner.args.is_empty() || is_login) && need <= STREAMING_BYTES =>
            {
                return Ok((used, None));
            }
            Scan::More { .. } => {
                used += scanner.place();
                state.owed_replies += 1;
                state.tail = Some(RequestTail::new(scanner.args_left()));
            }
        }
    }
}

/// `command` is the name of a command, or begins with an inline command.
fn is_login(command: &[u8]) -> bool {
    let name = command
        .split(u8::is_ascii_whitespace)
        .next()
        .unwrap_or_default();
    name.eq_ignore_ascii_case(b"auth") || name.eq_ignore_ascii_case(b"hello")
}

#[inline]
fn may_block(name: &[u8]) -> bool {
    let first_letter = name.first().map(u8::to_ascii_lowercase);
    matches!(first_letter, Some(b'b' | b'w' | b'x'))
        && lookup(name).is_some_and(|command| {
            matches!(
                command.route,
                Route::Blocking(_) | Route::Keys(Layout::Streams) | Route::Keyless(Keyless::Wait)
            )
        })
}

/// Passes no further request on. Both connections close when the server has sent its last reply.
pub(crate) fn finish(client: &mut Client, upstreams: &mut Upstreams) {
    let upstream = client.passthrough_upstream();
    let Some(upstream) = upstream.filter(|_| !is_answered(client, upstreams)) else {
        return disconnect(client, upstreams);
    };
    client.replies.end(CloseState::AfterReplies);

    // At the end of the stream, Redis drops all that it has not sent. That is only right if a reply may never come.
    let may_hang = client
        .passthrough
        .as_deref()
        .is_some_and(|it| it.may_block || it.is_opaque || it.tail.is_some());
    let up = &mut upstreams.connections[upstream];
    let mut patience = CLOSING_TIME_MAX;
    if !up.out.is_half_closing() {
        if may_hang && !up.reader.streams_reply() {
            up.out.request_half_close();
        } else if client.flow.has_eof() {
            up.out.defer_half_close();
            patience = HALF_CLOSE_DELAY;
        }
    }

    let deadline = up.usage.idle_until().min(upstreams.now + patience);
    up.usage.set_idle_until(deadline);
    upstreams.next_deadline = upstreams.next_deadline.min(deadline);
    upstreams.list_for_flush(upstream);
}
