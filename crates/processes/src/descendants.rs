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
    for (pid, _) in of(getpid(), |pid, _| !spared.contains(&pid)) {
        // The process may have exited just now.
        let _ = kill_process(pid, signal);
    }
}

/// The signals that have stopped descendants of this process.
#[must_use]
pub fn stop_signals() -> Vec<i32> {
    let all = of(getpid(), |_, _| true).into_iter();
    all.filter_map(|(_, stat)| stat.stop_signal).collect()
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
    let is_child = |_, stat: &Stat| stat.parent == Some(getpid());
    of(getpid(), is_child)
        .into_iter()
        .map(|(pid, _)| pid)
        .collect()
}

/// All descendants of a process, each parent before its children. A process for which `is_wanted` is false is left
/// out with its descendants.
pub fn of(root: Pid, is_wanted: impl Fn(Pid, &Stat) -> bool) -> Vec<(Pid, Stat)> {
    let mut children: HashMap<Option<Pid>, Vec<(Pid, Stat)>> = HashMap::new();
    for pid in pids() {
        if let Some(stat) = Stat::of(pid).filter(|stat| is_wanted(pid, stat)) {
            children.entry(stat.parent).or_default().push((pid, stat));
        }
    }

    let mut found = children.remove(&Some(root)).unwrap_or_default();
    let mut next = 0;
    while let Some(&(parent, _)) = found.get(next) {
        found.extend(children.remove(&Some(parent)).unwrap_or_default());
        next += 1;
    }
    found
}
