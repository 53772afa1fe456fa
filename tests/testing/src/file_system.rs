//! Checks the file system of the temporary directory for properties that FUSE, NFS and others may lack.

use std::fs::{File, FileTimes};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::SystemTime;

use rustix::fs::{SeekFrom, seek};

use crate::skip;

/// A property that some tests need.
#[derive(Clone, Copy, Debug)]
pub enum Property {
    /// Each file has the time of its creation.
    BirthTimes,
    /// A reader can skip the holes of a sparse file.
    Holes,
    /// A file's name may have 255 bytes.
    LongNames,
    /// A deleted file that is still open has no name. NFS and FUSE give it a hidden one.
    Unlinking,
}

/// Whether the temporary directory lacks a property, in which case the running test is marked as skipped.
///
/// # Panics
/// The test must not be skipped; see [`skip::because`].
#[must_use]
pub fn lacks(property: Property) -> bool {
    reason_to_skip(property).map(skip::because).is_some()
}

/// Ends the running test with [`skip::now`], if the temporary directory lacks a property.
pub fn require(property: Property) {
    if let Some(reason) = reason_to_skip(property) {
        skip::now(reason);
    }
}

/// Makes a file look as if it was last written to at `time`. bindfs ignores a call that leaves out the access time.
///
/// # Panics
/// The times cannot be set.
pub fn set_written_at(file: &File, time: SystemTime) {
    file.set_times(
        FileTimes::new()
            .set_accessed(SystemTime::now())
            .set_modified(time),
    )
    .unwrap();
}

fn reason_to_skip(property: Property) -> Option<String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let file = File::create(&path).unwrap();
    let (is_present, name) = match property {
        Property::BirthTimes => (has_birth_time(&file), "birth times"),
        Property::Holes => (reports_holes(&file), "SEEK_DATA"),
        Property::LongNames => {
            let created = File::create(dir.path().join("x".repeat(255)));
            (created.is_ok(), "names of 255 bytes")
        }
        Property::Unlinking => {
            std::fs::remove_file(path).unwrap();
            let is_unlinked = file.metadata().is_ok_and(|status| status.nlink() == 0);
            (is_unlinked, "unlinking of open files")
        }
    };
    (!is_present).then(|| format!("the file system of TMPDIR lacks {name}"))
}

fn has_birth_time(file: &File) -> bool {
    let created = file.metadata().unwrap().created();
    created.is_ok_and(|time| time > std::time::UNIX_EPOCH)
}

fn reports_holes(file: &File) -> bool {
    const HOLE_BYTES: u64 = 8 << 20;
    file.write_all_at(b"data", HOLE_BYTES).unwrap();
    seek(file, SeekFrom::Data(0)).is_ok_and(|offset| offset > 0)
}
