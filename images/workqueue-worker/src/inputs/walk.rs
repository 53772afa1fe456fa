//! Finds the files of a directory: each one once, whatever its directories and links look like.
//!
//! An entry that cannot be read never hides the others. The caller gets a list of such entries, to name
//! them to the user.

mod filter;

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, DirEntry, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use queue::name::hash;
use rustix::io::Errno;

pub(crate) use self::filter::{FileFilter, FilterArgs};
use crate::own_files::is_own_entry;
use crate::print;
use crate::print::NAMED_MAX;

/// The files of a directory, and the entries that were left out against the user's wish.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// In the order of their paths.
    pub(crate) files: Vec<FoundFile>,
    pub(crate) skipped: Vec<Skipped>,
    /// The directories that were read.
    pub(crate) dirs: Vec<PathBuf>,
    /// The files in the output directories of [`walk_apart`].
    pub(crate) possible_outputs: Vec<FoundFile>,
}

/// A file, or a link to one.
#[derive(Debug)]
pub(crate) struct FoundFile {
    pub(crate) path: PathBuf,
    /// The path below the directory that was walked.
    pub(crate) name: PathBuf,
    /// Describes the file itself, also if the entry is a link.
    pub(crate) status: FileStatus,
    pub(crate) is_link: bool,
}

/// The metadata that distinguishes the versions of a file. A call keeps it for each input, so it is small.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FileStatus {
    pub(crate) size: u64,
    /// Seconds and nanoseconds since 1970.
    pub(crate) modified: (i64, i64),
    pub(crate) stamp: Stamp,
}

/// Hash of a file's device, inode, size and times. While it stays the same, so does the content.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Stamp(pub(crate) u64);

/// An entry that was left out, and why.
#[derive(Debug, thiserror::Error)]
#[error("{} {reason}", path.display())]
pub(crate) struct Skipped {
    pub(crate) path: PathBuf,
    pub(crate) reason: SkipReason,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SkipReason {
    /// Reading the entry failed, so files may be missing.
    #[error("cannot be read: {0}")]
    Unreadable(io::Error),
    /// The entry is a link that leads to nothing, or to itself.
    #[error("is a broken symlink")]
    BrokenLink,
    #[error("is a symlink to a directory that is already included")]
    RepeatedDir,
    #[error("is a socket, a pipe or a device")]
    NotAFile,
    /// The pattern would match if upper and lower case were the same.
    #[error("differs from --include only in case")]
    OtherCase,
}

/// A directory whose entries are still to be read.
struct Dir {
    path: PathBuf,
    name: PathBuf,
    /// The patterns to include match the directory, and so everything in it.
    is_included: bool,
}

/// Identifies a file or directory, by whatever path it is reached: device and inode.
type FileId = (u64, u64);

struct Walker<'a> {
    filter: &'a FileFilter,
    /// The directory that is walked, without links in its path.
    root: PathBuf,
    found: Walk,
    /// Directories that were read, or that the caller has excluded.
    known: BTreeSet<FileId>,
    dirs: Vec<Dir>,
    /// Output directories that were not met yet.
    outputs: BTreeSet<FileId>,
    /// Output directories that are read last.
    output_dirs: Vec<Dir>,
    /// Links wait until all real directories were read. A directory then keeps its own name, and links to it
    /// are left out.
    links: VecDeque<Dir>,
}

/// Finds all files at or below `root` that the filter allows. Directories in `excluded` are not entered, and the files
/// of queues and workers are left out.
///
/// # Errors
/// The directory `root` itself cannot be read.
pub(crate) fn walk(root: &Path, filter: &FileFilter, excluded: &[&Path]) -> io::Result<Walk> {
    walk_apart(root, filter, excluded, &[])
}

/// Does the same as [`walk`], but keeps the files of the subdirectories `outputs` apart from the others.
pub(crate) fn walk_apart(
    root: &Path,
    filter: &FileFilter,
    excluded: &[impl AsRef<Path>],
    outputs: &[PathBuf],
) -> io::Result<Walk> {
    let outputs = ids_of(outputs);
    let mut walker = Walker {
        filter,
        root: fs::canonicalize(root)?,
        found: Walk::default(),
        known: &ids_of(excluded) | &outputs,
        outputs,
        output_dirs: Vec::new(),
        dirs: Vec::new(),
        links: VecDeque::new(),
    };
    walker.known.insert(file_id(&fs::metadata(root)?));
    walker.read(&Dir {
        path: root.to_owned(),
        name: PathBuf::new(),
        is_included: false,
    })?;

    walker.read_remaining();
    let mut found = std::mem::take(&mut walker.found);
    while let Some(dir) = walker.output_dirs.pop() {
        walker.dirs.push(dir);
        walker.read_remaining();
    }
    found.possible_outputs = walker.found.files;

    found
        .possible_outputs
        .sort_unstable_by(|one, other| one.path.cmp(&other.path));
    found
        .files
        .sort_unstable_by(|one, other| one.path.cmp(&other.path));
    found
        .skipped
        .sort_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}

// === impl Walker ===

