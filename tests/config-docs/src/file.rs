//! Compares a generated file with the one in the repository, or writes it.

use std::path::{Path, PathBuf};

/// Variable with which `cargo xtask docs` makes the tests write the files.
const WRITE: &str = "DOCS_WRITE";

/// The text of a file of the repository. A missing file has an empty text.
pub(crate) fn read(path: &str) -> String {
    std::fs::read_to_string(in_repository(path)).unwrap_or_default()
}

/// Checks that a file of the repository has this text.
pub(crate) fn assert_current(path: &str, text: &str) {
    if read(path) != text {
        let may_write = std::env::var_os(WRITE).is_some();
        assert!(may_write, "{path} is out of date; run `cargo xtask docs`");
        std::fs::write(in_repository(path), text).unwrap();
    }
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}
