//! Remembers which server has received the earlier requests of a client.

use cache_pools::cursors::fingerprint;
use memchr::memmem;

use crate::failure::Failure;
use crate::pool::Generation;

/// A hash of the `run_id` of a Redis process. All servers that do not report one have the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunId(pub(crate) u64);

/// The state for commands whose meaning depends on earlier requests: `WAIT` and the scans.
#[derive(Debug, Default)]
pub(crate) struct Continuity {
    /// The generation of the pool's only server at the client's first request.
    pub(crate) first_generation: Option<Generation>,
    /// The server of the shared connection at the last `WAIT`.
    pub(crate) written_to: Option<RunId>,
    /// A hash of the key of the last `HSCAN`, `SSCAN` or `ZSCAN`, and the generation of its server.
    pub(crate) key_scan: Option<(u64, Generation)>,
    /// Why the run ID for the next request is unknown.
    pub(crate) failure: Option<Failure>,
}

impl RunId {
    /// Reads the reply to `INFO server`.
    pub(crate) fn read(info: &[u8]) -> RunId {
        let start = memmem::find(info, b"run_id:").unwrap_or(info.len());
        let mut lines = info[start..].split(|&byte| byte == b'\r');
        RunId(fingerprint(lines.next().unwrap_or_default()))
    }
}
