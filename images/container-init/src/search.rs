//! Finds the program of a sidecar among the processes of a pod.
//!
//! The processes of one container have the same cgroup, and the oldest is the one that the engine has started.
//! All of this is in files of `/proc` that every user may read.

use std::fs;

use rustix::process::{Pid, getpid};

use crate::process_tree::{self, Process};

#[cfg(test)]
mod tests;

/// The sidecars of this project, which are never the program of a pod.
const SIDECARS: [&str; 4] = [
    "ambassador-proxy",
    "leader-elector",
    "log-sidecar",
    "metrics-adapter",
];

/// Why no process is taken for the program.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotFound {
    #[error("cannot look for the program: the list of processes in /proc cannot be read")]
    Unreadable,
    #[error("no other container runs a process called {0}; if the program runs, check --process")]
    NoSuchName(String),
    #[error("no other container runs a program; if the program runs, name it with --process")]
    NoContainer,
    #[error(
        "several processes could be the program: {0}; set --process to a name that only the program has"
    )]
    Several(String),
}

/// A process with everything that the search needs to know.
struct Entry {
    pid: Pid,
    parent: Option<Pid>,
    /// The name in `/proc/PID/comm`, and the file name in the first word of the command line.
    names: [String; 2],
    /// False for a moment while a process starts its program, and while it exits.
    has_command_line: bool,
    /// Whether an argument is `exec`. With that, leader-elector runs the application instead of being a sidecar.
    has_exec_argument: bool,
    cgroup: String,
    start_ticks: u64,
    /// Whether the process lives, and runs a program of its own. A worker that was only forked does not, nor does a
    /// container that the engine is still setting up.
    runs_program: bool,
    has_terminal: bool,
}

/// All processes of the PID namespace.
struct Table {
    entries: Vec<Entry>,
    own: Pid,
}

/// Finds the process with this name. Without a name, finds the first process of the pod's only application container.
pub(crate) fn find(name: Option<&str>) -> Result<Pid, NotFound> {
    if !process_tree::are_visible() {
        return Err(NotFound::Unreadable);
    }
    let table = Table {
        entries: process_tree::all().filter_map(Entry::read).collect(),
        own: getpid(),
    };
    table.find(name)
}

// === impl Entry ===

impl Entry {
    /// Returns `None` if the process has exited in the meantime.
    fn read(process: Process) -> Option<Self> {
        let cgroup = fs::read(format!("/proc/{}/cgroup", process.pid)).unwrap_or_default();
        let command_line = process_tree::command_line(process.pid);
        let first_word = command_line.first().map_or("", String::as_str);
        let file_name = first_word.rsplit('/').next()?.to_owned();

        // The files of a process that has exited in the meantime look empty.
        Process::read(process.pid)?;
        Some(Self {
            pid: process.pid,
            parent: process.stat.parent,
            names: [process.stat.name.clone(), file_name],
            has_command_line: !command_line.is_empty(),
            has_exec_argument: command_line.iter().any(|word| word == "exec"),
            cgroup: String::from_utf8_lossy(&cgroup).into_owned(),
            start_ticks: process.stat.start_ticks,
            runs_program: !process.is_zombie() && !process.stat.is_only_forked,
            has_terminal: process.stat.has_terminal,
        })
    }

    fn is_sidecar(&self) -> bool {
        SIDECARS.iter().any(|name| self.is_called(name)) && !self.has_exec_argument
    }

    fn is_called(&self, name: &str) -> bool {
        self.names.iter().any(|own| own == name)
    }
}

// === impl Table ===

impl Table {
    fn find(&self, name: Option<&str>) -> Result<Pid, NotFound> {
        let is_wanted = |entry: &&Entry| match name {
            Some(name) => self.is_topmost_with_name(entry, name),
            None => self.is_application(entry),
        };
        let found: Vec<&Entry> = self
            .entries
            .iter()
            .filter(|entry| entry.runs_program)
            .filter(is_wanted)
            .collect();

        match (found.as_slice(), name) {
            ([only], _) => Ok(only.pid),
            ([], Some(name)) => Err(NotFound::NoSuchName(name.to_owned())),
            ([], None) => Err(NotFound::NoContainer),
            (several, _) => {
                let describe = |entry: &&Entry| format!("{} ({})", entry.names[0], entry.pid);
                let list: Vec<String> = several.iter().map(describe).collect();
                Err(NotFound::Several(list.join(", ")))
            }
        }
    }

    /// Whether a process is the first one of a container that is neither the pod's pause container, nor a known
    /// sidecar, nor the shell of `kubectl debug`.
    fn is_application(&self, entry: &Entry) -> bool {
        // Without the command line, a sidecar cannot be recognised: the other name is cut to 15 bytes, or still runc's.
        let may_be_sidecar = !entry.has_command_line || entry.is_sidecar();
        let is_other = entry.pid != self.own && !entry.pid.is_init();
        let is_first = entry.parent.is_none() && self.is_first_of_container(entry);
        is_first && is_other && !may_be_sidecar && !entry.has_terminal
    }

    /// Whether a process of the application has this name, and was not started by another one with the name.
    fn is_topmost_with_name(&self, entry: &Entry, name: &str) -> bool {
        let is_match = |entry: &Entry| entry.is_called(name) && self.may_be_program(entry);
        is_match(entry) && !self.lineage(entry).skip(1).any(is_match)
    }

    /// False for the processes of this sidecar, for those of `kubectl exec` and of probes, and for orphans.
    fn may_be_program(&self, entry: &Entry) -> bool {
        if self.lineage(entry).any(|it| it.pid == self.own) {
            return false;
        }
        let own = self.get(self.own);
        if let Some(own) = own.filter(|own| own.cgroup == entry.cgroup) {
            // A sidecar that a shell has started beside the program has no container of its own.
            return !self.is_first_of_container(own);
        }

        self.lineage(entry)
            .take_while(|it| it.cgroup == entry.cgroup)
            .any(|it| self.is_first_of_container(it))
    }

    fn is_first_of_container(&self, entry: &Entry) -> bool {
        let order = |entry: &Entry| (entry.start_ticks, entry.pid.as_raw_pid());
        let is_older = |other: &Entry| other.cgroup == entry.cgroup && order(other) < order(entry);
        // The pause process adopts the processes that a container leaves behind.
        let is_orphan = entry.parent == Some(Pid::INIT);
        !is_orphan && !self.entries.iter().any(is_older)
    }

    /// A process, its parent, and so on.
    fn lineage<'t>(&'t self, entry: &'t Entry) -> impl Iterator<Item = &'t Entry> {
        // An id that was used again while the table was read could make a cycle.
        std::iter::successors(Some(entry), |child| self.get(child.parent?)).take(self.entries.len())
    }

    fn get(&self, pid: Pid) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.pid == pid)
    }
}
