//! Starts programs under the restrictions of a container: few processes, few open files, and a seccomp filter.

use std::process::Command;

use crate::{Child, child, skip};

const REFUSE_CALLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/limits/refuse_calls.py");
/// A user ID above those that systems give out.
const FIRST_FREE_USER: u32 = 1_000_000_000;

/// A user that only this test has. The limit of processes counts all threads of a user, and does not bind root.
#[derive(Debug)]
pub struct OwnUser(u32);

/// Makes a command run where optional calls such as `prctl`, `pidfd_open` and `memfd_create` do not exist.
#[must_use]
pub fn without_optional_calls(command: &Command) -> Command {
    child::through(&["python3", "-I", "-S", REFUSE_CALLS], command)
}

impl OwnUser {
    /// Returns `None` if the test does not run as root; the test is then skipped.
    ///
    /// # Panics
    /// The test must not be skipped; see [`skip::because`].
    #[must_use]
    pub fn new() -> Option<Self> {
        let user = Self(FIRST_FREE_USER + std::process::id());
        let mut trial = user.running(&child::command("true", &[""; 0]));
        if !trial.output().unwrap().status.success() {
            skip::because(crate::needs::NOT_ROOT);
            return None;
        }
        Some(user)
    }

    /// Makes a command run as this user, who may still read and write all files.
    #[must_use]
    pub fn running(&self, command: &Command) -> Command {
        let user = format!("--reuid={}", self.0);
        let group = format!("--regid={}", self.0);
        let wrapper = [
            "setpriv",
            &user,
            &group,
            "--clear-groups",
            "--inh-caps=+dac_override",
            "--ambient-caps=+dac_override",
        ];
        child::through(&wrapper, command)
    }

    /// Changes a limit of a running process of this user. `limit` is a flag of `prlimit`, such as `--nproc=1:`.
    ///
    /// # Panics
    /// The limit cannot be set.
    pub fn limit(&self, process: &Child, limit: &str) {
        let pid = process.pid().to_string();
        let command = child::command("prlimit", &["--pid", &pid, limit]);
        let output = self.running(&command).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
