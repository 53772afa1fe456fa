//! Expands a glob as a shell does, and reads only the directories that can have matches.

use std::path::{Path, PathBuf};
use std::{fs, io};

use globset::{GlobBuilder, GlobMatcher};

use crate::inputs::walk::{FileFilter, FilterArgs, walk};

#[derive(Default)]
pub(super) struct Matches {
    /// The files that match a pattern or lie in a matching directory, relative to the base.
    pub(super) files: Vec<PathBuf>,
    /// While these paths and the files keep their stamps, the same files match.
    pub(super) looked_at: Vec<PathBuf>,
}

pub(super) fn matches(base: &Path, pattern: &Path) -> io::Result<Matches> {
    let mut found = Matches::default();
    expand(
        &Path::new(".").join(base),
        Path::new(""),
        pattern,
        &mut found,
    )?;
    Ok(found)
}

/// Adds the matches of `pattern` below the path `name`.
fn expand(base: &Path, name: &Path, pattern: &Path, found: &mut Matches) -> io::Result<()> {
    let path = base.join(name);
    let mut rest = pattern.iter();
    let first = rest.next();
    if !path.is_dir() {
        if first.is_none() && path.is_file() {
            found.files.push(name.to_owned());
        } else {
            found.looked_at.push(path);
        }
        return Ok(());
    }

    let Some(first) = first.filter(|first| *first != "**") else {
        let matcher = first.map(|_| matcher(pattern)).transpose()?;
        let is_match = |file: &PathBuf| {
            matcher
                .as_ref()
                .is_none_or(|it| file.ancestors().any(|path| it.is_match(path)))
        };
        let files = all_files(&path, &mut found.looked_at)?;
        found
            .files
            .extend(files.filter(is_match).map(|file| name.join(file)));
        return Ok(());
    };
    // A name such as `model[v2].bin` is no glob if that file exists.
    if path.join(first).try_exists()? {
        return expand(base, &name.join(first), rest.as_path(), found);
    }

    let matcher = matcher(Path::new(first))?;
    let wants_hidden = first.as_encoded_bytes().starts_with(b".");
    for entry in fs::read_dir(&path)? {
        let entry = entry?.file_name();
        if matcher.is_match(&entry) && (wants_hidden || !entry.as_encoded_bytes().starts_with(b"."))
        {
            expand(base, &name.join(entry), rest.as_path(), found)?;
        }
    }
    found.looked_at.push(path);
    Ok(())
}

fn all_files(
    dir: &Path,
    looked_at: &mut Vec<PathBuf>,
) -> io::Result<impl Iterator<Item = PathBuf> + use<>> {
    let filter = FileFilter::new(&FilterArgs::default()).map_err(io::Error::other)?;
    let found = walk(dir, &filter, &[])?;
    looked_at.extend(found.dirs);
    for skipped in found.skipped {
        if skipped.is_error() {
            return Err(io::Error::other(skipped));
        }
        looked_at.push(skipped.path);
    }
    Ok(found.files.into_iter().map(|file| file.name))
}

fn matcher(pattern: &Path) -> io::Result<GlobMatcher> {
    let glob = GlobBuilder::new(&pattern.to_string_lossy())
        .literal_separator(true)
        .build();
    Ok(glob.map_err(io::Error::other)?.compile_matcher())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_a_shell() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("project [1]");
        fs::create_dir_all(base.join("lib/deep")).unwrap();
        for name in [
            "a.py",
            ".a.py",
            "m[2].bin",
            "lib/b.py",
            "lib/deep/c.py",
            "lib/d.txt",
            "../up",
        ] {
            fs::write(base.join(name), "").unwrap();
        }
        for (pattern, expected) in [
            ("*.py", "a.py"),
            (".*.py", ".a.py"),
            ("m[2].bin", "m[2].bin"),
            ("*/*.{py,txt}", "lib/b.py lib/d.txt"),
            ("lib", "lib/b.py lib/d.txt lib/deep/c.py"),
            ("lib/**/*.py", "lib/b.py lib/deep/c.py"),
            ("../up", "../up"),
            ("a.py/x", ""),
            ("none/*", ""),
        ] {
            let mut found = matches(&base, Path::new(pattern)).unwrap().files;
            found.sort();
            assert_eq!(
                found,
                Vec::from_iter(expected.split_whitespace().map(Path::new)),
                "{pattern}"
            );
        }
    }
}
