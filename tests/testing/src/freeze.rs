//! Stops a single thread of a process, as if it were blocked forever, while the others go on.

use std::fmt;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use processes::Stat;

use crate::Child;

/// A stopped thread. It continues when this value is dropped.
#[derive(Debug)]
pub struct Frozen {
    /// Dropping this sender makes the tracer let the thread continue.
    hold: Option<Sender<()>>,
    /// The thread of this process that has stopped the other one. The kernel lets only this thread
    /// continue it.
    tracer: Option<JoinHandle<()>>,
}

/// A thread of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Thread {
    /// The name of the thread. The kernel keeps at most 15 bytes of it.
    pub name: String,
    id: Pid,
}

/// Returns all threads of a process except its main thread.
///
/// # Panics
/// The process has exited.
#[must_use]
pub fn threads(child: &Child) -> Vec<Thread> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", child.pid())).unwrap();
    let thread = |task: std::fs::DirEntry| {
        let id = Pid::from_raw(task.file_name().to_str()?.parse().ok()?);
        // A thread that has ended meanwhile has no name.
        let name = std::fs::read_to_string(task.path().join("comm")).ok()?;
        (id != child.pid()).then(|| Thread {
            name: name.trim_end().to_owned(),
            id,
        })
    };
    tasks.flatten().filter_map(thread).collect()
}

/// Returns the main thread of a process.
#[must_use]
pub fn main_thread(child: &Child) -> Thread {
    Thread {
        name: "main".to_owned(),
        id: child.pid(),
    }
}

// === impl Frozen ===

impl Frozen {
    /// Stops a thread. Returns when the thread is stopped.
    ///
    /// # Panics
    /// This user may not trace the process, or the thread has ended.
    #[must_use]
    pub fn new(thread: &Thread) -> Self {
        Self::unless_ended(thread).expect("the thread has not ended")
    }

    /// Does the same as [`Frozen::new`], but returns `None` if the thread has exited.
    ///
    /// # Panics
    /// This user may not trace the process.
    #[must_use]
    pub fn unless_ended(thread: &Thread) -> Option<Self> {
        let id = thread.id;
        let (hold, released) = channel::<()>();
        let (stopped, is_stopped) = channel();
        let tracer = std::thread::spawn(move || {
            if ptrace::seize(id, ptrace::Options::empty()).is_err() {
                return;
            }
            // A thread that ends at this moment cannot be interrupted, and `waitpid` reports its end.
            let _ = ptrace::interrupt(id);
            waitpid(id, Some(WaitPidFlag::__WALL)).unwrap();
            stopped.send(()).unwrap();
            // This returns an error when the sender is dropped, which is the signal to continue.
            let _ = released.recv();
            // The process may have been killed meanwhile.
            let _ = ptrace::detach(id, None);
        });
        if is_stopped.recv().is_err() {
            crate::wait::until("a thread that cannot be traced has ended", || {
                !std::path::Path::new(&format!("/proc/{id}")).exists()
            });
            return None;
        }
        Some(Self {
            hold: Some(hold),
            tracer: Some(tracer),
        })
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        drop(self.hold.take());
        let _ = self.tracer.take().map(JoinHandle::join);
    }
}

// === impl Thread ===

impl Thread {
    /// Whether the thread waits for an event, instead of running or waiting for a CPU.
    #[must_use]
    pub fn is_sleeping(&self) -> bool {
        Stat::read(format!("/proc/{0}/task/{0}/stat", self.id))
            .is_some_and(|stat| stat.state == 'S')
    }
}

impl fmt::Display for Thread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
