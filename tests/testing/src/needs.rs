//! Lets a test ask for the programs, files and permissions that it needs.
//!
//! If one is missing, these functions do not return: they end the test with [`skip::now`]. A helper can therefore ask
//! on behalf of all its tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{binaries, skip};

/// The reason for skipping a test that creates namespaces.
pub const NO_NAMESPACES: &str = "this user may not create namespaces";
/// The reason for skipping a test that only root can run.
pub const NOT_ROOT: &str = "this user is not root";

/// Directories of daemons, which an ordinary user may not have in `PATH`.
const DAEMON_DIRS: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];

/// The path of a program, if it is in a directory of `PATH` or of daemons. This function never skips a test.
#[must_use]
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(DAEMON_DIRS.map(PathBuf::from))
        .map(|dir| dir.join(name))
        .find(|file| file.is_file())
}

/// Asks for a program, and returns its path.
pub fn program(name: &str) -> PathBuf {
    find(name).unwrap_or_else(|| not_installed(name))
}

/// Asks for a program, and returns a command that runs it with the test's environment.
#[must_use]
pub fn command(name: &str) -> Command {
    Command::new(program(name))
}

/// Asks for binaries that read the `TEST_*` switches, which only debug builds do. The binaries in `TEST_BINARIES` count
/// as release builds.
pub fn debug_build() {
    if !cfg!(debug_assertions) || binaries::other_binaries().is_some() {
        skip::now("only a debug build reads the TEST_* switches");
    }
}

/// Asks for a file or directory that this package installs.
pub fn file(path: impl AsRef<Path>, package: &str) {
    if !path.as_ref().exists() {
        not_installed(package);
    }
}

/// Asks for a package, such as a library of PHP, without which `trial` fails.
pub fn package(name: &str, trial: &mut Command) {
    if !succeeds(trial) {
        not_installed(name);
    }
}

/// Asks for the permission to create the namespaces that these flags of `unshare` name. Root in a container usually
/// lacks it.
pub fn namespaces(flags: &[&str]) {
    if !succeeds(command("unshare").args(flags).arg("true")) {
        skip::now(NO_NAMESPACES);
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

fn not_installed(name: &str) -> ! {
    skip::now(format!("{name} is not installed"))
}

/// Runs the test with this name again in a new network namespace. Returns true in that second run.
///
/// # Panics
/// The test fails there.
#[must_use]
pub fn is_in_own_network(test: &str) -> bool {
    const VARIABLE: &str = "TEST_HAS_OWN_NETWORK";
    if std::env::var_os(VARIABLE).is_some() {
        return true;
    }
    let unshare = || {
        let mut command = command("unshare");
        command.args([
            "--net",
            "sh",
            "-c",
            r#"ip link set lo up && exec "$@""#,
            "sh",
        ]);
        command
    };
    program("ip");
    namespaces(&["--net"]);

    let mut again = unshare();
    again
        .arg(std::env::current_exe().unwrap())
        .env(VARIABLE, "1");
    let output = again.args(["--exact", test]).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
    false
}
