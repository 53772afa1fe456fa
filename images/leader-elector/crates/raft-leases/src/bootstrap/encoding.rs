//! The encoding of members, groups and hellos, and the id of a group.

use std::fmt;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::{
    ADDRESS_BYTES_MAX, FOUNDERS_MAX, FencingState, Founder, GROUP_NAME_BYTES_MAX, Group, GroupId,
    Hello, Identity, LogState, PodState, SUPERSEDED_LEASES_MAX,
};
use crate::codec::{CodecError, Reader, Writer};
use crate::election::NAME_BYTES_MAX;
use crate::generation::Generation;
use crate::membership::MEMBERS_MAX;
use crate::{ElectionDigest, FencingToken, MemberId};

/// Begins the hashed data, so that no other use of SHA-256 gives the same value.
const GROUP_DOMAIN: &[u8] = b"leader-elector group 1\0";
/// Begins the [`FencingState`] of a hello.
const FENCING_TAG: u8 = 2;
/// Begins the [`LogState`] of a hello. A [`PodState`] in its place begins with 0 or 1.
const LOG_TAG: u8 = 3;

// === impl GroupId ===

impl GroupId {
    /// The id in frames of a member without a group.
    pub const NONE: Self = Self(0);

    /// The id of the group with these founders, which must be sorted.
    fn of(founders: &[Founder]) -> Self {
        let mut writer = Writer::default();
        write_founders(founders, &mut writer);
        let hash = Sha256::new()
            .chain_update(GROUP_DOMAIN)
            .chain_update(&writer.bytes)
            .finalize();
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        Self(u128::from_be_bytes(id))
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

// === impl Group ===

impl Group {
    /// The group of these founders. Every member that knows them computes the same group.
    #[must_use]
    pub fn of(mut founders: Vec<Founder>) -> Self {
        founders.sort();
        founders.dedup_by_key(|founder| founder.id);
        Self {
            id: GroupId::of(&founders),
            founders,
        }
    }

    /// Whether the member with this id is a founder.
    #[must_use]
    pub fn has_founder(&self, id: MemberId) -> bool {
        self.founders.iter().any(|founder| founder.id == id)
    }

    fn write(&self, writer: &mut Writer) {
        // The id is not written. The reader computes it, so it cannot be wrong.
        write_founders(&self.founders, writer);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let count = reader.count(FOUNDERS_MAX)?;
        let mut founders: Vec<Founder> = Vec::with_capacity(count);
        for _ in 0..count {
            let founder = Founder {
                id: MemberId(reader.number()?),
                name: name(reader)?,
                witness: reader.flag()?,
            };
            if founders.last().is_some_and(|last| last.id >= founder.id) {
                return Err(CodecError::Order);
            }
            founders.push(founder);
        }
        Ok(Self {
            id: GroupId::of(&founders),
            founders,
        })
    }

    fn write_optional(group: Option<&Self>, writer: &mut Writer) {
        writer.flag(group.is_some());
        if let Some(group) = group {
            group.write(writer);
        }
    }

    fn read_optional(reader: &mut Reader<'_>) -> Result<Option<Self>, CodecError> {
        if reader.flag()? {
            Self::read(reader).map(Some)
        } else {
            Ok(None)
        }
    }
}

// === impl Identity ===

impl Identity {
    /// Appends the identity.
    pub fn write(&self, writer: &mut Writer) {
        writer.number(self.id.0).text(&self.name);
        Group::write_optional(self.group.as_ref(), writer);
    }

    /// Reads an identity.
    ///
    /// # Errors
    /// The bytes are not an identity, or a value is above its limit.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            id: MemberId(reader.number()?),
            name: name(reader)?,
            group: Group::read_optional(reader)?,
        })
    }
}

// === impl Hello ===

impl Hello {
    /// The id of the group, or [`GroupId::NONE`].
    #[must_use]
    pub fn group_id(&self) -> GroupId {
        self.group.as_ref().map_or(GroupId::NONE, |group| group.id)
    }

