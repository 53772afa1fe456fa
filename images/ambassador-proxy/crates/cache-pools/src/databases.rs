//! Notices that clients use the one database of a pool under two numbers: 0 and `redis_db`.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use crate::config::PoolConfig;

const ZERO: u8 = 1;
const CONFIGURED: u8 = 2;

/// The database numbers that the clients of a pool have used.
#[derive(Debug)]
pub struct DatabaseUse {
    redis_db: u32,
    used: AtomicU8,
}

impl DatabaseUse {
    /// The state for a new configuration. The `previous` state is kept if it still applies.
    pub(crate) fn new(pool: &PoolConfig, previous: Option<&DatabaseUse>) -> DatabaseUse {
        let previous = previous.filter(|old| old.redis_db == pool.redis_db && !pool.passthrough);
        DatabaseUse {
            redis_db: pool.redis_db,
            used: AtomicU8::new(previous.map_or(0, |old| old.used.load(Relaxed))),
        }
    }

    /// Notes that a client uses this number. Returns the warning the first time that it applies.
    pub fn note(&self, number: u64) -> Option<String> {
        let bit = if number == 0 { ZERO } else { CONFIGURED };
        let is_new = self.used.fetch_or(bit, Relaxed) & bit == 0;
        is_new.then(|| self.warning())?
    }

    /// The warning for the log and the status, if clients have used both numbers.
    pub fn warning(&self) -> Option<String> {
        let number = self.redis_db;
        (self.used.load(Relaxed) == ZERO | CONFIGURED).then(|| {
            format!(
                "clients use databases 0 and {number}, but redis_db stores both in database \
                 {number}; to separate them, use two pools, or passthrough: true without redis_db"
            )
        })
    }
}
