//! The HTTP client of all images, based on `reqwest`: reads certificates, limits the size of responses, and explains
//! errors.
//!
//! Redirects are not followed, and a proxy is used only if the caller sets one. So each request goes to the
//! configured address. No request is retried unless the caller uses [`deliver`], because only the caller knows whether
//! a retry is safe. [`Error`] shows whether the server may have received the request. Protocols above HTTP, such as
//! those of object stores, have their own libraries, which can use the [`reqwest::Client`] that this crate creates.

pub mod check;
mod client;
mod deliver;
mod dns;

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Certificate, ClientBuilder, Identity, Response};

pub use client::Client;
pub use deliver::deliver;

#[cfg(test)]
mod tests;

/// The error message of `reqwest` if the system has no CA certificates.
const NO_CERTIFICATES: &str = "No CA certificates were loaded";

/// Why a request got no response. The message never contains the URL, because there may be a secret in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request was not sent, for example because the connection was refused. A retry is safe.
    #[error("{0}")]
    NotSent(String),
    /// The request was sent, but the response is missing or incomplete. The server may have carried out the request.
    #[error("{0}")]
    Lost(String),
}

/// Prepares a client for `urls`. The caller adds options such as timeouts, and passes the result to [`build`].
///
/// The CA certificates of the system are loaded only if one of the URLs begins with `https:`, because many container
/// images have none. If the URLs are not known in advance, use [`Client`].
pub fn builder(urls: &[impl AsRef<str>]) -> ClientBuilder {
    if !urls.iter().any(|url| needs_tls(url.as_ref())) {
        return builder_trusting([]);
    }
    if tls::has_empty_bundle_variable() {
        let bundle = tls::system_certificates();
        return builder_trusting(bundle.iter().flat_map(|der| Certificate::from_der(der)));
    }
    plain_builder()
}

/// Like [`builder`], for a client that trusts these CAs and no others.
pub fn builder_trusting(authorities: impl IntoIterator<Item = Certificate>) -> ClientBuilder {
    plain_builder().tls_certs_only(authorities)
}

fn plain_builder() -> ClientBuilder {
    tls::install_provider();
    reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .dns_resolver(dns::Resolver)
        .no_proxy()
}

/// Whether a URL begins with `https:`, in upper or lower case.
fn needs_tls(url: &str) -> bool {
    let scheme = url.split_once(':').map(|(scheme, _)| scheme);
    scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"))
}

/// Creates the client that [`builder`] has prepared.
///
/// # Errors
/// A URL begins with `https:`, and the system has no CA certificates. The error explains how to install them.
pub fn build(builder: ClientBuilder) -> Result<reqwest::Client, Error> {
    builder.build().map_err(Error::from)
}

/// Reads CA certificates from a PEM file, for [`builder_trusting`].
///
/// # Errors
/// The file cannot be read, or is not a PEM file.
pub fn authorities(path: &Path) -> anyhow::Result<Vec<Certificate>> {
    Certificate::from_pem_bundle(&read(path)?)
        .with_context(|| format!("cannot read the certificates in {}", path.display()))
}

/// Reads a client certificate and its private key from two PEM files, for [`ClientBuilder::identity`].
///
/// # Errors
/// A file cannot be read, or the key cannot be used with the certificate.
pub fn identity(cert: &Path, key: &Path) -> anyhow::Result<Identity> {
    let pem = [read(cert)?, read(key)?].join(&b'\n');
    Identity::from_pem(&pem).with_context(|| {
        let (cert, key) = (cert.display(), key.display());
        format!("cannot use the certificate {cert} with the key {key}")
    })
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path)
        .with_context(|| format!("cannot read the certificate or key in {}", path.display()))
}

/// Reads the body of a response.
///
/// # Errors
/// The body is longer than `bytes_max`, or the connection broke before its end.
pub async fn body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Err(Error::Lost(format!(
                "the response is longer than {bytes_max} bytes"
            )));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// How long clients should wait before a retry, from the header `Retry-After` (RFC 9110,
/// 10.2.3). `None` if the header is missing or contains a date.
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

// === impl Error ===

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let text = describe(&error);
        match error.is_connect() || error.is_builder() {
            true => Self::NotSent(text),
            false => Self::Lost(text),
        }
    }
}

/// Describes the causes of an error, with advice for the user. The error's own message only states that a request
/// failed.
fn describe(error: &reqwest::Error) -> String {
    let mut parts = Vec::new();
    if error.is_timeout() {
        parts.push("timed out".to_owned());
    }
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if error.is_connect() && cause.downcast_ref().is_some_and(tls::speaks_no_tls) {
            return "the server does not seem to speak TLS; use http:// instead of https://"
                .to_owned();
        }
        if cause.downcast_ref().is_some_and(hyper::Error::is_parse) {
            return "the response is not HTTP; if the server speaks TLS, use https://".to_owned();
        }
        let text = cause.to_string();
        if text.contains(NO_CERTIFICATES) {
            return "https needs CA certificates, and this system has none; install the package \
                    ca-certificates, or set SSL_CERT_FILE to a file with certificates"
                .to_owned();
        }
        parts.push(text);
        source = cause.source();
    }
    if parts.is_empty() {
        error.to_string()
    } else {
        tls::describe_error(parts.join(": "))
    }
}
