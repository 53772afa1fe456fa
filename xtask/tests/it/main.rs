//! Tests that enforce the repository's conventions, which a reviewer would otherwise have to check.

mod benchmarks;
mod cycles;
mod features;
mod layers;
mod names;
mod platforms;
mod recipes;
mod schemas;
mod text;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The root directory of the workspace.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A file of the tree, by its path from the root.
fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Paths of all files that are, or would be, under version control.
fn files() -> Vec<String> {
    static FILES: LazyLock<Vec<String>> = LazyLock::new(list_files);
    FILES.clone()
}

fn list_files() -> Vec<String> {
    let output = testing::needs::command("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .expect("git lists the files");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout).expect("paths are UTF-8");
    // A file deleted but not yet staged is still listed.
    let mut files: Vec<String> = text
        .lines()
        .filter(|path| root().join(path).is_file())
        .map(str::to_owned)
        .collect();
    // Git lists new files before those that it tracks.
    files.sort();
    files
}

/// The images: the directories of `images/`, sorted.
fn images() -> Vec<String> {
    let mut names: Vec<String> = files()
        .iter()
        .filter_map(|path| path.strip_prefix("images/")?.strip_suffix("/Cargo.toml"))
        .filter(|name| !name.contains('/'))
        .map(str::to_owned)
        .collect();
    names.sort();
    names
}

/// The recipes: the files of `compose/`, sorted.
fn recipes() -> Vec<String> {
    let mut names: Vec<String> = files()
        .iter()
        .filter_map(|path| path.strip_prefix("compose/")?.strip_suffix(".yml"))
        .filter(|name| !name.contains('/'))
        .map(str::to_owned)
        .collect();
    names.sort();
    names
}
