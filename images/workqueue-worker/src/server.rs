//! The process that owns the queue: its thread, its HTTP API, its metrics and its notifications.

pub(crate) mod api;
pub(crate) mod broker;
pub(crate) mod deps_reader;
pub(crate) mod local;
pub(crate) mod metrics;
pub(crate) mod notify;
pub(crate) mod pipeline_file;