impl Walker<'_> {
    fn read_remaining(&mut self) {
        while let Some(dir) = self.next_dir() {
            if let Err(error) = self.read(&dir) {
                self.skip(dir.path, SkipReason::Unreadable(error));
            }
        }
    }

    fn next_dir(&mut self) -> Option<Dir> {
        if let Some(dir) = self.dirs.pop() {
            return Some(dir);
        }
        while let Some(link) = self.links.pop_front() {
            match self.enter_link(&link.path) {
                Ok(true) => return Some(link),
                Ok(false) => self.skip(link.path, SkipReason::RepeatedDir),
                Err(error) => self.skip(link.path, SkipReason::Unreadable(error)),
            }
        }
        None
    }

    /// Notes the directory to which a link leads. Returns whether its files are still to be found.
    fn enter_link(&mut self, link: &Path) -> io::Result<bool> {
        let target = fs::canonicalize(link)?;
        let parent = fs::canonicalize(link.parent().unwrap_or(link))?;
        // A directory around the link or around the root has files that were never meant.
        let is_loop = parent.starts_with(&target) || self.root.starts_with(&target);
        Ok(!is_loop && self.known.insert(file_id(&fs::metadata(link)?)))
    }

    fn read(&mut self, dir: &Dir) -> io::Result<()> {
        self.found.dirs.push(dir.path.clone());
        for entry in fs::read_dir(&dir.path)? {
            let entry = entry?;
            let path = entry.path();
            if let Err(error) = self.look_at(dir, &entry) {
                let reason = match error.kind() {
                    // The entry was removed since the directory was read.
                    ErrorKind::NotFound if fs::symlink_metadata(&path).is_err() => continue,
                    ErrorKind::NotFound => SkipReason::BrokenLink,
                    _ if Errno::from_io_error(&error) == Some(Errno::LOOP) => {
                        SkipReason::BrokenLink
                    }
                    _ => SkipReason::Unreadable(error),
                };
                self.skip(path, reason);
            }
        }
        Ok(())
    }

    fn look_at(&mut self, dir: &Dir, entry: &DirEntry) -> io::Result<()> {
        let path = entry.path();
        let name = dir.name.join(entry.file_name());
        let is_own = |name: &str| is_own_entry(&dir.path, name);
        if self.filter.excludes(&name) || entry.file_name().to_str().is_some_and(is_own) {
            return Ok(());
        }

        let is_link = entry.file_type()?.is_symlink();
        // The entry's own status needs no lookup of the whole path.
        let metadata = if is_link {
            fs::metadata(&path)?
        } else {
            entry.metadata()?
        };
        let is_included = dir.is_included || self.filter.includes(&name);
        if metadata.is_dir() {
            let inner = Dir {
                path,
                name,
                is_included,
            };
            if is_link {
                self.links.push_back(inner);
            } else if self.known.insert(file_id(&metadata)) {
                self.dirs.push(inner);
            } else if self.outputs.remove(&file_id(&metadata)) {
                self.output_dirs.push(inner);
            }
            return Ok(());
        }

        if !is_included {
            if self.filter.includes_in_other_case(&name) {
                self.skip(path, SkipReason::OtherCase);
            }
        } else if metadata.is_file() {
            self.found.files.push(FoundFile {
                path,
                name,
                status: FileStatus::from(&metadata),
                is_link,
            });
        } else {
            self.skip(path, SkipReason::NotAFile);
        }
        Ok(())
    }

    fn skip(&mut self, path: PathBuf, reason: SkipReason) {
        self.found.skipped.push(Skipped { path, reason });
    }
}

fn ids_of(dirs: &[impl AsRef<Path>]) -> BTreeSet<FileId> {
    dirs.iter()
        .flat_map(fs::metadata)
        .map(|metadata| file_id(&metadata))
        .collect()
}

fn file_id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

// === impl FileStatus ===

impl From<&Metadata> for FileStatus {
    fn from(metadata: &Metadata) -> Self {
        let size = metadata.len();
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        // File systems reuse the inode of a deleted file, but the new file has another change time.
        let (device, inode) = file_id(metadata);
        let identity = format!(
            "(({device}, {inode}), {}, {})",
            metadata.ctime(),
            metadata.ctime_nsec()
        );
        // Stamps are stored, so this text must never change.
        let stamp = Stamp(hash(&format!(
            "{identity} ({}, {}) {size}",
            modified.0, modified.1
        )));
        Self {
            size,
            modified,
            stamp,
        }
    }
}

impl FileStatus {
    /// The modification time and the size, as the ids of items cover them.
    pub(crate) fn version(&self) -> String {
        let (seconds, nanoseconds) = self.modified;
        format!("{seconds} {nanoseconds} {}", self.size)
    }

    /// The time since the last modification. `None` if that is in the future or before 1970.
    pub(crate) fn age(&self) -> Option<Duration> {
        let (seconds, nanoseconds) = self.modified;
        let modified = Duration::new(seconds.try_into().ok()?, nanoseconds.try_into().ok()?);
        UNIX_EPOCH.elapsed().ok()?.checked_sub(modified)
    }
}

// === impl Skipped ===

impl Skipped {
    /// Whether files may be missing because of an error, and not because they are left out on purpose.
    pub(crate) fn is_error(&self) -> bool {
        matches!(self.reason, SkipReason::Unreadable(_))
    }
}

/// Names skipped entries on standard error, a line each.
pub(crate) fn print_skipped(skipped: &[Skipped]) {
    for entry in skipped.iter().take(NAMED_MAX) {
        print::explain(&format!("left out: {entry}"));
    }
    if skipped.len() > NAMED_MAX {
        let others = skipped.len() - NAMED_MAX;
        print::note(format!(
            "left out: {others} more entries, for reasons such as these"
        ));
    }
}

#[cfg(test)]
mod tests;
