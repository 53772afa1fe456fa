//! Maps changed files to the images that they can break.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};

use crate::process::{all_images, output_of, recipes_of};

/// Documents that no test of an image reads.
const PROSE: [&str; 12] = [
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "docs/README.md",
    "docs/contributing/architecture.md",
    "docs/contributing/design-decisions.md",
    "docs/glossary.md",
    "docs/operate/upgrade.md",
    "docs/pictures",
    "docs/contributing/style.md",
    "docs/contributing/testing.md",
    "tests/README.md",
];

#[derive(Default)]
pub(super) struct Changes {
    /// The images whose own files have changed.
    pub(super) images: BTreeSet<String>,
    /// Whether a shared or unknown file has changed.
    pub(super) touches_all: bool,
}

impl Changes {
    /// Compares the files in a repository with the commit at which its branch left `revision`, and prints what each
    /// changed file selects.
    pub(super) fn since(repository: &Path, revision: &str) -> Result<Self> {
        let mut owners = Vec::new();
        for image in all_images()? {
            owners.push((paths_of(&image)?, image));
        }

        let mut changes = Self::default();
        for file in changed_files(repository, revision)? {
            let images: Vec<String> = owners
                .iter()
                .filter(|(paths, _)| is_among(&file, paths))
                .map(|(_, image)| image.clone())
                .collect();
            if !images.is_empty() {
                println!("{file}: {}", images.join(", "));
                changes.images.extend(images);
            } else if is_among(&file, &PROSE) {
                println!("{file}: no image");
            } else {
                println!("{file}: all images");
                changes.touches_all = true;
            }
        }
        Ok(changes)
    }
}

/// The files and directories that belong to an image.
fn paths_of(image: &str) -> Result<Vec<String>> {
    let mut paths = vec![
        format!("Dockerfile.{image}"),
        format!("compose/sidecars/{image}.yml"),
        format!("docs/{image}"),
        format!("images/{image}"),
        format!("schemas/{image}.openapi.json"),
        format!("schemas/{image}.schema.json"),
    ];
    for recipe in recipes_of(image)? {
        paths.push(format!("compose/{recipe}"));
        paths.push(format!("compose/{recipe}.yml"));
    }
    Ok(paths)
}

fn is_among(file: &str, paths: &[impl AsRef<Path>]) -> bool {
    paths.iter().any(|path| Path::new(file).starts_with(path))
}

/// Changed, deleted and new files. A renamed file is listed under both names.
fn changed_files(repository: &Path, revision: &str) -> Result<BTreeSet<String>> {
    let repository = repository.to_string_lossy();
    let git = |arguments: &[&str]| output_of("git", &[&["-C", &repository], arguments].concat());
    let base = git(&["merge-base", "--end-of-options", revision, "HEAD"]).with_context(|| {
        format!("--since {revision}: expected a commit that shares history with HEAD, such as origin/main")
    })?;

    let changed = git(&["diff", "--name-only", "--no-renames", "-z", &base])?;
    let new = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok((changed + &new)
        .split_terminator('\0')
        .map(String::from)
        .collect())
}
