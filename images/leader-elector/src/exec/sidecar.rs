//! The requests of `exec` to its sidecar.

use std::cell::Cell;
use std::time::Duration;

use anyhow::Context;
use hyper::body::Bytes;
use hyper::{Request, header};
use management::duration::millis;
use raft_leases::{Boottime, FencingToken};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::long_poll;
use crate::agent::{ExecMetadata, JobReport};
use crate::api::exec::{FailureBody, LeaseExpiry};
use crate::config::SidecarConfig;

/// How long one request waits in the queue of the election. This is the most that the API allows.
const QUEUE_STAY: Duration = Duration::from_hours(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of the requests that no lease depends on.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A resignation may take as long as the lease lasts, but within these limits.
const RESIGN_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const RESIGN_TIMEOUT_MAX: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// A client of the sidecar's API.
pub(super) struct Sidecar<'c> {
    config: &'c SidecarConfig,
    client: reqwest::Client,
}

/// A lease that this process holds.
pub(super) struct Lease {
    pub(super) election: String,
    pub(super) token: FencingToken,
    pub(super) ttl: Duration,
    session: String,
    /// When the lease ends at the earliest. Each renewal moves this.
    end: Cell<Boottime>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("another candidate leads")]
    Held,
    #[error("the lease has ended")]
    Lost,
    /// The same request would be refused again.
    #[error("{0}")]
    Refused(String),
    /// A later request may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// The response to `acquire` and `renew`.
#[derive(Deserialize)]
struct Grant {
    election: String,
    session: String,
    token: u64,
    ttl_ms: u64,
    valid_for_ms: u64,
}

/// An error of the API.
#[derive(Deserialize)]
struct Problem {
    error: String,
    message: String,
}

// === impl Lease ===

impl Lease {
    /// When the lease ends at the earliest.
    pub(super) fn end(&self) -> Boottime {
        self.end.get()
    }

    fn path(&self, call: &str) -> String {
        format!("/v1/elections/{}/{call}", self.election)
    }
}

// === impl Sidecar ===

impl<'c> Sidecar<'c> {
    pub(super) fn new(config: &'c SidecarConfig) -> anyhow::Result<Self> {
        let builder = http_client::builder(&["http:"]).connect_timeout(CONNECT_TIMEOUT);
        let client = http_client::build(builder)?;
        Ok(Self { config, client })
    }

    pub(super) fn address(&self) -> &str {
        &self.config.address
    }

    /// How this instance describes itself in its lease.
    pub(super) fn metadata(&self) -> &ExecMetadata {
        &self.config.metadata
    }

    /// Waits for the lease. After `cancel`, this returns soon, and a lease that was granted is returned or released.
    pub(super) async fn acquire(&self, cancel: &CancellationToken) -> Result<Lease, RequestError> {
        let path = match &self.config.election {
            Some(election) => format!("/v1/elections/{election}/acquire"),
            None => "/becomeLeader".to_owned(),
        };
        let body = json!({
            "holder": self.config.holder,
            "ttl_ms": self.config.ttl.map(millis),
            "metadata": self.config.metadata,
            "wait_ms": millis(QUEUE_STAY),
            "await_resign": true,
        });
        let (status, body) = self
            .long_poll(&path, &body, cancel)
            .await
            .map_err(|error| RequestError::Unavailable(format!("{error:#}")))?;
        let grant: Grant = parse_response(status, &body)?;
        let lease = Lease {
            election: grant.election,
            token: FencingToken(grant.token),
            ttl: Duration::from_millis(grant.ttl_ms),
            session: grant.session,
            end: Cell::new(Boottime::now()),
        };

        // The grant may have been sent at any time during the wait, so only a renewal shows when the lease ends.
        if let Some(Err(error)) = cancel.run_until_cancelled(self.renew(&lease)).await {
            self.resign(&lease).await;
            return Err(error);
        }
        Ok(lease)
    }

    /// Renews a lease. Its time counts from before the request, so a late response never makes it look longer.
    pub(super) async fn renew(&self, lease: &Lease) -> Result<(), RequestError> {
        let body =
            json!({ "session": lease.session, "token": lease.token.0, "await_resign": true });
        let sent_at = Boottime::now();
        let grant: Grant = self.post(&lease.path("renew"), &body, lease.ttl).await?;
        let end = sent_at + Duration::from_millis(grant.valid_for_ms);
        lease.end.set(end.max(lease.end()));
        Ok(())
    }

    /// Releases a lease. A sidecar that has got the request finishes the release, even after a timeout here.
    pub(super) async fn resign(&self, lease: &Lease) {
        let body = json!({ "session": lease.session, "token": lease.token.0 });
        let remaining = lease.end().since(Boottime::now());
        let timeout = remaining.clamp(RESIGN_TIMEOUT_MIN, RESIGN_TIMEOUT_MAX);
        match self.post(&lease.path("resign"), &body, timeout).await {
            Ok(IgnoredAny) | Err(RequestError::Lost) => {}
            Err(error) => {
                warn!(%error, "the sidecar has not confirmed the release; the next leader may have to wait until the lease expires")
            }
        }
    }

