//! How elections are written in etcd: keys, values, and the transactions on them.
//!
//! An election has five kinds of keys under its name:
//!
//! - `leader` names the holder. etcd deletes it when the holder's etcd lease ends.
//! - `queue/ID` is a waiting candidate. etcd deletes it when the etcd lease with this id ends.
//! - `token` is the token of the last grant. Every grant compares its revision and writes it, so that two
//!   sidecars never grant the election at once.
//! - `highest-token` is the highest token.
//! - `resigned` is written when a holder releases its lease without a successor. Only its revision matters: a holder
//!   whose key vanishes without this mark may still rely on its lease.
//!
//! Values are JSON. The member `format` is the number of their format. Values without it have format 1, such as
//! tokens, which are plain numbers. A version that changes the format of any key writes an object with a higher
//! `format` there, and this version then refuses the election instead of taking it for a free one.
//!
//! Early versions, such as that of commit e882618, store no tokens: a lease's token is `--token-floor` plus
//! the revision of etcd that granted it, and `token` is empty. Their records are read, so that leases
//! survive an upgrade. Early versions empty `token` with each grant, but they never write `highest-token`.
//! So each token that is granted here is above all earlier ones, whichever version ran last.

use std::collections::BTreeMap;
use std::time::Duration;

use management::duration::millis;
use raft_leases::{FencingToken, token_base};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::gateway::Error;
use super::lease_id::LeaseId;
use super::message::{KeyValue, encode};
use crate::backend::{Acquire, Lease, Session};

/// The format of the values that this version writes, and the newest one that it reads.
const FORMAT: u64 = 1;

const LEADER: &str = "leader";
const TOKEN: &str = "token";
const HIGHEST_TOKEN: &str = "highest-token";
const RESIGNED: &str = "resigned";
const QUEUE: &str = "queue/";

/// The prefix of all keys, and the lowest token.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    /// Prefix of all keys. Ends with a slash.
    pub(super) prefix: String,
    /// Lowest token that may be given.
    pub(super) token_floor: FencingToken,
}

/// A key of an election.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Leader,
    Queue(LeaseId),
    Token,
    HighestToken,
    Resigned,
}

/// The record of a holder or of a waiting candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Key,
    pub(super) session: Session,
    /// The etcd lease with which the key ends.
    pub(super) lease_id: LeaseId,
    /// Revision of etcd that has written the record.
    pub(super) revision: u64,
    /// Fencing token of the lease. Has no meaning for a waiting candidate.
    pub(super) token: FencingToken,
    /// The JSON value of the key.
    pub(super) value: RecordValue,
}

/// The JSON value of a holder or of a waiting candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordValue {
    #[serde(default = "first_format")]
    format: u64,
    pub(super) holder: String,
    pub(super) ttl_ms: u64,
    /// Fencing token of the lease, or 0 in records of early versions. Has no meaning for a waiting
    /// candidate.
    #[serde(default)]
    pub(super) token: u64,
    #[serde(default)]
    pub(super) priority: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) request_id: Option<String>,
    /// The session, if it differs from the id of the etcd lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session: Option<u64>,
}

/// The member that the JSON objects of all versions have.
#[derive(Deserialize)]
struct FormatMark {
    #[serde(default = "first_format")]
    format: u64,
}

/// The state of an election in etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ElectionState {
    pub(super) leader: Option<Record>,
    /// Waiting candidates. The first one gets the lease next.
    pub(super) queue: Vec<Record>,
    pub(super) tokens: GrantedTokens,
    /// Revision of etcd that has written the key `resigned`, or 0.
    resigned_revision: u64,
    /// Why keys of this election cannot be read, if a newer version has written them in another format.
    newer_keys: BTreeMap<Key, Error>,
}

/// The tokens of an election. All fields are 0 if it had no lease yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GrantedTokens {
    /// Revision of etcd that has granted the last lease.
    revision: u64,
    /// Token of the last lease.
    last: FencingToken,
    /// Highest token that was given by a version that stores tokens.
    highest: FencingToken,
}

// === impl Keys ===

impl Keys {
    fn of(&self, election: &str, rest: &str) -> String {
        format!("{}{election}/{rest}", self.prefix)
    }

    /// The name of a key in etcd.
    pub(super) fn name(&self, election: &str, key: &Key) -> String {
        match key {
            Key::Leader => self.of(election, LEADER),
            Key::Queue(id) => self.of(election, &format!("{QUEUE}{:016x}", id.bits())),
            Key::Token => self.of(election, TOKEN),
            Key::HighestToken => self.of(election, HIGHEST_TOKEN),
            Key::Resigned => self.of(election, RESIGNED),
        }
    }

