//! The client for health checks of an application.

use std::time::Duration;

use reqwest::header::{HeaderMap, LOCATION};
use reqwest::{ClientBuilder, IntoUrl, StatusCode};

use crate::{Error, body, build, builder, builder_trusting};

/// A server may log an error if its client leaves before the end of the response. But some responses never end.
const BODY_BYTES_MAX: usize = 64 * 1024;
const BODY_TIME_MAX: Duration = Duration::from_millis(200);

/// Which certificates of a server a client accepts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Certificates {
    /// Certificates that the system's authorities have signed for the server's name.
    Verified,
    /// Any certificate, as for the kubelet.
    Any,
}

/// Sends health checks. It follows no redirect, because each caller has its own rule for them.
#[derive(Clone, Debug)]
pub struct CheckClient(reqwest::Client);

/// The response to a health check.
#[derive(Debug)]
pub struct CheckResponse {
    /// The status.
    pub status: StatusCode,
    /// Where a redirect leads.
    pub location: Option<String>,
}

/// Prepares a client that keeps no connection open, because a server with one thread would serve nothing else.
pub fn builder_for_application(url: &str, certificates: Certificates) -> ClientBuilder {
    let builder = match certificates {
        Certificates::Verified => builder(&[url]),
        Certificates::Any => builder_trusting([]).tls_danger_accept_invalid_certs(true),
    };
    builder.pool_max_idle_per_host(0)
}

impl CheckClient {
    /// Creates a client for this URL, and for those to which it redirects.
    ///
    /// # Errors
    /// Certificates are to be verified, and the system has no authorities.
    pub fn new(url: &str, certificates: Certificates) -> Result<Self, Error> {
        build(builder_for_application(url, certificates).http1_title_case_headers()).map(Self)
    }

    /// Sends one `GET` request. The caller limits the time.
    ///
    /// # Errors
    /// There is no response.
    pub async fn get(&self, url: impl IntoUrl, headers: HeaderMap) -> Result<CheckResponse, Error> {
        let response = self.0.get(url).headers(headers).send().await?;
        let status = response.status();
        let is_redirect = matches!(status.as_u16(), 301..=303 | 307 | 308);
        let location = response
            .headers()
            .get(LOCATION)
            .filter(|it| is_redirect && !it.is_empty());
        let location = location.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        let _ = tokio::time::timeout(BODY_TIME_MAX, body(response, BODY_BYTES_MAX)).await;
        Ok(CheckResponse { status, location })
    }
}

impl CheckResponse {
    /// Whether the status is from 200 to 399, which the kubelet accepts.
    #[must_use]
    pub fn is_success_or_redirection(&self) -> bool {
        self.status.is_success() || self.status.is_redirection()
    }
}
