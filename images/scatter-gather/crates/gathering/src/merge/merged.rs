//! The result of a merge.

use bytes::Bytes;

use super::warning::MergeWarning;

/// A response with its media type.
#[derive(Debug)]
pub struct Merged {
    /// Value for the header `Content-Type`. Empty if the response has none.
    pub kind: String,
    /// Body of the response.
    pub body: Bytes,
    /// Reasons why the result may be wrong or unexpected.
    pub warnings: Vec<MergeWarning>,
}