    /// The encoded hello.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer
            .number(self.id.0)
            .text(&self.name)
            .flag(self.witness)
            .text(&self.advertise);
        writer.number(u64::from(self.expected));
        Group::write_optional(self.group.as_ref(), &mut writer);
        self.fencing.write(&mut writer);
        if let Some(log) = &self.log {
            log.write(&mut writer);
        }
        if let Some(pod) = &self.pod {
            pod.write(&mut writer);
        }
        writer.bytes
    }

    /// Reads a hello that [`Hello::to_bytes`] has written.
    ///
    /// # Errors
    /// The bytes are not a hello, or a value is above its limit.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let hello = Self {
            id: MemberId(reader.number()?),
            name: name(&mut reader)?,
            witness: reader.flag()?,
            advertise: reader.text(ADDRESS_BYTES_MAX)?,
            expected: u16::try_from(reader.number()?).map_err(|_| CodecError::Large)?,
            group: Group::read_optional(&mut reader)?,
            fencing: FencingState::read(&mut reader)?,
            log: match bytes.get(bytes.len() - reader.remaining()) {
                Some(&LOG_TAG) => Some(LogState::read(&mut reader)?),
                _ => None,
            },
            pod: PodState::read_optional(&mut reader)?,
        };
        reader.end()?;
        // Raft uses the id 0 for a missing member.
        if hello.id == MemberId::NONE {
            Err(CodecError::Number)
        } else {
            Ok(hello)
        }
    }
}

// === impl FencingState ===

impl FencingState {
    fn write(&self, writer: &mut Writer) {
        writer
            .number(FENCING_TAG.into())
            .optional(self.group_name.as_deref())
            .slice(&self.proposal.0.to_be_bytes())
            .flag(self.sees_higher_rank)
            .flag(self.rank.is_some());
        if let Some(rank) = self.rank {
            writer.number(rank);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        reader.format(FENCING_TAG.into())?;
        let group_name = reader.optional(GROUP_NAME_BYTES_MAX)?;
        let proposal = reader.slice(size_of::<GroupId>())?;
        let proposal = proposal.try_into().map_err(|_| CodecError::Number)?;
        Ok(Self {
            group_name,
            proposal: GroupId(u128::from_be_bytes(proposal)),
            sees_higher_rank: reader.flag()?,
            rank: reader.flag()?.then(|| reader.number()).transpose()?,
        })
    }
}

// === impl LogState ===

impl LogState {
    fn write(&self, writer: &mut Writer) {
        writer.number(LOG_TAG.into());
        writer.flag(self.generation.is_some());
        if let Some(generation) = self.generation {
            generation.write(writer);
        }
        writer.number(self.superseded_token.0);
        writer.number(self.superseded_leases.len() as u64);
        for (election, remaining) in &self.superseded_leases {
            writer.number(election.0).duration(*remaining);
        }
        writer.flag(self.is_split);

        let silent = self.silent.iter().take(MEMBERS_MAX);
        writer.number(silent.len() as u64);
        for id in silent {
            writer.number(id.0);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        reader.format(LOG_TAG.into())?;
        let generation = reader.flag()?.then(|| Generation::read(reader));
        Ok(Self {
            generation: generation.transpose()?,
            superseded_token: FencingToken(reader.number()?),
            superseded_leases: (0..reader.count(SUPERSEDED_LEASES_MAX)?)
                .map(|_| Ok((ElectionDigest(reader.number()?), reader.duration()?)))
                .collect::<Result<_, CodecError>>()?,
            is_split: reader.flag()?,
            silent: (0..reader.count(MEMBERS_MAX)?)
                .map(|_| reader.number().map(MemberId))
                .collect::<Result<_, _>>()?,
        })
    }
}

// === impl PodState ===

impl PodState {
    fn write(&self, writer: &mut Writer) {
        writer.flag(self.is_stopping).flag(self.has_quorum);
        let contacts = self.contacts.iter().take(MEMBERS_MAX);
        writer.number(contacts.len() as u64);
        for (id, address) in contacts {
            writer.number(id.0).text(address);
        }
    }

    /// Reads the end of a hello, which is empty if the member does not follow its pods.
    fn read_optional(reader: &mut Reader<'_>) -> Result<Option<Self>, CodecError> {
        if reader.remaining() == 0 {
            return Ok(None);
        }
        let is_stopping = reader.flag()?;
        let has_quorum = reader.flag()?;
        let mut contacts = Vec::new();
        for _ in 0..reader.count(MEMBERS_MAX)? {
            contacts.push((MemberId(reader.number()?), reader.text(ADDRESS_BYTES_MAX)?));
        }
        Ok(Some(Self {
            is_stopping,
            has_quorum,
            contacts,
        }))
    }
}

fn write_founders(founders: &[Founder], writer: &mut Writer) {
    writer.number(founders.len() as u64);
    for founder in founders {
        writer
            .number(founder.id.0)
            .text(&founder.name)
            .flag(founder.witness);
    }
}

fn name(reader: &mut Reader<'_>) -> Result<Arc<str>, CodecError> {
    reader.text(NAME_BYTES_MAX)
}
