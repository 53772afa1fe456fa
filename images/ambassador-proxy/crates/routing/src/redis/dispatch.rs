//! Handles the requests of Redis clients: sends each to its servers, or replies with an error.

use cache_protocol::commands::{Command, Keyless, Route, lookup};
use cache_protocol::keys::{Arguments, Layout};
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::{RequestScan, push_bulk, push_header, push_request, split_inline};
use cache_protocol::{ProtocolError, Span, is_http};

use super::admission::{admit, is_discoverable, leaves_error_unread, refuse};
use super::multi_key::locate_command;
use super::replica_reads::Reader;
use super::scan::{scan, scan_key};
use super::{
    blocking, busy_slots, command_discovery, continuity, keyless, local, subscriptions,
    transaction, watch,
};
use crate::client::Client;
use crate::connection::dedicated::disconnect;
use crate::connection::upstreams::Upstreams;
use crate::forward::{Handled, close_after_error, forward_to, refuse_bytes, send_fragments};
use crate::pool::PLACEHOLDER;
use crate::refusal::Unsupported;
use crate::state::fragments::{Merge, MergedReply};
use crate::state::scanner::Scanner;
use crate::state::split::{SplitPlan, Target};

/// Handles one complete request.
#[inline]
pub(crate) fn handle(client: &mut Client, upstreams: &mut Upstreams, frame: &[u8]) -> Handled {
    let Scanner::Redis(scanner) = &mut client.scanner else {
        return Handled::Done;
    };
    if frame[0] != b'*' {
        return handle_inline(client, upstreams, frame);
    }
    let args = std::mem::take(&mut scanner.args);
    let handled = handle_args(client, upstreams, frame, &args);
    if let Scanner::Redis(scanner) = &mut client.scanner {
        scanner.args = args;
    }
    handled
}

/// Handles an inline command, such as `GET key` typed into a terminal. The server gets it as an array, like all
/// other commands.
#[cold]
fn handle_inline(client: &mut Client, upstreams: &mut Upstreams, line: &[u8]) -> Handled {
    let is_strict = upstreams.pool(client.pool).strict;
    let frame = match inline_as_array(line) {
        _ if is_strict => Err(ProtocolError::ExpectedArray),
        frame => frame,
    };
    let mut scanner = RequestScan::default();
    match frame {
        Ok(frame) if scanner.scan(&frame).is_ok() => {
            return handle_args(client, upstreams, &frame, &scanner.args);
        }
        Ok(_) => {}
        Err(reason) => refuse_bytes(client, upstreams, reason),
    }
    Handled::Done
}

/// Writes an inline command as an array.
///
/// # Errors
/// Why the line is not a command.
fn inline_as_array(line: &[u8]) -> Result<Vec<u8>, ProtocolError> {
    let args = split_inline(line)?;
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();

    // `SET key HTTP/1.1` is a Redis command, but `GET / HTTP/1.1` has too many arguments for one.
    let command = args.first().and_then(|name| lookup(name));
    let is_command = command.is_some_and(|command| args.len() <= command.args_max as usize);
    if is_http(line) && !is_command {
        return Err(ProtocolError::Http);
    }

    let mut frame = Vec::new();
    push_request(&mut frame, &args);
    Ok(frame)
}

