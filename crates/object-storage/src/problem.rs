//! Classifies the errors of a store, and explains them with advice for the user.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use http::{HeaderMap, StatusCode};

/// Longest part of a response that is shown.
const SHOWN_CHARS: usize = 300;

/// Why a request failed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Problem {
    /// Decides whether the request is worth a retry.
    pub kind: ProblemKind,
    /// A sentence for users, without secrets.
    pub reason: String,
    /// When a busy store wants the next request.
    pub retry_after: Option<Duration>,
}

/// The kind of a failure, by which the caller decides whether to retry the request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProblemKind {
    /// An object of this name exists, and the request was to create one.
    Exists,
    /// There is no such object.
    NotFound,
    /// The credentials lack a permission. Retries fail until a user grants it.
    Forbidden,
    /// The store refuses such requests until a user has changed the configuration or the credentials.
    Refused,
    /// The store does not support the requested operation.
    NotSupported,
    /// The request reached its idle timeout. The store may have executed it.
    Silent,
    /// The connection failed or the store is busy. The store may have carried out the request.
    Unavailable,
}

/// An error response of a store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusal {
    status: u16,
    /// Name of the error, such as `AccessDenied`; empty if the response has none.
    code: String,
    /// The store's explanation; empty if the response has none.
    message: String,
    /// Region of the bucket, if the request went to another one.
    region: Option<String>,
    retry_after: Option<Duration>,
}

/// The request did not reach the server, or its response did not arrive.
#[derive(Debug, thiserror::Error)]
#[error("the connection to {server} failed: {error}{advice}")]
pub(crate) struct TransportError {
    pub(crate) server: String,
    pub(crate) error: http_client::Error,
    /// Empty, or a clause that begins with `; `.
    pub(crate) advice: String,
}

/// No byte was sent or received within the idle timeout.
#[derive(Debug, thiserror::Error)]
#[error("{server} has not responded for {} s{advice}", waited.as_secs_f32())]
pub(crate) struct IdleTimeout {
    pub(crate) server: String,
    pub(crate) waited: Duration,
    /// Empty, or a clause that begins with `; `.
    pub(crate) advice: String,
}

/// Credentials are missing, and the cloud has not given any.
#[derive(Debug, thiserror::Error)]
#[error("there are no credentials for the store: {advice} ({reason})")]
pub(crate) struct NoCredentials {
    /// Which variables to set.
    pub(crate) advice: &'static str,
    /// Why the metadata service of the cloud gave none.
    pub(crate) reason: String,
}

// === impl Problem ===

impl Problem {
    /// Explains an error of a store that [`connect`](crate::connect) has opened.
    #[must_use]
    pub fn new(error: &object_store::Error) -> Self {
        match error {
            object_store::Error::AlreadyExists { .. }
            | object_store::Error::Precondition { .. } => {
                return Self::described(ProblemKind::Exists, error);
            }
            object_store::Error::NotFound { .. } => {
                return Self::described(ProblemKind::NotFound, error);
            }
            _ => {}
        }

        for error in causes(error) {
            if let Some(refusal) = error.downcast_ref::<Refusal>() {
                let mut problem = Self::described(refusal.kind(), refusal);
                problem.retry_after = refusal.retry_after;
                return problem;
            }
            if error.is::<IdleTimeout>() {
                return Self::described(ProblemKind::Silent, error);
            }
            if error.is::<TransportError>() {
                return Self::described(ProblemKind::Unavailable, error);
            }
            if error.is::<NoCredentials>() {
                return Self::described(ProblemKind::Refused, error);
            }
        }
        Self::described(ProblemKind::Unavailable, error)
    }

    /// Whether a store does not accept the credentials any longer. Those that a cloud gave may have been revoked before
    /// their expiry.
    pub(crate) fn is_about_credentials(error: &object_store::Error) -> bool {
        let codes = ["ExpiredToken", "InvalidAccessKeyId", "InvalidToken"];
        causes(error)
            .find_map(|cause| cause.downcast_ref::<Refusal>())
            .is_some_and(|it| it.status == 401 || codes.contains(&it.code.as_str()))
    }

    /// Whether this process cannot authenticate: it has no credentials, the store rejects them, or its clock is wrong.
    /// Unlike a missing permission, this concerns every request.
    #[must_use]
    pub fn is_unauthenticated(error: &object_store::Error) -> bool {
        let codes = [
            "AuthenticationFailed",
            "RequestExpired",
            "RequestTimeTooSkewed",
            "SignatureDoesNotMatch",
            "TokenRefreshRequired",
        ];
        Self::is_about_credentials(error)
            || causes(error).any(|cause| cause.is::<NoCredentials>())
            || causes(error)
                .find_map(|cause| cause.downcast_ref::<Refusal>())
                .is_some_and(|it| codes.contains(&it.code.as_str()))
    }

    /// Whether a read has failed for the state of this one object, which is archived or has lost its encryption key.
    #[must_use]
    pub fn is_unreadable_object(error: &object_store::Error) -> bool {
        let codes = [
            "BlobArchived",
            "InvalidObjectState",
            "KMS.DisabledException",
            "KMS.KMSInvalidStateException",
            "KMS.NotFoundException",
        ];
        causes(error)
            .find_map(|cause| cause.downcast_ref::<Refusal>())
            .is_some_and(|it| codes.contains(&it.code.as_str()))
    }

