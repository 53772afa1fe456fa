//! `site`: builds the manual into a site with search, by mdBook, and checks all its links.
//!
//! The pages keep their paths, so that the same links work in the repository and on the site. `docs/README.md` is the
//! table of contents.

mod links;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::process::{command, run as run_command};
use crate::release::recipes::as_released;
use crate::setup;

const CONTENTS: &str = "docs/README.md";
/// Variable with the registry of this version's images, once they are published.
const PUBLISHED_REGISTRY: &str = "PUBLISHED_REGISTRY";

/// Builds the site into `target/site/`. Fails if a link has no target.
pub(crate) fn run() -> Result<()> {
    let mdbook = setup::for_site()?;
    let root = e2e::root();
    let book = root.join("target/book");
    let site = root.join("target/site");

    if book.exists() {
        fs::remove_dir_all(&book).with_context(|| format!("cannot remove {}", book.display()))?;
    }
    copy(&root.join("docs/book.toml"), &book.join("book.toml"))?;
    let registry = std::env::var_os(PUBLISHED_REGISTRY)
        .and_then(|it| it.into_string().ok())
        .filter(|it| !it.is_empty());
    let summary = summary(&read(&root.join(CONTENTS))?);
    for page in pages(&summary) {
        let source = book.join("src").join(page);
        copy(&root.join(page), &source)?;
        fs::write(&source, as_released(&read(&source)?, registry.as_deref())?)?;
    }
    fs::write(book.join("src/SUMMARY.md"), &summary)
        .with_context(|| format!("cannot write the table of contents to {}", book.display()))?;

    let mut build = command(&mdbook.to_string_lossy(), &["build", "--dest-dir"]);
    run_command(build.arg(&site).arg(&book).env("MDBOOK_LOG", "warn"))?;

    let mut broken_links = Vec::new();
    for page in pages(&summary) {
        broken_links.extend(links::complete(&root, &site, page)?);
    }
    broken_links.extend(unlisted_pages(&summary)?);
    ensure!(
        broken_links.is_empty(),
        "the manual has broken links:\n{}",
        broken_links.join("\n")
    );

    println!(
        "The site's start page is {}",
        site.join("index.html").display()
    );
    Ok(())
}

/// Turns the table of contents into mdBook's `SUMMARY.md`, whose parts are titles and whose paths begin at the root.
fn summary(contents: &str) -> String {
    contents
        .replace("\n## ", "\n# ")
        .replace("](", "](docs/")
        .replace("](docs/../", "](")
}

fn pages(summary: &str) -> impl Iterator<Item = &str> {
    summary
        .lines()
        .filter_map(|line| line.rsplit_once("](")?.1.strip_suffix(')'))
}

/// Names the pages in `docs/` that readers of the site could not reach.
fn unlisted_pages(summary: &str) -> Result<Vec<String>> {
    let root = e2e::root();
    let listed: Vec<PathBuf> = pages(summary).map(|page| root.join(page)).collect();

    let mut unlisted = Vec::new();
    let mut dirs = vec![root.join("docs")];
    while let Some(dir) = dirs.pop() {
        let entries =
            fs::read_dir(&dir).with_context(|| format!("cannot list {}", dir.display()))?;
        for entry in entries {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|it| it == "md") && !listed.contains(&path) {
                unlisted.push(format!("{CONTENTS} has no link to {}", path.display()));
            }
        }
    }
    Ok(unlisted)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Copies a file, and creates the directory of the copy.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let dir = to.parent().unwrap_or(to);
    fs::create_dir_all(dir)
        .and_then(|()| fs::copy(from, to))
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_the_summary_begin_at_the_root() {
        let summary = summary("# All\n\n## Start\n\n- [A](../README.md)\n  - [B (b)](b/c.md)\n");
        assert_eq!(
            summary,
            "# All\n\n# Start\n\n- [A](README.md)\n  - [B (b)](docs/b/c.md)\n"
        );
        assert!(pages(&summary).eq(["README.md", "docs/b/c.md"]));
    }
}
