//! Expands a glob as a shell does, and reads only the directories that can have matches.

use std::path::{Path, PathBuf};
use std::{fs, io};

use globset::{GlobBuilder, GlobMatcher};

use crate::inputs::walk::{FileFilter, FilterArgs, Skipped, walk};

/// The files that match a pattern or lie in a matching directory, relative to `base`.
pub(super) fn files(base: &Path, pattern: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    expand(
        &Path::new(".").join(base),
        Path::new(""),
        pattern,
        &mut found,
    )?;
    Ok(found)
}

/// Adds the matches of `pattern` below the path `name`.
fn expand(base: &Path, name: &Path, pattern: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    let path = base.join(name);
    let mut rest = pattern.iter();
    let first = rest.next();
    if !path.is_dir() {
        found.extend((first.is_none() && path.is_file()).then(|| name.to_owned()));
        return Ok(());
    }

    let Some(first) = first.filter(|first| *first != "**") else {
        let matcher = first.map(|_| matcher(pattern)).transpose()?;
        let is_match = |file: &PathBuf| {
            matcher
                .as_ref()
                .is_none_or(|it| file.ancestors().any(|path| it.is_match(path)))
        };
        found.extend(
            all_files(&path)?
                .filter(is_match)
                .map(|file| name.join(file)),
        );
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
    Ok(())
}

fn all_files(dir: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let filter = FileFilter::new(&FilterArgs::default()).map_err(io::Error::other)?;
    let found = walk(dir, &filter, &[])?;
    match found.skipped.into_iter().find(Skipped::is_error) {
        Some(unreadable) => Err(io::Error::other(unreadable)),
        None => Ok(found.files.into_iter().map(|file| file.name)),
    }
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
            let mut found = files(&base, Path::new(pattern)).unwrap();
            found.sort();
            assert_eq!(
                found,
                Vec::from_iter(expected.split_whitespace().map(Path::new)),
                "{pattern}"
            );
        }
    }
}
