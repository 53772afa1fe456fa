//! Reserves PIDs and file descriptors for the program and its hooks, so that they can start near the limits.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use processes::Cgroup;
use rustix::process::{Resource, getrlimit};

/// How long the kernel may take to remove a thread that has ended.
const THREAD_REMOVED_WITHIN: Duration = Duration::from_secs(1);

/// Maximum number of descriptors that the start of the program needs.
pub(crate) const DESCRIPTORS_OF_START: usize = 5;

/// Idle threads and open files, which count towards the limits until this value is dropped.
pub(crate) struct Reserve {
    threads: Vec<SpareThread>,
    _files: Vec<File>,
}

struct SpareThread {
    /// The thread ends when this channel is closed.
    release: mpsc::Sender<()>,
    /// The thread returns its own directory in `/proc`.
    thread: JoinHandle<io::Result<PathBuf>>,
}

/// The lowest limit of processes that this process can see. Threads count as processes.
pub(crate) fn processes_max() -> u64 {
    let of_container = Cgroup::own("pids").lowest_limit(&["pids.max"]);
    let of_user = getrlimit(Resource::Nproc).current;
    [of_container, of_user]
        .into_iter()
        .flatten()
        .min()
        .unwrap_or(u64::MAX)
}

/// Whether an error means that a limit of processes, open files or memory is reached.
pub(crate) fn is_reached(error: Errno) -> bool {
    matches!(
        error,
        Errno::EAGAIN | Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM
    )
}

/// Whether the kernel allows this many further processes.
pub(crate) fn can_spawn(processes: usize) -> bool {
    Reserve::new(processes, 0).threads.len() == processes
}

/// Starts all threads that the runtime may use for blocking calls. A thread that started later could take the PIDs that
/// a hook has just got from the reserve.
pub(crate) fn start_blocking_threads(runtime: &tokio::runtime::Handle) {
    // Each call holds a thread until its sender is dropped, so the next call needs a new one.
    let mut senders = Vec::new();
    for _ in 0..management::blocking::THREADS_MAX {
        let (release, released) = mpsc::channel::<()>();
        drop(runtime.spawn_blocking(move || released.recv()));
        senders.push(release);
    }
}

impl Reserve {
    /// Takes this many processes and files, or as many as the limits allow.
    pub(crate) fn new(processes: usize, files: usize) -> Self {
        Self {
            threads: (0..processes).map_while(|_| SpareThread::start()).collect(),
            _files: (0..files).map_while(|_| File::open("/").ok()).collect(),
        }
    }
}

impl Drop for Reserve {
    fn drop(&mut self) {
        self.threads.drain(..).for_each(SpareThread::end);
    }
}

impl SpareThread {
    fn start() -> Option<Self> {
        let (release, released) = mpsc::channel();
        let started = thread::Builder::new()
            .name("spare".to_owned())
            .spawn(move || {
                // Nothing is ever sent, so the call returns when the channel is closed.
                let _ = released.recv();
                fs::read_link("/proc/thread-self")
            });
        let thread = started.ok()?;
        Some(Self { release, thread })
    }

    fn end(self) {
        drop(self.release);
        let Ok(Ok(dir)) = self.thread.join() else {
            return;
        };

        // A thread still counts for a moment after it was joined.
        let dir = Path::new("/proc").join(dir);
        let deadline = Instant::now() + THREAD_REMOVED_WITHIN;
        while dir.exists() && Instant::now() < deadline {
            thread::yield_now();
        }
    }
}
