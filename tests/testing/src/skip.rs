//! Skips a test if the machine lacks something that the test needs.
//!
//! A running test cannot report to its runner that it was skipped. So it prints a line with [`MARK`] and
//! returns, and `cargo xtask test` counts it as skipped instead of passed.

use std::fmt::Display;
use std::io::Write;

use nix::unistd::Pid;

use crate::process_tree;

/// The words with which a test reports that it was skipped. The reason follows.
pub const MARK: &str = "this test is skipped: ";
/// Variable that xtask sets for the tests that it runs.
pub const UNDER_XTASK: &str = "TEST_UNDER_XTASK";

/// Equipment that even a machine for continuous integration may lack.
#[derive(Clone, Copy, Debug)]
pub enum Equipment {
    /// A Kubernetes cluster with a real kubelet.
    KubernetesNode,
    /// A compiler and an emulator for aarch64.
    Aarch64Tools,
    /// The baseline's commit, which a shallow clone and a source archive lack.
    GitHistory,
}

/// Marks the running test as skipped. The caller must return without testing anything.
///
/// The summary counts tests by their reason, so the reason names the missing thing and not the test.
///
/// # Panics
/// xtask or nextest runs the test in continuous integration, where a skipped test would be overlooked.
#[track_caller]
pub fn because(reason: impl Display) {
    assert!(
        !is_forbidden(),
        "{reason}; with CI=true, no test may be skipped for this reason"
    );
    mark(reason);
}

fn mark(reason: impl Display) {
    let thread = std::thread::current();
    let line = format!("{}: {MARK}{reason}\n", thread.name().unwrap_or("a thread"));
    // `cargo test` would hide the output of `println!`, because the test passes.
    std::io::stdout().write_all(line.as_bytes()).unwrap();
}

/// Marks the running test as skipped, and ends it together with the processes that it has started.
///
/// # Panics
/// As [`because`]. Also without nextest, since only nextest gives each test a process that can exit.
#[track_caller]
pub fn now(reason: impl Display) -> ! {
    assert!(
        is_under_nextest(),
        "{reason}; `cargo xtask test` installs what it can, and skips the tests that need more"
    );
    because(reason);
    for child in process_tree::children(Pid::this()) {
        process_tree::kill_all(child);
    }
    #[expect(clippy::exit, reason = "a panic would count as a failure")]
    std::process::exit(0)
}

/// Marks the running test as skipped, also in continuous integration.
pub fn for_lack_of(equipment: Equipment) {
    let name = match equipment {
        Equipment::KubernetesNode => "a Kubernetes node",
        Equipment::Aarch64Tools => "tools for aarch64",
        Equipment::GitHistory => "the Git history of the baseline (`git fetch --unshallow`)",
    };
    mark(format!("it needs {name}"));
}

/// Whether the variable `CI` marks this as a CI run.
#[must_use]
pub fn in_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true" || value == "1")
}

/// Plain `cargo test` passes on any machine, also in the CI of a user.
fn is_forbidden() -> bool {
    in_ci() && (is_under_nextest() || std::env::var_os(UNDER_XTASK).is_some())
}

fn is_under_nextest() -> bool {
    std::env::var_os("NEXTEST").is_some()
}

#[cfg(test)]
mod tests {
    use std::process::Output;

    use super::*;
    use crate::child;

    /// Variable with which the tests below make a copy of themselves skip.
    const ROLE: &str = "IS_SKIPPING_COPY";

    /// Runs a test of this module in a new process, in which it skips. `runner` is a variable to set.
    fn run_copy(test: &str, runner: &str, ci: &str) -> Output {
        let test = format!("skip::tests::{test}");
        let program = std::env::current_exe().unwrap();
        let mut copy = child::command(program, &["--exact", &test]);
        copy.env(ROLE, "1")
            .env(runner, "1")
            .env("CI", ci)
            .output()
            .unwrap()
    }

    fn is_marked(output: &Output) -> bool {
        String::from_utf8_lossy(&output.stdout).contains(MARK)
    }

    #[test]
    fn a_skipped_test_is_marked_and_fails_in_ci() {
        if std::env::var_os(ROLE).is_some() {
            return because("a tool is missing");
        }
        for (runner, ci, passes) in [
            ("NEXTEST", "", true),
            ("NEXTEST", "true", false),
            (UNDER_XTASK, "1", false),
            ("CARGO", "true", true),
        ] {
            let output = run_copy("a_skipped_test_is_marked_and_fails_in_ci", runner, ci);
            assert_eq!(output.status.success(), passes, "{runner} CI={ci}");
            assert_eq!(is_marked(&output), passes, "{runner} CI={ci}");
        }
    }

    #[test]
    fn a_missing_program_ends_the_test() {
        if std::env::var_os(ROLE).is_some() {
            let _ = child::command("no-such-program", &["--version"]);
            panic!("the test went on");
        }
        for (runner, ci, passes) in [
            ("NEXTEST", "", true),
            ("NEXTEST", "true", false),
            ("CARGO", "", false),
        ] {
            let output = run_copy("a_missing_program_ends_the_test", runner, ci);
            let printed = String::from_utf8_lossy(&output.stdout);
            assert!(
                printed.contains("no-such-program is not installed"),
                "{printed}"
            );
            assert_eq!(output.status.success(), passes, "{runner} CI={ci}");
            assert_eq!(is_marked(&output), passes, "{runner} CI={ci}");
        }
    }

    #[test]
    fn missing_equipment_is_no_failure_in_ci() {
        if std::env::var_os(ROLE).is_some() {
            return for_lack_of(Equipment::KubernetesNode);
        }
        let output = run_copy("missing_equipment_is_no_failure_in_ci", "NEXTEST", "true");
        assert!(output.status.success());
        assert!(is_marked(&output));
    }
}
