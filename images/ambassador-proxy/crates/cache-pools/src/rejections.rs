//! Remembers the requests that a pool has rejected and that an operator can allow, for the log and the status.

use parking_lot::{Mutex, MutexGuard};
use timestamps::MonotonicUs;

use crate::config::{Compat, PoolConfig};

/// Maximum number of remembered kinds of requests. Further ones take the place of the oldest, and are not logged.
const REMEMBERED_MAX: usize = 64;

/// The change with which a rejected request would be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// `flush_all: true`.
    FlushAll,
    /// `keyspace_commands: true`.
    KeyspaceCommands,
    /// `split_transactions: true`.
    SplitTransactions,
    /// `passthrough: true`.
    Passthrough,
    /// `redis_db` with this number, or `passthrough: true`.
    Database(u64),
    /// `compat: friendly`.
    Friendly,
    /// The same hash tag in all keys of a script.
    HashTag,
    /// A `request_max` above this one.
    RequestMax(u64),
    /// More `own_connections` than these.
    OwnConnections(u32),
    /// `redis_auth` or `server_password_file`.
    Password,
    /// The client must use memcached's text protocol.
    TextProtocol,
    /// `passthrough: true`, or a pool for each user.
    AclUser,
}

/// A kind of request that was rejected.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// The name of the command, or a description of the request. It never has keys or values.
    pub request: String,
    /// What would allow the request.
    pub remedy: Remedy,
    /// When it was last rejected, on the clock of the process.
    pub at: MonotonicUs,
}

/// The rejections of one pool. Requests that are served never take this lock.
#[derive(Debug, Default)]
pub struct Rejections(Mutex<Vec<Rejection>>);

// === impl Remedy ===

impl Remedy {
    /// The text for the log and the status.
    pub fn advice(self) -> &'static str {
        match self {
            Self::FlushAll => "set flush_all: true in the pool",
            Self::KeyspaceCommands => "set keyspace_commands: true in the pool",
            Self::SplitTransactions => {
                "set split_transactions: true in the pool if transactions need not be atomic, or use hash tags"
            }
            Self::Passthrough => "set passthrough: true in the pool",
            Self::Database(_) => {
                "set the pool's redis_db to the client's database or, with one server, set passthrough: true"
            }
            Self::Friendly => "set compat: friendly in the pool",
            Self::HashTag => "give the script's keys the same hash tag",
            Self::RequestMax(_) => "raise the pool's request_max",
            Self::OwnConnections(_) => "raise the pool's own_connections",
            Self::Password => "set server_password_file or redis_auth in the pool",
            Self::AclUser => {
                "give this user a pool with its own server_user or, with one server, set passthrough: true"
            }
            Self::TextProtocol => {
                "configure the client for memcached's text or meta protocol: memcached.sess_binary_protocol=Off for \
                 PHP sessions, protocol: :meta for Dalli and Rails, binary=False for pylibmc"
            }
        }
    }

    fn is_applied(self, pool: &PoolConfig) -> bool {
        match self {
            Self::FlushAll => pool.flush_all,
            Self::KeyspaceCommands => pool.keyspace_commands || pool.passthrough,
            Self::SplitTransactions => pool.split_transactions,
            Self::Passthrough | Self::AclUser => pool.passthrough,
            Self::Database(number) => pool.passthrough || u64::from(pool.redis_db) == number,
            Self::Friendly => pool.compat != Compat::Strict,
            // Such a pool runs a script on the server of its first key.
            Self::HashTag => pool.compat == Compat::Strict,
            Self::RequestMax(limit) => pool.request_max > limit,
            Self::OwnConnections(limit) => pool.own_connections > limit,
            Self::Password => pool.has_password() || pool.passthrough,
            Self::TextProtocol => false,
        }
    }
}

// === impl Rejections ===

impl Rejections {
    /// Notes a rejection. Returns whether it is the first of its kind, and should be logged.
    pub fn note(&self, request: &str, remedy: Remedy, at: MonotonicUs) -> bool {
        let mut all = self.lock();
        let same = all
            .iter_mut()
            .find(|it| it.request == request && it.remedy.advice() == remedy.advice());
        if let Some(known) = same {
            known.remedy = remedy;
            known.at = at;
            return false;
        }

        let has_room = all.len() < REMEMBERED_MAX;
        if !has_room {
            all.remove(0);
        }
        let request = request.to_owned();
        all.push(Rejection {
            request,
            remedy,
            at,
        });
        has_room
    }

    /// The rejections since `start` that this configuration would repeat.
    pub fn since(&self, start: MonotonicUs, pool: &PoolConfig) -> Vec<Rejection> {
        let all = self.lock();
        all.iter()
            .filter(|it| it.at >= start && !it.remedy.is_applied(pool))
            .cloned()
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Rejection>> {
        self.0.lock()
    }
}
