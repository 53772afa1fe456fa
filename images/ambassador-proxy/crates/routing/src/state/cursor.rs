//! Computes the cursor with which a client continues a `SCAN` over several servers.

use std::sync::Arc;

use cache_pools::cursors::{Cursor, Cursors, checksum, fingerprint};

use super::continuity::RunId;
use crate::pool::Pool;
use crate::table::{ServerIndex, TableIndex};

/// The server that a call of `SCAN` goes to.
#[derive(Debug)]
pub(crate) struct Position {
    /// Index of the server in the configuration.
    server: ServerIndex,
    run_id: RunId,
    /// Number of servers in the configuration.
    servers: u64,
    /// A hash of the names of all servers.
    labels_hash: u64,
    cursors: Arc<Cursors>,
}

impl Position {
    pub(crate) fn new(pool: &Pool, server: ServerIndex, run_id: RunId) -> Position {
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
        let position = self.server.position() + usize::from(server_cursor == 0);
        if position as u64 == self.servers {
            return 0;
        }
        let cursor = Cursor {
            server: ServerIndex::new(position),
            server_cursor,
            checksum: self.checksum(server_cursor),
        };
        self.cursors.encode(cursor, self.servers)
    }
}
