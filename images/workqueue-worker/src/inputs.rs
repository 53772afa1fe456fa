//! Finds and identifies what commands read: the files of a directory, the rows of a table, and the `deps` of a stage.

pub(crate) mod deps;
pub(crate) mod digest_cache;
pub(crate) mod fingerprint;
pub(crate) mod named_files;
pub(crate) mod rows;
pub(crate) mod walk;
