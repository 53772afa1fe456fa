//! Explains why a connection to a server has failed, briefly for the client and in detail for the log.

use std::{fmt, io};

use routing::Failure;
use rustls::{AlertDescription, CertificateError};

/// Why a connection or a query to a server failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerError {
    /// The error for clients.
    pub failure: Failure,
    /// Additional detail for the log.
    pub detail: Option<String>,
}

impl ServerError {
    pub(crate) fn new(failure: Failure, detail: impl Into<String>) -> ServerError {
        ServerError {
            failure,
            detail: Some(detail.into()),
        }
    }

    /// Whether the server has closed the connection without an error message.
    pub(crate) fn is_closed_connection(&self) -> bool {
        matches!(
            self.failure,
            Failure::Closed | Failure::Reset | Failure::BrokenPipe
        )
    }

    /// The meaning of this error during a TLS handshake, which a server without TLS may end by closing the connection.
    pub(crate) fn in_handshake(self) -> ServerError {
        if self.is_closed_connection() {
            return Failure::TlsMissing.into();
        }
        self
    }

    /// The server has replied, but not with what the proxy needs.
    pub(crate) fn unusable(detail: impl Into<String>) -> ServerError {
        ServerError::new(Failure::Invalid, detail)
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) => f.write_str(detail),
            None => self.failure.fmt(f),
        }
    }
}

impl From<Failure> for ServerError {
    fn from(failure: Failure) -> ServerError {
        ServerError {
            failure,
            detail: None,
        }
    }
}

impl From<io::Error> for ServerError {
    fn from(error: io::Error) -> ServerError {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        match cause {
            Some(tls_error) => rustls::Error::clone(tls_error).into(),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Failure::Closed.into(),
            None => Failure::from(&error).into(),
        }
    }
}

impl From<rustls::Error> for ServerError {
    fn from(error: rustls::Error) -> ServerError {
        let failure = match &error {
            rustls::Error::InvalidCertificate(reason) => certificate_failure(reason),
            rustls::Error::InvalidMessage(_) => return Failure::TlsMissing.into(),
            rustls::Error::AlertReceived(
                AlertDescription::CertificateRequired
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateUnknown
                | AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::UnknownCA,
            ) => Failure::TlsClientCertificate,
            _ => Failure::Tls,
        };
        let reason = tls::describe_error(error.to_string());
        let detail = match failure {
            Failure::Tls => format!("TLS failed: {reason}"),
            _ => format!("{failure} ({reason})"),
        };
        ServerError::new(failure, detail)
    }
}

fn certificate_failure(reason: &CertificateError) -> Failure {
    match reason {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            Failure::TlsWrongName
        }
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => Failure::TlsExpired,
        _ => Failure::TlsUntrusted,
    }
}
