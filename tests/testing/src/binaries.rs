//! Chooses which build of our binaries a test runs.

use std::path::{Path, PathBuf};

/// The binary that a test runs: the built one, or that of the same name in the directory `TEST_BINARIES` if this
/// variable is set. So tests can run with the binaries of a release.
#[must_use]
pub fn program_under_test(built: &Path) -> PathBuf {
    match (other_binaries(), built.file_name()) {
        (Some(dir), Some(name)) => dir.join(name),
        _ => built.to_owned(),
    }
}

/// The directory `TEST_BINARIES`, if this variable is set. A relative path starts at the root of the workspace.
#[must_use]
pub fn other_binaries() -> Option<PathBuf> {
    std::env::var_os("TEST_BINARIES").map(|dir| crate::repository().join(dir))
}

/// Whether cargo has built this binary together with the running test, which is in a subdirectory beside it.
pub(crate) fn is_built_with_test(program: &Path) -> bool {
    let test = std::env::current_exe().unwrap_or_default();
    let dir = program.parent().and_then(|dir| dir.canonicalize().ok());
    // Some tests start their own executable, which is none of our binaries.
    dir.is_some_and(|dir| test.ancestors().skip(2).any(|it| it == dir))
}
