//! Sends a request again when a node of a Redis Cluster has refused it with `MOVED`, `ASK` or `TRYAGAIN`.
//!
//! Each connection to a node keeps its requests until their replies arrive. After a redirect, the client's next
//! requests stay unread. When all requests that were sent have a reply or a redirect, the refused ones are sent again,
//! one at a time for each slot. So a client's requests for one key keep their order.
//!
//! A redirect does not change which server has a slot. It asks the caller of the core to look at the cluster again.

use std::collections::HashSet;
use std::time::Duration;

use cache_protocol::commands::lookup;
use cache_protocol::redirect::Redirect;
use cache_protocol::resp::push_request;
use retry_policy::RetryPolicy;

use super::client::{Client, ClientId};
use super::failure::Failure;
use super::forward::{fail, fail_fragment, sender};
use super::kept::KeptRequest;
use super::own::Purpose;
use super::pool::Pool;
use super::split_transaction::splitting;
use super::upstream::{NEVER, PendingReply, ReplyTarget, WHOLE};
use super::upstreams::{ExpectedReply, Upstreams};
use super::{Core, blocking, list_for_flush, list_for_resume, subscriptions, watch};
use crate::config::Address;
use crate::slots::slot_of;

/// Pauses while a slot is moving, or while the nodes disagree about it.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(1),
    pause_max: Duration::from_millis(100),
};
/// So many redirects in a row are followed without a pause, such as `MOVED` and then `ASK`.
const QUICK_ATTEMPTS: u32 = 2;
/// A request that a node refuses after this time was accepted at first, as a blocking command is. In µs.
const ACCEPTED_US_MIN: u64 = 1_000_000;
/// How long redirects are followed in a pool without a timeout, in µs.
const FOLLOW_US_MAX: u64 = 30_000_000;

/// The requests of a client that nodes have refused.
#[derive(Debug, Default)]
pub(crate) struct Redirects {
    refused: Vec<Refused>,
    /// Number of refused requests at the last attempt, and the `seq` of the first one.
    previous: (usize, u64),
    /// Number of attempts since one of the requests was served.
    attempts: u32,
    /// Sum of the pauses between these attempts, in µs.
    waited_us: u64,
    /// When the last attempt was made, in µs.
    attempt_us: u64,
    /// When the pause before the next attempt ends, in µs. `None` if no pause has begun.
    retry_at_us: Option<u64>,
}

/// A request, or a fragment of one, that a node has not executed.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) expected: ExpectedReply,
    pub(super) request: KeptRequest,
    /// Why the request needs a connection of its own, if it does.
    pub(super) purpose: Option<Purpose>,
    pub(super) redirect: Redirect,
}

/// The server that gets a refused request next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) server: usize,
    /// Whether the server needs `ASKING` before the request.
    pub(super) is_asking: bool,
}

// === impl Redirects ===

impl Redirects {
    /// Bytes that the requests hold in memory.
    pub(crate) fn footprint(&self) -> usize {
        self.refused.iter().map(|each| each.request.len()).sum()
    }

    /// Whether the next attempt is due. Begins the pause before it, if it needs one.
    fn is_due(&mut self, pool: &Pool, now_us: u64) -> bool {
        if let Some(retry_at_us) = self.retry_at_us {
            return now_us >= retry_at_us;
        }
        self.refused
            .sort_by_key(|each| (each.expected.seq, each.expected.fragment));
        let current = (self.refused.len(), self.refused[0].expected.seq);
        let has_progress = std::mem::replace(&mut self.previous, current) != current;
        if has_progress || now_us > self.attempt_us + ACCEPTED_US_MIN {
            self.attempts = 0;
            self.waited_us = 0;
        }

        let has_destination = |each: &Refused| each.redirected_attempt(pool).is_some();
        let is_quick = self.attempts < QUICK_ATTEMPTS && self.refused.iter().any(has_destination);
        if is_quick || has_progress {
            return true;
        }
        let pause_us = RETRY.pause_us(self.attempts);
        self.waited_us += pause_us;
        self.retry_at_us = Some(now_us + pause_us);
        false
    }

    /// Takes the first request for each slot.
    fn take_next(&mut self, now_us: u64) -> Vec<Refused> {
        self.attempt_us = now_us;
        self.attempts += 1;
        self.retry_at_us = None;

        let mut slots = HashSet::new();
        let is_first = |each: &mut Refused| slots.insert(each.slot());
        self.refused.extract_if(.., is_first).collect()
    }
}

// === impl Refused ===

impl Refused {
    fn slot(&self) -> u16 {
        match self.redirect.destination() {
            Some(destination) => destination.slot,
            None => self.request.keys().next().map_or(0, slot_of),
        }
    }

