//! Explains where a key is in a pool with Sentinel or a cluster. No server is queried, so the result names no server.

use std::fmt;

use routing::config::PoolConfig;
use routing::slots::{SLOTS, hash_tag, slot_of};
use serde::Serialize;

/// The place of a key in a pool with Sentinel or a cluster, as far as the configuration file shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Discovered {
    pool: String,
    /// The key. Bytes that are not valid UTF-8 are replaced.
    key: String,
    /// The slot of the key in a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) slot: Option<u16>,
    /// The explanation in one sentence.
    why: String,
}

impl Discovered {
    pub(crate) fn new(pool: &PoolConfig, key: &[u8]) -> Discovered {
        let slot = slot_of(key);
        let why = match &pool.sentinel {
            Some(name) => format!(
                "the primary that the Sentinels know as {name:?} has all keys; `ctl status` shows its address"
            ),
            None => format!(
                "the CRC16 of \"{}\" modulo {SLOTS} is {slot}; CLUSTER NODES on any node shows which \
                 primary has this slot",
                hash_tag(key).unwrap_or(key).escape_ascii()
            ),
        };
        Discovered {
            pool: pool.name.clone(),
            key: String::from_utf8_lossy(key).into_owned(),
            slot: pool.cluster.then_some(slot),
            why,
        }
    }
}

impl fmt::Display for Discovered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "key      {:?}", self.key)?;
        writeln!(f, "pool     {}", self.pool)?;
        if let Some(slot) = self.slot {
            writeln!(f, "slot     {slot}")?;
        }
        write!(f, "why      {}", self.why)
    }
}
