//! Sends requests to etcd's HTTP gateway: chooses the endpoint, limits the time, and interprets
//! errors.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context;
use management::Secret;
use parking_lot::Mutex;
use reqwest::header::AUTHORIZATION;
use reqwest::{Client, Response};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::EtcdConfig;
use super::lines::{Lines, RESPONSE_BYTES_MAX};
use super::message::{AuthResponse, ErrorResponse};

/// Longest wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two TCP keepalives, which find streams whose connection is dead.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Longest wait for the response of one endpoint.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Longest wait for a response of any endpoint.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Pause before all endpoints are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The path of a login.
const LOGIN: &str = "/v3/auth/authenticate";
/// Error codes of gRPC.
const NOT_FOUND: u32 = 5;
const FAILED_PRECONDITION: u32 = 9;
const UNAVAILABLE: u32 = 14;
const UNAUTHENTICATED: u32 = 16;
/// Part of the message with which etcd refuses writes while it is out of space.
const NO_SPACE: &str = "database space exceeded";
/// Part of the message with which etcd refuses a login while its authentication is disabled.
const AUTHENTICATION_DISABLED: &str = "authentication is not enabled";
/// Maximum length of an unexpected response in an error message.
const TEXT_CHARS_MAX: usize = 200;
/// Shortest pause between two reads of the certificates while connections fail.
const CERTIFICATES_READ_PAUSE: Duration = Duration::from_secs(1);

/// An etcd cluster with several endpoints.
#[derive(Debug)]
pub(super) struct Gateway {
    client: Mutex<Client>,
    /// When the certificates were last read.
    last_read: Mutex<Instant>,
    config: EtcdConfig,
    /// Index of the endpoint that has responded last.
    preferred: AtomicUsize,
    /// Token that etcd has returned for the last login.
    token: Mutex<Option<String>>,
    /// Whether etcd has refused a write for lack of space, and has not passed a test since.
    is_out_of_space: AtomicBool,
}

/// Whether a request can be sent twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeat {
    /// A second copy has no further effect.
    Yes,
    /// A second copy could find the effect of the first one, so the caller must read the state instead.
    No,
}

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// The etcd lease does not exist.
    #[error("etcd does not know the lease; it has expired or was revoked")]
    NoLease,
    /// An etcd lease with this id already exists.
    #[error("etcd already has a lease with this id")]
    LeaseExists,
    /// etcd has refused the request, which had no effect.
    #[error("{0}")]
    Refused(String),
    /// The request had no effect, because the database of etcd has reached its quota.
    #[error("{0}; compact and defragment etcd, and then disarm its alarm")]
    OutOfSpace(String),
    /// The request had no effect, because etcd requires a login or the last one has expired.
    #[error("{0}; check --etcd-user and --etcd-password-file")]
    Unauthenticated(String),
    /// The request had no effect, because no endpoint was reached or etcd has no quorum.
    #[error("{0}")]
    NotDone(String),
    /// The request may have been carried out.
    #[error("{0}")]
    Unknown(String),
}

// === impl Gateway ===

impl Gateway {
    /// Sets up the client.
    ///
    /// # Errors
    /// A certificate cannot be read.
    pub(super) fn new(config: &EtcdConfig) -> anyhow::Result<Self> {
        Ok(Self {
            client: Mutex::new(client(config)?),
            last_read: Mutex::new(Instant::now()),
            config: config.clone(),
            preferred: AtomicUsize::new(0),
            is_out_of_space: AtomicBool::new(false),
            token: Mutex::default(),
        })
    }

