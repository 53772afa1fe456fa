//! What `exec` writes into the metadata of its lease, and how two candidates are compared.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::backend::Lease;
use crate::schedule::Schedule;

/// What a user should do about candidates that differ.
pub(crate) const SHARED_ELECTION_REMEDY: &str = "give each job its own --election, because only the leader's job \
                                                 runs; during a deployment, ignore this";

/// The metadata that `exec` attaches to its lease.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct ExecMetadata {
    /// The name of the pod, or the host name of the container.
    pub(crate) exec_container: String,
    /// Present with `--schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exec_job: Option<JobIdentity>,
}

/// Tells one scheduled job from another.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct JobIdentity {
    schedule: String,
    /// A command can contain secrets, and every client can read a lease. So this hash is too short to confirm a guess.
    command_hash: u16,
}

// === impl ExecMetadata ===

impl ExecMetadata {
    /// Reads the metadata of a lease or a candidate, if `exec` has written it.
    pub(crate) fn parse(json: &str) -> Option<Self> {
        serde_json::from_str(json).ok()
    }

    /// The container that holds a lease, if `exec` has acquired it.
    pub(crate) fn container_of(lease: &Lease) -> Option<String> {
        Some(Self::parse(lease.metadata.as_deref()?)?.container())
    }

    /// The name of the container, without control characters.
    pub(crate) fn container(&self) -> String {
        self.exec_container.escape_debug().to_string()
    }

    /// Describes how the job of this candidate differs from that of the leader, if it does.
    pub(crate) fn difference_to(&self, leader: &Self) -> Option<String> {
        if self.exec_job == leader.exec_job {
            return None;
        }
        let containers = format!("{} and the leader {}", self.container(), leader.container());
        if self.schedule() == leader.schedule() {
            return Some(format!("{containers} have different commands"));
        }
        Some(format!(
            "{containers} have different schedules, {:?} and {:?}",
            self.schedule(),
            leader.schedule()
        ))
    }

    fn schedule(&self) -> &str {
        self.exec_job.as_ref().map_or("none", |job| &job.schedule)
    }
}

// === impl JobIdentity ===

impl JobIdentity {
    pub(crate) fn new(schedule: &Schedule, command: &[OsString]) -> Self {
        let mut hasher = Sha256::new();
        for word in command {
            hasher.update(word.as_bytes());
            hasher.update([0]);
        }
        let hash = hasher.finalize();
        Self {
            schedule: schedule.to_string(),
            command_hash: u16::from_be_bytes([hash[0], hash[1]]),
        }
    }

    /// A number that differs between jobs.
    pub(crate) fn fingerprint(&self) -> u32 {
        let schedule = Sha256::digest(&self.schedule);
        let [high, low] = self.command_hash.to_be_bytes();
        u32::from_be_bytes([schedule[0], schedule[1], high, low])
    }
}
