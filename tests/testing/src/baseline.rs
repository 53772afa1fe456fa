//! The commit whose manual and processes today's binaries must work with.
//!
//! `CHANGELOG.md` states that promise. Each exception is a line in `tests/baseline-exceptions.txt`, which edits the
//! baseline's manual as its upgrade step tells users to edit their files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::skip::{self, Equipment};
use crate::{needs, python, repository};

/// The baseline.
pub const COMMIT: &str = "13b9f1e9";
/// Variable with the directory of the baseline's binaries. `cargo xtask compat` sets it.
pub const BINARIES: &str = "TEST_BASELINE_BINARIES";
const EXCEPTIONS: &str = "tests/baseline-exceptions.txt";
/// The directories with the pages, and with the files to which the pages refer.
const MANUAL: [&str; 5] = [
    "README.md",
    "docs",
    "images/*/README.md",
    "compose",
    "schemas",
];

/// A copy of the baseline's manual, to which all upgrade steps are applied.
pub struct Manual {
    dir: TempDir,
    pages: Vec<String>,
}

/// A change that a program which follows the baseline's manual needs.
#[derive(Debug, PartialEq)]
struct Exception<'a> {
    old: &'a str,
    new: &'a str,
    /// Words of the upgrade step in the changelog.
    step: &'a str,
}

/// Whether this clone has the baseline's commit.
#[must_use]
pub fn is_in_history() -> bool {
    python::checked(git().args(["cat-file", "-e", COMMIT])).is_ok()
}

/// The baseline's binary of an image.
///
/// # Panics
/// The variable [`BINARIES`] is not set.
#[must_use]
pub fn binary(image: &str) -> PathBuf {
    let dir = std::env::var_os(BINARIES).expect("`cargo xtask compat` runs this test");
    Path::new(&dir).join(image)
}

/// Writes these files of the baseline, or else all, into a directory.
///
/// # Errors
/// The clone lacks the commit, or the directory is not writable.
pub fn extract(paths: &[&str], dir: &Path) -> anyhow::Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let mut git = git();
    git.args(["archive", "--output"]).arg(archive.path());
    python::checked(git.arg(COMMIT).args(paths)).map_err(anyhow::Error::msg)?;

    let mut tar = needs::command("tar");
    tar.arg("-xf").arg(archive.path()).arg("-C").arg(dir);
    python::checked(&mut tar).map_err(anyhow::Error::msg)?;
    Ok(())
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(repository());
    git
}

// === impl Manual ===

impl Manual {
    /// Returns `None`, and marks the running test as skipped, if the clone lacks the baseline.
    ///
    /// # Panics
    /// An exception is malformed, changes no page, or has no upgrade step in the changelog.
    #[must_use]
    pub fn get() -> Option<Self> {
        if !is_in_history() {
            skip::for_lack_of(Equipment::GitHistory);
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        extract(&MANUAL, dir.path()).unwrap();
        let listed = python::checked(git().args(["ls-tree", "-r", "--name-only", COMMIT])).unwrap();
        let pages = String::from_utf8_lossy(&listed.stdout)
            .lines()
            .filter(|path| is_for_users(path) && dir.path().join(path).exists())
            .map(str::to_owned)
            .collect();

        let manual = Self { dir, pages };
        let changelog = fs::read_to_string(repository().join("CHANGELOG.md")).unwrap();
        let exceptions = fs::read_to_string(repository().join(EXCEPTIONS)).unwrap();
        for (number, line) in (1..).zip(exceptions.lines()) {
            if line.trim().is_empty() || line.starts_with('#') {
                continue;
            }
            let place = format!("{EXCEPTIONS}:{number}");
            let Some(exception) = Exception::parse(line) else {
                panic!("{place}: expected `OLD TEXT => NEW TEXT | WORDS OF THE UPGRADE STEP`");
            };
            let has_step = changelog.contains(exception.step);
            assert!(has_step, "{place}: CHANGELOG.md lacks this upgrade step");
            assert!(manual.apply(&exception), "{place}: no page has this text");
        }
        Some(manual)
    }

    /// The directory that stands for the root of the repository.
    #[must_use]
    pub fn root(&self) -> &Path {
        self.dir.path()
    }

    /// The paths and texts of the pages for users.
    pub fn pages(&self) -> impl Iterator<Item = (&str, String)> {
        self.pages.iter().map(|page| (&**page, self.read(page)))
    }

    /// The text of a page.
    ///
    /// # Panics
    /// The baseline lacks the page.
    #[must_use]
    pub fn read(&self, page: &str) -> String {
        fs::read_to_string(self.root().join(page)).unwrap()
    }

    /// Returns whether any page has changed.
    fn apply(&self, exception: &Exception<'_>) -> bool {
        let [old, new] = [exception.old, exception.new].map(|text| text.replace("\\n", "\n"));
        let mut has_changed = false;
        for (page, text) in self.pages().filter(|(_, text)| text.contains(&old)) {
            fs::write(self.root().join(page), text.replace(&old, &new)).unwrap();
            has_changed = true;
        }
        has_changed
    }
}

/// The page of snapshots describes commits before the baseline.
fn is_for_users(path: &str) -> bool {
    path.ends_with(".md")
        && !path.starts_with("docs/contributing/")
        && path != "docs/operate/snapshots.md"
}

// === impl Exception ===

impl<'a> Exception<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (edit, step) = line.rsplit_once(" | ")?;
        let (old, new) = edit.split_once(" =>")?;
        let [old, new, step] = [old, new, step].map(str::trim);
        (!old.is_empty() && !step.is_empty()).then_some(Self { old, new, step })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_needs_a_text_and_a_step() {
        let exception = |old, new, step| Some(Exception { old, new, step });
        assert_eq!(
            Exception::parse("a | b => c | Use c"),
            exception("a | b", "c", "Use c")
        );
        assert_eq!(
            Exception::parse("--old => | Remove it"),
            exception("--old", "", "Remove it")
        );
        for line in ["a => b", "a => b | ", "a | step", " => b | step"] {
            assert_eq!(Exception::parse(line), None, "{line}");
        }
    }
}
