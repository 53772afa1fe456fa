//! Marks on a directory, which other processes can see for as long as their owner lives.
//!
//! A mark is a read lock on one byte. It needs no free space and no permission to write, is independent of `flock`,
//! and ends when the last copy of its descriptor is closed.

use std::os::fd::AsFd;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_RDLCK, F_UNLCK, F_WRLCK, SEEK_SET, c_int, c_short, flock};

use crate::agent::JobIdentity;

/// The position of the locked byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark(i64);

impl Mark {
    /// An `exec` has found the default state file in use.
    pub(super) const SECOND_EXEC: Self = Self(0);
    /// The holder of the lock has no schedule. The marks of all jobs follow.
    const NO_JOB: Self = Self(1);

    /// The mark of an instance that holds the lock.
    pub(super) fn of_job(job: Option<&JobIdentity>) -> Self {
        job.map_or(Self::NO_JOB, |job| Self(2 + i64::from(job.fingerprint())))
    }

    /// On a file system without such locks, other processes see no mark.
    pub(super) fn set(self, directory: impl AsFd) {
        let _ = fcntl(directory, FcntlArg::F_OFD_SETLK(&range(F_RDLCK, self, 1)));
    }

    pub(super) fn is_set(self, directory: impl AsFd) -> bool {
        find(directory, self, 1).is_some()
    }

    /// The mark of the instance that holds the lock.
    pub(super) fn of_holder(directory: impl AsFd) -> Option<Self> {
        // A length of 0 means all later bytes.
        find(directory, Self::NO_JOB, 0)
    }
}

fn find(directory: impl AsFd, first: Mark, length: i64) -> Option<Mark> {
    let mut lock = range(F_WRLCK, first, length);
    fcntl(directory, FcntlArg::F_OFD_GETLK(&mut lock)).ok()?;
    (c_int::from(lock.l_type) != F_UNLCK).then_some(Mark(lock.l_start))
}

fn range(kind: c_int, first: Mark, length: i64) -> flock {
    flock {
        l_type: kind as c_short,
        l_whence: SEEK_SET as c_short,
        l_start: first.0,
        l_len: length,
        l_pid: 0,
    }
}
