//! Reacts to replies that describe the server itself: it is overloaded, has become a replica, or is another process.

use std::sync::Arc;
use std::time::Duration;

use cache_pools::rejections::Remedy;

use super::Core;
use crate::connection::dedicated::disconnect;
use crate::failure::{
    Failure, is_cluster_down, is_demotion, is_forced_unblock, is_overload_error, is_servers_fault,
};
use crate::state::continuity::RunId;
use crate::state::request::ClientId;
use crate::table::UpstreamIndex;

/// Minimum time between two reconnections after `READONLY`. The address may lead to a replica for a long time.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

impl Core {
    /// Checks the beginning of a reply.
    ///
    /// # Errors
    /// The connection has to fail, and the client must not get this reply.
    #[inline]
    pub(super) fn check_server_health(
        &mut self,
        upstream: UpstreamIndex,
        reply: &[u8],
    ) -> Result<(), Failure> {
        if reply.first() == Some(&b'-') {
            return self.check_error(upstream, reply);
        }
        self.upstreams.connections[upstream].server.note_reply();
        Ok(())
    }

    #[cold]
    fn check_error(&mut self, upstream: UpstreamIndex, error: &[u8]) -> Result<(), Failure> {
        let up = &self.upstreams.connections[upstream];
        if is_servers_fault(error) {
            up.server.hooks.could_not_serve(error);
        }
        if is_overload_error(error) {
            let pool = up.pool;
            let server = up.server_index;
            if self.upstreams.pool(pool).strict {
                // nutcracker discards this reply and closes the connection.
                return Err(Failure::Invalid);
            }
            self.count_failure(pool, server);
            return Ok(());
        }

        up.server.note_reply();
        if is_cluster_down(error) {
            up.server.hooks.request_discovery();
        }
        if is_demotion(error) {
            return self.leave_replica(upstream, error);
        }
        if error.starts_with(b"-NOAUTH ") {
            let now = self.upstreams.now;
            let pool = self.upstreams.pool(up.pool);
            // With `passthrough`, the client has to send the password.
            if !pool.plan.conf.passthrough {
                pool.note_rejection(
                    "a request whose server demands a password",
                    Remedy::Password,
                    now,
                );
            }
        }
        Ok(())
    }

    /// Stops using a server that has become a replica. A new connection to its address may reach the new primary.
    fn leave_replica(&mut self, upstream: UpstreamIndex, error: &[u8]) -> Result<(), Failure> {
        let now = self.upstreams.now;
        let up = &self.upstreams.connections[upstream];
        let server = Arc::clone(&up.server);
        let server_index = up.server_index;
        let is_unblocked = up.usage.owner().is_some() && is_forced_unblock(error);
        let pool = self.upstreams.pool(up.pool);
        server.hooks.request_discovery();
        if pool.disconnects_after(Failure::NotPrimary) {
            return Err(Failure::NotPrimary);
        }

        if let Some(index) = server_index
            && now >= pool.connections[index].reconnect_at
        {
            pool.connections[index].reconnect_at = now + RECONNECT_INTERVAL;
            server.hooks.connection_lost();
            self.retire_connections(&server, |_| true);
        }
        if is_unblocked {
            return Err(Failure::Closed);
        }
        Ok(())
    }

    /// Takes the run ID that the client `id` needs for `SCAN` or `WAIT`.
    pub(super) fn take_run_id(&mut self, upstream: UpstreamIndex, id: ClientId, run_id: RunId) {
        let up = &mut self.upstreams.connections[upstream];
        up.run_id = Some(run_id);
        if up.usage.owner().is_none() {
            return self.update_client(id, |client, _| client.flow.release());
        }

        // This is the connection of `WAIT`.
        if self.clients[id.index].continuity.written_to != Some(run_id) {
            let server = Arc::clone(&up.server);
            self.update_client(id, disconnect);
            self.retire_connections(&server, |_| true);
        }
    }
}
