//! `recipes`: writes the directory `patterns`, with the files that a project's Compose file or kustomization refers to.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::release::recipes::files;

/// These have the same paths in the repository and in the archive of a release.
const PATHS: [&str; 6] = [
    "compose/sidecars",
    "kubernetes/bases",
    "kubernetes/components",
    "kubernetes/helm",
    "kubernetes/policies",
    "LICENSE",
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Directory to write, such as my-project/patterns. It must be new or empty.
    dir: PathBuf,
    /// Registry that has the images, such as registry.example.com/team.
    #[arg(long)]
    registry: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let dir = &args.dir;
    let has_files = fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
    ensure!(
        !has_files,
        "{} is not empty; name a new directory, such as my-project/patterns, or remove the old copy first",
        dir.display()
    );

    let files = files(&PATHS, args.registry.as_deref())?;
    for (path, bytes) in &files {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap_or(dir))
            .and_then(|()| fs::write(&path, bytes))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    println!("Wrote {} files to {}", files.len(), dir.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_complete_and_is_never_overwritten() {
        testing::needs::program("git");
        let project = tempfile::tempdir().unwrap();
        let args = Args {
            dir: project.path().join("patterns"),
            registry: Some("example.com/team".to_owned()),
        };
        run(&args).unwrap();

        let mut references = 0;
        for (path, bytes) in files(&PATHS, None).unwrap() {
            let text = String::from_utf8(bytes).unwrap();
            let words = text
                .lines()
                .filter(|line| !line.trim_start().starts_with('#'))
                .flat_map(|line| line.split([' ', '[', ']', '}', ',']));
            for relative in words.filter(|word| word.starts_with("../")) {
                let target = args.dir.join(&path).with_file_name(relative);
                assert!(target.exists(), "{path} refers to {relative}");
                references += 1;
            }
        }
        assert!(references > 0);

        let pod = args.dir.join("compose/sidecars/pod.yml");
        let fragment = fs::read_to_string(&pod).unwrap();
        assert!(fragment.contains("example.com/team/container-init:"));

        fs::write(&pod, "edited").unwrap();
        assert!(run(&args).is_err());
        assert_eq!(fs::read_to_string(&pod).unwrap(), "edited");
    }
}