    /// Whether Azure has refused a write because the blob exists and the credentials may only create blobs.
    #[must_use]
    pub fn is_refused_overwrite(error: &object_store::Error) -> bool {
        causes(error)
            .find_map(|cause| cause.downcast_ref::<Refusal>())
            .is_some_and(|it| it.code == "UnauthorizedBlobOverwrite")
    }

    fn described(kind: ProblemKind, error: &(impl fmt::Display + ?Sized)) -> Self {
        // Some errors contain URLs, and some stores repeat the request in their response.
        let reason = settings::secret::redact_text(&error.to_string());
        Self {
            kind,
            reason: shortened(&reason, 2 * SHOWN_CHARS),
            retry_after: None,
        }
    }
}

// === impl Refusal ===

impl Refusal {
    /// Reads a response with an error: XML from stores, JSON from services that give credentials.
    pub(crate) fn new(status: StatusCode, headers: &HeaderMap, body: &str) -> Self {
        let header = |name: &str| Some(headers.get(name)?.to_str().ok()?.to_owned());
        // Responses to HEAD have no body. Azure repeats the name of the error in a header.
        let code = element(body, "Code").or_else(|| header("x-ms-error-code"));
        let message = element(body, "Message").unwrap_or_else(|| match code {
            Some(_) => String::new(),
            None => body.split_whitespace().collect::<Vec<_>>().join(" "),
        });
        Self {
            status: status.as_u16(),
            code: code.unwrap_or_default(),
            message: shortened(&message, SHOWN_CHARS),
            region: element(body, "Region").or_else(|| {
                // Other responses have this header as well, also if the region is right.
                let may_be_wrong = [301, 400].contains(&status.as_u16());
                header("x-amz-bucket-region").filter(|_| may_be_wrong)
            }),
            retry_after: http_client::retry_after(headers),
        }
    }

    /// Whether the response only reports that an object exists or is missing. Other errors have the same
    /// status.
    pub(crate) fn is_about_existence(&self) -> bool {
        let others = [
            "BlobArchived",
            "ContainerBeingDeleted",
            "ContainerNotFound",
            "NoSuchBucket",
        ];
        [404, 409].contains(&self.status) && !others.contains(&self.code.as_str())
    }

    fn kind(&self) -> ProblemKind {
        let is_transient = ["RequestTimeout", "IncompleteBody", "BadDigest"];
        match self.status {
            501 => ProblemKind::NotSupported,
            408 | 425 | 429 | 500.. => ProblemKind::Unavailable,
            _ if is_transient.contains(&self.code.as_str()) => ProblemKind::Unavailable,
            403 if self.advice().is_none() => ProblemKind::Forbidden,
            _ => ProblemKind::Refused,
        }
    }

    /// Advice for users, for errors whose names do not suggest the fix.
    fn advice(&self) -> Option<String> {
        let advice = match self.code.as_str() {
            "RequestExpired" | "RequestTimeTooSkewed" => "set the clock of this machine",
            "ExpiredToken" | "TokenRefreshRequired" | "InvalidToken" => {
                "the credentials have expired; set new ones and restart"
            }
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" => {
                "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            "NoSuchBucket" | "ContainerNotFound" => "create it, or correct the URL of the store",
            "InvalidObjectState" | "BlobArchived" => "restore the object from the store's archive",
            "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" => {
                "set `force-path-style: false` beside the URL of the store"
            }
            "InvalidStorageClass" => "correct `storage-class` beside the URL of the store",
            // Amazon's response then names the permission.
            _ if self.message.contains("not authorized to perform") => "grant this permission",
            _ if self.status == 401 => "the credentials are wrong or have expired",
            _ => {
                let region = self.region.as_ref()?;
                return Some(format!("set AWS_REGION={region}"));
            }
        };
        Some(advice.to_owned())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.kind() {
            ProblemKind::Unavailable => "the store is temporarily unavailable",
            ProblemKind::NotSupported => "the store does not support this request",
            _ => "the store refused the request",
        };
        write!(f, "{verdict}: status {}", self.status)?;
        for part in [&self.code, &self.message] {
            if !part.is_empty() {
                write!(f, ", {}", part.trim_end_matches('.'))?;
            }
        }
        match self.advice() {
            Some(advice) => write!(f, "; {advice}"),
            None => Ok(()),
        }
    }
}

impl Error for Refusal {}

/// The chain of an error's sources, without the error itself.
fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |&cause| cause.source())
}

/// The text of the first XML element of this name.
fn element(xml: &str, name: &str) -> Option<String> {
    let (_, after) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = after.split_once(&format!("</{name}>"))?;
    let escaped = text.trim();
    let text = quick_xml::escape::unescape(escaped).unwrap_or(escaped.into());
    (!text.is_empty()).then(|| text.into_owned())
}

/// At most this many characters of a text.
fn shortened(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
