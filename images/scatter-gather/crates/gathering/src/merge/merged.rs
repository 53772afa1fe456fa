//! The result of a merge.

use bytes::Bytes;

use super::finding::Finding;

/// An answer with its media type.
#[derive(Debug)]
pub struct Merged {
    /// Value for the header `Content-Type`. Empty if the answer has none.
    pub kind: String,
    /// Body of the answer.
    pub body: Bytes,
    /// Reasons why the result may be wrong or unexpected.
    pub findings: Vec<Finding>,
}
