//! Identifies the sources of a checkout.

use std::fmt;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::process::output_of;

/// The full hash of a Git commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commit(String);

impl Commit {
    /// The commit of the checkout at `root`. Fails if a file is changed or untracked, because the commit then does not
    /// describe the sources.
    pub(crate) fn of_clean_checkout(root: &Path) -> Result<Self> {
        let root = root.to_string_lossy();
        let status = [
            "-C",
            &root,
            "status",
            "--porcelain",
            "--untracked-files=normal",
        ];
        let changes = output_of("git", &status)?;
        ensure!(
            changes.is_empty(),
            "{root} has uncommitted changes; commit these files, or move them out of the checkout:\n{changes}"
        );
        output_of("git", &["-C", &root, "rev-parse", "HEAD"]).map(Self)
    }

    /// Returns `None` unless the text is a full hash.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_hash =
            [40, 64].contains(&text.len()) && text.bytes().all(|it| it.is_ascii_hexdigit());
        is_hash.then(|| Self(text.to_owned()))
    }
}

impl fmt::Display for Commit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
