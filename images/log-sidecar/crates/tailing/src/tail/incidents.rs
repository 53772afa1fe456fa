//! Counts and logs each event that may have repeated or lost lines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tracing::{error, info, warn};

use super::LOG_TARGET;
use crate::disk::Inode;
use crate::generation::Cause;
use crate::journal::{Entry, Journal};

/// An event that may have repeated or lost lines of a file.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Incident {
    /// The file is saved, although it repeats a part of a known log or could not be compared with the store.
    SavedAgain,
    /// Another process has saved an object under a key that this process needed.
    Conflict,
    /// The file was created and removed before it could be opened.
    Missed,
    /// The file was deleted while it was closed for lack of descriptors.
    DeletedWhileClosed,
    /// A deleted file was closed, although it is unknown whether a program still writes to it.
    ClosedWithUnknownWriters,
}

/// The totals of incidents and lost bytes. Whatever is counted is also logged, and each loss is written to the journal.
#[derive(Default)]
pub(super) struct Incidents {
    counts: BTreeMap<Incident, u64>,
    lost: BTreeMap<Cause, u64>,
    /// The files and offsets that [`Incidents::report_unverified`] has counted.
    unverified: BTreeSet<(Inode, u64)>,
    #[cfg(test)]
    reported: Vec<(Option<Incident>, Inode)>,
}

impl Incidents {
    /// Continues the totals of lost bytes that the journal has recorded.
    pub(super) fn new(lost: BTreeMap<Cause, u64>) -> Self {
        Self {
            lost,
            ..Self::default()
        }
    }

    pub(super) fn counts(&self) -> &BTreeMap<Incident, u64> {
        &self.counts
    }

    pub(super) fn lost_bytes(&self) -> &BTreeMap<Cause, u64> {
        &self.lost
    }

    /// Whether [`Incidents::report_unverified`] has counted this case.
    pub(super) fn is_unverified(&self, inode: Inode, offset: u64) -> bool {
        self.unverified.contains(&(inode, offset))
    }

    #[cfg(test)]
    pub(super) fn reported(&self) -> &[(Option<Incident>, Inode)] {
        &self.reported
    }

    /// Counts an incident of a known file.
    #[cfg_attr(
        not(test),
        expect(unused_variables, reason = "only the simulation needs the inode")
    )]
    pub(super) fn report_of(&mut self, incident: Incident, inode: Inode, path: &Path) {
        #[cfg(test)]
        self.reported.push((Some(incident), inode));
        self.report(incident, path);
    }

    /// Counts an incident, and logs it with the path of its file.
    pub(super) fn report(&mut self, incident: Incident, path: &Path) {
        *self.counts.entry(incident).or_default() += 1;

        let path = path.display();
        match incident {
            Incident::SavedAgain => {
                info!(target: LOG_TARGET, %path, "saving a file that repeats a part of a known log or could not be compared with the store; lines may be saved twice");
            }
            Incident::Conflict => {
                error!(target: LOG_TARGET, %path, "another log-sidecar saves to the same place in the store; give each its own store.url");
            }
            Incident::Missed => {
                warn!(target: LOG_TARGET, %path, "a log was created and removed before it could be opened, so its lines are lost; keep more rotated files, and let the pattern match them");
            }
            Incident::DeletedWhileClosed => {
                warn!(target: LOG_TARGET, %path, "a log was deleted while it was closed for lack of file descriptors, so its last lines may be lost; raise the limit (`ulimit -n`, or `--ulimit nofile=65536` with docker run)");
            }
            Incident::ClosedWithUnknownWriters => {
                warn!(target: LOG_TARGET, %path, "closed a deleted log that another program may still have open; further lines in it cannot be saved");
            }
        }
    }

    /// Counts a file that is saved from `offset`, although the store may have these lines. Each case counts once.
    pub(super) fn report_unverified(&mut self, inode: Inode, offset: u64, path: &Path) {
        if self.unverified.insert((inode, offset)) {
            self.report_of(Incident::SavedAgain, inode, path);
        }
    }

    /// Counts and reports lost bytes of the file that was at `path`.
    #[cfg_attr(
        not(test),
        expect(unused_variables, reason = "only the simulation needs the inode")
    )]
    pub(super) fn count_loss(
        &mut self,
        journal: &Journal,
        inode: Inode,
        path: &Path,
        cause: Cause,
        bytes: u64,
    ) {
        if bytes == 0 {
            return;
        }
        let lost_bytes = self.lost.entry(cause).or_default();
        *lost_bytes += bytes;
        let total_bytes = *lost_bytes;
        journal.write(&Entry::Lost {
            cause,
            bytes: total_bytes,
        });
        #[cfg(test)]
        self.reported.push((None, inode));

        let path = path.display();
        let cause = cause.as_str();
        error!(target: LOG_TARGET, %path, cause, bytes, "log lines were lost before they could be saved");
    }
}
