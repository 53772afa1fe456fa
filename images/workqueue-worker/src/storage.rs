//! Keeps the files that are too large for the queue: blobs, and the objects in the buckets of users.

pub(crate) mod blobs;
pub(crate) mod bucket;

/// Returns `None` in place of the error that an object does not exist.
pub(crate) fn unless_missing<T>(
    result: object_store::Result<T>,
) -> object_store::Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}
