//! Checks Python files: all of them with ruff, and those that are not tests with mypy.

use std::path::Path;
use std::process::Command;

use anyhow::{Error, Result};
use testing::python::{checked, install};

use crate::process::run as run_command;
use crate::setup::{MYPY, RUFF};

/// Checks the Python files below a directory that has a `ruff.toml`.
pub(super) fn check(root: &Path) -> Result<()> {
    let ruff = install(RUFF).map_err(Error::msg)?.join("ruff");
    let ruff = |arguments: &[&str]| {
        let mut command = Command::new(&ruff);
        command.args(arguments).arg("--no-cache").current_dir(root);
        command
    };
    let listing = checked(&mut ruff(&["check", "--show-files"])).map_err(Error::msg)?;
    let listing = String::from_utf8_lossy(&listing.stdout);
    let mut files: Vec<&Path> = listing.lines().map(Path::new).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "py"));
    println!("Python files to check: {}", files.len());
    if files.is_empty() {
        return Ok(());
    }
    run_command(&mut ruff(&["check"]))?;
    run_command(&mut ruff(&["format", "--check"]))?;

    let mypy = install(MYPY).map_err(Error::msg)?.join("mypy");
    let root = root.canonicalize()?;
    for file in files {
        let file = file.strip_prefix(&root)?;
        if is_test(file) {
            continue;
        }
        // Each file is checked alone, because mypy refuses two modules of one name, such as `app.py` of two recipes.
        // The libraries that they import are installed only in containers. Errors in an imported file are
        // silenced, because that file's own check reports them.
        let mut command = Command::new(&mypy);
        command.args([
            "--strict",
            "--ignore-missing-imports",
            "--follow-imports=silent",
        ]);
        command.args(["--allow-untyped-decorators", "--cache-dir"]);
        command.arg(testing::cache_dir().join("mypy"));
        run_command(command.arg(file).current_dir(&root))?;
    }
    Ok(())
}

fn is_test(file: &Path) -> bool {
    file.components().any(|dir| dir.as_os_str() == "tests")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const WITHOUT_TYPES: &str = "def double(number):\n    return 2 * number\n";
    const WITH_TYPES: &str = "def double(number: int) -> int:\n    return 2 * number\n";
    const UNUSED_IMPORT: &str = "import os\n";

    #[test]
    fn all_files_are_checked_and_only_sources_need_types() {
        if testing::python::programs(RUFF).is_none() {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        fs::copy(e2e::root().join("ruff.toml"), root.path().join("ruff.toml")).unwrap();

        for (path, text, failing_tool) in [
            ("images/a/tests/new.py", WITHOUT_TYPES, None),
            ("images/a/tests/new.py", UNUSED_IMPORT, Some("ruff")),
            ("compose/metrics/new.py", WITH_TYPES, None),
            ("compose/metrics/new.py", WITHOUT_TYPES, Some("mypy")),
        ] {
            let file = root.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, text).unwrap();

            let error = check(root.path()).err().map(|error| error.to_string());
            let tool = error.as_ref().and_then(|error| error.split(' ').next());
            assert_eq!(tool, failing_tool, "{path}: {text}: {error:?}");
            fs::remove_file(file).unwrap();
        }
    }
}
