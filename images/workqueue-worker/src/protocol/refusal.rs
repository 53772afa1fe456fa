//! Why the queue has refused a request.
//!
//! Early releases have no error code for what they do not support. They name it only in texts that cannot change any
//! more. This module alone reads those texts.

use reqwest::StatusCode;

pub(crate) const REJECTED_STORE_KEY: &str = "the queue's blob store rejects its credentials";

/// The queue's response to a request that it does not accept.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Refusal {
    pub(crate) kind: RefusalKind,
    message: String,
}

/// The reasons for a refusal that callers tell apart.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum RefusalKind {
    /// The queue does not know the member `remember` of a submitted item.
    UnknownRemember,
    /// The queue does not know the member `usage` of a report.
    UnknownUsage,
    /// The queue has the endpoint, but not with this HTTP method.
    UnknownMethod,
    /// Workers wait for a valid key, but a command that ends by itself fails.
    RejectedStoreKey,
    Other,
}

impl From<String> for Refusal {
    fn from(message: String) -> Self {
        Self {
            kind: RefusalKind::of(&message),
            message,
        }
    }
}

impl RefusalKind {
    /// Classifies the `detail` of a response, or its status code if it has no body.
    pub(crate) fn of(message: &str) -> Self {
        if message.contains("unknown field `remember`") {
            Self::UnknownRemember
        } else if message.contains("`usage`") {
            Self::UnknownUsage
        } else if message.contains(REJECTED_STORE_KEY) {
            Self::RejectedStoreKey
        } else if message == StatusCode::METHOD_NOT_ALLOWED.as_str() {
            Self::UnknownMethod
        } else {
            Self::Other
        }
    }
}
