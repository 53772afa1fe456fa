//! Handles the requests of memcached clients: sends each to its servers, or replies with an error.

use std::sync::atomic::Ordering::Relaxed;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cache_pools::rejections::Remedy;
use cache_protocol::ProtocolError;
use cache_protocol::Span;
use cache_protocol::memcache::{Line, ReplyKind, Verb, miss_reply};

use crate::client::Client;
use crate::client::misses::Miss;
use crate::client::replies::CloseState;
use crate::connection::upstreams::Upstreams;
use crate::ejection::Version;
use crate::forward::{
    close_after_error, close_without_reply, fail, forward_to, note_rejection, refuse_bytes,
    send_fragments, send_merged, send_to_all, sender, track_noreply,
};
use crate::pool::PLACEHOLDER;
use crate::state::fragments::{Merge, MergedReply};
use crate::state::request::ExpectedReply;
use crate::state::scanner::Scanner;
use crate::state::split::Target;
use crate::table::{PoolIndex, ServerIndex};

/// The command `mn`, which is sent after each quiet meta command. A server may not reply to a quiet command, but it
/// always replies to `mn`, so the proxy knows when the reply is complete.
const END_MARK: &[u8] = b"mn\r\n";

/// Handles one complete request.
#[inline]
pub(crate) fn handle(client: &mut Client, upstreams: &mut Upstreams, frame: &[u8]) {
    let Scanner::Memcache(scanner) = &mut client.scanner else {
        return;
    };
    let Some(line) = scanner.line() else { return };
    if upstreams.pool(client.pool).strict && line.strict_closes {
        return refuse_strictly(client, upstreams, line.verb);
    }
    let keys = std::mem::take(&mut scanner.keys);
    handle_line(client, upstreams, frame, line, &keys);
    if let Scanner::Memcache(scanner) = &mut client.scanner {
        scanner.keys = keys;
    }
}

/// Handles a request whose command line was parsed. `keys` has the places of its keys in `frame`.
#[inline]
fn handle_line(
    client: &mut Client,
    upstreams: &mut Upstreams,
    frame: &[u8],
    line: Line,
    keys: &[Span],
) {
    let kind = reply_kind(line.verb);
    // Since version 1.6.40, memcached does not accept spaces before a command.
    let request = frame.trim_ascii_start();
    prepare_miss(client, upstreams, line, request);
    match line.verb {
        Verb::Get | Verb::GetAndTouch if keys.len() > 1 => {
            split(client, upstreams, frame, request, keys);
        }
        Verb::Meta { .. } if line.base64_key => {
            let key = decode_key(keys[0].of(frame));
            forward(client, upstreams, &key, request, kind, false);
        }
        Verb::Get | Verb::GetAndTouch | Verb::Store | Verb::Single | Verb::Meta { .. } => {
            let key = keys[0].of(frame);
            forward(client, upstreams, key, request, kind, line.noreply);
        }
        Verb::DeleteNoreply => {
            // The client wants to delete the key `noreply`. Since version 1.6.40, memcached does not reply if
            // `noreply` is the last word. It accepts and ignores a 0 after the key, so the proxy adds one.
            let request = b"delete noreply 0\r\n";
            forward(client, upstreams, b"noreply", request, kind, false);
        }
        Verb::Version if upstreams.pool(client.pool).strict => {
            forward(client, upstreams, PLACEHOLDER, request, kind, false);
        }
        Verb::Version => query_version(client, upstreams, request),
        Verb::MetaNop => client.replies.reply_locally(b"MN\r\n"),
        Verb::FlushAll if upstreams.pool(client.pool).plan.conf.flush_all => {
            let servers: Vec<ServerIndex> = upstreams.pool(client.pool).primaries().collect();
            send_to_all(client, upstreams, &servers, request, line.noreply);
        }
        Verb::FlushAll => {
            note_rejection(client, upstreams, "flush_all", Remedy::FlushAll);
            if line.noreply {
                // The client reads no error, and would go on as if the cache were empty.
                return close_after_error(client, upstreams);
            }
            client.replies.reply_locally(
                b"CLIENT_ERROR flush_all is turned off; the pool needs the setting flush_all: true\r\n",
            );
        }
        Verb::Verbosity => reply_locally(client, line.noreply, b"OK\r\n"),
        Verb::Stats => {
            let stats = stats(upstreams, client.pool);
            client.replies.reply_locally(stats.as_bytes());
        }
        Verb::Quit => client.replies.end(CloseState::AfterReplies),
        Verb::Http => refuse_bytes(client, upstreams, ProtocolError::Http),
        Verb::Bad(error) => {
            upstreams.stats.protocol_errors.add(1);
            reply_locally(client, line.noreply, format!("{error}\r\n").as_bytes());
        }
    }
}

