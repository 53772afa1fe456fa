//! Gives programs under test the default effect of signals, however the tests were started.
//!
//! A shell that starts a command in the background makes it ignore SIGINT and SIGQUIT, and `nohup` makes
//! it ignore SIGHUP. Child processes inherit ignored signals. So a program under test would miss every
//! such signal that arrives before it has installed its own handlers.

use std::sync::Once;

use tokio::signal::unix::{SignalKind, signal};

/// Makes sure that SIGHUP, SIGINT, SIGQUIT and SIGTERM have their default effect on all programs that
/// this process starts from now on.
///
/// A started program inherits ignored signals from its parent, but not the parent's handlers: these
/// signals get their default effect. So this function replaces each ignored signal by a handler that
/// does nothing. The effect on this process is the same as before.
///
/// # Panics
/// The system refuses a handler.
pub(crate) fn start_programs_with_defaults() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // tokio panics if a runtime is dropped on a thread that runs asynchronous code, as the thread of
        // a test may do. A new thread does not.
        std::thread::spawn(handle_ignored_signals).join().unwrap();
    });
}

fn handle_ignored_signals() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let _entered = runtime.enter();

    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    for signal_kind in ignored(&status) {
        // tokio never removes a handler, so the returned stream is not needed.
        drop(signal(signal_kind).unwrap());
    }
}

/// Reads the file `status` of a process in `/proc`, and returns which of SIGHUP, SIGINT, SIGQUIT and
/// SIGTERM the process ignores.
fn ignored(status: &str) -> Vec<SignalKind> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = u64::from_str_radix(mask.unwrap().trim(), 16).unwrap();
    let mut kinds = vec![
        SignalKind::hangup(),
        SignalKind::interrupt(),
        SignalKind::quit(),
        SignalKind::terminate(),
    ];
    kinds.retain(|kind| mask & (1 << (kind.as_raw_value() - 1)) != 0);
    kinds
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::child;

    #[test]
    fn programs_do_not_ignore_signals() {
        let output = child::command("cat", &["/proc/self/status"])
            .output()
            .unwrap();
        let status = String::from_utf8(output.stdout).unwrap();
        assert_eq!(ignored(&status), []);
    }

    /// Runs the test `programs_do_not_ignore_signals` in a process that ignores all four signals.
    #[test]
    fn programs_do_not_ignore_signals_although_the_tests_do() {
        let test = "signals::tests::programs_do_not_ignore_signals";
        let output = Command::new("sh")
            .args(["-c", "trap '' HUP INT QUIT TERM; exec \"$@\"", "sh"])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", test])
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{report}");
        assert!(report.contains("1 passed"), "{report}");
    }
}
