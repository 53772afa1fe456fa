//! Lists the files that visible processes have open for writing.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use disk_space::is_local;
use processes::open_files::{self, has_vanished};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::process::Pid;
use rustix::time::{ClockId, clock_gettime};
use tailing::disk::{Stat, Writers};
use timestamps::WallMs;

use crate::clock::wall_time;
use crate::disk::metadata::device;

/// A list is used for at least this long.
const LIFETIME_MIN: Duration = Duration::from_secs(1);
/// A list is used for this multiple of the CPU time that making it took, which keeps the cost at 1% of a CPU.
const LIFETIME_FACTOR: u32 = 100;
/// The PID namespace of the machine itself. Linux gives it the same number everywhere.
const HOST_NAMESPACE: &str = "pid:[4026531836]";

/// The last list of open files, which is rebuilt on demand once it has expired.
#[derive(Default)]
pub(super) struct Processes {
    /// Device and inode number of each file that is open for writing, with one of its descriptors in `/proc`.
    written_files: BTreeMap<(u64, u64), PathBuf>,
    /// Whether the list covers all processes of the machine.
    is_complete: bool,
    /// When the list was begun.
    listed_at: WallMs,
    expires: Option<Instant>,
}

impl Processes {
    pub(super) fn writers(&mut self, file: &fs::File, stat: &Stat) -> Writers {
        let key = (stat.inode.device, stat.inode.number);
        let is_expired = self.expires.is_none_or(|expires| expires <= Instant::now());
        if is_expired || self.was_closed(key) {
            self.list();
        }
        if self.written_files.contains_key(&key) {
            return Writers::Present;
        }

        let is_older_than_list = stat.changed_at.convert() < self.listed_at;
        // A file with zeros at its end may be written to through a memory mapping, which needs no descriptor.
        if self.is_complete && is_older_than_list && !stat.has_padding && is_local(file) {
            Writers::Gone
        } else {
            Writers::Unknown
        }
    }

    /// Whether the listed writer of a file has closed it since. Only a new list shows whether there are other writers.
    fn was_closed(&self, key: (u64, u64)) -> bool {
        self.written_files.get(&key).is_some_and(|descriptor| {
            !open_files::allows_writing(descriptor).unwrap_or(false)
                || file_behind(descriptor).ok() != Some(key)
        })
    }

    fn list(&mut self) {
        let started = cpu_time();
        self.listed_at = wall_time();
        self.written_files.clear();

        // With the mount option `hidepid`, PID 1 and those of other users are missing.
        let first_namespace = fs::read_link("/proc/1/ns/pid");
        self.is_complete = first_namespace.is_ok_and(|link| link == Path::new(HOST_NAMESPACE));
        let own = rustix::process::getpid();
        for pid in processes::pids().filter(|pid| *pid != own) {
            let result = self.add_process(pid);
            self.is_complete &= result.err().is_none_or(|error| has_vanished(&error));
        }

        let lifetime = LIFETIME_MIN.max(cpu_time().saturating_sub(started) * LIFETIME_FACTOR);
        self.expires = Some(Instant::now() + lifetime);
    }

    fn add_process(&mut self, pid: Pid) -> io::Result<()> {
        for descriptor in open_files::written_by(pid)? {
            match file_behind(&descriptor) {
                Ok(key) => _ = self.written_files.insert(key, descriptor),
                Err(error) if has_vanished(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns device and inode number of the file behind a descriptor.
fn file_behind(descriptor: &Path) -> io::Result<(u64, u64)> {
    // The file may be on a network file system whose server does not respond.
    let raw = statx(CWD, descriptor, AtFlags::STATX_DONT_SYNC, StatxFlags::INO)?;
    Ok((device(&raw), raw.stx_ino))
}

/// The CPU time that this thread has used.
fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    // Until its `exec`, a child process holds the locks and open files of all other tests in this process.
    #[test]
    #[ignore = "needs a process of its own; `cargo xtask test` runs it"]
    fn a_writer_that_has_exited_is_not_reported_from_the_cached_list() {
        let file = tempfile::tempfile().unwrap();
        let raw = statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::INO).unwrap();
        let mut stat = Stat::default();
        stat.inode.device = device(&raw);
        stat.inode.number = raw.stx_ino;
        let mut cat = Command::new("cat");
        cat.stdin(Stdio::piped()).stdout(file.try_clone().unwrap());
        let writers = [cat.spawn().unwrap(), cat.spawn().unwrap()];

        let mut processes = Processes::default();
        for mut writer in writers.into_iter().rev() {
            assert_eq!(processes.writers(&file, &stat), Writers::Present);
            processes.expires = Some(Instant::now() + Duration::from_hours(1));
            // Waiting closes the standard input, so that `cat` exits.
            writer.wait().unwrap();
        }
        // A child of another test has this process's descriptors for a moment.
        testing::wait::until("no writer is reported", || {
            processes.writers(&file, &stat) != Writers::Present
        });
    }
}
