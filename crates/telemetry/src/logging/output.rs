//! The thread that writes log lines, so that no other thread waits for a slow reader.
//!
//! The thread reads the lines from a [`Ring`]. If it is blocked, for example by a pipe that is not being read, new
//! lines replace the oldest unwritten ones. When it can write again, it logs how many lines were lost.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::fs::OFlags;

use super::ring::{Next, Ring};
use super::stderr;

/// The destination of the log: standard error, or a file that can be opened again after a rotation.
#[derive(Debug)]
pub(super) struct Output {
    ring: Arc<Ring>,
    path: Mutex<Option<PathBuf>>,
    /// Files that the thread has yet to switch to, in their order. Each comes with the number of its first line.
    files: Mutex<VecDeque<(u64, File)>>,
    progress: Mutex<Progress>,
    changed: Condvar,
}

/// How many lines the thread has handled.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The number of the line that comes next.
    next: u64,
    /// Number of lines that left the ring before they were written, or whose writing failed.
    lost: u64,
}

// === impl Output ===

impl Output {
    /// Starts the thread, which writes the lines of `ring` to standard error.
    pub(super) fn start(ring: Arc<Ring>) -> io::Result<Arc<Self>> {
        // The thread uses a copy of the descriptor. `io::stderr()` has a lock, so a blocked write would also block
        // other threads that use it.
        let copy = match stderr::moved() {
            Some(moved) => moved.try_clone(),
            None => io::stderr().as_fd().try_clone_to_owned().map(File::from),
        };
        let stderr = match copy {
            Ok(stderr) => stderr,
            // Standard error was closed before the process started.
            Err(_) => OpenOptions::new().write(true).open("/dev/null")?,
        };
        let output = Arc::new(Self {
            ring,
            path: Mutex::default(),
            files: Mutex::default(),
            progress: Mutex::default(),
            changed: Condvar::new(),
        });
        let thread = Arc::clone(&output);
        resource_limits::blocking::spawn_thread("log", move || thread.run(stderr))?;
        Ok(output)
    }

    fn run(&self, mut file: File) {
        let mut cursor = self.ring.tail(usize::MAX, None);
        let mut line = Vec::new();
        let mut reported = 0;
        loop {
            let mut lost = 0;
            match self.ring.next(&mut cursor) {
                Next::Line(text) => {
                    let due = |(from, _): &mut (u64, File)| *from < cursor.position();
                    while let Some((_, next)) = self.files.lock().pop_front_if(due) {
                        file = next;
                    }
                    line.clear();
                    line.extend_from_slice(text.as_bytes());
                    line.push(b'\n');
                    lost = u64::from(stderr::write_line(&file, &line).is_err());
                }
                Next::Dropped(count) => lost = count,
                Next::Idle => self.ring.wait(&cursor),
            }
            let mut progress = self.progress.lock();
            progress.next = cursor.position();
            progress.lost += lost;
            let unreported = progress.lost - reported;
            drop(progress);
            self.changed.notify_all();
            // Losses are reported only when writing works again, or the report could be lost too.
            if lost == 0 && unreported > 0 {
                reported += unreported;
                tracing::warn!(
                    target: "management",
                    lines = unreported,
                    "log lines were lost: standard error was read too slowly, or the disk was full"
                );
            }
        }
    }

    /// Number of lost lines, including those that have left the ring while the thread is blocked.
    pub(super) fn lost(&self) -> u64 {
        let progress = *self.progress.lock();
        progress.lost + self.ring.first().saturating_sub(progress.next)
    }

    /// Sends lines to a file from now on.
    pub(super) fn to_file(&self, path: &Path) -> io::Result<()> {
        self.files
            .lock()
            .push_back((self.ring.end(), append(path)?));
        *self.path.lock() = Some(path.to_owned());
        Ok(())
    }

    /// Opens the log file again after a rotation. Does nothing if the log goes to standard error.
    pub(super) fn reopen(&self) -> io::Result<()> {
        let path = self.path.lock().clone();
        path.map_or(Ok(()), |path| self.to_file(&path))
    }

    /// Waits until everything logged so far is written, but not for longer than `timeout`.
    pub(super) fn flush(&self, timeout: Duration) {
        let end = self.ring.end();
        let behind = |progress: &mut Progress| progress.next < end;
        self.changed
            .wait_while_for(&mut self.progress.lock(), behind, timeout);
    }
}

/// Opens a log file for appending. For a named pipe without a reader, this fails instead of blocking.
fn append(path: &Path) -> io::Result<File> {
    let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .custom_flags(nonblocking)
        .open(path)?;
    // This clears `NONBLOCK`. Only the log thread writes to the file, and that thread may block.
    rustix::fs::fcntl_setfl(&file, OFlags::APPEND)?;
    Ok(file)
}
