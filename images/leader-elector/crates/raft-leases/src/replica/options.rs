//! Configuration of a replica and of the Raft library.

use std::sync::Arc;
use std::time::Duration;

use crate::{FencingToken, MemberId};

/// Configuration of a replica.
#[derive(Clone, Debug)]
pub struct Options {
    /// Id of the member. No other member ever has the same one.
    pub id: MemberId,
    /// Name of the member. The name stays the same if the member loses its disk.
    pub name: Arc<str>,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
    /// Length of a tick.
    pub tick: Duration,
    /// Ticks without a heartbeat after which the member starts an election.
    pub election_ticks: u16,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: u16,
    /// Maximum number of voting members.
    pub max_voters: u16,
    /// Number of voting members that are never removed because of silence.
    pub min_voters: u16,
    /// How long a member may be silent before it is removed. Zero never removes a member.
    pub dead_after: Duration,
    /// Seed of all random numbers, such as election timeouts.
    pub seed: u64,
    /// Where the tokens of a new group begin: [`crate::token_base`].
    pub token_base: FencingToken,
    /// Lowest token that may be given.
    pub token_floor: FencingToken,
    /// Number of entries that are applied between two snapshots.
    pub snapshot_every: u64,
}

/// Two defaults of the library are unsafe here. Without pre-vote and check-quorum, a member behind
/// a partial network partition deposes every leader.
pub(super) fn raft_config(options: &Options, applied: u64) -> raft::Config {
    raft::Config {
        id: options.id.0,
        election_tick: usize::from(options.election_ticks),
        heartbeat_tick: usize::from(options.heartbeat_ticks),
        applied,
        max_size_per_msg: 1024 * 1024,
        max_inflight_msgs: 256,
        check_quorum: true,
        pre_vote: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        max_uncommitted_size: 16 * 1024 * 1024,
        max_committed_size_per_ready: 1024 * 1024,
        ..raft::Config::default()
    }
}
