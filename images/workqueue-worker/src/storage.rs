//! Keeps the files that are too large for the queue: blobs, and the objects in the buckets of users.

pub(crate) mod blobs;
pub(crate) mod bucket;