/// Decides whether a failure of this request is reported as a miss.
///
/// For a quiet `mg`, that needs no setting. An error line names no key, and clients such as Dalli take it for the end
/// of the batch. They then read the remaining values as the replies to later requests.
#[inline]
fn prepare_miss(client: &mut Client, upstreams: &mut Upstreams, line: Line, request: &[u8]) {
    let all_reads_miss = upstreams.pool(client.pool).plan.conf.miss_on_read_error;
    let is_quiet = line.verb == Verb::Meta { quiet: true };
    if (all_reads_miss || is_quiet)
        && let Some(reply) = miss_reply(line, request)
    {
        client.replies.miss_if_next_fails(Miss {
            reply,
            prevents_streaming: all_reads_miss,
        });
    }
}

/// Sends `version` to all servers that are not ejected. Libraries send it on each new connection, so it must not depend
/// on one server. Health checks send it too, so it must fail if no server works.
fn query_version(client: &mut Client, upstreams: &mut Upstreams, request: &[u8]) {
    let pool = upstreams.pool(client.pool);
    let Ok(servers) = pool.live_servers() else {
        // The client gets the same error as for any key.
        return forward(
            client,
            upstreams,
            PLACEHOLDER,
            request,
            ReplyKind::Line,
            false,
        );
    };
    for &server in &servers {
        client.shards.add(Ok(server));
    }

    let merged = MergedReply::new(
        Merge::Version,
        pool.plan.conf.compat,
        servers.len() as u16,
        Vec::new(),
    );
    let seq = client.replies.expect_merged(merged);
    send_merged(client, upstreams, &servers, request, Some(seq));
}

/// Closes the connection as nutcracker does.
#[cold]
fn refuse_strictly(client: &mut Client, upstreams: &mut Upstreams, verb: Verb) {
    if !matches!(verb, Verb::Bad(_) | Verb::Http) {
        note_rejection(
            client,
            upstreams,
            "a request that nutcracker does not support",
            Remedy::Friendly,
        );
    }
    close_without_reply(client, upstreams);
}

/// How the reply to a request ends, which depends on the command.
#[inline]
pub(crate) fn reply_kind(verb: Verb) -> ReplyKind {
    match verb {
        Verb::Get | Verb::GetAndTouch => ReplyKind::Values,
        Verb::Meta { quiet: true } => ReplyKind::MetaQuiet,
        Verb::Meta { quiet: false } => ReplyKind::Meta,
        _ => ReplyKind::Line,
    }
}

/// Decodes the key of a meta command from base64, so that `mg Zm9v b` goes to the same server as `get foo`. If the key
/// is not valid base64, any server can reply, because all of them refuse it.
fn decode_key(key: &[u8]) -> Vec<u8> {
    STANDARD.decode(key).unwrap_or_else(|_| key.to_vec())
}

/// Replies to a request without contacting a server, unless the client has sent `noreply`.
fn reply_locally(client: &mut Client, noreply: bool, text: &[u8]) {
    if !noreply {
        client.replies.reply_locally(text);
    }
}