    /// Where the redirect leads. `None` if it names no node, or one that is not among the servers yet.
    fn redirected_attempt(&self, pool: &Pool) -> Option<Attempt> {
        let destination = self.redirect.destination()?;
        let mut servers = pool.plan.health.servers.iter();
        let server = servers.position(|server| match &server.address {
            Address::Tcp { host, port } => *host == destination.host && *port == destination.port,
            Address::Unix(_) => false,
        })?;
        let is_asking = matches!(self.redirect, Redirect::Ask(_));
        Some(Attempt { server, is_asking })
    }

    /// One request for each key of a command such as `MGET` whose keys are on two nodes, so that it need not wait until
    /// the slot has moved. `None` for any other request.
    fn split_by_key(&self, client: &mut Client) -> Option<Vec<Refused>> {
        let command = self.request.commands().next()?;
        let words: Vec<&[u8]> = command.words(0).collect();
        let (name, args) = words.split_first()?;
        let (merge, step) = splitting(lookup(name)?.route)?;
        if self.redirect != Redirect::TryAgain || args.len() <= step {
            return None;
        }

        let fragments =
            client.expect_reply_for_each_key(self.expected, merge, args.len() / step)?;
        let part = |(fragment, args): (u16, &[&[u8]])| {
            let mut request = Vec::new();
            push_request(&mut request, &[&[*name], args].concat());
            Refused {
                expected: ExpectedReply {
                    fragment,
                    ..self.expected
                },
                request: KeptRequest::new(request),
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
        let pool = upstreams.pool(client.pool);
        let attempt = self.redirected_attempt(pool).unwrap_or(Attempt {
            server: pool.server_of_slot(self.slot()),
            is_asking: false,
        });
        let sent = match self.purpose {
            Some(Purpose::Blocking) => blocking::send_again(client, upstreams, attempt, &self),
            Some(Purpose::Watching) => watch::send_again(client, upstreams, attempt, &self),
            Some(Purpose::Subscribing) => {
                return subscriptions::subscribe_again(client, upstreams, &self);
            }
            Some(Purpose::Finishing) | None => self.send_shared(client, upstreams, attempt),
        };
        if let Err(failure) = sent {
            self.fail(client, upstreams, failure);
        }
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

    /// Adds the request to the output of a connection.
    pub(super) fn send_on(
        &self,
        client: &Client,
        upstreams: &mut Upstreams,
        upstream: u32,
        attempt: Attempt,
    ) {
        if attempt.is_asking {
            send_asking(client, upstreams, upstream);
        }
        let last_reply = ReplyTarget::Client {
            id: client.id,
            seq: self.expected.seq,
            fragment: self.expected.fragment,
        };
        let unread = std::iter::repeat_n(ReplyTarget::Unread, self.request.command_count() - 1);
        let sender = sender(client, self.request.len());
        upstreams.send_own(upstream, sender, unread.chain([last_reply]), |out| {
            out.extend_from_slice(self.request.bytes());
        });
    }

    fn fail(&self, client: &mut Client, upstreams: &mut Upstreams, failure: Failure) {
        if self.purpose == Some(Purpose::Watching) {
            client.session.lose_watch();
        }
        if self.expected.fragment == WHOLE {
            fail(client, upstreams, self.expected.seq, failure);
        } else {
            fail_fragment(client, upstreams, self.expected, failure);
        }
    }
}

/// Sends `ASKING`, after which a node serves the next request although the slot is still moving to it.
pub(super) fn send_asking(client: &Client, upstreams: &mut Upstreams, upstream: u32) {
    upstreams.send_own(upstream, sender(client, 0), [ReplyTarget::Unread], |out| {
        push_request(out, &[b"ASKING"]);
    });
}

/// Reads a reply on a connection as a redirect. `None` if it is not one.
pub(super) fn read(upstreams: &Upstreams, upstream: u32, reply: &[u8]) -> Option<Redirect> {
    let server = &upstreams.connections[upstream as usize].server;
    let mut redirect = Redirect::read(reply)?;
    if let Redirect::Moved(destination) | Redirect::Ask(destination) = &mut redirect
        && destination.host.is_empty()
        && let Address::Tcp { host, .. } = &server.address
    {
        destination.host.clone_from(host);
    }
    if matches!(redirect, Redirect::Moved(_)) {
        server.hooks.ask_for_discovery();
    }
    Some(redirect)
}

/// Keeps a request for another attempt, and holds the further requests of its client.
pub(super) fn keep(client: &mut Client, upstreams: &mut Upstreams, refused: Refused) {
    upstreams.stats.redirects.add(1);
    let pool = upstreams.pool(client.pool);
    if refused.redirect.destination().is_some() && refused.redirected_attempt(pool).is_none() {
        pool.plan.health.servers[0].hooks.ask_for_discovery();
    }

    if !upstreams.redirected_clients.contains(&client.id) {
        upstreams.redirected_clients.push(client.id);
    }
    client
        .redirects
        .get_or_insert_default()
        .refused
        .push(refused);
    client.barrier = true;
}

// === impl Core ===

impl Core {
    /// Looks at the complete reply of a node to a request that was kept. Returns whether the reply is a redirect, which
    /// the client must not get.
    #[inline]
    pub(super) fn take_redirect(
        &mut self,
        upstream: u32,
        pending: PendingReply,
        reply: &[u8],
    ) -> bool {
        let is_error = reply.first() == Some(&b'-');
        if !is_error && self.upstreams.redirected_clients.is_empty() {
            let up = &mut self.upstreams.connections[upstream as usize];
            up.kept.discard(pending.kept_bytes);
            return false;
        }
        self.take_possible_redirect(upstream, pending, reply)
    }

    #[cold]
    fn take_possible_redirect(
        &mut self,
        upstream: u32,
        pending: PendingReply,
        reply: &[u8],
    ) -> bool {
        let up = &mut self.upstreams.connections[upstream as usize];
        let request = up.kept.take(pending.kept_bytes);
        let ReplyTarget::Client { id, seq, fragment } = pending.target else {
            return false;
        };
        // A node refuses the commands of a transaction one by one, and then `EXEC` with another error.
        let earlier_error = up.unread_error.clone().filter(|_| reply.starts_with(b"-"));
        let purpose = up.owner.as_ref().map(|owner| owner.purpose);
        let error = earlier_error.as_deref().unwrap_or(reply);
        let Some(redirect) = read(&self.upstreams, upstream, error) else {
            self.fail_overtaken_requests(id, seq, &request);
            return false;
        };

        let up = &mut self.upstreams.connections[upstream as usize];
        up.unread_error = None;
        up.server.answered();
        if purpose.is_some() {
            self.upstreams.close_own(upstream);
        }
        let refused = Refused {
            expected: ExpectedReply {
                seq,
                fragment,
                kind: pending.kind,
            },
            request,
            purpose,
            redirect,
        };
        self.update_client(id, |client, upstreams| match purpose {
            Some(Purpose::Finishing) => client.reply(seq, watch::conflict(client)),
            Some(Purpose::Watching) => watch::redirected(client, upstreams, refused),
            _ => {
                client.blocked = None;
                let parts = refused.split_by_key(client);
                for part in parts.unwrap_or_else(|| vec![refused]) {
                    keep(client, upstreams, part);
                }
            }
        });
        true
    }

    /// Gives up refused requests if a later request for one of their keys was executed. This needs a node that gets a
    /// slot between two requests of a pipeline.
    fn fail_overtaken_requests(&mut self, id: ClientId, seq: u64, executed: &KeptRequest) {
        self.update_client(id, |client, upstreams| {
            let Some(redirects) = &mut client.redirects else {
                return;
            };
            let keys: HashSet<&[u8]> = executed.keys().collect();
            let is_overtaken = |each: &mut Refused| {
                each.expected.seq < seq && each.request.keys().any(|key| keys.contains(key))
            };
            let overtaken: Vec<Refused> = redirects.refused.extract_if(.., is_overtaken).collect();
            for refused in overtaken {
                refused.fail(client, upstreams, Failure::SlotIsMoving);
            }
        });
    }

    /// Sends the refused requests of all clients that are ready for another attempt.
    #[cold]
    pub(super) fn follow_redirects(&mut self) {
        self.next_retry_us = NEVER;
        for id in std::mem::take(&mut self.upstreams.redirected_clients) {
            let client = self.clients.get_mut(id.index as usize);
            let Some(client) = client.filter(|client| client.id == id) else {
                continue;
            };
            let has_changed = follow(client, &mut self.upstreams);
            if let Some(redirects) = &client.redirects
                && !redirects.refused.is_empty()
            {
                self.upstreams.redirected_clients.push(id);
                let retry_at_us = redirects.retry_at_us.unwrap_or(NEVER);
                self.next_retry_us = self.next_retry_us.min(retry_at_us);
            }
            if has_changed {
                self.upstreams.account_requests(client);
                list_for_flush(client, &mut self.clients_to_flush);
                list_for_resume(client, &mut self.clients_to_resume);
            }
        }
    }
}

/// Makes the next attempt for the refused requests of a client, if it is due. Returns whether the client has changed.
fn follow(client: &mut Client, upstreams: &mut Upstreams) -> bool {
    let now_us = upstreams.now_us;
    let missing_replies = client.missing_replies();
    let redirects = client.redirects.as_mut();
    let Some(redirects) = redirects.filter(|redirects| !redirects.refused.is_empty()) else {
        return false;
    };
    let pool = upstreams.pool(client.pool);
    if missing_replies > redirects.refused.len() || !redirects.is_due(pool, now_us) {
        return false;
    }

    let is_late = redirects.waited_us > pool.timeout_us.unwrap_or(FOLLOW_US_MAX);
    // Replies that will never be sent have lost their places.
    let is_closing = missing_replies < redirects.refused.len();
    if is_late || is_closing {
        for refused in std::mem::take(&mut **redirects).refused {
            refused.fail(client, upstreams, Failure::SlotIsMoving);
        }
    } else {
        for refused in redirects.take_next(now_us) {
            refused.send(client, upstreams);
        }
    }
    true
}
