//! Classifies the failures of requests to the API server.

use hyper_util::client::legacy;

use crate::backend::Failure;

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// The object does not exist.
    #[error("the Lease object does not exist in Kubernetes")]
    Absent,
    /// The object was changed in the meantime, or already exists.
    #[error("another client changed the Lease object in Kubernetes at the same time")]
    Conflict,
    /// The API server has forgotten the version from which a watch should continue.
    #[error("the resource version of the watch has expired in Kubernetes")]
    Gone,
    /// The credentials are invalid, or lack the permissions for this request.
    #[error("{0}")]
    Forbidden(String),
    /// The namespace does not exist, so no object can be created in it.
    #[error("{0}")]
    NoNamespace(String),
    /// The API server has too many requests. This one had no effect.
    #[error("the Kubernetes API server is overloaded and refuses requests")]
    Busy,
    /// The API server has refused the request, or this version cannot read the object. The request had
    /// no effect.
    #[error("{0}")]
    Refused(String),
    /// The API server could not be reached.
    #[error("{0}")]
    NotDone(String),
    /// The request may have been carried out.
    #[error("{0}")]
    Unknown(String),
}

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Self {
        let status = match error {
            kube::Error::Api(status) => status,
            kube::Error::Auth(_) | kube::Error::BuildRequest(_) => {
                return Self::NotDone(error.to_string());
            }
            kube::Error::Service(error) => {
                let text = describe(&*error);
                let has_no_connection = error
                    .downcast_ref::<legacy::Error>()
                    .is_some_and(legacy::Error::is_connect);
                return if has_no_connection {
                    Self::NotDone(text)
                } else {
                    Self::Unknown(text)
                };
            }
            error => return Self::Unknown(describe(&error)),
        };
        let text = format!(
            "the Kubernetes API server responded with status {}: {}",
            status.code, status.message
        );
        let text = text.chars().take(300).collect();
        match status.code {
            404 => Self::Absent,
            409 => Self::Conflict,
            410 => Self::Gone,
            401 | 403 => Self::Forbidden(text),
            429 => Self::Busy,
            400..=499 => Self::Refused(text),
            _ => Self::Unknown(text),
        }
    }
}

/// The failure of a read, or of a change that was certainly not carried out.
pub(super) fn no_effect(error: Error) -> Failure {
    match error {
        Error::Forbidden(text) => Failure::AccessDenied(text),
        Error::NoNamespace(text) => Failure::NoNamespace(text),
        error => Failure::NoQuorum(error.to_string()),
    }
}

/// The failure of a change, which may have been carried out.
pub(super) fn change_failure(error: Error) -> Failure {
    match error {
        Error::Unknown(text) => Failure::Unknown(text),
        error => no_effect(error),
    }
}

/// An error message with all causes.
fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let causes: Vec<String> = anyhow::Chain::new(error).map(ToString::to_string).collect();
    tls::describe_error(causes.join(": "))
}
