//! Keeps the files that are too large for the queue: blobs, and the objects in the buckets of users.

pub(crate) mod blobs;
pub(crate) mod bucket;

use std::io;

/// Returns `None` in place of the error that an object does not exist.
pub(crate) fn unless_missing<T>(
    result: object_store::Result<T>,
) -> object_store::Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        // No file has a name that is too long for its directory.
        Err(error) if system_error(&error) == Some(io::ErrorKind::InvalidFilename) => Ok(None),
        result => result.map(Some),
    }
}

fn system_error(error: &object_store::Error) -> Option<io::ErrorKind> {
    anyhow::Chain::new(error)
        .find_map(|cause| cause.downcast_ref::<io::Error>())
        .map(io::Error::kind)
}