    /// The range of all keys.
    pub(super) fn everything(&self) -> (String, String) {
        (self.prefix.clone(), end_of(&self.prefix))
    }

    /// The range of all keys of an election.
    pub(super) fn election(&self, election: &str) -> (String, String) {
        let prefix = self.of(election, "");
        let end = end_of(&prefix);
        (prefix, end)
    }

    /// Reads the name of a key. Returns `None` if the key belongs to another program.
    pub(super) fn parse<'k>(&self, key: &'k [u8]) -> Option<(&'k str, Key)> {
        let key = std::str::from_utf8(key)
            .ok()?
            .strip_prefix(self.prefix.as_str())?;
        let (election, rest) = key.split_once('/')?;
        let key = match rest {
            LEADER => Key::Leader,
            TOKEN => Key::Token,
            HIGHEST_TOKEN => Key::HighestToken,
            RESIGNED => Key::Resigned,
            _ => {
                let bits = u64::from_str_radix(rest.strip_prefix(QUEUE)?, 16).ok()?;
                Key::Queue(LeaseId::from_bits(bits))
            }
        };
        Some((election, key))
    }

    /// The lease of a holder.
    pub(super) fn lease(&self, record: &Record) -> Lease {
        Lease {
            holder: record.value.holder.as_str().into(),
            session: record.session,
            token: record.token,
            ttl: record.ttl(),
            metadata: record.value.metadata.as_deref().map(Into::into),
        }
    }

    /// The token of the next lease. It is above all earlier tokens. It is also above the wall clock,
    /// because a restored backup of etcd may lack the latest tokens.
    pub(super) fn token_after(&self, tokens: GrantedTokens) -> FencingToken {
        let highest = tokens.highest().max(self.token_floor).max(token_base());
        FencingToken(highest.0.saturating_add(1))
    }

    /// The token that early versions give a lease of this revision.
    fn token_of_revision(&self, revision: u64) -> FencingToken {
        FencingToken(self.token_floor.0.saturating_add(revision))
    }

    /// Acquires a free election with an empty queue, if no lease was granted since `tokens` was read.
    /// Otherwise enters the queue, if the candidate may wait.
    pub(super) fn enter(
        &self,
        acquire: &Acquire,
        value: &RecordValue,
        tokens: GrantedTokens,
    ) -> Value {
        let election = &*acquire.election;
        let lease_id = LeaseId::of(acquire.session);
        let compare = [
            compare_absent(&self.of(election, LEADER)),
            self.compare_empty_queue(election),
            compare_revision(&self.of(election, TOKEN), tokens.revision),
        ];
        let failure_steps = if acquire.wait {
            let key = self.name(election, &Key::Queue(lease_id));
            vec![put(&key, value, lease_id)]
        } else {
            Vec::new()
        };
        json!({
            "compare": compare,
            "success": self.grant(election, value, lease_id),
            "failure": failure_steps,
        })
    }

    /// Ends the lease of `from` and grants the next one to `to`. Without `from`, the election must be
    /// free, and without `to`, the queue must be empty. Does nothing if the election was changed in the
    /// meantime.
    pub(super) fn hand_over(
        &self,
        election: &str,
        from: Option<&Record>,
        to: Option<&Record>,
        tokens: GrantedTokens,
    ) -> Value {
        let leader = self.of(election, LEADER);
        let mut compare = vec![
            compare_revision(&leader, from.map_or(0, |from| from.revision)),
            compare_revision(&self.of(election, TOKEN), tokens.revision),
        ];
        let success = match to {
            Some(to) => {
                let key = self.name(election, &to.key);
                compare.push(compare_revision(&key, to.revision));
                let value = RecordValue {
                    token: self.token_after(tokens).0,
                    ..to.value.clone()
                };
                let mut steps = self.grant(election, &value, to.lease_id);
                steps.push(delete(&key));
                steps
            }
            None => {
                compare.push(self.compare_empty_queue(election));
                vec![self.put_resigned(election), delete(&leader)]
            }
        };
        json!({ "compare": compare, "success": success, "failure": [] })
    }

    /// Deletes the key of a record. Does nothing if the key was changed in the meantime.
    pub(super) fn remove(&self, election: &str, record: &Record) -> Value {
        let key = self.name(election, &record.key);
        json!({
            "compare": [compare_revision(&key, record.revision)],
            "success": [delete(&key)],
            "failure": [],
        })
    }

    /// Takes a candidate out of the queue. If it has become the holder, marks its lease as resigned.
    pub(super) fn leave(&self, election: &str, lease_id: LeaseId) -> Value {
        let is_holder = json!({
            "key": encode(self.of(election, LEADER).as_bytes()),
            "target": "LEASE",
            "result": "EQUAL",
            "lease": lease_id.to_string(),
        });
        json!({
            "compare": [is_holder],
            "success": [self.put_resigned(election)],
            "failure": [delete(&self.name(election, &Key::Queue(lease_id)))],
        })
    }

    /// Marks the last lease as resigned. Does nothing if a lease was granted since `tokens` was read.
    pub(super) fn mark_resigned(&self, election: &str, tokens: GrantedTokens) -> Value {
        json!({
            "compare": [compare_revision(&self.of(election, TOKEN), tokens.revision)],
            "success": [self.put_resigned(election)],
            "failure": [],
        })
    }

    /// The condition that no candidate waits for an election.
    fn compare_empty_queue(&self, election: &str) -> Value {
        let queue = self.of(election, QUEUE);
        let mut compare = compare_absent(&queue);
        compare["range_end"] = encode(end_of(&queue).as_bytes()).into();
        compare
    }

    fn put_resigned(&self, election: &str) -> Value {
        json!({ "request_put": { "key": encode(self.of(election, RESIGNED).as_bytes()) } })
    }

    fn grant(&self, election: &str, value: &RecordValue, lease_id: LeaseId) -> Vec<Value> {
        let token = encode(value.token.to_string().as_bytes());
        let put_token = |name| {
            let key = encode(self.of(election, name).as_bytes());
            json!({ "request_put": { "key": key, "value": token } })
        };
        vec![
            put(&self.of(election, LEADER), value, lease_id),
            put_token(TOKEN),
            put_token(HIGHEST_TOKEN),
        ]
    }
}

