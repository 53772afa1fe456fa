//! Patterns that choose files by their names: `--include` and `--exclude`.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use globset::{Glob, GlobBuilder, GlobSet};

/// Files and directories that desktops and file systems create by themselves. Users rarely know of them, and
/// never mean them.
const SYSTEM_FILES: [&str; 16] = [
    // macOS
    ".DS_Store",
    "._*",
    ".AppleDouble",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    ".fseventsd",
    // Windows
    "$RECYCLE.BIN",
    "System Volume Information",
    "Thumbs.db",
    "desktop.ini",
    // Linux, NFS and network storages
    ".Trash-*",
    ".directory",
    ".fuse_hidden*",
    ".nfs*",
    "@eaDir",
];

/// The flags of each command that walks a directory.
#[derive(clap::Args, Clone, Debug, Default)]
#[group(skip)]
pub(crate) struct FilterArgs {
    /// Use only files whose names match, such as '*.jpg' or 'photos/**'. Repeatable
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse)]
    include: Vec<Pattern>,
    /// Skip files and directories whose names match, such as '.*' for hidden ones. Repeatable
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse)]
    exclude: Vec<Pattern>,
}

/// Decides by their names which files are wanted.
#[derive(Clone, Debug)]
pub(crate) struct FileFilter {
    /// No value stands for all files.
    include: Option<GlobSet>,
    include_in_any_case: GlobSet,
    exclude: GlobSet,
    system_files: GlobSet,
    /// System files that the user wants nevertheless.
    named_system_files: GlobSet,
}

/// A pattern as in a shell: `*` and `?` do not match `/`, and `**` does.
#[derive(Clone, Debug)]
struct Pattern {
    text: String,
    glob: Glob,
    in_any_case: Glob,
    /// The pattern begins with text, so `Thumbs.db` and `.nfs*` mean just these files.
    names_a_file: bool,
}

// === impl FilterArgs ===

impl FilterArgs {
    pub(crate) fn is_empty(&self) -> bool {
        self.include.is_empty() && self.exclude.is_empty()
    }

    /// The values of `--include` and of `--exclude`, as they were typed.
    pub(crate) fn texts(&self) -> [impl Iterator<Item = &str>; 2] {
        [&self.include, &self.exclude].map(|patterns| patterns.iter().map(|it| it.text.as_str()))
    }
}

// === impl FileFilter ===

impl FileFilter {
    /// # Errors
    /// The patterns are too large together.
    pub(crate) fn new(args: &FilterArgs) -> Result<Self> {
        let FilterArgs { include, exclude } = args;
        let system_files: Vec<Pattern> = SYSTEM_FILES
            .iter()
            .filter_map(|name| Pattern::parse(name).ok())
            .collect();
        let named = include.iter().filter(|pattern| pattern.names_a_file);
        let include_set = set(include.iter().map(|it| &it.glob))?;
        Ok(Self {
            include: (!include.is_empty()).then_some(include_set),
            include_in_any_case: set(include.iter().map(|it| &it.in_any_case))?,
            exclude: set(exclude.iter().map(|it| &it.glob))?,
            system_files: set(system_files.iter().map(|it| &it.glob))?,
            named_system_files: set(named.map(|it| &it.glob))?,
        })
    }

    /// Whether a file or directory is left out, with everything in it.
    pub(super) fn excludes(&self, name: &Path) -> bool {
        let is_unwanted_system_file =
            self.system_files.is_match(name) && !self.named_system_files.is_match(name);
        is_unwanted_system_file || self.exclude.is_match(name)
    }

    /// Whether a file is wanted, for a list of names that has no entries for directories.
    pub(crate) fn wants(&self, name: &Path) -> bool {
        let mut names = name.ancestors().filter(|name| !name.as_os_str().is_empty());
        !names.clone().any(|name| self.excludes(name)) && names.any(|name| self.includes(name))
    }

