//! Finds the server of a key and explains why the key is there, for the command `locate`.
//!
//! The result holds while no server is ejected. Only the running proxy knows which servers are.

mod discovered;
#[cfg(test)]
mod tests;

use std::fmt;

use routing::TableIndex;
use routing::config::PoolConfig;
use routing::placement::Slot;
use serde::Serialize;

pub(crate) use discovered::Discovered;

/// The server of a key, and how it was found.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Explanation {
    /// Name of the pool.
    pub pool: String,
    /// The key. Bytes that are not valid UTF-8 are replaced.
    pub key: String,
    /// The part of the key that was hashed: the text inside the hash tag, or the whole key.
    pub hashed: String,
    /// Whether `hashed` is only a part of the key, because the pool has a hash tag.
    pub tag_used: bool,
    /// Name of the hash function.
    pub hash: String,
    /// The hash. Missing if it does not matter, for example because the pool has only one server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_value: Option<u32>,
    /// Name of the distribution.
    pub distribution: String,
    /// The place to which the distribution has assigned the hash.
    pub found: Slot,
    /// The server that has the key. Missing for the distribution `random`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<Server>,
    /// The explanation in one sentence.
    pub why: String,
}

/// The server of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Server {
    /// Number of the server in the order of nutcracker, counted from 0.
    pub index: u32,
    /// Name of the server.
    pub label: String,
    pub address: String,
    pub weight: u32,
    /// Number of its points on the ring of `ketama`, or its weight.
    pub share: u32,
    /// Line in the configuration file, counted from 1.
    pub line: u64,
}

/// Finds the server of `key` in a pool without ejected servers.
pub(crate) fn locate(pool: &PoolConfig, key: &[u8]) -> Explanation {
    let placement = pool.placement();
    let rules = placement.rules();
    let ring = placement.ring();
    let hashed = rules.hashed_part(key);
    let hash_value = rules.hash(key);
    // `None` is not possible, because a pool has at least one server.
    let found = ring.slot(hash_value).unwrap_or(Slot::OnlyServer);
    let server = placement
        .locate(key, || 0)
        .filter(|_| found != Slot::AnyServer)
        .map(|index| {
            let server = &pool.servers[index];
            Server {
                index: index.position() as u32,
                label: server.label.clone(),
                address: match server.address.primary_name() {
                    Some(name) => format!("the primary {name}"),
                    None => server.address.to_string(),
                },
                weight: server.weight,
                share: ring.shares()[index.position()],
                line: server.line,
            }
        });

    Explanation {
        pool: pool.name.clone(),
        key: String::from_utf8_lossy(key).into_owned(),
        hashed: String::from_utf8_lossy(hashed).into_owned(),
        tag_used: hashed.len() != key.len(),
        hash: rules.hash.to_string(),
        hash_value: (!ring.ignores_hash()).then_some(hash_value),
        distribution: rules.distribution.to_string(),
        why: explain(found, hash_value, hashed, pool),
        found,
        server,
    }
}

/// Explains in one sentence why the key is on its server.
fn explain(found: Slot, hash_value: u32, hashed: &[u8], pool: &PoolConfig) -> String {
    let hash = pool.rules.hash;
    let text = hashed.escape_ascii();
    let hashing = match hashed {
        [] => "the hash of an empty key is 0".to_owned(),
        _ => format!("the {hash} hash of \"{text}\" is {hash_value}"),
    };
    match found {
        Slot::OnlyServer => "the pool has only this server".into(),
        Slot::AnyServer => {
            let count = pool.servers.len();
            format!("each request goes to any of the {count} servers, whatever its key")
        }
        Slot::Point { point, wrapped, .. } if wrapped => format!(
            "{hashing}, which is after the last point on the ring, so the first one, {point}, \
             counts; it belongs to this server"
        ),
        Slot::Point { point, .. } => {
            format!("{hashing}, and the next point on the ring, {point}, belongs to this server")
        }
        Slot::Remainder { remainder, weights } => {
            format!("{hashing}, and slot {remainder} of {weights} belongs to this server")
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "key      {:?}", self.key)?;
        writeln!(f, "pool     {}", self.pool)?;
        if self.tag_used {
            writeln!(f, "hashed   {:?} (because of hash_tag)", self.hashed)?;
        }
        if let Some(value) = self.hash_value {
            writeln!(f, "hash     {} = {value}", self.hash)?;
        }
        match self.found {
            Slot::Point {
                point,
                position,
                points,
                ..
            } => writeln!(
                f,
                "point    {point} (number {position} of {points} on the ring, counted from 0)"
            )?,
            Slot::Remainder { remainder, weights } => writeln!(
                f,
                "slot     {remainder} (the hash modulo {weights}, the sum of all weights)"
            )?,
            Slot::OnlyServer | Slot::AnyServer => {}
        }
        if let Some(server) = &self.server {
            writeln!(
                f,
                "server   {} at {} (weight {}, line {} of the file)",
                server.label, server.address, server.weight, server.line
            )?;
        }
        write!(f, "why      {}: {}", self.distribution, self.why)
    }
}
