//! The error of all mergers.

use crate::decimal::SumError;

/// Why responses cannot be merged, as a message for the client.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct MergeError(pub(super) String);

impl From<SumError> for MergeError {
    fn from(error: SumError) -> Self {
        Self(error.to_string())
    }
}
