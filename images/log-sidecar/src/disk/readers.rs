//! Finds out which users may read a log, so that its objects in a `file://` store are not open to more.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tailing::disk::Source;

use super::local::LocalFile;

/// The users who may read a file, from the fewest to the most.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Readers {
    Owner,
    Group,
    All,
}

impl Readers {
    /// The readers of the log at `path`. Its directories count too, up to the `base` of its pattern.
    pub(crate) fn of(source: &Source<LocalFile>, path: &Path, base: &Path) -> Self {
        let metadata = match source {
            Source::File(file) => file.metadata(),
            Source::Memory(_) | Source::Missing => fs::metadata(path),
        };
        let of_file = metadata.map_or(Self::Owner, |it| Self::with_permission(&it, 0o4));

        let dirs = path.ancestors().skip(1);
        dirs.take_while(|dir| dir.starts_with(base))
            .filter_map(|dir| fs::metadata(dir).ok())
            .map(|dir| Self::with_permission(&dir, 0o1))
            .fold(of_file, Self::min)
    }

    /// `bit` is the permission in the digit for other users.
    fn with_permission(metadata: &Metadata, bit: u32) -> Self {
        match metadata.mode() {
            mode if mode & bit != 0 => Self::All,
            mode if mode & (bit << 3) != 0 => Self::Group,
            _ => Self::Owner,
        }
    }

    /// The bits of a mode that would admit further users.
    pub(crate) fn forbidden_bits(self) -> u32 {
        match self {
            Self::Owner => 0o077,
            Self::Group => 0o007,
            Self::All => 0,
        }
    }
}