    /// When the current lease of the election expires.
    pub(super) async fn expiry(&self) -> Result<LeaseExpiry, RequestError> {
        let path = match &self.config.election {
            Some(election) => format!("/v1/exec/expiry?election={election}"),
            None => "/v1/exec/expiry".to_owned(),
        };
        send(self.request(Method::GET, &path)).await
    }

    /// The name of the election. Without `--election`, only the sidecar knows it.
    pub(super) async fn election(&self) -> Option<String> {
        Some(self.expiry().await.ok()?.election)
    }

    /// The current leader, with its metadata if it is an `exec`.
    pub(super) async fn leader(&self) -> Option<Option<ExecMetadata>> {
        let election = self.election().await?;
        let request = self.request(Method::GET, &format!("/v1/elections/{election}"));
        let state: Value = send(request).await.ok()?;
        let leader = &state["leader"];
        (!leader.is_null()).then(|| ExecMetadata::deserialize(&leader["metadata"]).ok())
    }

    /// The request that reports the runs of a scheduled job.
    pub(super) fn job_report(&self, report: &JobReport) -> RequestBuilder {
        self.request(Method::POST, "/v1/exec/runs").json(report)
    }

    /// The request that reports a crash, or without an exit code the loss of the lease.
    pub(super) fn failure_report(
        &self,
        lease: Option<&Lease>,
        exit_code: Option<u8>,
    ) -> RequestBuilder {
        let body = FailureBody {
            election: self.config.election.clone(),
            token: lease.map(|lease| lease.token.0),
            container: self.config.metadata.exec_container.clone(),
            exit_code,
        };
        self.request(Method::POST, "/v1/exec/failures").json(&body)
    }

    async fn long_poll(
        &self,
        path: &str,
        body: &Value,
        cancel: &CancellationToken,
    ) -> anyhow::Result<(StatusCode, Bytes)> {
        let mut request = Request::post(path)
            .header(header::HOST, self.address())
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(token) = &self.config.token {
            let credentials = format!("Bearer {}", token.last_valid().expose());
            request = request.header(header::AUTHORIZATION, credentials);
        }
        let request = request.body(body.to_string())?;

        let connect = timeout(CONNECT_TIMEOUT, async {
            let addresses = resolver::look_up_for_connection(self.address()).await?;
            TcpStream::connect(addresses.as_slice()).await
        });
        let stream = cancel
            .run_until_cancelled(connect)
            .await
            .context("the request was cancelled")?
            .context("connecting to the sidecar timed out")?
            .context("connecting to the sidecar failed")?;
        let response = long_poll::send(stream, request, RESPONSE_BYTES_MAX, cancel);
        timeout(QUEUE_STAY + CONNECT_TIMEOUT, response)
            .await
            .context("the request timed out")?
    }

    async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &Value,
        timeout: Duration,
    ) -> Result<T, RequestError> {
        send(self.request(Method::POST, path).json(body).timeout(timeout)).await
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let url = format!("http://{}{path}", self.address());
        let request = self.client.request(method, url).timeout(REQUEST_TIMEOUT);
        match &self.config.token {
            Some(token) => request.bearer_auth(token.last_valid().expose()),
            None => request,
        }
    }
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, RequestError> {
    let response = request.send().await.map_err(http_client::Error::from)?;
    let status = response.status();
    let body = http_client::body(response, RESPONSE_BYTES_MAX).await?;
    parse_response(status, &body)
}

fn parse_response<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<T, RequestError> {
    if status != StatusCode::OK {
        return Err(RequestError::from_response(status, body));
    }
    serde_json::from_slice(body).map_err(|_| {
        RequestError::Refused(
            "its response is not a lease; --http must name the API of a leader-elector that runs \
             without --http-names-only"
                .to_owned(),
        )
    })
}

// === impl RequestError ===

impl RequestError {
    fn from_response(status: StatusCode, body: &[u8]) -> Self {
        let Ok(Problem { error, message }) = serde_json::from_slice(body) else {
            let reason =
                format!("it responded with {status}; is --http the API of a leader-elector?");
            return if status.is_server_error() {
                Self::Unavailable(reason)
            } else {
                Self::Refused(reason)
            };
        };
        match error.as_str() {
            "held" => Self::Held,
            "lost" | "not_holder" => Self::Lost,
            "bad_request" | "forbidden" | "invalid" | "not_found" | "unauthorized" => {
                Self::Refused(message)
            }
            _ => Self::Unavailable(message),
        }
    }
}

impl From<http_client::Error> for RequestError {
    fn from(error: http_client::Error) -> Self {
        Self::Unavailable(error.to_string())
    }
}