/// Handles a request whose arguments are known. `args` has their places in `frame`.
#[inline]
fn handle_args(
    client: &mut Client,
    upstreams: &mut Upstreams,
    frame: &[u8],
    args: &[Span],
) -> Handled {
    let Some(name) = args.first() else {
        // The request is `*0` or an empty line. Redis ignores both.
        if upstreams.pool(client.pool).strict {
            refuse_bytes(client, upstreams, ProtocolError::EmptyRequest);
        }
        return Handled::Done;
    };
    let name = name.of(frame);
    let arguments = Arguments { frame, spans: args };
    let admitted = admit(client, upstreams, name, args.len());
    let pool = upstreams.pool(client.pool);
    if pool.is_cluster()
        && let Ok(command) = admitted
        && busy_slots::delays_command(client, command, arguments)
    {
        return Handled::Later;
    }
    let mut reader = Reader::Primary;
    if pool.has_replicas {
        match Reader::choose(client, pool, admitted.as_ref().ok().copied()) {
            Some(chosen) => reader = chosen,
            None => return Handled::Later,
        }
    }
    match admitted {
        Err(_) if is_discoverable(client, upstreams, name) => {
            return command_discovery::handle(client, upstreams, arguments);
        }
        Err(refusal) => {
            client.session.note_refusal(name);
            refuse(client, upstreams, &refusal);
            let is_strict = upstreams.pool(client.pool).strict;
            if args.len() > 1 && leaves_error_unread(client, name) && !is_strict {
                close_after_error(client, upstreams);
            }
        }
        Ok(command) if client.session.transaction().is_some() => {
            let is_wait = matches!(command.route, Route::Keyless(Keyless::Wait));
            let pool = upstreams.pool(client.pool);
            if is_wait && pool.has_one_server() && !continuity::is_unbroken(client, pool) {
                disconnect(client, upstreams);
                return Handled::Done;
            }
            return transaction::handle(client, upstreams, command, arguments);
        }
        Ok(command) => match command.route {
            Route::Key(at) => forward(
                client,
                upstreams,
                reader,
                args[usize::from(at)].of(frame),
                frame,
            ),
            Route::Scan => scan_key(client, upstreams, arguments),
            Route::Keys(layout) | Route::Blocking(layout) => {
                return forward_by_keys(client, upstreams, reader, command, layout, arguments);
            }
            Route::Watch => return watch::watch(client, upstreams, command, arguments),
            Route::Subscribe(kind) => {
                let names: Vec<&[u8]> = arguments.words(1).collect();
                return subscriptions::subscribe(client, upstreams, kind, &names);
            }
            Route::Unsubscribe(kind) => {
                let names: Vec<&[u8]> = arguments.words(1).collect();
                return subscriptions::unsubscribe(client, upstreams, kind, &names);
            }
            Route::Keyless(kind) => {
                return keyless::handle(client, upstreams, command, kind, arguments);
            }
            Route::ScanServers => return scan(client, upstreams, arguments),
            Route::Transaction => transaction::begin_or_end(client, command),
            Route::Refused(reason) => keyless::refuse(
                client,
                upstreams,
                command.name,
                Unsupported::WhenShared(reason),
            ),
            Route::Anywhere => {
                // The command uses no data of the server that gets it.
                let shards = client.shards;
                forward(client, upstreams, reader, PLACEHOLDER, frame);
                client.shards = shards;
            }
            Route::Local(kind) => return local::handle(client, upstreams, kind, arguments),
            Route::SplitArray => split(
                client,
                upstreams,
                reader,
                command,
                arguments,
                Merge::Array,
                1,
            ),
            Route::SplitSum => split(client, upstreams, reader, command, arguments, Merge::Sum, 1),
            Route::SplitPairs => split(
                client,
                upstreams,
                reader,
                command,
                arguments,
                Merge::AllOk,
                2,
            ),
        },
    }
    Handled::Done
}

/// Sends a request to the server of `key`, as the client has written it.
#[inline]
fn forward(
    client: &mut Client,
    upstreams: &mut Upstreams,
    reader: Reader,
    key: &[u8],
    frame: &[u8],
) {
    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    let primary = pool.locate(key, now);
    client.shards.add(primary);
    let server = primary.map(|primary| reader.server(pool, primary, now));
    forward_to(client, upstreams, server, frame, ReplyKind::Line);
}

