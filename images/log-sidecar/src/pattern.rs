//! Finds log files by patterns such as `/logs/*.log`, `/logs/**/*.log` and `/var/log/pods/{namespace}_{pod}_{uid}/…`.
//!
//! `*`, `?`, `[a-z]` and `{log,txt}` are as in a shell, and match no hidden file; `**` is any number of directories.
//! `{name}` matches the same text as `*`, and the text can be used in the name of the stream and in its place in the
//! store. A backslash escapes the next character, as in `x\[1\].log`.

mod exclude;
mod name;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use regex::bytes::Regex;
use tailing::generation::escaped;
use tailing::tail::unrotated_paths;

pub(crate) use exclude::Exclude;
pub(crate) use name::NamePattern;

/// Characters with a special meaning in patterns.
const SIGNS: [char; 8] = ['*', '?', '[', ']', '{', '}', ',', '\\'];

/// A pattern of paths.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    text: String,
    /// The directory that contains all matching files.
    base: PathBuf,
    parts: Vec<Part>,
    /// Patterns of files that are left out although they match.
    exclude: Exclude,
}

#[derive(Clone, Debug)]
enum Part {
    /// Any number of directories.
    Deep,
    /// The name of one file or directory. It may be hidden if the pattern begins with a dot.
    Name(Regex, bool),
}

/// The texts that the names in braces have matched, as parts of a key.
pub(crate) type Captures = BTreeMap<String, String>;

/// A file or directory that a search has found.
pub(crate) enum Entry<'a> {
    /// A file that matches.
    File(PathBuf, &'a Captures),
    /// A directory in which matching files may appear.
    Dir(PathBuf),
    /// A directory that cannot be read.
    Failed(PathBuf, io::Error),
    /// A file, or a directory with all files in it, that the configuration excludes.
    Excluded(PathBuf),
}

/// A pattern was rejected. The text describes the expected value to the user.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidPattern(String);

// === impl Pattern ===

impl Pattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The text is not a pattern. The error describes the expected value.
    pub(crate) fn new(text: &str) -> Result<Self, InvalidPattern> {
        let path = Path::new(text);
        if !path.is_absolute() || text.ends_with('/') {
            return Err(InvalidPattern(
                "an absolute path of files, such as /logs/*.log".to_owned(),
            ));
        }
        let mut base = PathBuf::new();
        let mut parts = Vec::new();
        let mut components = path.components().peekable();
        while let Some(component) = components.next() {
            let Component::Normal(name) = component else {
                base.push(component);
                continue;
            };
            let name = name.to_str().unwrap_or_default();
            if parts.is_empty()
                && components.peek().is_some()
                && !name.contains(['*', '?', '[', '{'])
            {
                base.push(name);
            } else if name == "**" {
                parts.push(Part::Deep);
            } else {
                let mut text = "(?s-u)^".to_owned();
                add_name(name, ".", &mut text)?;
                let pattern = Regex::new(&(text + "$")).map_err(|_| hint())?;
                parts.push(Part::Name(pattern, name.starts_with('.')));
            }
        }
        if matches!(parts.last(), None | Some(Part::Deep)) {
            return Err(InvalidPattern(
                "a path that ends with a pattern for file names, such as /logs/**/*.log*"
                    .to_owned(),
            ));
        }

        Ok(Self {
            text: text.to_owned(),
            base,
            parts,
            exclude: Exclude::default(),
        })
    }

    /// The pattern as it was configured.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The same pattern without some of the files that it matches.
    #[must_use]
    pub(crate) fn without(self, exclude: Exclude) -> Self {
        Self { exclude, ..self }
    }

    /// The directory that contains all matching files.
    #[must_use]
    pub(crate) fn base(&self) -> &Path {
        &self.base
    }

    /// Whether the pattern includes all directories below its base.
    #[must_use]
    pub(crate) fn is_deep(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Deep))
    }

    /// The names in braces.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.parts.iter().filter_map(|part| match part {
            Part::Deep => None,
            Part::Name(pattern, _) => Some(pattern.capture_names().flatten()),
        });
        names.flatten()
    }

    /// The texts that the names in braces match in a path. `None` if the pattern does not match the path.
    pub(crate) fn captures(&self, path: &Path) -> Option<Captures> {
        let names: Vec<&OsStr> = path.strip_prefix(&self.base).ok()?.iter().collect();
        captures_in(&self.parts, &names)
    }

    pub(crate) fn matches_file_name(&self, name: &[u8]) -> bool {
        let path = self.base.join(OsStr::from_bytes(name));
        self.file_names()
            .is_none_or(|pattern| pattern.is_match(name))
            && !self.exclude.has(&self.base, &path, &Captures::new())
    }

    /// Whether two patterns differ only in their directories.
    pub(crate) fn has_file_names_of(&self, other: &Self) -> bool {
        self.file_names().map(Regex::as_str) == other.file_names().map(Regex::as_str)
    }

    fn file_names(&self) -> Option<&Regex> {
        match self.parts.last()? {
            Part::Name(pattern, _) => Some(pattern),
            Part::Deep => None,
        }
    }

    /// Whether the last part of the pattern has a name in braces.
    pub(crate) fn has_placeholder_in_file_name(&self) -> bool {
        matches!(self.parts.last(), Some(Part::Name(pattern, _)) if pattern.captures_len() > 1)
    }

    /// The captures of the existing log from which rotation has made `path`, as `web.log` for `web-2026-01-31.log.gz`.
    pub(crate) fn captures_before_rotation(
        &self,
        path: &Path,
        exists: impl Fn(&Path) -> bool,
    ) -> Option<Captures> {
        if !self.has_placeholder_in_file_name() {
            return None;
        }
        let original = unrotated_paths(path).into_iter().find(|it| exists(it))?;
        self.captures(&original)
    }

    /// Whether [`Pattern::walk`] would find a file at this path, if it is in a directory that the walk visits.
    pub(crate) fn matches(&self, path: &Path) -> bool {
        let skips_hidden = !matches!(self.parts.last(), Some(Part::Name(_, true)));
        let is_skipped = skips_hidden && path.file_name().is_some_and(hidden);
        let captures = self.captures(path).filter(|_| !is_skipped);
        captures.is_some_and(|captures| !self.exclude.has(&self.base, path, &captures))
    }

    /// Searches for files and directories that match.
    pub(crate) fn walk(&self, found: &mut dyn FnMut(Entry<'_>)) {
        self.walk_dir(&self.base, &self.parts, &mut Captures::new(), found);
    }

    fn walk_dir(
        &self,
        dir: &Path,
        parts: &[Part],
        captures: &mut Captures,
        found: &mut dyn FnMut(Entry<'_>),
    ) {
        let Some((first, rest)) = parts.split_first() else {
            return;
        };
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) => return found(Entry::Failed(dir.to_owned(), error)),
        };
        found(Entry::Dir(dir.to_owned()));
        if matches!(first, Part::Deep) {
            self.walk_dir(dir, rest, captures, found);
        }

        for entry in entries.flatten() {
            let name = entry.file_name();
            let path = entry.path();
            let Ok(kind) = entry.file_type() else {
                continue;
            };
            match first {
                Part::Deep if kind.is_dir() && !hidden(&name) => {
                    if self.exclude.has(&self.base, &path, captures) {
                        found(Entry::Excluded(path));
                    } else {
                        self.walk_dir(&path, parts, captures, found);
                    }
                }
                Part::Deep => {}
                Part::Name(_, matches_hidden) if hidden(&name) && !matches_hidden => {}
                Part::Name(pattern, _) => {
                    let Some(matched) = pattern.captures(name.as_bytes()) else {
                        continue;
                    };
                    let capture_names = pattern.capture_names().flatten();
                    captures.extend(
                        capture_names.map(|name| (name.to_owned(), escaped(&matched[name]))),
                    );
                    // A link may lead to a file or to a directory.
                    let is_dir = kind.is_dir() || (kind.is_symlink() && path.is_dir());
                    // The last part of a pattern matches files, and the others match directories.
                    if rest.is_empty() == is_dir {
                        continue;
                    }
                    if self.exclude.has(&self.base, &path, captures) {
                        found(Entry::Excluded(path));
                    } else if is_dir {
                        self.walk_dir(&path, rest, captures, found);
                    } else {
                        found(Entry::File(path, captures));
                    }
                }
            }
        }
    }
}

