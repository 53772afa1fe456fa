//! Runs one scenario under Debian's tini, dumb-init and catatonit and under container-init, and compares the results.
//!
//! Every run has a PID namespace of its own, so a scenario can neither signal other processes nor leave any behind.

use std::ffi::OsStr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use testing::child;

use crate::differences::Difference;

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_container-init");
/// The programs that run under the init process. The first argument selects one.
pub(crate) const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/init_programs.py");
pub(crate) const PATH: &str = "/usr/local/bin:/usr/bin:/bin";

/// Starts a command as PID 1 and as the leader of a session, as a container engine does. A run that hangs is killed.
pub(crate) const CONTAINER: [&str; 10] = [
    "timeout",
    "--foreground",
    "--signal=KILL",
    "60",
    "unshare",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    "setsid",
];

/// An init program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::enum_variant_names, reason = "dumb-init has this name")]
pub(crate) enum Init {
    Tini,
    DumbInit,
    Catatonit,
    /// container-init through a link with the name `tini`.
    AsTini,
    AsDumbInit,
    AsCatatonit,
    /// container-init under its own name, with `--interface off`.
    Own,
    OwnWithInterface,
}

use Init::{AsCatatonit, AsDumbInit, AsTini, Catatonit, DumbInit, Own, OwnWithInterface, Tini};

pub(crate) const ALL: [Init; 8] = [
    Tini,
    DumbInit,
    Catatonit,
    AsTini,
    AsDumbInit,
    AsCatatonit,
    Own,
    OwnWithInterface,
];
pub(crate) const WITHOUT_INTERFACE: [Init; 7] = [
    Tini,
    DumbInit,
    Catatonit,
    AsTini,
    AsDumbInit,
    AsCatatonit,
    Own,
];
pub(crate) const ORIGINALS: [Init; 3] = [Tini, DumbInit, Catatonit];
pub(crate) const TINI: [Init; 2] = [Tini, AsTini];
pub(crate) const DUMB_INIT: [Init; 2] = [DumbInit, AsDumbInit];
pub(crate) const CATATONIT: [Init; 2] = [Catatonit, AsCatatonit];
pub(crate) const OWN: [Init; 2] = [Own, OwnWithInterface];

/// The output and the exit status of a run.
pub(crate) struct Outcome {
    /// Standard output.
    pub(crate) lines: Vec<String>,
    /// Standard error.
    pub(crate) messages: String,
    /// `None` if a signal has ended the run.
    pub(crate) exit_code: Option<i32>,
}

// === impl Init ===

impl Init {
    /// The command line `INIT FLAGS -- PROGRAM`.
    pub(crate) fn command(self, flags: &[&str], program: &[impl AsRef<OsStr>]) -> Command {
        let mut command = self.with_words(flags);
        command.arg("--").args(program);
        command
    }

    /// The command line `INIT WORDS`.
    pub(crate) fn with_words(self, words: &[&str]) -> Command {
        let own_flags: &[&str] = match self {
            Own => &["--interface", "off"],
            OwnWithInterface => &["--probe-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"],
            _ => &[],
        };
        let mut command = child::command(self.path(), own_flags);
        command.args(words).env("PATH", PATH);
        command
    }

    /// Runs a program of `init_programs.py`, with this init as PID 1.
    pub(crate) fn program(self, flags: &[&str], name: &str) -> Outcome {
        as_process_1(&self.command(flags, &[PROGRAMS, name]))
    }

    /// Runs a shell script, with this init as PID 1.
    pub(crate) fn script(self, flags: &[&str], script: &str) -> Outcome {
        as_process_1(&self.command(flags, &["sh", "-c", script]))
    }

    fn path(self) -> PathBuf {
        match self {
            Tini => "/usr/bin/tini".into(),
            DumbInit => "/usr/bin/dumb-init".into(),
            Catatonit => "/usr/bin/catatonit".into(),
            AsTini => link("tini"),
            AsDumbInit => link("dumb-init"),
            AsCatatonit => link("catatonit"),
            Own | OwnWithInterface => BINARY.into(),
        }
    }
}

/// A link to container-init with another name.
pub(crate) fn link(name: &str) -> PathBuf {
    link_to(BINARY, name)
}

/// A link with this name, which all tests share.
pub(crate) fn link_to(target: &str, name: &str) -> PathBuf {
    // Each profile has its own binary, and so needs its own links.
    let dir = Path::new(BINARY).with_file_name("container-init-links");
    std::fs::create_dir_all(&dir).unwrap();
    let link = dir.join(name);
    if std::fs::read_link(&link).is_ok_and(|previous| previous != Path::new(target)) {
        let _ = std::fs::remove_file(&link);
    }
    // Another test may have created the link.
    let _ = symlink(target, &link);
    link
}

// === impl Outcome ===

impl Outcome {
    /// The output and the exit code, such as `got TERM, exit 0`.
    pub(crate) fn summary(&self) -> String {
        let end = match self.exit_code {
            Some(code) => format!("exit {code}"),
            None => "killed".to_owned(),
        };
        [&self.lines[..], &[end]].concat().join(", ")
    }
}

/// Runs a command to its end.
pub(crate) fn run(mut command: Command) -> Outcome {
    let output = command.output().unwrap();
    let lines = String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(str::to_owned)
        .collect();
    let messages = String::from_utf8_lossy(&output.stderr).into_owned();
    Outcome {
        lines,
        messages,
        exit_code: output.status.code(),
    }
}

pub(crate) fn as_process_1(command: &Command) -> Outcome {
    run(child::through(&CONTAINER, command))
}

/// Runs a command as an ordinary process, whose parent is a shell.
pub(crate) fn as_ordinary_process(command: &Command) -> Outcome {
    under_shell(r#""$@"; exit $?"#, command)
}

/// Runs a shell script as PID 1. The script gets the command as `"$@"`.
pub(crate) fn under_shell(script: &str, command: &Command) -> Outcome {
    as_process_1(&child::through(&["sh", "-c", script, "sh"], command))
}

/// Skips the test unless this machine can run the scenarios.
pub(crate) fn require_originals() {
    for program in ["tini", "dumb-init", "catatonit", "python3"] {
        testing::needs::file(format!("/usr/bin/{program}"), program);
    }
    testing::needs::namespaces(&["--pid", "--fork", "--mount-proc"]);
}

/// Checks that a scenario has the same result under all these inits.
#[track_caller]
pub(crate) fn same(inits: &[Init], expected: &str, scenario: impl Fn(Init) -> Outcome + Sync) {
    compare(inits, expected, &[], scenario);
}

/// Like [`same`], but some originals have another result. Each such case must be a row in the manual.
#[track_caller]
pub(crate) fn compare(
    inits: &[Init],
    expected: &str,
    differences: &[(Difference, &[Init], &str)],
    scenario: impl Fn(Init) -> Outcome + Sync,
) {
    require_originals();
    let scenario = &scenario;
    let outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let runs: Vec<_> = inits
            .iter()
            .map(|init| scope.spawn(move || scenario(*init)))
            .collect();
        runs.into_iter().map(|run| run.join().unwrap()).collect()
    });

    let mut failures = Vec::new();
    for (init, outcome) in inits.iter().zip(outcomes) {
        let expected = differences
            .iter()
            .find(|(_, inits, _)| inits.contains(init))
            .map_or(expected, |(_, _, result)| result);
        let found = outcome.summary();
        if found != expected {
            let messages = outcome.messages;
            failures.push(format!(
                "{init:?}: expected {expected:?}, found {found:?}\n{messages}"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
