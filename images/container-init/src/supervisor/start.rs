//! Starts the program.

use std::ffi::OsString;
use std::time::Instant;

use rustix::process::{Pid, Signal, getpid, kill_process_group, set_child_subreaper};

use super::{Phase, Supervisor, emulation};
use crate::config::emulation::Tool;
use crate::config::{Config, Target};
use crate::environment;
use crate::spawn::{self, Child, Isolation, NotStarted};
use crate::terminal::Terminal;
use crate::trampoline::{self, TerminalAction};

impl Supervisor {
    /// Starts the program, if there is one to start. If that fails, this process is finished, except that a restart
    /// is tried again while a limit is reached.
    pub(crate) fn start(&mut self) {
        let Target::Command(words) = self.config.target.clone() else {
            return;
        };
        match self.spawn(&words) {
            Ok(pid) => self.set_running(pid, Instant::now()),
            Err(error) => {
                crate::error(&error.to_string());
                if let Some(end) = self.last_exit.filter(|_| error.is_at_limit) {
                    self.phase = self.after_exit(self.config.mapped(end.exit_code));
                    return;
                }
                let exit_code = self.config.not_started_code.unwrap_or(error.code);
                self.phase = Phase::Finished(self.config.mapped(exit_code));
            }
        }
    }

    /// Whether `--logs tee` may pass on the keys of the terminal. The job of a shell must leave Ctrl-Z to the terminal.
    pub(crate) fn may_relay_terminal(&self) -> bool {
        !self.config.keeps_terminal() && leads_session() && trampoline::own_binary().is_some()
    }

    fn spawn(&mut self, words: &[OsString]) -> Result<Pid, NotStarted> {
        let path = spawn::find(&words[0]).and_then(spawn::ensure_runnable)?;
        let mut isolation = self.config.isolation;
        let mut terminal = match self.config.tool {
            Some(tool) => emulation::terminal_of(tool),
            None => Terminal::in_foreground(),
        };
        self.is_in_background = terminal.as_ref().is_some_and(|it| !it.is_ours());
        // If this process is a shell's job, it must get Ctrl-Z itself, or the shell would not see it stop.
        let is_job = isolation == Isolation::Session && !leads_session();
        let has_own_terminal = self.streams.has_own_terminal();
        let keeps_terminal = terminal.is_some() && (is_job || self.config.keeps_terminal());
        if has_own_terminal || keeps_terminal {
            // In a session of its own, the program can read and write the terminal, but gets no signals from it.
            isolation = Isolation::Session;
            terminal = None;
        } else if isolation == Isolation::None {
            terminal = None;
        } else if terminal.is_some() {
            isolation = Isolation::Group;
        }

        let action = match terminal {
            Some(_) if self.config.tool == Some(Tool::Catatonit) => {
                TerminalAction::ForegroundWithoutSuspension
            }
            Some(_) => TerminalAction::Foreground,
            None if has_own_terminal => TerminalAction::Control,
            None => TerminalAction::None,
        };
        let needs_trampoline = action != TerminalAction::None
            || environment::has_sockets(getpid())
            || spawn::is_foreign_binary(&path);
        let not_started_code = self.config.not_started_code;
        let trampoline = needs_trampoline
            .then(|| trampoline::command(&path, words, action, not_started_code))
            .flatten();
        let (file, arguments) = trampoline
            .as_ref()
            .map_or((&path, words), |(file, arguments)| (file, arguments));
        let dir = emulation::leave_working_dir(self.config.tool);
        let child = Child {
            path: file,
            arguments,
            isolation,
            dir: dir.as_ref().map(|dir| dir.link.as_path()),
            streams: self.streams.descriptors(),
        };
        let pid = child.start()?;

        if let (Some(terminal), None) = (&terminal, trampoline) {
            terminal.give_to(nix::unistd::Pid::from_raw(pid.as_raw_pid()));
            // Without the trampoline, the program may have read too early, and the terminal has stopped it then.
            let _ = kill_process_group(pid, Signal::CONT);
        }
        self.terminal = terminal;
        Ok(pid)
    }
}

/// Becomes the subreaper of the program's orphans, and returns whether that worked. Some sandboxes refuse that.
pub(super) fn adopt_orphans(config: &Config) -> bool {
    let Err(error) = set_child_subreaper(Some(getpid())) else {
        return true;
    };
    // The original dumb-init never becomes a subreaper, so its users miss nothing.
    if config.tool != Some(Tool::DumbInit) {
        crate::warn(&format!(
            "orphans of the program go to PID 1, because the kernel refuses PR_SET_CHILD_SUBREAPER: {error}"
        ));
    }
    false
}

fn leads_session() -> bool {
    // The id of a session outside this PID namespace is 0, which the function of rustix does not accept.
    nix::unistd::getsid(None) == Ok(nix::unistd::getpid())
}
