//! Connections to servers that a single client has for itself: for a blocking command, for `WATCH`, or for
//! subscriptions.
//!
//! A request on an own connection waits for the replies to the client's earlier requests, and later requests wait for
//! its reply. So servers execute them in the order of the client, although they take different connections.
//!
//! A connection is used again only if the server has confirmed that no state of the client is left on it.
//! Otherwise it is closed, which ends a blocking command, a `WATCH` and all subscriptions.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use cache_protocol::keys::Key;
use cache_protocol::memcache::ReplyKind;

use super::client::{Client, ClientId};
use super::failure::Failure;
use super::pool::Pool;
use super::upstream::{NEVER, PendingReply, ReplyTarget, Upstream, WHOLE};
use super::upstreams::{Sender, Upstreams};
use super::watch::WatchFailure;
use super::{Core, list_for_flush, list_for_resume, subscriptions};

/// How long a connection is kept for the next client that needs one for itself, in µs.
const IDLE_US_MAX: u64 = 5_000_000;

/// The client that has a connection for itself.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) client: ClientId,
    pub(crate) purpose: Purpose,
    /// `None` when the client has given the connection up.
    permit: Option<Permit>,
}

/// Why a client has a connection for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Blocking,
    Watching,
    Subscribing,
    /// The client has given the connection up. It becomes free with the last reply.
    Finishing,
}

/// One of the `own_connections` of a pool, which all workers count together.
#[derive(Debug)]
struct Permit(Arc<AtomicU32>);

/// An own connection, and the keys for which its server was chosen.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) upstream: u32,
    pub(super) keys: Vec<Vec<u8>>,
    /// Whether the server serves the keys only after `ASKING`, because their slot is still moving to it.
    pub(super) is_asking: bool,
    /// Memory for the keys, in bytes.
    pub(crate) bytes: usize,
}

// === impl Permit ===

