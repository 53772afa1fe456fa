//! Computes the cursor with which a client continues a `SCAN` over several servers.

use std::sync::Arc;

use cache_pools::cursors::{Cursor, Cursors, checksum, fingerprint};

use super::continuity::RunId;
use crate::pool::Pool;

/// The server that a call of `SCAN` goes to.
#[derive(Debug)]
pub(crate) struct Position {
    /// Index of the server in the configuration.
    server: u64,
    run_id: RunId,
    /// Number of servers in the configuration.
    servers: u64,
    /// A hash of the names of all servers.
    labels_hash: u64,
    cursors: Arc<Cursors>,
}

impl Position {
    pub(crate) fn new(pool: &Pool, server: u64, run_id: RunId) -> Position {
        let health = &pool.plan.health;
        let labels: String = pool
            .plan
            .conf
            .primaries()
            .iter()
            .map(|it| it.label.as_str())
            .collect();
        Position {
            server,
            run_id,
            servers: pool.server_count() as u64,
            labels_hash: fingerprint(labels.as_bytes()),
            cursors: Arc::clone(&health.cursors),
        }
    }

    /// The checksum that belongs to a cursor of this server. The cursor 0 is valid for any process.
    pub(crate) fn checksum(&self, server_cursor: u64) -> u64 {
        match server_cursor {
            0 => checksum(self.labels_hash),
            _ => checksum(self.labels_hash ^ self.run_id.0),
        }
    }

    /// The cursor for the client when this server has replied with `server_cursor`.
    pub(crate) fn next_cursor(&self, server_cursor: u64) -> u64 {
        // After the last key of a server, the scan continues with the next one.
        let server = self.server + u64::from(server_cursor == 0);
        if server == self.servers {
            return 0;
        }
        let cursor = Cursor {
            server,
            server_cursor,
            checksum: self.checksum(server_cursor),
        };
        self.cursors.encode(cursor, self.servers)
    }
}
