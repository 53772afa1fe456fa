//! Lets inotify vouch for many files, so that the check after each command needs no `stat` for each of them.
//!
//! inotify misses writes through a memory mapping or a new hard link. Each call therefore begins with a `stat` of every
//! file, which finds such a change and reruns the stage.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{AtFlags, CWD, FileType, StatxAttributes, StatxFlags, statx};
use rustix::io::ioctl_fionread;

/// The device and the inode of a directory.
type DirId = (u64, u64);

/// Watches the directories of some files.
pub(super) struct Watch {
    /// Events are never read, so the first one ends the use of the watch.
    events: OwnedFd,
    /// `None` for a directory that cannot be watched.
    dirs: HashMap<PathBuf, Option<DirId>>,
}

impl Watch {
    /// Returns `None` if inotify is not available.
    pub(super) fn new() -> Option<Self> {
        Some(Self {
            events: inotify::init(CreateFlags::CLOEXEC).ok()?,
            dirs: HashMap::new(),
        })
    }

    /// Returns whether a later change of this file will show in [`Watch::is_quiet`].
    pub(super) fn add(&mut self, path: &Path) -> bool {
        let dir = durable_files::directory_of(path);
        if !self.dirs.contains_key(dir) {
            self.dirs.insert(dir.to_owned(), self.add_dir(dir));
        }
        self.dirs[dir].is_some() && has_one_name(path)
    }

    fn add_dir(&self, dir: &Path) -> Option<DirId> {
        let opened = File::open(dir).ok().filter(disk_space::is_local)?;
        let changes = WatchFlags::MODIFY
            | WatchFlags::ATTRIB
            | WatchFlags::CLOSE_WRITE
            | WatchFlags::DELETE
            | WatchFlags::MOVE;
        inotify::add_watch(&self.events, dir, changes).ok()?;
        Some(id_of(&opened.metadata().ok()?))
    }

    /// Whether nothing has changed in the directories, and their paths still lead to them.
    pub(super) fn is_quiet(&self) -> bool {
        let is_in_place = |(dir, id): (&PathBuf, &Option<DirId>)| {
            id.is_none_or(|id| fs::metadata(dir).is_ok_and(|it| id_of(&it) == id))
        };
        self.dirs.iter().all(is_in_place) && ioctl_fionread(&self.events) == Ok(0)
    }
}

fn id_of(metadata: &fs::Metadata) -> DirId {
    (metadata.dev(), metadata.ino())
}

/// Whether this is a plain file that can be written only through its directory, unlike a link or a mounted file.
fn has_one_name(path: &Path) -> bool {
    let wanted = StatxFlags::TYPE | StatxFlags::NLINK;
    statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, wanted).is_ok_and(|file| {
        FileType::from_raw_mode(file.stx_mode.into()).is_file()
            && file.stx_nlink == 1
            && file
                .stx_attributes_mask
                .contains(StatxAttributes::MOUNT_ROOT)
            && !file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
    })
}
