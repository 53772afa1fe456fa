//! Finds the server for Redis commands and transactions that use several keys and cannot be split.
//!
//! A server executes such a command even if it does not own all the keys. The command then misses values, or writes
//! them where no client finds them. So the proxy sends the command only if one server owns all its keys. Scripts in
//! strict pools are the exception: as in nutcracker, they go to the server of their first key.

use cache_pools::rejections::Remedy;
use cache_protocol::commands::Command;
use cache_protocol::keys::{Arguments, Key, Layout};
use timestamps::MonotonicUs;

use crate::failure::Failure;
use crate::pool::{PLACEHOLDER, Pool};
use crate::refusal::Refusal;
use crate::table::ServerIndex;

/// Why a script is refused, with both remedies.
const SPREAD_SCRIPT: &str = "its keys are on different servers; give them the same hash tag, or set \
    `compat: strict` in the pool to run scripts on the server of their first key, unless clients send HELLO";

/// The server that gets a request, or the failure that its client gets instead.
pub(crate) type Server = Result<ServerIndex, Failure>;

/// Why no single server can execute a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MultiKeyError {
    /// The keys are on different servers.
    SeveralServers,
    /// The keys are in different slots of a cluster.
    SeveralSlots,
    /// The command uses keys that it does not name, and these may be on any server.
    UnknownKeys,
}

impl MultiKeyError {
    /// The error for keys that are not together in this pool.
    pub(crate) fn spread_in(pool: &Pool) -> MultiKeyError {
        if pool.is_cluster() {
            MultiKeyError::SeveralSlots
        } else {
            MultiKeyError::SeveralServers
        }
    }

    /// The reason and the remedy, for an error reply.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            MultiKeyError::SeveralServers => {
                "its keys are on different servers; keys with the same hash tag are on one server"
            }
            MultiKeyError::SeveralSlots => {
                "its keys are in different slots of the cluster; keys with the same {hash tag} are in one slot"
            }
            MultiKeyError::UnknownKeys => {
                "it may use keys of any server; a script must declare its keys, and a pattern of SORT \
                 needs a hash tag before the *"
            }
        }
    }
}

/// Finds the server of a command outside of transactions.
///
/// # Errors
/// The reply for the client.
pub(crate) fn locate_command(
    pool: &mut Pool,
    command: &Command,
    layout: Layout,
    args: Arguments<'_>,
    now: MonotonicUs,
) -> Result<Server, Refusal> {
    if let Layout::Counted(at) = layout
        && (pool.strict || !pool.has_one_server())
    {
        let count = args.count(usize::from(at));
        // In a friendly pool, a server replies to a count that is not a number.
        if count == Some(0) || (count.is_none() && pool.strict) {
            return Err(Refusal::NeedsKey);
        }
    }

    let is_script = matches!(command.name, "eval" | "evalsha");
    let mut keys = layout.keys(args);
    if is_script && pool.strict {
        keys.truncate(1);
    }
    locate_keys(pool, args.frame, keys, now).map_err(|error| match error {
        MultiKeyError::SeveralServers if is_script => {
            pool.note_rejection(command.name, Remedy::HashTag, now);
            Refusal::unsupported(command.name, SPREAD_SCRIPT)
        }
        _ => Refusal::unsupported(command.name, error.reason()),
    })
}

/// Finds the server that has all `keys`, which are parts of `bytes`. Without keys, any server will do.
///
/// # Errors
/// No single server is known to have all keys.
pub(super) fn locate_keys(
    pool: &mut Pool,
    bytes: &[u8],
    keys: impl IntoIterator<Item = Key>,
    now: MonotonicUs,
) -> Result<Server, MultiKeyError> {
    if pool.ignores_keys() {
        return Ok(pool.locate(PLACEHOLDER, now));
    }

    let mut first_server = None;
    let mut first_slot = None;
    for key in keys {
        let name = key.span.of(bytes);
        if key.is_prefix && !pool.has_hash_tag(name) {
            return Err(MultiKeyError::UnknownKeys);
        }
        let server = match pool.locate(name, now) {
            Ok(server) => server,
            Err(failure) => return Ok(Err(failure)),
        };
        let slot = pool.slot(name);
        if *first_slot.get_or_insert(slot) != slot {
            return Err(MultiKeyError::SeveralSlots);
        }
        if *first_server.get_or_insert(server) != server {
            return Err(MultiKeyError::SeveralServers);
        }
    }
    Ok(first_server.map_or_else(|| pool.locate(PLACEHOLDER, now), Ok))
}
