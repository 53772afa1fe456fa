//! Reads the connections of subscribers: passes published messages on, and hands other replies to `subscriptions`.
//!
//! A large message is passed on while it arrives. Like a large reply, it takes a place in the order of the client's
//! replies, so that messages of other servers do not come between its pieces.

use cache_protocol::Scan;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::RespVersion;

use super::Core;
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::upstream::ReplyTarget;
use crate::failure::Failure;
use crate::limits::REPLY_PIECE_BYTES;
use crate::redis::subscriptions;
use crate::state::request::ClientId;
use crate::table::UpstreamIndex;

/// How messages begin in RESP2.
const MESSAGE_PREFIXES: [&[u8]; 3] = [
    b"*3\r\n$7\r\nmessage\r\n",
    b"*4\r\n$8\r\npmessage\r\n",
    b"*3\r\n$8\r\nsmessage\r\n",
];

impl Core {
    /// Takes the first message or reply in `bytes`, which have arrived on a connection of the subscriber `id`. Returns
    /// how many bytes were used, which is 0 if more have to arrive first.
    pub(super) fn take_subscriber_input(
        &mut self,
        upstream: UpstreamIndex,
        id: ClientId,
        bytes: &[u8],
    ) -> Result<usize, Failure> {
        let now = self.upstreams.now;
        let up = &mut self.upstreams.connections[upstream];
        let is_message = up.reader.streams_reply()
            || (MESSAGE_PREFIXES.iter()).any(|prefix| bytes.starts_with(prefix));
        let scanned = up.reader.scan(bytes, ReplyKind::Line);
        let (length, is_last) = match scanned.map_err(|_| Failure::Invalid)? {
            Scan::Done(length) => {
                up.reader.finish_reply();
                up.stats.responses.add(1);
                (length, true)
            }
            Scan::More { need }
                if up.reader.streams_reply() || (is_message && need > REPLY_PIECE_BYTES) =>
            {
                let length = up.reader.passable(bytes.len());
                up.reader.pass_piece(length);
                (length, false)
            }
            Scan::More { .. } => return Ok(0),
        };
        up.stats.response_bytes.add(length as u64);
        up.server.note_reply();
        let piece = &bytes[..length];

        if is_message {
            // A reply that waits behind many messages is not late.
            let deadline = up.pending.request_deadline(now);
            if let Some(pending) = up.pending.front_mut() {
                pending.deadline = deadline;
            }
            pass_message(&mut self.clients[id.index], upstream, piece, is_last);
            self.after_reply(upstream, id.index);
            return Ok(length);
        }

        let completed = up.pending.pop_front();
        let Some(completed) = completed.filter(|pending| pending.target == ReplyTarget::Unread)
        else {
            // For example, the server has ended a subscription by itself.
            self.stats.stray_replies.add(1);
            return Err(Failure::Invalid);
        };
        if let Some(next) = up.pending.front_mut() {
            next.deadline = next.deadline.max(completed.deadline);
        }
        self.update_client(id, |client, upstreams| {
            subscriptions::take_reply(client, upstreams, piece);
        });
        Ok(length)
    }
}

/// Gives a subscriber a message, or the next piece of a large one.
fn pass_message(client: &mut Client, upstream: UpstreamIndex, piece: &[u8], is_last: bool) {
    let Some(started_seq) = message_seq(client, upstream).map(|seq| *seq) else {
        return;
    };
    // A message in RESP3 differs from one in RESP2 only in its first byte.
    let first_byte = if client.session.resp() == RespVersion::Three {
        b">"
    } else {
        b"*"
    };

    let seq = match started_seq {
        Some(seq) => {
            client.replies.reply_piece(seq, piece, is_last);
            seq
        }
        // Further messages would keep the connection from being closed.
        None if client.replies.ending() != CloseState::Open => return,
        None if is_last && client.takes_messages_at_once() => {
            client.replies.push(first_byte);
            return client.replies.push(&piece[1..]);
        }
        None => {
            let seq = client.replies.expect_reply();
            client.replies.reply_piece(seq, first_byte, false);
            client.replies.reply_piece(seq, &piece[1..], is_last);
            seq
        }
    };
    if let Some(message_seq) = message_seq(client, upstream) {
        *message_seq = (!is_last).then_some(seq);
    }
}

/// Where a subscriber notes the large message that arrives on this connection.
fn message_seq(client: &mut Client, upstream: UpstreamIndex) -> Option<&mut Option<u64>> {
    let link = client
        .session
        .subscriber_mut()?
        .links
        .iter_mut()
        .find(|link| link.upstream == upstream)?;
    Some(&mut link.message_seq)
}
