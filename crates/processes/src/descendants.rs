//! Finds, signals and kills the descendants of this process.
//!
//! The caller should be a child subreaper (`PR_SET_CHILD_SUBREAPER`). The kernel then makes it the parent of every
//! descendant whose parent exits, so that daemons are found too.

use std::collections::HashMap;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, kill_process, waitid, waitpid,
};

use crate::{Stat, pids};

/// Options of `waitid` that look for a child that has exited, but neither wait for it nor reap it.
pub const PEEK: WaitIdOptions = WaitIdOptions::EXITED
    .union(WaitIdOptions::NOHANG)
    .union(WaitIdOptions::NOWAIT);

/// Kills all descendants and reaps them. The children in `spared` stay, with their own descendants.
pub fn kill_and_reap(spared: &[Pid]) {
    loop {
        // When a child exits, its own children become children of this process.
        let mut victims = children();
        victims.retain(|pid| !spared.contains(pid));
        if victims.is_empty() {
            return;
        }
        for pid in victims {
            let _ = kill_process(pid, Signal::KILL);
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
    }
}

/// Sends a signal to all descendants, parents first, except for the children in `spared` and their descendants.
pub fn signal(signal: Signal, spared: &[Pid]) {
    if !has_children() {
        return;
    }
    let mut children_by_parent = children_by_parent();
    let mut targets = children_by_parent.remove(&getpid()).unwrap_or_default();
    targets.retain(|pid| !spared.contains(pid));
    while let Some(pid) = targets.pop() {
        // The process may have exited just now.
        let _ = kill_process(pid, signal);
        targets.extend(children_by_parent.remove(&pid).unwrap_or_default());
    }
}

/// The signals that have stopped descendants of this process.
#[must_use]
pub fn stop_signals() -> Vec<i32> {
    let mut children_by_parent = children_by_parent();
    let mut pending = children_by_parent.remove(&getpid()).unwrap_or_default();
    let mut signals = Vec::new();
    while let Some(pid) = pending.pop() {
        signals.extend(Stat::of(pid).and_then(|stat| stat.stop_signal));
        pending.extend(children_by_parent.remove(&pid).unwrap_or_default());
    }
    signals
}

/// Whether this process has a child. A child that has exited counts until it is reaped.
#[must_use]
pub fn has_children() -> bool {
    !matches!(waitid(WaitId::All, PEEK), Err(Errno::CHILD))
}

/// The children of this process.
#[must_use]
pub fn children() -> Vec<Pid> {
    // Usually there are no children. Reading all of `/proc` takes longer than many commands.
    if !has_children() {
        return Vec::new();
    }
    children_by_parent().remove(&getpid()).unwrap_or_default()
}

fn children_by_parent() -> HashMap<Pid, Vec<Pid>> {
    let mut children_by_parent: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for pid in pids() {
        if let Some(parent) = Stat::of(pid).and_then(|stat| stat.parent) {
            children_by_parent.entry(parent).or_default().push(pid);
        }
    }
    children_by_parent
}
