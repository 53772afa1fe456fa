//! Messages between members, and their encoding.
//!
//! Raft's own types have the same encoding on the network and on the disk. No protobuf from the
//! network is parsed. Decoders check every length before they allocate memory. The module
//! `transport` of leader-elector checks that a frame comes from a member of the same group.

mod raft_types;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};

use crate::MemberId;
use crate::codec::{CodecError, Reader, Writer};
use crate::election::{Command, NAME_BYTES_MAX};
pub use raft_types::{
    ENTRIES_MAX, LEARNERS_MAX, VOTERS_MAX, decode_entry, decode_hard_state, decode_snapshot,
    encode_entry, encode_hard_state, encode_snapshot,
};

/// Maximum size of a frame, with its header and authentication code.
pub const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The newest version of the peer protocol that this release supports.
///
/// Two members use the newest version that both speak. Before a release raises this number, three things are needed:
///
/// - [`PROTOCOL_VERSION_OLDEST`] stays at the newest version of the previous release, so that groups can be upgraded
///   member by member.
/// - New kinds of frames are sent only on connections that have agreed on the new version.
/// - New commands get into the log only when all members speak the new version, because every member applies the log.
pub const PROTOCOL_VERSION: u16 = 4;

/// The oldest version of the peer protocol that this release supports.
pub const PROTOCOL_VERSION_OLDEST: u16 = 4;

/// Maximum number of proposals in a frame or a log entry. A larger batch is divided.
pub const PROPOSALS_MAX: usize = 16 * 1024;

/// The format of a list of proposals, which is its first byte. The log keeps lists across upgrades.
const PROPOSALS_VERSION: u64 = 1;

/// A message to another member.
#[derive(Clone, Debug, PartialEq)]
pub enum Frame {
    /// A message of the Raft library.
    Raft(Message),
    /// Commands for the leader of the group. They are passed on at most once, and are lost if there is
    /// no leader.
    Propose(Vec<Proposal>),
    /// A request of a new member to join the group.
    Join(Join),
    /// A request to the leader to remove the member with this name.
    Remove(Arc<str>),
}

/// Identifies a command or a read among the requests of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNumber(pub u64);

/// A command for the log, with the member that waits for its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Id of the member that has sent the command.
    pub origin: MemberId,
    /// Number of the request. The member never uses a number twice, not even after a restart.
    pub request: RequestNumber,
    /// The command.
    pub command: Command,
}

/// A request to join the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Id of the member, a random number of its data directory.
    pub id: MemberId,
    /// Name of the member. If the group has a member of this name with another id, that member has lost
    /// its disk and is replaced.
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
}

// === impl Frame ===

impl Frame {
    /// Whether a leader can leave this frame unread until its next heartbeat. This holds for plain responses to
    /// heartbeats. They only matter when a lost frame must be sent again, and a leader with open requests wakes at
    /// every tick anyway.
    #[must_use]
    pub fn can_wait(&self) -> bool {
        let heartbeat_response = MessageType::MsgHeartbeatResponse;
        matches!(self, Self::Raft(it) if it.msg_type == heartbeat_response && it.context.is_empty())
    }
}

/// Appends a frame.
pub fn encode(frame: &Frame, writer: &mut Writer) {
    match frame {
        Frame::Raft(message) => {
            writer.number(0);
            raft_types::encode_message(message, writer);
        }
        Frame::Propose(proposals) => {
            writer.number(1);
            encode_proposals(proposals, writer);
        }
        Frame::Join(join) => {
            writer
                .number(2)
                .number(join.id.0)
                .text(&join.name)
                .flag(join.witness);
        }
        Frame::Remove(name) => {
            writer.number(3).text(name);
        }
    }
}

/// Reads a frame. `bytes` must have nothing else.
///
/// # Errors
/// The bytes are not a frame, or a value is above its limit.
pub fn decode(bytes: &[u8]) -> Result<Frame, CodecError> {
    let mut reader = Reader::new(bytes);
    let frame = match reader.number()? {
        0 => Frame::Raft(raft_types::decode_message(&mut reader)?),
        1 => Frame::Propose(read_proposals(&mut reader)?),
        2 => Frame::Join(Join {
            id: MemberId(reader.number()?),
            name: reader.text(NAME_BYTES_MAX)?,
            witness: reader.flag()?,
        }),
        3 => Frame::Remove(reader.text(NAME_BYTES_MAX)?),
        tag => return Err(CodecError::Tag(tag)),
    };
    reader.end()?;
    Ok(frame)
}

/// Appends proposals in the format of frames and log entries.
pub fn encode_proposals(proposals: &[Proposal], writer: &mut Writer) {
    writer
        .number(PROPOSALS_VERSION)
        .number(proposals.len() as u64);
    for proposal in proposals {
        writer.number(proposal.origin.0).number(proposal.request.0);
        proposal.command.write(writer);
    }
}

/// Reads proposals. `bytes` must have nothing else.
///
/// # Errors
/// The bytes are not a list of proposals, have another format, or a value is above its limit.
pub fn decode_proposals(bytes: &[u8]) -> Result<Vec<Proposal>, CodecError> {
    let mut reader = Reader::new(bytes);
    let proposals = read_proposals(&mut reader)?;
    reader.end()?;
    Ok(proposals)
}

fn read_proposals(reader: &mut Reader<'_>) -> Result<Vec<Proposal>, CodecError> {
    reader.format(PROPOSALS_VERSION)?;
    let count = reader.count(PROPOSALS_MAX)?;
    let mut proposals = Vec::with_capacity(count);
    for _ in 0..count {
        proposals.push(Proposal {
            origin: MemberId(reader.number()?),
            request: RequestNumber(reader.number()?),
            command: Command::read(reader)?,
        });
    }
    Ok(proposals)
}
