//! Everything that is replicated: the table, and the names of the members.

use std::collections::BTreeMap;

use raft::eraftpb::{ConfState, Snapshot};

use super::Member;
use crate::MemberId;
use crate::bootstrap::Group;
use crate::codec::{CodecError, Reader, Writer};
use crate::election::{NAME_BYTES_MAX, Table};

const STATE_VERSION: u64 = 1;
/// Maximum number of members in a stored state. The group itself has fewer.
const MEMBERS_MAX: usize = 1000;
/// Maximum size of a stored table.
const TABLE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The state that all members of a group have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicatedState {
    pub(super) table: Table,
    pub(super) members: BTreeMap<MemberId, Member>,
}

// === impl ReplicatedState ===

impl ReplicatedState {
    /// The state of a group without leases, whose members are its founders.
    pub(super) fn of_new_group(group: &Group) -> Self {
        let members = group.founders.iter().map(|founder| {
            (
                founder.id,
                Member {
                    name: founder.name.clone(),
                    witness: founder.witness,
                },
            )
        });
        Self {
            table: Table::default(),
            members: members.collect(),
        }
    }

    /// A snapshot of this state after the log entry with this index and term.
    pub(super) fn to_snapshot(&self, index: u64, term: u64, conf_state: ConfState) -> Snapshot {
        let mut snapshot = Snapshot::default();
        snapshot.set_data(self.to_bytes().into());
        let metadata = snapshot.mut_metadata();
        metadata.index = index;
        metadata.term = term;
        metadata.set_conf_state(conf_state);
        snapshot
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer
            .number(STATE_VERSION)
            .number(self.members.len() as u64);
        for (id, member) in &self.members {
            writer.number(id.0).text(&member.name).flag(member.witness);
        }
        writer.slice(&self.table.to_bytes());
        writer.bytes
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        reader.format(STATE_VERSION)?;
        let mut members = BTreeMap::new();
        for _ in 0..reader.count(MEMBERS_MAX)? {
            let id = MemberId(reader.number()?);
            let member = Member {
                name: reader.text(NAME_BYTES_MAX)?,
                witness: reader.flag()?,
            };
            members.insert(id, member);
        }
        let table = Table::from_bytes(reader.slice(TABLE_BYTES_MAX)?)?;
        reader.end()?;
        Ok(Self { table, members })
    }
}
