//! Lets Ctrl-Z, `fg` and `bg` work as if the shell had started the program itself.

use nix::sys::signal::{self as by_number, SigSet};
use rustix::process::{self, Pid, Signal, getpid};

use super::Supervisor;
use crate::config::JobControl;

impl Supervisor {
    /// Whether [`Supervisor::on_suspension`] must be called.
    pub(super) fn follows_suspension(&self) -> bool {
        self.config.job_control != JobControl::None && self.terminal.is_some()
    }

    /// A child was stopped by the signal with this number. After Ctrl-Z, the shell gets its terminal back. Without a
    /// shell, as with `docker run -it`, the program goes on, because the user could not continue it.
    pub(super) fn on_suspension(&mut self, child: Pid, number: i32) {
        // A pause uses SIGSTOP.
        if self.program.pid() != Some(child) || number != Signal::TSTP.as_raw() {
            return;
        }
        if !getpid().is_init() {
            suspend_own_group();
        }
        self.resume_program();
    }

    /// Applies a job control signal: suspends this process, or resumes the program.
    pub(super) fn follow_signal(&mut self, signal: Signal) {
        let suspends = [Signal::TSTP, Signal::TTIN, Signal::TTOU].contains(&signal);
        // SIGSTOP cannot stop PID 1, but it would discard a SIGCONT that has just arrived.
        let can_stop = !getpid().is_init();
        if suspends && can_stop && self.config.job_control == JobControl::FollowsSignals {
            // The shell that has started this process must see it stop.
            let _ = process::kill_process(getpid(), Signal::STOP);
        }
        if signal == Signal::CONT && self.follows_suspension() {
            self.resume_program();
        }
    }

    /// Continues the program, and gives it the terminal if the shell has put this process into the foreground.
    fn resume_program(&mut self) {
        let (Some(pid), Some(terminal)) = (self.program.pid(), &self.terminal) else {
            return;
        };
        let group = nix::unistd::Pid::from_raw(pid.as_raw_pid());
        if terminal.is_ours() {
            terminal.give_to(group);
        }
        self.is_in_background = !terminal.is_with(group);
        // The program may have exited meanwhile.
        let _ = process::kill_process_group(pid, Signal::CONT);
    }
}

/// Stops the process group of this process, and returns when it is continued. If no shell has started the group as a
/// job, the kernel ignores the signal.
fn suspend_own_group() {
    // None of the calls can fail with a valid signal.
    let suspension = SigSet::from(by_number::Signal::SIGTSTP);
    let _ = suspension.thread_unblock();
    let _ = process::kill_current_process_group(Signal::TSTP);
    let _ = suspension.thread_block();
}