/// The end of the range of all keys with this prefix.
fn end_of(prefix: &str) -> String {
    // The prefix ends with `/`, and `0` is the next character.
    format!("{}0", prefix.trim_suffix('/'))
}

/// The condition that this revision has written a key. 0 stands for a missing key.
fn compare_revision(key: &str, revision: u64) -> Value {
    json!({
        "key": encode(key.as_bytes()),
        "target": "MOD",
        "result": "EQUAL",
        "mod_revision": revision.to_string(),
    })
}

/// The condition that a key does not exist.
fn compare_absent(key: &str) -> Value {
    json!({
        "key": encode(key.as_bytes()),
        "target": "CREATE",
        "result": "EQUAL",
        "create_revision": "0",
    })
}

fn put(key: &str, value: &RecordValue, lease_id: LeaseId) -> Value {
    // Strings and numbers can always be written as JSON.
    let value = serde_json::to_vec(value).unwrap_or_default();
    json!({ "request_put": {
        "key": encode(key.as_bytes()),
        "value": encode(&value),
        "lease": lease_id.to_string(),
    }})
}

fn delete(key: &str) -> Value {
    json!({ "request_delete_range": { "key": encode(key.as_bytes()) } })
}

/// The session for the value of a key, or `None` if the id of its etcd lease equals the session.
fn session_to_store(session: Session, lease_id: LeaseId) -> Option<u64> {
    (session.0 != lease_id.bits()).then_some(session.0)
}

fn first_format() -> u64 {
    1
}

/// Makes sure that this version can read a value.
///
/// # Errors
/// A newer version has written the value in another format.
pub(super) fn check_format(kv: &KeyValue) -> Result<(), Error> {
    // Tokens are not objects, and have no mark.
    let Ok(FormatMark { format }) = serde_json::from_slice(&kv.value) else {
        return Ok(());
    };
    if format <= FORMAT {
        return Ok(());
    }
    let key = String::from_utf8_lossy(&kv.key);
    Err(Error::Refused(format!(
        "a newer version of leader-elector has written the key {key} of etcd in format {format}, and this version \
         reads format {FORMAT}; upgrade this sidecar"
    )))
}

// === impl RecordValue, Record, GrantedTokens ===

impl RecordValue {
    pub(super) fn new(acquire: &Acquire, token: FencingToken) -> Self {
        Self {
            format: FORMAT,
            token: token.0,
            holder: acquire.holder.to_string(),
            ttl_ms: millis(acquire.ttl),
            priority: acquire.priority,
            metadata: acquire.metadata.as_deref().map(str::to_owned),
            request_id: acquire.request_id.as_deref().map(str::to_owned),
            session: session_to_store(acquire.session, LeaseId::of(acquire.session)),
        }
    }
}

