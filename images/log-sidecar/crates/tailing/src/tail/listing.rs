//! Lists the files for a scan.
//!
//! A listing is not atomic, so it may lack a file that rotation renames meanwhile. That file would be numbered after
//! newer ones. So a listing with new files is repeated until the next one agrees with it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::Path;

use super::Tail;
use crate::disk::{Disk, Found};

/// A scan goes on after this many listings, even if files keep coming and going.
const LISTINGS_MAX: usize = 4;

impl<D: Disk> Tail<D> {
    /// Returns the files that the patterns match, and notes those that cannot be read.
    pub(super) fn list_files(&mut self) -> Vec<Found> {
        let (mut found, mut unread) = self.disk.find();
        if found.iter().any(|file| self.is_new_with_content(file)) {
            for _ in 1..LISTINGS_MAX {
                let earlier = hash_of_names(&found);
                // Two lists would take twice the memory.
                drop(found);
                (found, unread) = self.disk.find();
                if hash_of_names(&found) == earlier {
                    break;
                }
            }
        }
        self.unread = unread.into_iter().collect();
        self.unfinished_archives.clear();
        found
    }

    /// Notes a file that cannot be read, until the next listing.
    pub(super) fn note_unread(&mut self, path: &Path, error: &io::Error) {
        if error.kind() == io::ErrorKind::InvalidData && self.disk.is_unfinished_archive(path) {
            self.unfinished_archives.insert(path.to_owned());
        } else {
            self.unread.insert(path.to_owned(), error.to_string());
        }
    }

    pub(super) fn is_unread(&self, path: &Path) -> bool {
        self.unread.contains_key(path) || self.unfinished_archives.contains(path)
    }

    fn is_new_with_content(&self, file: &Found) -> bool {
        let inode = file.stat.inode;
        file.stat.size > 0
            && !self.known.owners.is_owned(inode)
            && !self.known.unidentified.contains_key(&inode)
            && !self.ignored.contains_key(&inode)
            && !self.is_unread(&file.path)
    }
}

/// Summarises which file has which path.
fn hash_of_names(files: &[Found]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for file in files {
        (file.path.as_os_str(), file.stat.inode).hash(&mut hasher);
    }
    hasher.finish()
}
