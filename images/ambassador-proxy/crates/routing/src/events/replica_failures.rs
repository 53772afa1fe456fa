//! Sends the reads of a replica that fails to its primary. They change nothing, so repeating them is safe.

use cache_protocol::redirect::Redirect;

use super::Core;
use crate::connection::upstream::ReplyTarget;
use crate::redis::redirects::keep;
use crate::state::redirects::Refused;
use crate::state::request::ExpectedReply;

impl Core {
    /// Takes the requests off a failed connection to a replica. One whose reply was passed on in part stays.
    pub(super) fn fall_back_to_primary(&mut self, upstream: u32) {
        let up = &mut self.upstreams.connections[upstream as usize];
        // Servers may close idle connections.
        if !up.pending_replies.is_empty() {
            up.server.set_bypassed(true);
        }

        let mut reads = Vec::new();
        for (position, pending) in up.pending_replies.iter_mut().enumerate() {
            let request = up.replay.take(pending.replay_bytes);
            let has_begun = position == 0 && up.streams_reply;
            if let ReplyTarget::Client { id, seq, fragment } = pending.target
                && pending.replay_bytes > 0
                && !has_begun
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
            self.update_client(id, |client, upstreams| keep(client, upstreams, read));
        }
    }
}
