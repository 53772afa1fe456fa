//! Successful responses of the API, written as JSON.

use std::fmt;

use management::duration::millis;
use raft_leases::Boottime;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::agent::{Agent, HeldLease};
use crate::backend::{Consistency, Lease, Session, View};

/// A session as 16 hexadecimal digits in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionText(pub Session);

/// A lease of this sidecar, for its holder.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Held<'s> {
    leader: bool,
    election: &'s str,
    holder: &'s str,
    session: SessionText,
    /// The fencing token, which is higher for each new lease of the election.
    token: u64,
    ttl_ms: u64,
    /// How much longer the application may lead without a renewal.
    valid_for_ms: u64,
    /// The deadline on the clock `CLOCK_BOOTTIME` of this machine.
    deadline_boottime_ns: u64,
    /// Time until the next renewal: a third of the time to live.
    renew_after_ms: u64,
}

/// Confirms that this sidecar leads. Has no session, because only the holder may know it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Leads<'s> {
    is_leader: bool,
    election: &'s str,
    holder: &'s str,
    token: u64,
    valid_for_ms: u64,
    deadline_boottime_ns: u64,
}

/// The current leader, for all clients.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Leader {
    holder: Box<str>,
    token: u64,
    /// The JSON that the leader has sent with `acquire`, or null.
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    metadata: Option<Box<RawValue>>,
}

/// An election, as this sidecar has seen it `age_ms` ago.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ElectionState<'s> {
    election: &'s str,
    leader: Option<Leader>,
    is_leader: bool,
    valid_for_ms: u64,
    version: u64,
    age_ms: u64,
    consistency: &'static str,
}

/// All elections that this sidecar knows.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ElectionStates<'s> {
    /// The elections, sorted by name.
    pub elections: Vec<ElectionState<'s>>,
}

/// Confirms that the lease was released.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Resigned {
    /// Always false.
    pub(super) leader: bool,
}

/// Confirms that a token belongs to the current lease.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Current {
    /// Always true.
    pub(super) current: bool,
}

/// Confirms that the sidecar works.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Alive {
    /// Always true.
    pub(super) live: bool,
}

/// Confirms that the sidecar is ready.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Ready {
    /// Always true.
    pub(super) ready: bool,
    /// False if leases cannot be acquired at the moment; otherwise missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) quorum: Option<bool>,
}

// === impl SessionText ===

impl Serialize for SessionText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:016x}", self.0.0))
    }
}

impl<'de> Deserialize<'de> for SessionText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Digits;

        impl Visitor<'_> for Digits {
            type Value = SessionText;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a session of 16 hexadecimal digits in lower case")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<SessionText, E> {
                let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
                let is_valid = text.len() == 16 && text.bytes().all(is_digit);
                match u64::from_str_radix(text, 16) {
                    Ok(number) if is_valid => Ok(SessionText(Session(number))),
                    _ => Err(E::invalid_value(serde::de::Unexpected::Str(text), &self)),
                }
            }
        }

        deserializer.deserialize_str(Digits)
    }
}

// === impl Held, Leads, Leader, ElectionState ===

impl<'s> Held<'s> {
    /// Describes a lease at the time `now`.
    #[must_use]
    pub fn new(election: &'s str, held_lease: &'s HeldLease, now: Boottime) -> Self {
        let HeldLease { lease, deadline } = held_lease;
        Self {
            leader: true,
            election,
            holder: &lease.holder,
            session: SessionText(lease.session),
            token: lease.token.0,
            ttl_ms: millis(lease.ttl),
            valid_for_ms: millis(held_lease.valid_for(now)),
            deadline_boottime_ns: deadline.as_nanos(),
            renew_after_ms: millis(lease.ttl / 3),
        }
    }
}

impl<'s> Leads<'s> {
    /// Describes a lease at the time `now`.
    #[must_use]
    pub fn new(election: &'s str, held_lease: &'s HeldLease, now: Boottime) -> Self {
        Self {
            is_leader: true,
            election,
            holder: &held_lease.lease.holder,
            token: held_lease.lease.token.0,
            valid_for_ms: millis(held_lease.valid_for(now)),
            deadline_boottime_ns: held_lease.deadline.as_nanos(),
        }
    }
}

impl Leader {
    /// Describes the leader without its session.
    #[must_use]
    pub fn of(lease: &Lease) -> Self {
        // Metadata that another program has stored may be invalid JSON.
        let metadata = lease
            .metadata
            .as_ref()
            .and_then(|text| RawValue::from_string(text.to_string()).ok());
        Self {
            holder: (&*lease.holder).into(),
            token: lease.token.0,
            metadata,
        }
    }
}

impl<'s> ElectionState<'s> {
    /// Describes a view of an election, together with the lease that this sidecar holds in it.
    #[must_use]
    pub fn new(agent: &Agent, election: &'s str, view: &View, consistency: Consistency) -> Self {
        let held_lease = agent.held_lease(election);
        let now = Boottime::now();
        Self {
            election,
            leader: view.lease.as_ref().map(Leader::of),
            is_leader: held_lease.is_some(),
            valid_for_ms: held_lease.map_or(0, |held_lease| millis(held_lease.valid_for(now))),
            version: view.version,
            age_ms: millis(now.since(view.observed)),
            consistency: match consistency {
                Consistency::Local => "local",
                Consistency::Linearizable => "linearizable",
            },
        }
    }
}

/// Writes a response.
pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    // These structs contain no maps, so writing them to memory never fails.
    let _ = serde_json::to_writer(&mut bytes, value);
    bytes
}
