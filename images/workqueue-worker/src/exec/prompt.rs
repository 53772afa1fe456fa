//! Detects a command that the terminal has stopped, as happens when the command prompts for a password.
//!
//! Commands run in background process groups. They may print to the terminal, but the kernel stops one that reads from
//! the terminal or changes its settings, and nothing would ever continue it.

use processes::Stat;
use processes::descendants::stop_signals;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpid, waitid};

/// Follows the output of such a command.
pub(super) const EXPLANATION: &str = "the command has tried to prompt on the terminal, which commands cannot do; pass \
                                      the answer with a flag, a variable or a file";

/// The signal with which the terminal has stopped the command itself.
pub(super) fn stop_of_command(command: Pid) -> Option<Signal> {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let status = waitid(WaitId::Pid(command), options).ok()??;
    of_terminal(status.stopping_signal()?)
}

/// The same for any process of the command. Wrappers such as `timeout` keep running while their child is stopped.
pub(super) fn stop_of_descendant() -> Option<Signal> {
    if !Stat::of(getpid())?.has_terminal {
        return None;
    }
    stop_signals().into_iter().find_map(of_terminal)
}

fn of_terminal(number: i32) -> Option<Signal> {
    [Signal::TTIN, Signal::TTOU]
        .into_iter()
        .find(|signal| signal.as_raw() == number)
}
