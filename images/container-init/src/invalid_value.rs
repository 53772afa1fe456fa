//! The error of the functions that read signals, checks, hooks and the other values of flags.

/// Describes what was expected, as a message for the user.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidValue(pub(crate) String);