/// Sends a command that may have several keys to the server that has all of them.
fn forward_by_keys(
    client: &mut Client,
    upstreams: &mut Upstreams,
    reader: Reader,
    command: &Command,
    layout: Layout,
    args: Arguments<'_>,
) -> Handled {
    let blocks = matches!(command.route, Route::Blocking(_))
        || (layout == Layout::Streams && args.stream_options().blocks);
    let now = upstreams.now;
    match locate_command(upstreams.pool(client.pool), command, layout, args, now) {
        Ok(server) if blocks => {
            return blocking::send(client, upstreams, server, args.frame, &layout.keys(args));
        }
        Ok(server) => {
            client.shards.add(server);
            let server =
                server.map(|primary| reader.server(upstreams.pool(client.pool), primary, now));
            forward_to(client, upstreams, server, args.frame, ReplyKind::Line);
        }
        Err(refusal) => refuse(client, upstreams, &refusal),
    }
    Handled::Done
}

/// Sends a request with several keys to the servers of its keys. Each key takes `step` arguments, for example 2 if
/// its value follows.
fn split(
    client: &mut Client,
    upstreams: &mut Upstreams,
    reader: Reader,
    command: &Command,
    Arguments { frame, spans: args }: Arguments<'_>,
    merge: Merge,
    step: usize,
) {
    let compat = upstreams.pool(client.pool).plan.conf.compat;
    let keys = args[1..].iter().step_by(step).map(|span| span.of(frame));
    let mut plan = upstreams.split(client.pool, keys);
    plan.fragments
        .iter()
        .for_each(|it| client.shards.add(it.server));
    if reader != Reader::Primary {
        let now = upstreams.now;
        let pool = upstreams.pool(client.pool);
        for target in &mut plan.fragments {
            target.server = target
                .server
                .map(|primary| reader.server(pool, primary, now));
        }
    }
    if let Some(only) = plan.only(compat) {
        let server = only.server;
        upstreams.recycle_plan(plan);
        return forward_to(client, upstreams, server, frame, ReplyKind::Line);
    }
    let merged = MergedReply::for_plan(merge, compat, &plan);
    let seq = client.replies.expect_merged(merged);

    if upstreams.pool(client.pool).is_cluster() || reader != Reader::Primary {
        let args = Arguments { frame, spans: args };
        return send_whole_fragments(client, upstreams, plan, seq, args, step);
    }
    let begin = |out: &mut Vec<u8>, target: &Target| {
        push_header(out, b'*', (1 + target.keys * step) as u64);
        push_bulk(out, command.name.as_bytes());
    };
    let kind = ReplyKind::Line;
    send_fragments(client, upstreams, &mut plan, frame.len(), seq, kind, begin);
    for (arguments, &fragment) in args[1..].chunks(step).zip(&plan.order) {
        if let Some(out) = upstreams.fragment_tail(&plan, fragment) {
            for argument in arguments {
                push_bulk(out, argument.of(frame));
            }
        }
    }
    upstreams.finish_fragments(client.pool, plan);
}

/// Sends the fragments of request `seq` to a cluster or to replicas. Each is written as a whole, because it may have
/// to be sent again, and because several can take the same connection.
fn send_whole_fragments(
    client: &mut Client,
    upstreams: &mut Upstreams,
    mut plan: SplitPlan,
    seq: u64,
    args: Arguments<'_>,
    step: usize,
) {
    let frame = args.frame;
    let mut keys: Vec<(usize, &[Span])> = (plan.order.iter())
        .map(|&fragment| plan.fragments[usize::from(fragment)].group)
        .zip(args.spans[1..].chunks(step))
        .collect();
    keys.sort_by_key(|&(slot, _)| slot);

    let write = |out: &mut Vec<u8>, target: &Target| {
        push_header(out, b'*', (1 + target.keys * step) as u64);
        push_bulk(out, args.spans[0].of(frame));
        let first = keys.partition_point(|&(slot, _)| slot < target.group);
        for (_, arguments) in &keys[first..first + target.keys] {
            for argument in *arguments {
                push_bulk(out, argument.of(frame));
            }
        }
    };
    let kind = ReplyKind::Line;
    send_fragments(client, upstreams, &mut plan, frame.len(), seq, kind, write);
    for target in &mut plan.fragments {
        target.queued = None;
    }
    upstreams.finish_fragments(client.pool, plan);
}
