//! Edits the comparisons of the released tests, so that they accept longer lists of valid keys. A reworded message
//! is replaced in its record, so that the other messages there still count. A test's assumption about its host is
//! removed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::output_of;

/// Replaces each occurrence of a text in a file of the release.
struct Patch {
    file: &'static str,
    old: &'static str,
    new: &'static str,
}

const PATCHES: [Patch; 5] = [
    Patch {
        file: "crates/testing/src/lib.rs",
        old: "pub mod config_errors;",
        new: "pub mod config_errors; pub mod longer_lists;",
    },
    Patch {
        file: "crates/testing/src/config_errors.rs",
        old: "if message != recorded {",
        new: "if crate::longer_lists::shorten(&message, &recorded) != recorded {",
    },
    Patch {
        file: "images/ambassador-proxy/tests/it/cli.rs",
        old: "expected.assert_eq(&ran(&config,",
        new: "(|text: &str| expected.assert_eq(&testing::longer_lists::shorten(text, expected.data())))(&ran(&config,",
    },
    Patch {
        file: "images/metrics-adapter/tests/it/cli.rs",
        old: "found.contains(warning)",
        new: "testing::longer_lists::shorten(found, warning).contains(warning)",
    },
    // On GitHub's runners, Sentinel resolves `localhost` to `::1`.
    Patch {
        file: "images/ambassador-proxy/tests/it/sentinel.rs",
        old: "another_primary() {\n    let primary = Redis::start(&[]);",
        new: r#"another_primary() { let primary = Redis::start(&["--bind", "127.0.0.1", "-::1"]);"#,
    },
];

/// Patches the unpacked sources of a commit. They may have been patched before.
pub(super) fn apply(commit: &str, source: &Path) -> Result<()> {
    for file in BTreeSet::from(PATCHES.map(|patch| patch.file)) {
        write_if_changed(&source.join(file), &patched(commit, file)?)?;
    }

    let module = source.join("crates/testing/src/longer_lists.rs");
    write_if_changed(&module, include_str!("longer_lists.rs"))
}

/// The text of a released file, with all of its patches.
fn patched(commit: &str, file: &str) -> Result<String> {
    let mut text = output_of("git", &["show", &format!("{commit}:{file}")])?;
    for Patch { old, new, .. } in PATCHES.iter().filter(|patch| patch.file == file) {
        ensure!(
            text.contains(old),
            "{file} of {commit} does not contain `{old}`; adapt the patch in {}",
            file!()
        );
        text = text.replace(old, new);
    }
    Ok(text)
}

/// A new modification time would make cargo build all tests again.
fn write_if_changed(path: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(path).is_ok_and(|present| present == text) {
        return Ok(());
    }
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
