//! The Git commit of the running binary, for `--version`, `/mgmt/v1/info` and the metric `build_info`.

use std::sync::OnceLock;

pub use build_commit::commit as of_build;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Stores the commit. Each `main.rs` begins with `commit::set(commit::of_build!())`.
pub fn set(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The hash of the commit, or `unknown`.
#[must_use]
pub fn get() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}
