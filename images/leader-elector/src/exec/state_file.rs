//! The file in which `exec` tells `probe` whether it leads.
//!
//! `exec` locks the file for as long as it runs. In Kubernetes, `/dev/shm` belongs to the pod, so the next `exec` also
//! learns that the container has died while it led.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FlockOperation, OFlags, fcntl_lock};
use rustix::process::{Flock, FlockType, fcntl_getlk};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::marks::Mark;

pub(super) const DEFAULT_PATH: &str = "/dev/shm/leader-exec";
/// Each record has this length, so that one write replaces it.
const RECORD_BYTES: usize = 256;

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Waiting,
    /// Like `Waiting`, but the last command has failed or was killed.
    WaitingAfterFailure,
    Leading,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Record {
    pub(super) role: Role,
    /// The time since the machine's boot.
    since: Duration,
    /// Whether `exec` has neither led nor seen a living leader. The record of an older `exec` lacks this.
    #[serde(default)]
    pub(super) awaits_leader: bool,
    /// Whether the last scheduled run has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) run_failed: bool,
    /// Whether the current scheduled run has outlasted the next due time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) overdue: bool,
    /// Whether a due time has passed while another job leads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) blocked: bool,
}

impl Record {
    pub(super) fn age(&self) -> Duration {
        uptime().saturating_sub(self.since)
    }
}

struct StateFile(File);

/// Publishes changes in the file, if there is one. A failure is logged.
pub(super) struct PublishedState {
    file: Option<StateFile>,
    /// Carries [`Mark::SECOND_EXEC`] while this process runs.
    _marked_directory: Option<File>,
}

// === impl PublishedState ===

impl PublishedState {
    pub(super) fn in_file(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: Some(StateFile::claim(path)?),
            _marked_directory: None,
        })
    }

    /// Only `probe` needs the file, so the default one is optional. If another `exec` has it, `probe` must not take that
    /// one's state for the state of this process.
    pub(super) fn in_default_file() -> Self {
        Self::in_file(DEFAULT_PATH.as_ref()).unwrap_or_else(|_| Self {
            file: None,
            _marked_directory: default_directory().inspect(|it| Mark::SECOND_EXEC.set(it)),
        })
    }

    /// Publishes the start or the end of this instance's leadership.
    pub(super) fn set_role(&self, role: Role) {
        self.update(|record| {
            record.role = role;
            record.since = uptime();
            record.awaits_leader = false;
        });
    }

    pub(super) fn note_living_leader(&self) {
        self.update(|record| record.awaits_leader = false);
    }

    /// Publishes the result of the last run, which has ended.
    pub(super) fn set_run_failed(&self, has_failed: bool) {
        self.update(|record| {
            record.run_failed = has_failed;
            record.overdue = false;
        });
    }

    pub(super) fn set_blocked(&self, is_blocked: bool) {
        self.update(|record| record.blocked = is_blocked);
    }

    pub(super) fn note_overdue_run(&self) {
        self.update(|record| record.overdue = true);
    }

    fn update(&self, change: impl FnOnce(&mut Record)) {
        let Some(file) = &self.file else { return };
        let result = read_record(&file.0).and_then(|mut record| {
            change(&mut record);
            file.write(&record)
        });
        if let Err(error) = result {
            warn!(%error, "writing the state file failed, so `probe` may give a wrong result");
        }
    }
}

// === impl StateFile ===

impl StateFile {
    /// Fails if another `exec` uses the file, or if it has other content.
    fn claim(path: &Path) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o644)
            .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
            .open(path)?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| io::Error::other("another exec uses it"))?;

        let has_failed = file.metadata()?.len() > 0 && read_record(&file)?.role == Role::Leading;
        let role = if has_failed {
            Role::WaitingAfterFailure
        } else {
            Role::Waiting
        };
        let state = Self(file);
        state.write(&Record {
            role,
            since: uptime(),
            awaits_leader: true,
            run_failed: false,
            overdue: false,
            blocked: false,
        })?;
        Ok(state)
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let mut record = serde_json::to_vec(record)?;
        record.resize(RECORD_BYTES, b' ');
        self.0.write_all_at(&record, 0)
    }
}

/// Reads the state of the running `exec`.
pub(super) fn read(path: &Path) -> io::Result<Record> {
    let file = File::open(path)?;
    if fcntl_getlk(&file, &Flock::from(FlockType::ReadLock))?.is_none() {
        return Err(io::Error::other("its exec has exited"));
    }
    read_record(&file)
}

/// Whether an `exec` without `--state-file` runs beside the one that has the default file.
pub(super) fn is_default_file_contested() -> bool {
    default_directory().is_some_and(|directory| Mark::SECOND_EXEC.is_set(directory))
}

fn default_directory() -> Option<File> {
    File::open(Path::new(DEFAULT_PATH).parent()?).ok()
}

fn read_record(file: &File) -> io::Result<Record> {
    let mut record = [b' '; RECORD_BYTES];
    let length = file.read_at(&mut record, 0)?;
    serde_json::from_slice(&record[..length]).map_err(|_| io::Error::other("it has other content"))
}

fn uptime() -> Duration {
    clock_gettime(ClockId::Boottime)
        .try_into()
        .unwrap_or_default()
}
