//! The requests, replies and tokens that the server, the workers and the client commands share.

pub(crate) mod blobs;
pub(crate) mod calls;
pub(crate) mod headers;
pub(crate) mod outcome;
pub(crate) mod reply;
pub(crate) mod source;
pub(crate) mod tokens;
pub(crate) mod traffic;
pub(crate) mod worker_name;
