//! Makes a thread dump: all threads of a process with their stacks.

use serde::{Deserialize, Serialize};

use crate::unwind::{Process, Trace};
use crate::{Error, Thread, threads};

/// A thread and its stack.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct ThreadDump {
    /// Name, state and counters of the thread.
    #[serde(flatten)]
    pub thread: Thread,
    /// Names of the functions on the stack, the innermost first.
    pub frames: Vec<String>,
    /// Whether outer functions are missing in `frames`, or all of them.
    pub partial: bool,
    /// Why the thread has no `frames`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Why the stack of a thread cannot be read.
#[derive(Debug, thiserror::Error)]
enum NoStack {
    #[error(
        "reading this stack needs to stop the thread, which is not possible during a profile or without ptrace"
    )]
    MayNotStop,
    #[error("the thread has ended")]
    ThreadEnded,
    #[error(transparent)]
    System(#[from] Error),
}

/// Reads all threads of a process with their stacks.
///
/// A running thread must be stopped for a moment, which no process can do to itself. So if `pid` is the caller, or if
/// `may_stop` is false, only the waiting threads get stacks, and only on x86-64.
///
/// # Errors
/// The process has exited, or `/proc` is not mounted.
pub fn dump(pid: u32, may_stop: bool) -> Result<Vec<ThreadDump>, Error> {
    let threads = threads(pid)?;
    let mut process = match Process::open(pid) {
        Ok(process) => process,
        Err(error) => {
            let without_stack = |thread| ThreadDump::without_stack(thread, error.to_string());
            return Ok(threads.into_iter().map(without_stack).collect());
        }
    };

    let may_stop = may_stop && pid != std::process::id();
    let traces: Vec<Result<Trace, NoStack>> = threads
        .iter()
        .map(|thread| trace(&mut process, thread.tid, may_stop))
        .collect();
    let addresses = traces.iter().flatten().flat_map(|trace| &trace.addresses);
    let names = process.names(&addresses.copied().collect());

    let dumps = threads
        .into_iter()
        .zip(traces)
        .map(|(thread, trace)| match trace {
            Ok(trace) => ThreadDump {
                thread,
                frames: trace.addresses.iter().map(|it| names[it].clone()).collect(),
                // With `panic = "abort"`, the compiler gives the C function `main` no unwind table.
                partial: !trace.is_complete
                    && trace.addresses.last().is_none_or(|it| names[it] != "main"),
                error: None,
            },
            Err(error) => ThreadDump::without_stack(thread, error.to_string()),
        });
    Ok(dumps.collect())
}

fn trace(process: &mut Process, tid: u32, may_stop: bool) -> Result<Trace, NoStack> {
    if let Some(trace) = process.trace_waiting(tid) {
        return Ok(trace);
    }
    if !may_stop {
        return Err(NoStack::MayNotStop);
    }
    process.trace_running(tid)?.ok_or(NoStack::ThreadEnded)
}

impl ThreadDump {
    fn without_stack(thread: Thread, error: String) -> Self {
        Self {
            error: Some(error),
            ..thread.into()
        }
    }
}

/// A thread whose stack was not requested.
impl From<Thread> for ThreadDump {
    fn from(thread: Thread) -> Self {
        Self {
            thread,
            frames: Vec::new(),
            partial: true,
            error: None,
        }
    }
}

#[cfg(test)]
#[cfg(target_arch = "x86_64")]
mod tests {
    use std::time::{Duration, Instant};

    use parking_lot::Mutex;

    use super::*;

    #[inline(never)]
    fn waits_for_the_lock(lock: &Mutex<u32>) {
        *lock.lock() += 1;
    }

    #[test]
    fn a_thread_that_waits_for_a_lock_is_shown_with_all_its_callers() {
        let lock = Mutex::new(0);
        let waiter = std::thread::scope(|scope| {
            let _guard = lock.lock();
            let thread = std::thread::Builder::new().name("waiter".to_owned());
            let _waiter = thread.spawn_scoped(scope, || waits_for_the_lock(&lock));

            let start = Instant::now();
            while start.elapsed() < Duration::from_mins(1) {
                let waiter = dump(std::process::id(), false)
                    .unwrap()
                    .into_iter()
                    .find(|it| it.thread.name == "waiter");
                if waiter
                    .as_ref()
                    .is_some_and(|it| it.thread.state == "sleeping")
                {
                    return waiter;
                }
            }
            None
        });

        let waiter = waiter.expect("the thread waits");
        let position = |name: &str| waiter.frames.iter().position(|it| it.contains(name));
        let positions = ["lock_slow", "waits_for_the_lock", "start_thread"].map(position);
        assert!(
            positions[0].is_some() && positions.is_sorted(),
            "{waiter:#?}"
        );
        assert!(!waiter.partial, "{waiter:#?}");
    }
}