/// Matches the parts of a pattern with the names of which a path consists.
fn captures_in(parts: &[Part], names: &[&OsStr]) -> Option<Captures> {
    let Some((first, rest)) = parts.split_first() else {
        return names.is_empty().then(Captures::new);
    };
    let (name, later_names) = names.split_first()?;
    let Part::Name(pattern, _) = first else {
        return captures_in(rest, names).or_else(|| captures_in(parts, later_names));
    };

    let matched = pattern.captures(name.as_bytes())?;
    let mut captures = captures_in(rest, later_names)?;
    for name in pattern.capture_names().flatten() {
        let text = escaped(&matched[name]);
        captures.entry(name.to_owned()).or_insert(text);
    }
    Some(captures)
}

fn hidden(name: &OsStr) -> bool {
    name.as_bytes().starts_with(b".")
}

/// Advice for a pattern that is not valid.
fn hint() -> InvalidPattern {
    let expected = "a name in braces, as in {app}, other endings with commas, as in *.{log,txt}, and a valid range in brackets, as in [0-9]";
    InvalidPattern(expected.to_owned())
}

/// Adds one name of a pattern to a regular expression, in which `any` matches one character of a name.
fn add_name(name: &str, any: &str, out: &mut String) -> Result<(), InvalidPattern> {
    let mut rest = name;
    while let Some(first) = rest.chars().next() {
        let mut length = first.len_utf8();
        match first {
            '\\' if rest[1..].starts_with(SIGNS) => {
                out.push_str(&regex::escape(&rest[1..2]));
                length = 2;
            }
            '*' => out.push_str(&format!("{any}*")),
            '?' => out.push_str(any),
            '[' => {
                length = closed(rest, '[', ']')?;
                let inside = &rest[1..length - 1];
                let (sign, set) = inside
                    .strip_prefix('!')
                    .map_or(("", inside), |set| ("^", set));
                let set = set.replace('\\', r"\\").replace('[', r"\[");
                out.push_str(&format!("[{sign}{set}]"));
            }
            '{' => {
                length = closed(rest, '{', '}')?;
                let inside = &rest[1..length - 1];
                if inside.contains(',') {
                    out.push_str("(?:");
                    for (index, alternative) in inside.split(',').enumerate() {
                        out.push_str(if index > 0 { "|" } else { "" });
                        add_name(alternative, any, out)?;
                    }
                    out.push(')');
                } else {
                    out.push_str(&format!("(?P<{inside}>{any}+?)"));
                }
            }
            _ => out.push_str(&regex::escape(&rest[..length])),
        }
        rest = &rest[length..];
    }
    Ok(())
}

/// Length of the text up to and including the `close` character.
fn closed(text: &str, open: char, close: char) -> Result<usize, InvalidPattern> {
    let end = text.find(close);
    end.map(|end| end + 1).ok_or_else(|| {
        InvalidPattern(format!(
            "a closing `{close}` after `{open}`; a name with `{open}` in it is written as \\{open}"
        ))
    })
}

#[cfg(test)]
mod tests;
