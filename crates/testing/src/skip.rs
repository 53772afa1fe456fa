//! Skips a test if the machine lacks something that the test needs.
//!
//! A running test cannot report to its runner that it was skipped. So it prints a line that begins with [`MARK`] and
//! returns, and `cargo xtask test` counts it as skipped instead of passed.

use std::fmt::Display;

/// Beginning of the line with which a test reports that it was skipped. The reason follows.
pub const MARK: &str = "this test is skipped: ";

/// Equipment that even a machine for continuous integration may lack.
#[derive(Clone, Copy, Debug)]
pub enum Equipment {
    /// A Kubernetes cluster with a real kubelet.
    KubernetesNode,
    /// A compiler and an emulator for aarch64.
    Aarch64Tools,
}

/// Marks the running test as skipped. The caller must return without testing anything.
///
/// # Panics
/// The test runs in continuous integration, where a skipped test would be overlooked.
#[track_caller]
pub fn because(reason: impl Display) {
    assert!(
        !in_ci(),
        "{reason}; with CI=true, no test may be skipped for this reason"
    );
    println!("{MARK}{reason}");
}

/// Whether one of these programs is missing, in which case the running unit test is marked as skipped.
///
/// # Panics
/// As [`because`], but only under nextest: plain `cargo test --lib` must pass with nothing installed.
#[must_use]
#[track_caller]
pub fn lacks(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = |program: &str| {
        std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
    };
    let Some(missing) = programs.iter().find(|program| !is_installed(program)) else {
        return false;
    };

    let reason = format!("{missing} is not installed; `cargo xtask setup` installs it");
    if std::env::var_os("NEXTEST").is_some() {
        because(reason);
    } else {
        println!("{MARK}{reason}");
    }
    true
}

/// Marks the running test as skipped, also in continuous integration.
pub fn for_lack_of(equipment: Equipment) {
    let name = match equipment {
        Equipment::KubernetesNode => "a Kubernetes node",
        Equipment::Aarch64Tools => "tools for aarch64",
    };
    println!("{MARK}it needs {name}");
}

/// Whether the variable `CI` marks this as a CI run.
fn in_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true" || value == "1")
}

#[cfg(test)]
mod tests {
    use std::process::Output;

    use super::*;
    use crate::child;

    /// Variable with which the tests below make a copy of themselves skip.
    const ROLE: &str = "IS_SKIPPING_COPY";

    /// Runs a test of this module in a new process, in which it skips.
    fn run_copy(test: &str, ci: &str) -> Output {
        let test = format!("skip::tests::{test}");
        let program = std::env::current_exe().unwrap();
        let mut copy = child::command(program, &["--exact", &test, "--nocapture"]);
        copy.env(ROLE, "1").env("CI", ci).output().unwrap()
    }

    fn is_marked(output: &Output) -> bool {
        String::from_utf8_lossy(&output.stdout).contains(MARK)
    }

    #[test]
    fn a_skipped_test_is_marked_and_fails_in_ci() {
        if std::env::var_os(ROLE).is_some() {
            return because("a tool is missing");
        }
        for (ci, passes) in [("", true), ("true", false), ("1", false)] {
            let output = run_copy("a_skipped_test_is_marked_and_fails_in_ci", ci);
            assert_eq!(output.status.success(), passes, "CI={ci}");
            assert_eq!(is_marked(&output), passes, "CI={ci}");
        }
    }

    #[test]
    fn missing_equipment_is_no_failure_in_ci() {
        if std::env::var_os(ROLE).is_some() {
            return for_lack_of(Equipment::KubernetesNode);
        }
        let output = run_copy("missing_equipment_is_no_failure_in_ci", "true");
        assert!(output.status.success());
        assert!(is_marked(&output));
    }
}
