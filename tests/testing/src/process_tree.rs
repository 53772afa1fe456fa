//! Finds and kills the processes that another process has started.

use std::fs;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::wait;

/// A process that hangs in a file system may never stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The child processes of all threads of a process, including those that have ended and were not reaped yet.
#[must_use]
pub fn children(parent: Pid) -> Vec<Pid> {
    let mut children = Vec::new();
    let Ok(threads) = fs::read_dir(format!("/proc/{parent}/task")) else {
        return children;
    };
    for thread in threads.flatten() {
        // A thread that has ended meanwhile has no list.
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        let numbers = list.split_whitespace().filter_map(|word| word.parse().ok());
        children.extend(numbers.map(Pid::from_raw));
    }
    children
}

/// Kills a process and all its descendants. The process must be a child of the caller that was not reaped yet;
/// otherwise its id could belong to another process by now.
pub fn kill_all(root: Pid) {
    // A stopped process starts no further children and reaps none. Signals fail only if it has ended.
    let _ = kill(root, Signal::SIGSTOP);
    // The signal takes effect only when a thread is scheduled. Until then, other threads could see the children die.
    let deadline = Instant::now() + STOP_TIMEOUT;
    let _ = wait::came(|| !can_react(root) || Instant::now() > deadline);
    for child in children(root) {
        kill_all(child);
    }
    let _ = kill(root, Signal::SIGKILL);
}

/// Whether a thread of the process is running or in an interruptible sleep.
fn can_react(process: Pid) -> bool {
    let threads = fs::read_dir(format!("/proc/{process}/task"));
    threads.into_iter().flatten().flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        status.contains("State:\tR") || status.contains("State:\tS")
    })
}

#[cfg(test)]
mod tests {
    use crate::{Child, child, wait};

    #[test]
    #[ignore = "needs setsid; `cargo xtask test` runs it"]
    fn a_dropped_child_takes_its_descendants_with_it() {
        crate::needs::program("setsid");
        let script = "setsid sh -c 'trap \"\" TERM HUP; echo $$; exec sleep 1000' & wait";
        let parent = Child::start(child::command("sh", &["-c", script]));
        let grandchild = wait::until_some("the grandchild runs", || parent.log().pop());

        drop(parent);

        let program = format!("/proc/{grandchild}/exe");
        wait::until("the grandchild is gone", || {
            std::fs::read_link(&program).is_err()
        });
    }
}