impl Record {
    /// Reads the value of a key. Returns `None` if another program has written it.
    pub(super) fn read(keys: &Keys, key: Key, kv: &KeyValue) -> Option<Self> {
        let value: RecordValue = serde_json::from_slice(&kv.value).ok()?;
        let token = match value.token {
            0 => keys.token_of_revision(kv.mod_revision),
            token => FencingToken(token),
        };
        Some(Self {
            key,
            session: Session(value.session.unwrap_or(kv.lease)),
            lease_id: LeaseId::from_bits(kv.lease),
            revision: kv.mod_revision,
            token,
            value,
        })
    }

    pub(super) fn ttl(&self) -> Duration {
        Duration::from_millis(self.value.ttl_ms)
    }

    /// Whether this is the candidate of `acquire`, or of an earlier copy of the same request.
    pub(super) fn is_of(&self, acquire: &Acquire) -> bool {
        self.session == acquire.session
            || (self.value.request_id.is_some()
                && self.value.request_id.as_deref() == acquire.request_id.as_deref()
                && *self.value.holder == *acquire.holder)
    }
}

impl GrantedTokens {
    /// The highest token so far.
    pub(super) fn highest(self) -> FencingToken {
        self.last.max(self.highest)
    }

    /// Stores the value of the key `token`, or `None` if it was deleted.
    pub(super) fn set_last(&mut self, keys: &Keys, kv: Option<&KeyValue>) {
        self.revision = kv.map_or(0, |kv| kv.mod_revision);
        // Early versions write an empty value.
        self.last = kv.map_or(FencingToken::UNSET, |kv| {
            read_token(kv).unwrap_or_else(|| keys.token_of_revision(kv.mod_revision))
        });
    }

    /// Stores the value of the key `highest-token`, or `None` if it was deleted.
    pub(super) fn set_highest(&mut self, kv: Option<&KeyValue>) {
        self.highest = kv.and_then(read_token).unwrap_or(FencingToken::UNSET);
    }
}

fn read_token(kv: &KeyValue) -> Option<FencingToken> {
    std::str::from_utf8(&kv.value).ok()?.parse().ok()
}

// === impl ElectionState ===

impl ElectionState {
    /// Reads the state of an election from all its keys.
    pub(super) fn of(keys: &Keys, kvs: &[KeyValue]) -> Self {
        let mut state = Self::default();
        for kv in kvs {
            if let Some((_, key)) = keys.parse(&kv.key) {
                state.apply(keys, key, Some(kv));
            }
        }
        state
    }

    /// Stores a key of this election, or `None` if it was deleted.
    pub(super) fn apply(&mut self, keys: &Keys, key: Key, mut new_value: Option<&KeyValue>) {
        self.newer_keys.remove(&key);
        if let Some(Err(error)) = new_value.map(check_format) {
            self.newer_keys.insert(key.clone(), error);
            new_value = None;
        }
        let read_record = |kv| Record::read(keys, key.clone(), kv);
        match key {
            Key::Leader => self.leader = new_value.and_then(read_record),
            Key::Token => self.tokens.set_last(keys, new_value),
            Key::HighestToken => self.tokens.set_highest(new_value),
            Key::Resigned => self.resigned_revision = new_value.map_or(0, |kv| kv.mod_revision),
            Key::Queue(_) => {
                self.queue.retain(|waiting| waiting.key != key);
                self.queue.extend(new_value.and_then(read_record));
                self.queue.sort_by_key(queue_order);
            }
        }
    }

    /// Makes sure that this version can read all keys of the election.
    ///
    /// # Errors
    /// A newer version has written one of them in another format.
    pub(super) fn check_format(&self) -> Result<(), Error> {
        self.newer_keys.values().next().cloned().map_or(Ok(()), Err)
    }

    /// Whether a holder has released its lease.
    pub(super) fn has_resigned(&self, holder: &Record) -> bool {
        self.resigned_revision > holder.revision
    }

    /// Chooses the candidate that gets the lease when `session` resigns: `successor` if it waits,
    /// otherwise the first.
    pub(super) fn next(&self, session: Session, successor: Option<&str>) -> Option<&Record> {
        let others = || {
            self.queue
                .iter()
                .filter(move |record| record.session != session)
        };
        others()
            .find(|record| Some(record.value.holder.as_str()) == successor)
            .or_else(|| others().next())
    }
}

/// Sorts the queue by priority, highest first, and then by time.
fn queue_order(record: &Record) -> (i64, u64) {
    (record.value.priority.saturating_neg(), record.revision)
}