/// Sends a request to the server of `key`, as the client has written it.
#[inline]
fn forward(
    client: &mut Client,
    upstreams: &mut Upstreams,
    key: &[u8],
    frame: &[u8],
    kind: ReplyKind,
    noreply: bool,
) {
    let seq = (!noreply).then(|| client.replies.expect_reply());
    client.sends_noreply |= noreply;
    let now = upstreams.now;
    let server = upstreams
        .check_memory_budget()
        .and_then(|()| upstreams.pool(client.pool).locate(key, now));
    client.shards.add(server);
    let sent = server.and_then(|server| {
        if matches!(kind, ReplyKind::Meta | ReplyKind::MetaQuiet) {
            let version_min = if frame.starts_with(b"ms") {
                Version::META_SET
            } else {
                Version::META
            };
            upstreams
                .pool(client.pool)
                .check_meta(server, version_min)?;
        }
        let expected = seq.map(|seq| ExpectedReply::whole(seq, kind));
        upstreams.send(sender(client, frame.len()), server, expected, |out| {
            out.extend_from_slice(frame);
            if kind == ReplyKind::MetaQuiet {
                out.extend_from_slice(END_MARK);
            }
        })
    });
    let Some(seq) = seq else {
        return track_noreply(client, upstreams, sent);
    };
    if let Err(failure) = sent {
        fail(client, upstreams, seq, failure);
    }
}

/// Sends a `get` with several keys to the servers of its keys. `request` is `frame` without the spaces before the
/// command.
fn split(
    client: &mut Client,
    upstreams: &mut Upstreams,
    frame: &[u8],
    request: &[u8],
    keys: &[Span],
) {
    let mut plan = upstreams.split(client.pool, keys.iter().map(|key| key.of(frame)));
    let compat = upstreams.pool(client.pool).plan.conf.compat;
    let kind = ReplyKind::Values;
    plan.fragments
        .iter()
        .for_each(|it| client.shards.add(it.server));
    if let Some(only) = plan.only(compat) {
        let server = only.server;
        upstreams.recycle_plan(plan);
        return forward_to(client, upstreams, server, request, kind);
    }
    let merged = MergedReply::for_plan(Merge::Values, compat, &plan)
        .with_keys(keys.iter().map(|key| key.of(frame)));
    let seq = client.replies.expect_merged(merged);
    // All that is before the first key: the command, and the expiry time of `gat`.
    let command = frame[..keys[0].start as usize].trim_ascii();
    let begin = |out: &mut Vec<u8>, _: &Target| out.extend_from_slice(command);
    send_fragments(client, upstreams, &mut plan, frame.len(), seq, kind, begin);
    for (key, &fragment) in keys.iter().zip(&plan.order) {
        if let Some(out) = upstreams.fragment_tail(&plan, fragment) {
            out.push(b' ');
            out.extend_from_slice(key.of(frame));
        }
    }
    for fragment in 0..plan.fragments.len() {
        if let Some(out) = upstreams.fragment_tail(&plan, fragment as u16) {
            out.extend_from_slice(b"\r\n");
        }
    }
    upstreams.finish_fragments(client.pool, plan);
}

/// The statistics of a pool over all workers, as a reply to memcached's command `stats`.
fn stats(upstreams: &mut Upstreams, pool: PoolIndex) -> String {
    let pool = upstreams.pool(pool);
    let mut out = format!(
        "STAT pid {}\r\nSTAT version {}\r\nSTAT pool {}\r\nSTAT curr_connections {}\r\n",
        std::process::id(),
        env!("CARGO_PKG_VERSION"),
        pool.plan.conf.name,
        pool.plan.health.clients.load(Relaxed),
    );
    for (index, server) in pool.plan.conf.servers.iter_enumerated() {
        let mut requests = 0;
        let mut responses = 0;
        for worker in pool.plan.other_counters.iter().chain([&pool.plan.counters]) {
            requests += worker.servers[index].requests.get();
            responses += worker.servers[index].responses.get();
        }
        let label = &server.label;
        out += &format!("STAT {label}:requests {requests}\r\n");
        out += &format!("STAT {label}:responses {responses}\r\n");
    }
    out + "END\r\n"
}
