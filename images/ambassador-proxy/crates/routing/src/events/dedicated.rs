//! Handles the replies on dedicated connections, and ends those that have lost their server or their keys.

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::connection::dedicated::disconnect;
use crate::connection::upstreams::Upstreams;
use crate::passthrough;
use crate::pool::Pool;
use crate::redis::subscriptions;
use crate::state::ownership::{Owner, Purpose};
use crate::state::request::ClientId;
use crate::table::{PoolIndex, UpstreamIndex};

// === impl Core ===

impl Core {
    /// Changes a client if it is still connected, and then lets it continue.
    pub(super) fn update_client(
        &mut self,
        id: ClientId,
        change: impl FnOnce(&mut Client, &mut Upstreams),
    ) {
        let client = self.clients.get_mut(id.index);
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
    pub(super) fn after_dedicated_reply(&mut self, upstream: UpstreamIndex, is_error: bool) {
        let up = &self.upstreams.connections[upstream];
        let Some(owner) = up.usage.owner().filter(|_| up.pending.is_empty()) else {
            return;
        };
        let id = owner.client;
        match owner.purpose {
            Purpose::Blocking => {
                self.update_client(id, |client, _| {
                    client.session.take_blocked();
                });
                self.upstreams.release_dedicated(upstream);
            }
            Purpose::Watching if is_error => {
                self.update_client(id, |client, _| {
                    client.session.take_watch();
                    client.session.refuse_watch();
                });
                self.upstreams.close_dedicated(upstream);
            }
            Purpose::Finishing if is_error => self.upstreams.close_dedicated(upstream),
            Purpose::Finishing => self.upstreams.release_dedicated(upstream),
            Purpose::Watching | Purpose::Subscribing | Purpose::Passthrough => {}
        }
    }

    /// Handles the failure of a client's dedicated connection. `error` is `None` if the server is lost.
    pub(super) fn dedicated_connection_failed(
        &mut self,
        upstream: UpstreamIndex,
        owner: &Owner,
        error: Option<&[u8]>,
    ) {
        self.update_client(owner.client, |client, upstreams| {
            match (owner.purpose, error) {
                (Purpose::Finishing, _) => {}
                (Purpose::Subscribing, None) => subscriptions::disconnect(client, upstreams),
                (_, None) => disconnect(client, upstreams),
                (Purpose::Blocking, Some(_)) => {
                    client.session.take_blocked();
                }
                (Purpose::Watching, Some(_)) => {
                    client.session.take_watch();
                    client.session.lose_watch();
                }
                (Purpose::Subscribing, Some(error)) => {
                    subscriptions::connection_failed(client, upstreams, upstream, error);
                }
                (Purpose::Passthrough, Some(error)) => {
                    client.replies.reply_locally(error);
                    disconnect(client, upstreams);
                }
            }
        });
    }

    /// Disconnects the clients of a pool that `is_affected` chooses, after the replies that they are owed.
    pub(super) fn disconnect_clients(
        &mut self,
        pool: PoolIndex,
        is_affected: impl Fn(&Client) -> bool,
    ) {
        let mut affected = Vec::new();
        for (_, client) in self.clients.iter() {
            if client.pool == pool && is_affected(client) {
                affected.push(client.id);
            }
        }
        for id in affected {
            self.update_client(id, disconnect_gracefully);
        }
    }

    /// Disconnects the client of a dedicated connection, unless that only waits for its last reply.
    pub(super) fn end_dedicated_connection(&mut self, upstream: UpstreamIndex) {
        let owner = self.upstreams.connections[upstream].usage.owner();
        if let Some(owner) = owner.filter(|owner| owner.purpose != Purpose::Finishing) {
            self.update_client(owner.client, disconnect_gracefully);
        }
    }

    /// Checks the dedicated connections of each pool in which a server was ejected or restored, by any worker.
    pub(super) fn check_ejections(&mut self) {
        for index in self.upstreams.pools.indices() {
            let pool = self.upstreams.pools[index].as_mut();
            if pool.is_some_and(Pool::take_change_of_servers) {
                self.check_dedicated_connections(index);
            }
        }
    }

    /// Ends the dedicated connections of a pool whose keys or channels have moved to other servers. Their clients would
    /// wait for elements and messages that never come, or watch keys that no other client writes.
    pub(super) fn check_dedicated_connections(&mut self, pool: PoolIndex) {
        let mut obsolete = Vec::new();
        for (_, client) in self.clients.iter() {
            if client.pool != pool {
                continue;
            }
            for claim in [client.session.blocked(), client.session.watch()]
                .into_iter()
                .flatten()
            {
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
            self.end_dedicated_connection(upstream);
        }
    }
}

fn disconnect_gracefully(client: &mut Client, upstreams: &mut Upstreams) {
    if client.passthrough.is_some() {
        passthrough::finish(client, upstreams);
    } else if client.session.subscriber().is_some() {
        subscriptions::disconnect(client, upstreams);
    } else {
        disconnect(client, upstreams);
    }
}
