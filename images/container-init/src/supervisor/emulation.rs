//! Does what tini, dumb-init and catatonit do with the terminal, with inherited files, and when the program exits.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::PathBuf;

use rustix::fs::{Access, Mode, OFlags};
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process_group};

use super::Supervisor;
use crate::config::emulation::Tool;
use crate::terminal::Terminal;

/// The first descriptor after standard input, output and error.
const FIRST_OTHER_DESCRIPTOR: RawFd = 3;
/// Without `/proc`, descriptors are closed one by one up to the limit of open files, but at most up to this number.
const DESCRIPTORS_MAX: RawFd = 65_536;

/// The terminal that a tool gives to its program. The tools do not check whether they are in its foreground.
pub(super) fn terminal_of(tool: Tool) -> Option<Terminal> {
    match tool {
        Tool::Tini | Tool::DumbInit => Terminal::of_input(),
        Tool::Catatonit => Terminal::controlling(),
    }
}

/// The working directory that this process has left.
pub(super) struct FormerWorkingDir {
    /// A path that leads a child back to the directory, even if the directory has been removed.
    pub(super) link: PathBuf,
    _descriptor: OwnedFd,
}

/// Changes to `/` before the program starts, because a program of dumb-init finds its parent there from its first
/// moment. If a child could not get back, returns `None` and leaves the change to [`Supervisor::release_inherited`].
pub(super) fn leave_working_dir(tool: Option<Tool>) -> Option<FormerWorkingDir> {
    if tool != Some(Tool::DumbInit) {
        return None;
    }
    let descriptor = rustix::fs::open(".", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let link = PathBuf::from(format!("/proc/self/fd/{}", descriptor.as_raw_fd()));
    rustix::fs::access(&link, Access::EXEC_OK).ok()?;
    std::env::set_current_dir("/").ok()?;
    Some(FormerWorkingDir {
        link,
        _descriptor: descriptor,
    })
}

impl Supervisor {
    /// Releases what this process has inherited for the program, so that it keeps no volume busy and no pipe open.
    pub(crate) fn release_inherited(&self) {
        if matches!(self.config.tool, Some(Tool::DumbInit | Tool::Catatonit)) {
            // The working directory is not used any further, so a failure does no harm.
            let _ = std::env::set_current_dir("/");
        }
        if self.config.tool == Some(Tool::Catatonit) {
            self.close_inherited_descriptors();
        }
    }

    /// Under these names, this process has no other thread, and no descriptors of its own but those listed here.
    fn close_inherited_descriptors(&self) {
        let own = [
            self.signals.descriptor(),
            self.events.descriptor(),
            self.terminal.as_ref().map(Terminal::descriptor),
        ];
        let own: Vec<RawFd> = own.iter().flatten().map(AsRawFd::as_raw_fd).collect();

        for number in possible_descriptors() {
            if number >= FIRST_OTHER_DESCRIPTOR && !own.contains(&number) {
                // The number may not be in use.
                let _ = nix::unistd::close(number);
            }
        }
    }

    /// No tool waits for processes that the program has left behind. Only dumb-init sends them a signal.
    pub(super) fn leave_leftovers(&self, group: Pid) {
        if self.config.tool == Some(Tool::DumbInit)
            && self.config.signals_group
            && let Some(signal) = self.config.rewritten(Signal::TERM)
        {
            // The group is usually empty.
            let _ = kill_process_group(group, signal);
        }
    }
}

/// Numbers that include all open descriptors of this process.
fn possible_descriptors() -> Vec<RawFd> {
    if let Ok(entries) = std::fs::read_dir("/proc/self/fd") {
        return entries
            .flatten()
            .map(|entry| entry.file_name())
            .filter_map(|name| name.to_str()?.parse().ok())
            .collect();
    }
    let limit = getrlimit(Resource::Nofile).current;
    let limit = limit.and_then(|limit| RawFd::try_from(limit).ok());
    (0..limit.unwrap_or(DESCRIPTORS_MAX).min(DESCRIPTORS_MAX)).collect()
}
