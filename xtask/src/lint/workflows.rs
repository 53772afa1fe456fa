//! Checks the files of GitHub Actions. GitHub ignores a scheduled workflow that it cannot read.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{command, run as run_command};
use crate::setup::on_path;

/// Parses every YAML file below `.github`, and runs `actionlint` if it is installed.
pub(super) fn check(root: &Path) -> Result<()> {
    parse_all(&root.join(".github"))?;
    if !on_path("actionlint") {
        println!("actionlint is not installed, so the workflows were only parsed");
        return Ok(());
    }
    run_command(command("actionlint", &[]).current_dir(root))
}

fn parse_all(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            parse_all(&path)?;
        } else if path
            .extension()
            .is_some_and(|it| it == "yml" || it == "yaml")
        {
            serde_saphyr::from_str::<Value>(&fs::read_to_string(&path)?)
                .with_context(|| format!("{} is not valid YAML", path.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_colon_in_an_unquoted_command_is_reported_with_file_and_line() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("workflows/nightly.yml");
        fs::create_dir(file.parent().unwrap()).unwrap();

        fs::write(&file, "steps:\n  - run: test recipes:: helm::\n").unwrap();
        let error = format!("{:#}", parse_all(dir.path()).unwrap_err());
        assert!(
            error.contains("nightly.yml") && error.contains("line 2"),
            "{error}"
        );

        fs::write(&file, "steps:\n  - run: 'test recipes:: helm::'\n").unwrap();
        parse_all(dir.path()).unwrap();
    }
}
