//! Sends the reads of a replica that fails to its primary. They change nothing, so repeating them is safe.

use cache_protocol::redirect::Redirect;
use timestamps::MonotonicUs;

use super::Core;
use crate::connection::upstream::ReplyTarget;
use crate::failure::Failure;
use crate::forward::{fail_by_closing, fail_with};
use crate::redis::redirects::keep;
use crate::state::redirects::Refused;
use crate::state::request::ExpectedReply;
use crate::table::UpstreamIndex;

impl Core {
    /// Fails the oldest reads of a replica that has timed out. One of them may be the cause, and would block the primary
    /// too. Their clients get an error, because they would resend the read after a disconnect.
    pub(super) fn fail_slow_reads(&mut self, upstream: UpstreamIndex, now: MonotonicUs) {
        let pending = &mut self.upstreams.connections[upstream].pending;
        // Redis executes all requests that have arrived together before it replies to the first.
        let together = pending.timeout().map_or_default(|it| it.duration() / 10);
        for read in pending.time_out(now + together) {
            if let ReplyTarget::Client { id, seq, fragment } = read.target {
                self.update_client(id, |client, upstreams| {
                    let error = Failure::TimedOut.reply(client.protocol);
                    fail_with(
                        client,
                        upstreams,
                        ExpectedReply::new(seq, fragment, read.kind),
                        error.as_bytes(),
                    );
                });
            }
        }
    }

    /// Takes the requests off a failed connection to a replica. A client that has got a part of a reply is disconnected.
    pub(super) fn fall_back_to_primary(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.upstreams.connections[upstream];
        // Servers may close idle connections.
        if !up.pending.is_empty() {
            up.server.set_bypassed(true);
        }

        let mut reads = Vec::new();
        for pending in up.pending.iter_mut() {
            let request = up.replay.take(pending.replay_bytes);
            if let ReplyTarget::Client { id, seq, fragment } = pending.target
                && pending.replay_bytes > 0
            {
                pending.target = ReplyTarget::Discarded;
                let expected = ExpectedReply::new(seq, fragment, pending.kind);
                reads.push((
                    id,
                    Refused {
                        expected,
                        request,
                        purpose: None,
                        redirect: Redirect::ToPrimary,
                    },
                ));
            }
        }
        for (id, read) in reads {
            self.update_client(id, |client, upstreams| {
                if client.replies.has_started(read.expected.seq) {
                    return fail_by_closing(client, upstreams, read.expected.seq);
                }
                client.replies.restart(read.expected);
                keep(client, upstreams, read);
            });
        }
    }
}
