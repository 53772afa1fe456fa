//! Compares the outputs that a command names with the files that it writes.
//!
//! Many programs add something to the name that they are given. For `page`, `tesseract` writes `page.txt`;
//! for `a.jpg`, ImageMagick writes `a-0.jpg` and `a-1.jpg` if the input has several pages.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use queue::name::decoded_path;
use queue::pipeline::Stage;
use queue::{File, Item};

use super::output_directory;
use crate::worker::attempt::{ItemPaths, output_name};

/// The outputs that the command of one file names.
#[derive(Debug)]
pub(crate) struct NamedOutputs {
    pub(crate) paths: Vec<PathBuf>,
    /// Each of them is a result. Otherwise some may be files that the command removes again.
    are_all_results: bool,
}

// === impl NamedOutputs ===

impl NamedOutputs {
    pub(crate) fn new(command: &[String], item_paths: &ItemPaths<'_>) -> Self {
        Self {
            paths: item_paths.named_outputs(command),
            are_all_results: !command_quoting::has_program(command),
        }
    }

    /// The outputs that an item's command names, at the paths to which they are published.
    pub(crate) fn of_item(stage: &Stage, item: &Item) -> Self {
        let output_dir = &shown_directory(stage);
        let paths = ItemPaths {
            item,
            input: &decoded_path(item.input_name()),
            input_dir: Path::new(""),
            output: &output_dir.join(decoded_path(output_name(item))),
            output_dir,
        };
        Self::new(stage.run.as_ref().map_or(&[], |run| &run.command), &paths)
    }

    /// The named outputs that are not among the written files, also under a longer name.
    pub(crate) fn missing(&self, written: &[PathBuf]) -> Vec<&Path> {
        let mut found = BTreeSet::new();
        let mut others = Vec::new();
        for file in written {
            let named = self.paths.iter().filter(|named| begins_with(file, named));
            match named.max_by_key(|named| named.as_os_str().len()) {
                Some(named) => drop(found.insert(named)),
                None => others.push(file),
            }
        }

        let is_other = |named: &Path| {
            let stem = named.with_extension("");
            others.iter().any(|file| begins_with(file, &stem))
        };
        let missing: Vec<&Path> = self
            .paths
            .iter()
            .filter(|named| !found.contains(named) && !is_other(named))
            .map(PathBuf::as_path)
            .collect();
        if !self.are_all_results && missing.len() < self.paths.len() {
            return Vec::new();
        }
        missing
    }

    /// Whether there are outputs, and all of them are among `existing`.
    pub(crate) fn are_among(&self, existing: &BTreeSet<PathBuf>) -> bool {
        !self.paths.is_empty() && self.paths.iter().all(|path| existing.contains(path))
    }
}

/// The first output that the command of a finished item names, and that is not among its `files`.
pub(crate) fn missing_output(stage: &Stage, item: &Item, files: &[File]) -> Option<PathBuf> {
    let directory = shown_directory(stage);
    let written: Vec<_> = files
        .iter()
        .map(|file| directory.join(decoded_path(&file.name)))
        .collect();
    NamedOutputs::of_item(stage, item)
        .missing(&written)
        .first()
        .map(PathBuf::from)
}

/// The warning for a command that has not written this output, or any.
pub(crate) fn not_written(subject: &str, output: Option<&Path>) -> String {
    let output = output.unwrap_or(Path::new("{out} or another file in {out_dir}"));
    format!(
        "{subject}: the command has succeeded, but did not write {}",
        output.display()
    )
}

fn shown_directory(stage: &Stage) -> PathBuf {
    output_directory(stage).unwrap_or_else(|| "{out_dir}".into())
}

fn begins_with(path: &Path, beginning: &Path) -> bool {
    let (path, beginning) = (path.as_os_str(), beginning.as_os_str());
    path.as_bytes().starts_with(beginning.as_bytes())
}

/// The named outputs for which there is a file or directory on the disk.
pub(crate) fn existing<'a>(outputs: impl Iterator<Item = &'a NamedOutputs>) -> BTreeSet<PathBuf> {
    let named: BTreeSet<&PathBuf> = outputs.flat_map(|outputs| &outputs.paths).collect();
    let dirs: BTreeSet<&Path> = named.iter().filter_map(|path| path.parent()).collect();
    let mut existing = BTreeSet::new();
    for dir in dirs {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            existing.extend(owner(dir, &entry.file_name(), &named));
        }
    }
    existing
}

/// The output to which a file belongs: of `page1` and `page10`, the file `page10.txt` belongs to the
/// longer one.
fn owner(dir: &Path, name: &OsStr, named: &BTreeSet<&PathBuf>) -> Option<PathBuf> {
    let name = name.as_bytes();
    let is_digit = |at: usize| name.get(at).is_some_and(u8::is_ascii_digit);
    (1..=name.len())
        .rev()
        // If `page10` is not processed in this call, its result still does not belong to `page1`.
        .filter(|end| !(is_digit(end - 1) && is_digit(*end)))
        .map(|end| dir.join(OsStr::from_bytes(&name[..end])))
        .find(|path| named.contains(path))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::PathBuf;

    use super::{NamedOutputs, existing};

    fn outputs(paths: &[&str], are_all_results: bool) -> NamedOutputs {
        NamedOutputs {
            paths: paths.iter().map(PathBuf::from).collect(),
            are_all_results,
        }
    }

    #[test]
    fn an_output_may_have_a_longer_name() {
        for (named, written, missing) in [
            (&["o/a.jpg"][..], &["o/a.jpg"][..], 0),
            (&["o/a.jpg"], &[], 1),
            (&["o/page1"], &["o/page1.txt"], 0),
            (&["o/a.jpg"], &["o/a-0.jpg", "o/a-1.jpg"], 0),
            (&["o/a"], &["o/a/inside/x"], 0),
            (&["o/a.jpg", "o/a.txt"], &["o/a.jpg"], 1),
            (&["o/a", "o/a.txt"], &["o/a.txt"], 1),
            (&["o/a.jpg"], &["o/style.css"], 1),
            (&[], &[], 0),
        ] {
            let written: Vec<PathBuf> = written.iter().map(PathBuf::from).collect();
            let found = outputs(named, true).missing(&written).len();
            assert_eq!(found, missing, "{named:?} {written:?}");
        }
        let moved = outputs(&["o/a.tmp", "o/a.jpg"], false);
        assert!(moved.missing(&[PathBuf::from("o/a.jpg")]).is_empty());
        assert_eq!(moved.missing(&[]).len(), 2);
    }

    #[test]
    fn a_file_belongs_to_the_longest_name() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["page10.txt", "page2-1.png", "page30.txt", "b.jpg"] {
            fs::write(at(name), "").unwrap();
        }
        let names = ["page1", "page10", "page2", "page3", "b.jpg", "c.jpg"];
        let outputs = names.map(|name| NamedOutputs {
            paths: vec![at(name)],
            are_all_results: true,
        });
        let expected = ["page10", "page2", "b.jpg"].map(at);
        assert_eq!(existing(outputs.iter()), BTreeSet::from(expected));
    }
}
