//! The cursor of a `SCAN` over several servers.

/// Number of different checksums of the primaries of a cluster.
pub(crate) const CHECKSUMS: u64 = 1024;

/// The server that a call of `SCAN` goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Index of the server in the configuration.
    pub(crate) server: u64,
    /// Number of servers in the configuration.
    pub(crate) servers: u64,
    /// The checksum of the servers, if they are the primaries of a cluster.
    pub(crate) checksum: Option<u64>,
}

impl Position {
    /// The cursor for the client when this server has replied with `cursor`. `None` if the result has more than
    /// 64 bits.
    pub(crate) fn next_cursor(self, cursor: u64) -> Option<u64> {
        let next_cursor = self.next_cursor_without_checksum(cursor)?;
        match self.checksum {
            Some(checksum) if next_cursor > 0 => {
                Some(next_cursor.checked_mul(CHECKSUMS)? + checksum)
            }
            _ => Some(next_cursor),
        }
    }

    fn next_cursor_without_checksum(self, cursor: u64) -> Option<u64> {
        if cursor > 0 {
            return cursor.checked_mul(self.servers)?.checked_add(self.server);
        }
        // The client has all keys of this server, so the scan continues with the next one.
        // The cursor 0 ends the scan.
        let next_server = self.server + 1;
        if next_server < self.servers {
            Some(next_server)
        } else {
            Some(0)
        }
    }
}