impl Permit {
    fn take(pool: &Pool) -> Result<Permit, Failure> {
        let count = &pool.plan.health.own_connections;
        let count_max = pool.plan.conf.own_connections;
        let add_one = |count| (count < count_max).then_some(count + 1);
        match count.fetch_update(Relaxed, Relaxed, add_one) {
            Ok(_) => Ok(Permit(Arc::clone(count))),
            Err(_) => Err(Failure::NoOwnConnection),
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

// === impl Claim ===

impl Claim {
    pub(super) fn new(upstream: u32) -> Box<Claim> {
        Box::new(Claim {
            upstream,
            keys: Vec::new(),
            is_asking: false,
            bytes: 0,
        })
    }

    /// Adds keys, which are parts of `frame`.
    pub(super) fn add_keys(&mut self, frame: &[u8], keys: &[Key]) {
        for key in keys {
            self.bytes += size_of::<Vec<u8>>() + key.span.len();
            self.keys.push(key.span.of(frame).to_vec());
        }
    }

    /// Whether the connection leads to the server that has the keys at present.
    fn is_valid(&self, upstreams: &mut Upstreams) -> bool {
        let Some(server) = upstreams.server_of(self.upstream) else {
            return false;
        };
        let now_us = upstreams.now_us;
        let pool = upstreams.pool(upstreams.connections[self.upstream as usize].pool);
        // A node of a cluster says itself when it loses a slot.
        pool.ignores_keys()
            || pool.is_cluster()
            || (self.keys.iter()).all(|key| pool.locate(key, now_us) == Ok(server))
    }
}

/// The target for the reply to a new request of a client.
pub(super) fn expect_reply(client: &mut Client) -> ReplyTarget {
    ReplyTarget::Client {
        id: client.id,
        seq: client.expect_reply(),
        fragment: WHOLE,
    }
}

// === impl Upstreams ===

impl Upstreams {
    /// Gets a connection to `server` for one client: an idle one, or a new one.
    pub(super) fn open_own(
        &mut self,
        sender: Sender,
        server: usize,
        purpose: Purpose,
    ) -> Result<u32, Failure> {
        self.check_memory_budget()?;
        let pool = self.pool(sender.pool);
        let permit = Permit::take(pool)?;
        let upstream = match pool.take_idle(server, sender.resp3) {
            Some(upstream) => upstream,
            None => self.open(sender, server)?,
        };

        let up = &mut self.connections[upstream as usize];
        up.idle_until_us = NEVER;
        up.owner = Some(Owner {
            client: sender.id,
            purpose,
            permit: Some(permit),
        });
        Ok(upstream)
    }

    /// Sends commands on a particular connection. `write` appends the bytes, and `targets` get the replies.
    pub(super) fn send_own(
        &mut self,
        upstream: u32,
        sender: Sender,
        targets: impl IntoIterator<Item = ReplyTarget>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.append(upstream, sender, None, write);
        self.expect_replies(upstream, targets);
    }

    /// Notes that the server owes a reply for each of the `targets`, within the timeout of the pool.
    pub(super) fn expect_replies(
        &mut self,
        upstream: u32,
        targets: impl IntoIterator<Item = ReplyTarget>,
    ) {
        let up = &mut self.connections[upstream as usize];
        let deadline_us = up.request_deadline_us(self.now_us);
        for target in targets {
            up.pending_replies.push_back(PendingReply {
                target,
                kind: ReplyKind::Line,
                kept_bytes: 0,
                deadline_us,
            });
        }
        if let Some(last) = up.pending_replies.back_mut() {
            last.kept_bytes += up.kept.take_new_length();
        }
        self.next_deadline_us = self.next_deadline_us.min(deadline_us);
        self.account_upstream(upstream);
    }

    /// The present index of the server to which a connection leads. `None` if the server has left its pool.
    ///
    /// `Upstream::server_index` is also `None` after a change of the password, which an own connection outlives.
    pub(super) fn server_of(&mut self, upstream: u32) -> Option<usize> {
        let up = &self.connections[upstream as usize];
        let pool = self.pools[up.pool].as_ref()?;
        let mut servers = pool.plan.health.servers.iter();
        servers.position(|server| Arc::ptr_eq(server, &up.server))
    }

    /// Notes that the client has sent the command which ends its use of a connection.
    pub(super) fn finish_own(&mut self, upstream: u32) {
        if let Some(owner) = &mut self.connections[upstream as usize].owner {
            owner.purpose = Purpose::Finishing;
            owner.permit = None;
        }
    }

    /// Keeps a connection on which no state of its client is left for the next client, or closes it.
    pub(super) fn release_own(&mut self, upstream: u32) {
        let up = &mut self.connections[upstream as usize];
        up.owner = None;

        let is_reusable = up.is_idle() && up.blocking_clients == 0 && up.unread_error.is_none();
        let pool = up.pool;
        let resp3 = up.resp3;
        let server = up.server_index.filter(|_| is_reusable);
        if !server.is_some_and(|server| self.pool(pool).keep_idle(server, resp3, upstream)) {
            return self.close_own(upstream);
        }
        let idle_until_us = self.now_us + IDLE_US_MAX;
        self.connections[upstream as usize].idle_until_us = idle_until_us;
        self.next_deadline_us = self.next_deadline_us.min(idle_until_us);
    }

    /// Closes an own connection. Commands that were not written are discarded, and no client gets an error.
    pub(super) fn close_own(&mut self, upstream: u32) {
        let up = &mut self.connections[upstream as usize];
        up.owner = None;
        up.pending_replies.clear();
        up.out.clear(0);
        self.account_upstream(upstream);
        self.close_upstream(upstream);
    }
}

/// Closes all own connections of a client. A blocking command gets no reply.
pub(super) fn close_all(client: &mut Client, upstreams: &mut Upstreams) {
    let claims = [client.blocked.take(), client.watch.take()];
    for claim in claims.into_iter().flatten() {
        upstreams.close_own(claim.upstream);
    }
    subscriptions::close(client, upstreams);
}

// === impl Core ===

impl Core {
    /// Changes a client if it is still connected, and then lets it continue.
    pub(super) fn update_client(
        &mut self,
        id: ClientId,
        change: impl FnOnce(&mut Client, &mut Upstreams),
    ) {
        let client = self.clients.get_mut(id.index as usize);
        let Some(client) = client.filter(|client| client.id == id) else {
            return;
        };
        change(client, &mut self.upstreams);

        self.upstreams.account_requests(client);
        list_for_flush(client, &mut self.clients_to_flush);
        if client.takes_requests() {
            list_for_resume(client, &mut self.clients_to_resume);
        }
    }

    /// Continues after a complete reply on a connection for a blocking command or for `WATCH`.
    pub(super) fn after_own_reply(&mut self, upstream: u32, is_error: bool) {
        let up = &self.upstreams.connections[upstream as usize];
        let Some(owner) = up.owner.as_ref().filter(|_| up.pending_replies.is_empty()) else {
            return;
        };
        let id = owner.client;
        match owner.purpose {
            Purpose::Blocking => {
                self.update_client(id, |client, _| client.blocked = None);
                self.upstreams.release_own(upstream);
            }
            Purpose::Watching if is_error => {
                self.update_client(id, |client, _| {
                    client.watch = None;
                    client.session.watch_failure = Some(WatchFailure::Refused);
                });
                self.upstreams.close_own(upstream);
            }
            Purpose::Finishing if is_error => self.upstreams.close_own(upstream),
            Purpose::Finishing => self.upstreams.release_own(upstream),
            Purpose::Watching | Purpose::Subscribing => {}
        }
    }

    /// Tells a client that its own connection is closed. Requests on that connection have got their errors.
    pub(super) fn own_connection_lost(&mut self, upstream: u32, owner: &Owner, failure: Failure) {
        self.update_client(owner.client, |client, upstreams| match owner.purpose {
            Purpose::Blocking => client.blocked = None,
            Purpose::Watching => {
                client.watch = None;
                client.session.lose_watch();
            }
            Purpose::Subscribing => {
                subscriptions::connection_lost(client, upstreams, upstream, failure);
            }
            Purpose::Finishing => {}
        });
    }

    /// Ends all own connections that `is_obsolete` chooses, except those that only wait for their last reply.
    pub(super) fn end_own_connections(&mut self, is_obsolete: impl Fn(&Upstream) -> bool) {
        let connections = self.upstreams.connections.iter();
        let obsolete: Vec<usize> = connections
            .filter_map(|(index, up)| is_obsolete(up).then_some(index))
            .collect();
        for upstream in obsolete {
            self.end_own_connection(upstream as u32);
        }
    }

    fn end_own_connection(&mut self, upstream: u32) {
        let owner = &mut self.upstreams.connections[upstream as usize].owner;
        if let Some(owner) = owner.take_if(|owner| owner.purpose != Purpose::Finishing) {
            self.fail_half_request(upstream, Failure::Moved);
            self.own_connection_lost(upstream, &owner, Failure::Moved);
        }
    }

    /// Checks the own connections of each pool in which a server was ejected or taken back, by any worker.
    pub(super) fn check_ejections(&mut self) {
        for index in 0..self.upstreams.pools.len() {
            let pool = self.upstreams.pools[index].as_mut();
            if pool.is_some_and(Pool::take_change_of_servers) {
                self.check_own_connections(index);
            }
        }
    }

    /// Ends the own connections of a pool whose keys or channels have moved to other servers. Their clients would wait
    /// for elements and messages that never come, or watch keys that no other client writes.
    pub(super) fn check_own_connections(&mut self, pool: usize) {
        let mut obsolete = Vec::new();
        for (_, client) in &self.clients {
            if client.pool != pool {
                continue;
            }
            for claim in [&client.blocked, &client.watch].into_iter().flatten() {
                if !claim.is_valid(&mut self.upstreams) {
                    obsolete.push(claim.upstream);
                }
            }
            obsolete.extend(subscriptions::obsolete_connections(
                client,
                &mut self.upstreams,
            ));
        }
        for upstream in obsolete {
            self.end_own_connection(upstream);
        }
    }
}
