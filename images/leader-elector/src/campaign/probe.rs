//! Checks the health of the application: an HTTP endpoint, a port or a file.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use http_client::check::{Certificates, CheckClient};
use management::Unhealthy;
use management::secret::redact_one;
use reqwest::header::HeaderMap;
use tokio::net::TcpStream;

/// A check that takes longer has failed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A health check of the application.
#[derive(Clone, Debug)]
pub enum Probe {
    /// A `GET` request must get a status of 2xx.
    Http {
        /// URL of the request.
        url: String,
        /// Client that sends the request.
        client: CheckClient,
    },
    /// This port must accept connections on the loopback interface.
    Port(u16),
    /// This file must exist.
    File(PathBuf),
}

// === impl Probe ===

impl Probe {
    /// Creates a check over HTTP.
    ///
    /// # Errors
    /// The HTTP client cannot be set up for this URL.
    pub fn http(url: &str) -> Result<Self, http_client::Error> {
        let client = CheckClient::new(url, Certificates::Verified)?;
        Ok(Self::Http {
            url: url.to_owned(),
            client,
        })
    }

    /// Runs the check once.
    async fn check(&self) -> Result<(), Unhealthy> {
        match self {
            Self::Http { url, client } => {
                let response = client.get(url, HeaderMap::new()).await;
                let url = redact_one(url);
                match response.map(|response| response.status) {
                    Ok(status) if status.is_success() => Ok(()),
                    Ok(status) => Err(Unhealthy::new(format!(
                        "GET {url} returned {status}, expected 2xx"
                    ))),
                    Err(error) => Err(Unhealthy::new(format!("GET {url} failed: {error}"))),
                }
            }
            Self::Port(port) => check_port(*port).await,
            // Looking for a local file takes less time than starting a thread for it.
            Self::File(path) if path.exists() => Ok(()),
            Self::File(path) => Err(Unhealthy::new(format!(
                "the file {} does not exist",
                path.display()
            ))),
        }
    }
}

/// Runs all checks. Returns the first reason for a failure.
pub(super) async fn all(probes: &[Probe]) -> Result<(), Unhealthy> {
    for probe in probes {
        match tokio::time::timeout(PROBE_TIMEOUT, probe.check()).await {
            Ok(result) => result?,
            Err(_) => {
                return Err(Unhealthy::new(
                    "the application's health check timed out after 2 seconds",
                ));
            }
        }
    }
    Ok(())
}

async fn check_port(port: u16) -> Result<(), Unhealthy> {
    let Err(error) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await else {
        return Ok(());
    };
    match TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Unhealthy::new(format!(
            "connecting to port {port} of localhost failed: {error}"
        ))),
    }
}
