//! Recognises the inputs of a call by whatever path they are reached, so that they are neither overwritten nor deleted.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::hash::BuildHasher;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Linux follows no more symlinks than this.
const LINKS_MAX: usize = 40;

/// Hashes of directory entries. Replacing another hard link of an input, or another symlink to it, does no harm.
pub(crate) struct Protected(HashSet<u64>);

impl Protected {
    pub(crate) fn new(paths: impl Iterator<Item = impl AsRef<Path>>) -> Self {
        let mut protected = Self(HashSet::new());
        for path in paths {
            let mut path = path.as_ref().to_owned();
            for _ in 0..LINKS_MAX {
                let Some((keys, is_link)) = protected.entry(&path) else {
                    break;
                };
                protected.0.extend(keys);
                let Some(Ok(target)) = is_link.then(|| fs::read_link(&path)) else {
                    break;
                };
                path = durable_files::directory_of(&path).join(target);
            }
        }
        protected
    }

    pub(crate) fn contains(&self, path: &Path) -> bool {
        self.entry(path)
            .is_some_and(|(keys, _)| keys.iter().any(|key| self.0.contains(key)))
    }

    /// The keys of an entry, and whether it is a symlink. The inode of its directory is the same in every bind mount.
    fn entry(&self, path: &Path) -> Option<([u64; 2], bool)> {
        let name = path.file_name()?;
        let file = path.symlink_metadata().ok()?;
        let parent = fs::metadata(durable_files::directory_of(path)).ok()?;
        let parent = (parent.dev(), parent.ino());

        let hasher = self.0.hasher();
        let exact = hasher.hash_one((parent, name));
        // On some file systems, `a.JPG` and `a.jpg` are one file.
        let in_any_case =
            hasher.hash_one((parent, name.to_string_lossy().to_lowercase(), file.ino()));
        Some(([exact, in_any_case], file.is_symlink()))
    }
}

/// Resolves each directory of many files only once.
#[derive(Default)]
pub(crate) struct ResolvedDirs(HashMap<OsString, PathBuf>);

impl ResolvedDirs {
    /// The absolute path of a file, without links among its directories.
    pub(crate) fn resolve(&mut self, path: &Path) -> io::Result<PathBuf> {
        let dir = durable_files::directory_of(path).as_os_str();
        if !self.0.contains_key(dir) {
            self.0.insert(dir.to_owned(), fs::canonicalize(dir)?);
        }
        Ok(self.0[dir].join(path.file_name().unwrap_or_default()))
    }
}