    /// Whether the user has named the wanted files.
    pub(crate) fn has_include(&self) -> bool {
        self.include.is_some()
    }

    /// Whether a file is wanted, or everything in a directory.
    pub(super) fn includes(&self, name: &Path) -> bool {
        self.include
            .as_ref()
            .is_none_or(|include| include.is_match(name))
    }

    /// Whether the file would be wanted if `a` and `A` were the same, as `IMG_1.JPG` with `*.jpg`.
    pub(super) fn includes_in_other_case(&self, name: &Path) -> bool {
        self.include_in_any_case.is_match(name)
    }
}

/// Patterns of which one has to match.
fn set<'a>(globs: impl Iterator<Item = &'a Glob>) -> Result<GlobSet> {
    GlobSet::new(globs)
        .context("the patterns of --include and --exclude are too large; use fewer or shorter ones")
}

// === impl Pattern ===

impl Pattern {
    /// A pattern without `/` is for names in any directory. Other patterns are for the path below the directory.
    fn parse(text: &str) -> Result<Self> {
        let path = text.trim_prefix("./");
        let path = path.trim_end_matches('/');
        if path.is_empty() {
            bail!("the pattern is empty; use one such as '*.jpg'");
        }
        let glob = match path.strip_prefix('/') {
            Some(path) => path.to_owned(),
            None if path.contains('/') => path.to_owned(),
            None => format!("**/{path}"),
        };
        let build = |in_any_case| {
            GlobBuilder::new(&glob)
                .literal_separator(true)
                .case_insensitive(in_any_case)
                .build()
                .map_err(|error| anyhow!("{}", error.kind()))
        };
        let last = path.rsplit('/').next().unwrap_or(path);
        Ok(Self {
            text: text.to_owned(),
            glob: build(false)?,
            in_any_case: build(true)?,
            names_a_file: !last.starts_with(['*', '?', '[', '{']),
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::path::Path;

    use clap::{Args, Command, FromArgMatches};

    use super::{FileFilter, FilterArgs};

    pub(in crate::inputs::walk) fn filter(args: &[&str]) -> FileFilter {
        let command = Command::new("walk").no_binary_name(true);
        let matches = FilterArgs::augment_args(command).get_matches_from(args);
        FileFilter::new(&FilterArgs::from_arg_matches(&matches).unwrap()).unwrap()
    }

    fn takes(filter: &FileFilter, name: &str) -> bool {
        let name = Path::new(name);
        filter.includes(name) && !filter.excludes(name)
    }

    #[test]
    fn patterns_are_those_of_a_shell() {
        for (args, taken, left_out) in [
            (
                &["--include=*.jpg"][..],
                &["a.jpg", "b/c.jpg"][..],
                &["a.png", "a.JPG"][..],
            ),
            (&["--include=*.{jpg,png}"], &["a.jpg", "a.png"], &["a.gif"]),
            (
                &["--include=a/*.jpg"],
                &["a/x.jpg"],
                &["x.jpg", "a/b/x.jpg"],
            ),
            (&["--include=./a/**"], &["a/x", "a/b/c"], &["b/a/x"]),
            (&["--exclude=/a"], &["b/a"], &["a"]),
            (&["--exclude=a/"], &["b"], &["a", "b/a"]),
            (
                &["--exclude=.*", "--exclude=*~"],
                &["a.b"],
                &[".a", "b/.a", "a~"],
            ),
            (
                &[],
                &[".profile", "a.tmp"],
                &["x/.DS_Store", "._a.jpg", "Thumbs.db"],
            ),
            (&["--include=*"], &[".profile"], &[".DS_Store"]),
            (&["--include=.DS_Store"], &["x/.DS_Store"], &["a"]),
        ] {
            let filter = filter(args);
            for name in taken {
                assert!(takes(&filter, name), "{args:?} leave out {name}");
            }
            for name in left_out {
                assert!(!takes(&filter, name), "{args:?} take {name}");
            }
        }
    }
}
