//! Names and numbers of signals, and the descriptor from which this process reads its signals.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::libc;
use nix::sys::signal::{self, SigSet, SigmaskHow};
use nix::sys::signalfd::{SfdFlags, SignalFd};
pub(crate) use rustix::process::Signal;
use rustix_libc_wrappers::process::SignalExt;

use crate::invalid_value::InvalidValue;

/// The signals of this process, which are blocked and read one by one.
pub(crate) enum Signals {
    Descriptor(SignalFd),
    /// The kernel has refused the descriptor, so handlers set a flag for each signal.
    Flags(Vec<(Signal, Arc<AtomicBool>)>),
}

/// Signals that stay blocked with [`Signals::Flags`]. A handler cannot tell whether this process has caused them.
const WITHOUT_FLAG: [signal::Signal; 9] = [
    signal::Signal::SIGBUS,
    signal::Signal::SIGFPE,
    signal::Signal::SIGILL,
    signal::Signal::SIGSEGV,
    signal::Signal::SIGPIPE,
    signal::Signal::SIGXFSZ,
    signal::Signal::SIGTSTP,
    signal::Signal::SIGTTIN,
    signal::Signal::SIGTTOU,
];

/// A signal that has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Received {
    pub(crate) signal: Signal,
    /// Whether the kernel has sent it, as for a key or a new size of the terminal.
    pub(crate) is_from_kernel: bool,
}

/// Reads `TERM`, `sigterm`, `15` or `RTMIN+3`.
pub(crate) fn parse(text: &str) -> Result<Signal, InvalidValue> {
    let upper = text.trim().to_ascii_uppercase();
    let name = upper.trim_prefix("SIG");

    let number = if let Some(rest) = name.strip_prefix("RTMIN") {
        real_time_number(Signal::rt_min(), rest)
    } else if let Some(rest) = name.strip_prefix("RTMAX") {
        real_time_number(Signal::rt_max(), rest)
    } else {
        format!("SIG{name}")
            .parse::<signal::Signal>()
            .ok()
            .map(|it| it as i32)
            .or(name.parse().ok())
    };
    number.and_then(from_number).ok_or_else(|| {
        InvalidValue("expected a signal such as TERM, SIGQUIT, 15 or RTMIN+3".to_owned())
    })
}

/// The number of the real-time signal at an offset such as `+3` from `base`. An empty offset means `base` itself.
fn real_time_number(base: Signal, offset: &str) -> Option<i32> {
    let offset: i8 = match offset {
        "" => 0,
        text => text.parse().ok()?,
    };
    let number = base.as_raw() + i32::from(offset);
    let real_time = Signal::rt_min().as_raw()..=Signal::rt_max().as_raw();
    real_time.contains(&number).then_some(number)
}

pub(crate) fn from_number(number: i32) -> Option<Signal> {
    <Signal as SignalExt>::from_raw(number)
}

/// The name of a signal, such as `SIGTERM`.
pub(crate) fn name(signal: Signal) -> String {
    match signal::Signal::try_from(signal.as_raw()) {
        Ok(named) => named.as_str().to_owned(),
        Err(_) => format!("SIGRTMIN+{}", signal.as_raw() - Signal::rt_min().as_raw()),
    }
}

/// Makes sure that children ignore none of the standard signals. All signals must be blocked already.
pub(crate) fn reset_ignored() {
    // A child inherits that a signal is ignored, but not a handler. The handlers never run.
    let numbers = signal::Signal::iterator().map(|signal| signal as i32);
    for number in numbers.filter(|number| !signal_hook::consts::FORBIDDEN.contains(number)) {
        let _ = signal_hook::flag::register(number, Arc::default());
    }
}

impl Signals {
    /// Blocks all signals in this thread and in those that it starts. Must be called before any thread is started.
    pub(crate) fn block() -> io::Result<Self> {
        let all = SigSet::all();
        signal::sigprocmask(SigmaskHow::SIG_BLOCK, Some(&all), None)?;
        // If the parent has left SIGCHLD ignored, the kernel would discard the exit codes of all children. A handler
        // undoes that. It never runs, because the signal is blocked.
        signal_hook::flag::register(libc::SIGCHLD, Arc::default())?;
        match SignalFd::with_flags(&all, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC) {
            Ok(descriptor) => Ok(Self::Descriptor(descriptor)),
            Err(_) => Ok(Self::Flags(register_flags())),
        }
    }

    /// The descriptor that is readable while signals wait. Without one, the caller must poll.
    pub(crate) fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Descriptor(descriptor) => Some(descriptor.as_fd()),
            Self::Flags(_) => None,
        }
    }

    /// The next signal that waits.
    pub(crate) fn next(&self) -> Option<Received> {
        match self {
            Self::Descriptor(descriptor) => next_from_descriptor(descriptor),
            Self::Flags(flags) => next_from_flags(flags),
        }
    }
}

/// Signals that this process has caused itself, by writing to a closed pipe or to a file that is too large, are not
/// meant for the program and are skipped.
fn next_from_descriptor(descriptor: &SignalFd) -> Option<Received> {
    loop {
        let info = descriptor.read_signal().ok()??;
        let Some(signal) = from_number(info.ssi_signo.cast_signed()) else {
            continue;
        };
        if info.ssi_pid != std::process::id() || signal == Signal::CHILD {
            return Some(Received {
                signal,
                is_from_kernel: info.ssi_code == libc::SI_KERNEL,
            });
        }
    }
}

fn register_flags() -> Vec<(Signal, Arc<AtomicBool>)> {
    let mut flags = Vec::new();
    for signal in (1..=Signal::rt_max().as_raw()).filter_map(from_number) {
        let number = signal.as_raw();
        let is_left_out = signal_hook::consts::FORBIDDEN.contains(&number)
            || WITHOUT_FLAG.iter().any(|it| *it as i32 == number);
        let flag = Arc::default();
        if !is_left_out && signal_hook::flag::register(number, Arc::clone(&flag)).is_ok() {
            flags.push((signal, flag));
        }
    }
    flags
}

fn next_from_flags(flags: &[(Signal, Arc<AtomicBool>)]) -> Option<Received> {
    let mut handled = SigSet::all();
    for signal in WITHOUT_FLAG {
        handled.remove(signal);
    }
    // The handlers of waiting signals run between these two calls, which cannot fail with valid signals.
    let _ = handled.thread_unblock();
    let _ = handled.thread_block();

    let (signal, _) = flags
        .iter()
        .find(|(_, flag)| flag.swap(false, Ordering::SeqCst))?;
    Some(Received {
        signal: *signal,
        is_from_kernel: *signal == Signal::WINCH,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_may_be_written_in_the_usual_ways() {
        for text in ["TERM", "SIGTERM", "sigterm", "15", " term "] {
            assert_eq!(parse(text), Ok(Signal::TERM), "{text}");
        }
        assert_eq!(name(parse("SIGRTMIN+3").unwrap()), "SIGRTMIN+3");
        assert_eq!(parse("RTMAX").unwrap().as_raw(), 64);
        for text in ["", "0", "65", "-15", "RTMIN-20", "RTMAX+1", "STOPP"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
