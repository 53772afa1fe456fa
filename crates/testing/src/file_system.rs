//! Checks the file system of the temporary directory for properties that FUSE, NFS and others may lack.

use std::fs::File;
use std::path::Path;

use crate::skip;

/// A property that some tests need.
#[derive(Clone, Copy, Debug)]
pub enum Property {
    /// Each file has the time of its creation.
    BirthTimes,
    /// A file's name may have 255 bytes.
    LongNames,
}

/// Whether the temporary directory lacks a property, in which case the running test is marked as skipped.
///
/// # Panics
/// The test must not be skipped; see [`skip::because`].
#[must_use]
pub fn lacks(property: Property) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let (is_present, name) = match property {
        Property::BirthTimes => (has_birth_times(dir), "birth times"),
        Property::LongNames => (has_long_names(dir), "names of 255 bytes"),
    };
    if !is_present {
        skip::because(format!("the file system of TMPDIR lacks {name}"));
    }
    !is_present
}

fn has_birth_times(dir: &Path) -> bool {
    let file = File::create(dir.join("file")).unwrap();
    let created = file.metadata().unwrap().created();
    created.is_ok_and(|time| time > std::time::UNIX_EPOCH)
}

fn has_long_names(dir: &Path) -> bool {
    File::create(dir.join("x".repeat(255))).is_ok()
}
