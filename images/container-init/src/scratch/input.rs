//! Detects whether a hook has read its input.

use std::fs::{File, FileTimes};
use std::io::{self, Read, Seek};
use std::os::fd::AsRawFd;
use std::time::SystemTime;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

/// The input of a hook.
///
/// A command shares the offset of its standard input with this process, but reading `/dev/stdin` leaves that offset
/// alone. Such a read changes the access time, except on a `noatime` mount, and causes an inotify event, except with
/// `mmap`.
pub(crate) struct HookInput {
    file: File,
    /// False if a sandbox has refused to reset the access time.
    is_time_reset: bool,
    /// Has an event after each read. `None` if inotify is not available.
    reads: Option<File>,
}

// === impl HookInput ===

impl HookInput {
    pub(crate) fn new(file: File) -> Self {
        Self {
            is_time_reset: reset_access_time(&file).is_ok(),
            reads: watch_reads(&file).ok(),
            file,
        }
    }

    /// Returns the file for a run of a hook, and forgets the reads of earlier runs.
    pub(crate) fn rewind(&self) -> io::Result<&File> {
        if self.is_time_reset {
            reset_access_time(&self.file)?;
        }
        while self.take_events() {}
        (&self.file).rewind()?;
        Ok(&self.file)
    }

    /// Whether the last run of the hook has read from the file.
    pub(crate) fn was_read(self) -> io::Result<bool> {
        let was_accessed =
            self.is_time_reset && self.file.metadata()?.accessed()? != SystemTime::UNIX_EPOCH;
        Ok(was_accessed || self.take_events() || (&self.file).stream_position()? > 0)
    }

    /// Removes waiting events, and returns whether there were any.
    fn take_events(&self) -> bool {
        let Some(mut reads) = self.reads.as_ref() else {
            return false;
        };
        reads.read(&mut [0; 1024]).is_ok_and(|bytes| bytes > 0)
    }
}

fn reset_access_time(file: &File) -> io::Result<()> {
    file.set_times(FileTimes::new().set_accessed(SystemTime::UNIX_EPOCH))
}

fn watch_reads(file: &File) -> io::Result<File> {
    let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    inotify::add_watch(&events, path, WatchFlags::ACCESS)?;
    Ok(events.into())
}
