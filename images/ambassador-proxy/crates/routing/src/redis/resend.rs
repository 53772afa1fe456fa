//! Sends a request that a node of a Redis Cluster or a replica has not served to its next server.

use std::time::Duration;

use cache_protocol::commands::lookup;
use cache_protocol::redirect::Redirect;
use cache_protocol::resp::push_request;
use timestamps::MonotonicUs;

use super::split_transaction::splitting;
use super::{blocking, subscriptions, watch};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::{fail_dedicated, fail_fragment, sender};
use crate::pool::Pool;
use crate::state::ownership::Purpose;
use crate::state::redirects::{Attempt, Refused};
use crate::state::replay_buffer::ReplayRequest;
use crate::state::request::ExpectedReply;
use crate::table::ServerIndex;
use crate::time::Timeout;

/// How long redirects are followed in a pool without a timeout.
const FOLLOW_TIME_MAX: Duration = Duration::from_secs(30);

impl Refused {
    /// One request for each key of a command such as `MGET` whose keys are on two nodes, so that it need not wait until
    /// the slot has moved. `None` for any other request.
    pub(crate) fn split_by_key(&self, client: &mut Client) -> Option<Vec<Refused>> {
        let command = self.request.commands().next()?;
        let words: Vec<&[u8]> = command.words(0).collect();
        let (name, args) = words.split_first()?;
        let (merge, step) = splitting(lookup(name)?.route)?;
        if self.redirect != Redirect::TryAgain || args.len() <= step {
            return None;
        }

        let fragments =
            client
                .replies
                .expect_reply_for_each_key(self.expected, merge, args.len() / step)?;
        let part = |(fragment, args): (u16, &[&[u8]])| {
            let mut request = Vec::new();
            push_request(&mut request, &[&[*name], args].concat());
            Refused {
                expected: ExpectedReply {
                    fragment,
                    ..self.expected
                },
                request: ReplayRequest::new(request),
                purpose: None,
                redirect: Redirect::TryAgain,
            }
        };
        Some(
            fragments
                .into_iter()
                .zip(args.chunks(step))
                .map(part)
                .collect(),
        )
    }

    fn send(self, client: &mut Client, upstreams: &mut Upstreams) {
        let now = upstreams.now;
        let attempt = match self.next_attempt(upstreams.pool(client.pool), now) {
            Ok(attempt) => attempt,
            Err(failure) => return self.fail(client, upstreams, failure),
        };
        let sent = match self.purpose {
            Some(Purpose::Blocking) => blocking::send_again(client, upstreams, attempt, &self),
            Some(Purpose::Watching) => watch::send_again(client, upstreams, attempt, &self),
            Some(Purpose::Subscribing) => {
                return subscriptions::subscribe_again(client, upstreams, &self);
            }
            Some(Purpose::Finishing | Purpose::Passthrough) | None => {
                self.send_shared(client, upstreams, attempt)
            }
        };
        if let Err(failure) = sent {
            self.fail(client, upstreams, failure);
        }
    }

    fn next_attempt(&self, pool: &mut Pool, now: MonotonicUs) -> Result<Attempt, Failure> {
        if let Some(attempt) = self.redirected_attempt(pool) {
            return Ok(attempt);
        }
        let server = if pool.is_cluster() {
            pool.server_of_slot(self.slot())
        } else {
            let mut owners = self.request.keys().map(|key| pool.locate(key, now));
            let first = owners.next().unwrap_or(Ok(ServerIndex::FIRST));
            // A reload may have spread the keys over several shards.
            if owners.any(|owner| owner != first) && !pool.ignores_keys() {
                return Err(Failure::Replaced);
            }
            first?
        };
        Ok(Attempt {
            server,
            is_asking: false,
        })
    }

    fn send_shared(
        &self,
        client: &Client,
        upstreams: &mut Upstreams,
        attempt: Attempt,
    ) -> Result<(), Failure> {
        let sender = sender(client, self.request.len());
        let upstream = upstreams.shared_connection(sender, attempt.server)?;
        self.send_on(client, upstreams, upstream, attempt);
        Ok(())
    }

    pub(crate) fn fail(&self, client: &mut Client, upstreams: &mut Upstreams, failure: Failure) {
        if self.purpose == Some(Purpose::Watching) {
            client.session.lose_watch();
        }
        if self.purpose.is_some() {
            fail_dedicated(client, upstreams, self.expected.seq, failure);
        } else {
            fail_fragment(client, upstreams, self.expected, failure);
        }
    }
}

/// Makes the next attempt for the refused requests of a client, if it is due. Returns whether the client has changed.
pub(crate) fn follow(client: &mut Client, upstreams: &mut Upstreams) -> bool {
    let now = upstreams.now;
    let missing_replies = client.replies.missing_replies();
    let redirects = client.redirects.as_mut();
    let Some(redirects) = redirects.filter(|redirects| !redirects.refused.is_empty()) else {
        return false;
    };

    // A client that is being disconnected is still owed the replies before the request that has failed.
    let previous_count = redirects.refused.len();
    if client.replies.ending() != CloseState::Open {
        let end_seq = client.replies.next_seq();
        redirects.refused.retain(|each| each.expected.seq < end_seq);
    }
    let count = redirects.refused.len();
    let pool = upstreams.pool(client.pool);
    if count == 0 || missing_replies > count || !redirects.is_due(pool, now) {
        return count < previous_count;
    }

    let is_late = redirects.waited > pool.timeout.map_or(FOLLOW_TIME_MAX, Timeout::duration);
    // Replies that will never be sent have lost their places.
    let is_closing = missing_replies < redirects.refused.len();
    if is_late || is_closing {
        for refused in std::mem::take(&mut **redirects).refused {
            refused.fail(client, upstreams, Failure::SlotIsMoving);
        }
    } else {
        for refused in redirects.take_next(now) {
            refused.send(client, upstreams);
        }
    }
    true
}