    /// Sends a request to one endpoint after the other, until one responds or the time is over.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &Value,
        repeat: Repeat,
    ) -> Result<T, Error> {
        let until = Instant::now() + REQUEST_TIMEOUT;
        let mut last_error = Error::NotDone("no etcd endpoint is configured".to_owned());
        loop {
            let mut have_all_refused = true;
            for _ in 0..self.config.endpoints.len() {
                let endpoint = self.preferred.load(Ordering::Relaxed);
                let error = match self.attempt(endpoint, path, body, until).await {
                    Ok(bytes) => return read(&bytes),
                    Err(error) => error,
                };
                if matches!(error, Error::OutOfSpace(_)) {
                    self.is_out_of_space.store(true, Ordering::Relaxed);
                }
                match error {
                    // Another endpoint may accept the request, because this one may be broken.
                    Error::Refused(_) | Error::OutOfSpace(_) => {}
                    Error::NotDone(_) => have_all_refused = false,
                    Error::Unknown(_) if repeat == Repeat::Yes => have_all_refused = false,
                    error => return Err(error),
                }
                self.prefer_next_endpoint(endpoint);
                // An earlier attempt may have been carried out, whatever the result of a later one is.
                if !matches!(last_error, Error::Unknown(_)) {
                    last_error = error;
                }
            }
            if have_all_refused || Instant::now() + RETRY_PAUSE >= until {
                return Err(last_error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Tests whether etcd accepts writes again after it was out of space. Reads cannot show that,
    /// because they succeed in the meantime. Sends nothing unless a write was refused.
    pub(super) async fn check_space(&self) -> Result<(), Error> {
        if !self.is_out_of_space.load(Ordering::Relaxed) {
            return Ok(());
        }
        // An etcd lease without keys has no effect, and expires by itself.
        let request = json!({ "TTL": "1" });
        self.call::<Value>("/v3/lease/grant", &request, Repeat::Yes)
            .await?;
        self.is_out_of_space.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Sends the next requests to the endpoint after this one.
    fn prefer_next_endpoint(&self, endpoint: usize) {
        let next = (endpoint + 1) % self.config.endpoints.len();
        // If this fails, another request has already chosen the next endpoint.
        let _ =
            self.preferred
                .compare_exchange(endpoint, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Sends a request to one endpoint, and once more after a login if etcd wants one.
    async fn attempt(
        &self,
        endpoint: usize,
        path: &str,
        body: &Value,
        until: Instant,
    ) -> Result<Vec<u8>, Error> {
        let sent_token = self.token.lock().clone();
        let result = self.exchange(endpoint, path, body, until).await;
        let Some((user, password_file)) = &self.config.login else {
            return result;
        };
        if !matches!(result, Err(Error::Unauthenticated(_))) {
            return result;
        }

        // The rejected token is forgotten even if the login fails. A newer one, from a concurrent login, is kept.
        self.token
            .lock()
            .take_if(|token| sent_token.as_ref() == Some(token));

        // The file is read again for each login.
        let password = Secret::read(password_file).map_err(|error| {
            let file = password_file.display();
            Error::Refused(format!(
                "reading the password of etcd in {file} failed: {error}"
            ))
        })?;
        let credentials = json!({ "name": user, "password": password.expose() });
        match self.exchange(endpoint, LOGIN, &credentials, until).await {
            Ok(bytes) => *self.token.lock() = Some(read::<AuthResponse>(&bytes)?.token),
            // The request needs no token then.
            Err(Error::Refused(message)) if message.contains(AUTHENTICATION_DISABLED) => {}
            Err(error) => return Err(error),
        }
        self.exchange(endpoint, path, body, until).await
    }

    async fn exchange(
        &self,
        endpoint: usize,
        path: &str,
        body: &Value,
        until: Instant,
    ) -> Result<Vec<u8>, Error> {
        let until = until.min(Instant::now() + ATTEMPT_TIMEOUT);
        let response = within(until, self.send(endpoint, path, body)).await?;
        let status = response.status();
        let bytes = within(until, http_client::body(response, RESPONSE_BYTES_MAX)).await?;
        if !status.is_success() {
            return Err(refusal(status.as_u16(), &bytes));
        }
        Ok(bytes)
    }

    async fn send(
        &self,
        endpoint: usize,
        path: &str,
        body: &Value,
    ) -> Result<Response, http_client::Error> {
        let url = format!("{}{path}", self.config.endpoints[endpoint]);
        let mut request = self.client.lock().post(url).json(body);
        // etcd refuses a login that shows an expired token.
        if path != LOGIN
            && let Some(token) = self.token.lock().clone()
        {
            request = request.header(AUTHORIZATION, token);
        }
        let response = request.send().await;
        if response.is_err() {
            self.read_certificates_again();
        }
        Ok(response?)
    }

    /// Lets later requests use the present certificates, because a connection may have failed for old ones.
    fn read_certificates_again(&self) {
        let has_certificates = self.config.ca.is_some() || self.config.identity.is_some();
        let mut last_read = self.last_read.lock();
        if !has_certificates || last_read.elapsed() < CERTIFICATES_READ_PAUSE {
            return;
        }
        *last_read = Instant::now();
        if let Ok(client) = client(&self.config) {
            *self.client.lock() = client;
        }
    }

    /// Opens a stream. If this fails, the next requests go to another endpoint.
    pub(super) async fn stream(&self, path: &str, body: &Value) -> Result<Lines, Error> {
        let endpoint = self.preferred.load(Ordering::Relaxed);
        let lines = self.open_stream(endpoint, path, body).await;
        if lines.is_err() {
            self.prefer_next_endpoint(endpoint);
        }
        lines
    }

    async fn open_stream(&self, endpoint: usize, path: &str, body: &Value) -> Result<Lines, Error> {
        let until = Instant::now() + ATTEMPT_TIMEOUT;
        let response = within(until, self.send(endpoint, path, body)).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(Lines::new(response));
        }
        let bytes = within(until, http_client::body(response, RESPONSE_BYTES_MAX)).await;
        Err(refusal(status.as_u16(), &bytes.unwrap_or_default()))
    }
}

/// Waits for a step of a request, but not longer than `until`.
async fn within<T>(
    until: Instant,
    step: impl Future<Output = Result<T, http_client::Error>>,
) -> Result<T, Error> {
    match timeout_at(until, step).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(Error::Unknown("the request to etcd timed out".to_owned())),
    }
}

/// Creates a client with the present certificates.
fn client(config: &EtcdConfig) -> anyhow::Result<Client> {
    let trusting = match &config.ca {
        Some(path) => http_client::builder_trusting(http_client::authorities(path)?),
        None => http_client::builder(&config.endpoints),
    };
    let mut builder = trusting
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_keepalive(KEEPALIVE)
        .tcp_keepalive_interval(KEEPALIVE)
        .tcp_keepalive_retries(2);
    if let Some((cert, key)) = &config.identity {
        builder = builder.identity(http_client::identity(cert, key)?);
    }
    http_client::build(builder).context("setting up the HTTP client for etcd failed")
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes)
        .map_err(|error| Error::Unknown(format!("failed to parse the response of etcd: {error}")))
}

/// Interprets a response that is not a success.
fn refusal(status: u16, bytes: &[u8]) -> Error {
    let Ok(refusal) = serde_json::from_slice::<ErrorResponse>(bytes) else {
        let text = String::from_utf8_lossy(bytes);
        let line = text.lines().next().unwrap_or_default();
        let line: String = line.chars().take(TEXT_CHARS_MAX).collect();
        return Error::Unknown(format!("etcd responded with HTTP status {status}: {line}"));
    };
    let message = refusal.message;
    match refusal.code {
        NOT_FOUND if message.contains("lease not found") => Error::NoLease,
        FAILED_PRECONDITION if message.contains("lease already exists") => Error::LeaseExists,
        UNAUTHENTICATED => Error::Unauthenticated(message),
        // etcd also returns this error after a change of the user's permissions.
        _ if message.contains("user name is empty") || message.contains("auth store is old") => {
            Error::Unauthenticated(message)
        }
        _ if message.contains(NO_SPACE) => Error::OutOfSpace(message),
        // etcd has refused the request before it was proposed to the members.
        UNAVAILABLE if message.contains("no leader") => Error::NotDone(message),
        // The codes for unknown, deadline exceeded, aborted and internal errors, and other cases of
        // unavailable.
        2 | 4 | 10 | 13 | UNAVAILABLE => Error::Unknown(message),
        _ => Error::Refused(message),
    }
}

// === impl Error ===

impl From<http_client::Error> for Error {
    fn from(error: http_client::Error) -> Self {
        match error {
            http_client::Error::NotSent(text) => Self::NotDone(text),
            http_client::Error::Lost(text) => Self::Unknown(text),
        }
    }
}
