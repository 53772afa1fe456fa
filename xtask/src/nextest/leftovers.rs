//! Finds the processes that a command and its descendants leave running.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::prctl;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use testing::{process_tree, wait};

/// Time limit for a process that the last test killed to exit.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// Runs a command, and kills the processes that outlive it. Returns whether the command has succeeded, and a
/// description of each of these processes.
pub(super) fn run_and_clean_up(command: &mut Command) -> Result<(bool, Vec<String>)> {
    // Orphans become children of this process, whatever process group or session they have.
    prctl::set_child_subreaper(true)
        .context("cannot become a subreaper, to find processes that tests leave behind")?;
    let shared_servers = running_children();
    let orphans = || {
        let mut children = running_children();
        children.retain(|child| !shared_servers.contains(child));
        children
    };
    let child = command.spawn().context("cannot start cargo nextest")?;
    let is_success = reap_until_end_of(Pid::from_raw(child.id().cast_signed()))?;

    let start = Instant::now();
    let _ = wait::came(|| orphans().is_empty() || start.elapsed() > ENDS_WITHIN);
    let mut leftovers = Vec::new();
    for orphan in orphans() {
        leftovers.push(describe(orphan));
        process_tree::kill_all(orphan);
    }
    let _ = wait::came(|| orphans().is_empty());

    // Daemons that later steps start, such as Docker's, must not count as leftovers.
    prctl::set_child_subreaper(false).context("cannot stop being a subreaper after the tests")?;
    Ok((is_success, leftovers))
}

/// Reaps children until this one has exited, and returns whether it succeeded. Tests wait for orphans to disappear, so
/// these must be reaped at once.
fn reap_until_end_of(child: Pid) -> Result<bool> {
    loop {
        let status = waitpid(None, None).context("cannot wait for cargo nextest to exit")?;
        if status.pid() == Some(child) {
            return Ok(status == WaitStatus::Exited(child, 0));
        }
    }
}

/// Reaps the children that have exited, and returns the others.
fn running_children() -> Vec<Pid> {
    let mut children = process_tree::children(Pid::this());
    children
        .retain(|&child| waitpid(child, Some(WaitPidFlag::WNOHANG)) == Ok(WaitStatus::StillAlive));
    children
}

fn describe(process: Pid) -> String {
    let arguments = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    let command_line = String::from_utf8_lossy(&arguments).replace('\0', " ");
    format!("process {process}: {}", command_line.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Variable that marks the copy of the test that runs in its own process.
    const IS_ALONE: &str = "LEFTOVERS_TEST_IS_ALONE";

    #[test]
    fn a_daemon_is_named_and_killed() {
        // With `cargo test`, this would reap the children of other tests.
        if std::env::var_os(IS_ALONE).is_none() {
            let mut copy = Command::new(std::env::current_exe().unwrap());
            copy.args([
                "--exact",
                "nextest::leftovers::tests::a_daemon_is_named_and_killed",
            ]);
            let output = testing::python::checked(copy.env(IS_ALONE, "1")).unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
            return;
        }

        let mut command = Command::new("sh");
        command.args(["-c", "setsid sleep 1234 >/dev/null 2>&1 & true & exit 3"]);
        let (is_success, leftovers) = run_and_clean_up(&mut command).unwrap();

        assert!(!is_success);
        assert_eq!(leftovers.len(), 1, "{leftovers:?}");
        assert!(leftovers[0].ends_with("sleep 1234"), "{leftovers:?}");
        assert_eq!(running_children(), []);
    }
}
