//! Why the queue has refused a request.
//!
//! Older binaries have no error codes. They name a reason only in texts that cannot change any more. This module alone
//! reads those texts.

use reqwest::StatusCode;

/// The `code` of a response if the blob store rejects the queue's credentials.
pub(crate) const REJECTED_CREDENTIALS_CODE: &str = "store_credentials_rejected";
/// The sentence for the same error. Older clients search for it.
pub(crate) const REJECTED_CREDENTIALS: &str = "the queue's blob store rejects its credentials";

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
        } else if message == StatusCode::METHOD_NOT_ALLOWED.as_str() {
            Self::UnknownMethod
        } else {
            Self::Other
        }
    }
}

/// Whether the body of an error response says that the blob store rejects the queue's credentials.
pub(crate) fn are_credentials_rejected(body: &[u8]) -> bool {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    match (problem["code"].as_str(), problem["detail"].as_str()) {
        (Some(code), _) => code == REJECTED_CREDENTIALS_CODE,
        (None, detail) => detail.is_some_and(|it| it.contains(REJECTED_CREDENTIALS)),
    }
}
