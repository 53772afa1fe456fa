//! The link to the process that serves a queue on Redis. The link is tested every second, so that a process that
//! cannot pass requests on is not ready, and never passes them to another queue.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{anyhow, bail};
use http_client::Error;
use management::LoggedReasons;
use parking_lot::Mutex;
use queue::{Reply, Request, ask};
use queue_store::redis::other_pipeline;
use timestamps::WallMs;
use tokio::runtime::Handle;
use tracing::error;

use crate::client::Client;
use crate::protocol::reply::{AskError, typed};
use crate::protocol::tokens::Tokens;

const LOG_TARGET: &str = "workqueue_worker::broker::owner_link";
/// Time between two tests.
const TEST_EVERY: Duration = Duration::from_secs(1);
/// Time between two tests while requests are held back.
const RETRY_EVERY: Duration = Duration::from_millis(250);
/// Time limit for a test.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// End of a message about an owner that cannot be reached.
pub(super) const WRONG_ADDRESS: &str =
    "; if this address is wrong, set --advertise-url for that process";

/// Sends requests to the owner of the queue.
pub(super) struct OwnerLink {
    pub(super) client: Client,
    /// The tokens of the client.
    tokens: Tokens,
    /// Name of the pipeline of this process.
    pub(super) pipeline: String,
    /// End of the owner's lease. The owner is alive as long as this number changes.
    lease_end: AtomicU64,
    state: Mutex<LinkState>,
}

/// The result of the tests. Each text says why the link does not work.
#[derive(Clone)]
enum LinkState {
    /// The owner has not responded yet.
    Unconfirmed(String),
    Working,
    /// The owner has responded earlier and still renews its lease, but does not respond to this process.
    Interrupted(String),
    TokenRefused(String),
    OtherPipeline(String),
}

impl OwnerLink {
    /// Begins to test the link to the owner. The tests end when the link is dropped.
    pub(super) fn start(
        client: Client,
        tokens: Tokens,
        pipeline: String,
        runtime: &Handle,
    ) -> Arc<Self> {
        let reason = "it has not responded yet".to_owned();
        let link = Arc::new(Self {
            client,
            tokens,
            pipeline,
            lease_end: AtomicU64::new(0),
            state: Mutex::new(LinkState::Unconfirmed(reason)),
        });
        runtime.spawn(test_repeatedly(Arc::downgrade(&link)));
        link
    }

    pub(super) fn set_lease_end(&self, end: WallMs) {
        self.lease_end.store(end.ticks(), Ordering::Relaxed);
    }

    /// Sends a request, if the owner is known to serve the pipeline of this process.
    pub(super) async fn call(&self, request: Request) -> Result<Reply, Error> {
        match self.state() {
            LinkState::Working | LinkState::Interrupted(_) => self.client.call(request).await,
            LinkState::Unconfirmed(reason) => Err(Error::NotSent(reason)),
            LinkState::TokenRefused(reason) | LinkState::OtherPipeline(reason) => {
                Err(Error::Lost(reason))
            }
        }
    }

    /// Why requests cannot be passed on.
    pub(super) fn problem(&self) -> Option<String> {
        let (reason, remedy) = match self.state() {
            LinkState::Working => return None,
            LinkState::Unconfirmed(reason) | LinkState::Interrupted(reason) => {
                (reason, WRONG_ADDRESS)
            }
            LinkState::TokenRefused(reason) | LinkState::OtherPipeline(reason) => (reason, ""),
        };
        Some(format!(
            "requests cannot be forwarded to the queue's owner at {}: {reason}{remedy}",
            self.client.shown()
        ))
    }

    /// Returns the error message if the owner serves another pipeline.
    pub(super) fn other_pipeline(&self) -> Option<String> {
        match self.state() {
            LinkState::OtherPipeline(reason) => Some(reason),
            _ => None,
        }
    }

    fn state(&self) -> LinkState {
        self.state.lock().clone()
    }

    /// Tests the link with each token until the owner accepts one, and keeps that token. While a token is replaced, the
    /// processes have only some of their tokens in common.
    async fn test_tokens(&self) -> anyhow::Result<LinkState> {
        let mut candidates = self.tokens.candidates().into_iter();
        let Some(current) = candidates.next() else {
            return self.test().await;
        };
        self.tokens.prefer(current.clone());
        let result = self.test().await;
        if matches!(result, Ok(LinkState::Working | LinkState::OtherPipeline(_))) {
            return result;
        }

        for token in candidates {
            self.tokens.prefer(token);
            if let Ok(state @ (LinkState::Working | LinkState::OtherPipeline(_))) =
                self.test().await
            {
                return Ok(state);
            }
        }
        self.tokens.prefer(current);
        result
    }

    /// Fetches the owner's pipeline. The error is the reason why it has not responded.
    async fn test(&self) -> anyhow::Result<LinkState> {
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, self.client.call(Request::Pipeline))
            .await
            .map_err(|_| anyhow!("it does not respond in time"))?;
        let reply = response?;
        match typed::<ask::Pipeline>(reply) {
            Ok(pipeline) if pipeline.name == self.pipeline => Ok(LinkState::Working),
            Ok(pipeline) => {
                let reason = other_pipeline(&self.pipeline, &pipeline.name);
                Ok(LinkState::OtherPipeline(reason))
            }
            Err(AskError::Refused(reason)) => Ok(LinkState::TokenRefused(format!(
                "it refuses this process ({reason}); all processes of a queue need the same tokens, and \
                 another queue needs its own --redis-prefix"
            ))),
            Err(_) => bail!("its response is not that of a queue"),
        }
    }
}

async fn test_repeatedly(link: Weak<OwnerLink>) {
    let mut logged = LoggedReasons::default();
    let mut failures = 0;
    let mut previous_lease_end = 0;
    while let Some(link) = link.upgrade() {
        let result = link.test_tokens().await;
        failures = if result.is_ok() { 0 } else { failures + 1 };
        let lease_end = link.lease_end.load(Ordering::Relaxed);
        // After a crash of the owner, this process stays ready, because requests wait for the next owner. The last
        // renewal before a crash may be seen only after the first failure.
        let is_owner_alive = failures > 2 && lease_end != previous_lease_end;
        previous_lease_end = lease_end;

        let state = match (result, link.state()) {
            (Ok(state), _) => state,
            (Err(reason), LinkState::Working | LinkState::Interrupted(_)) if is_owner_alive => {
                LinkState::Interrupted(reason.to_string())
            }
            (Err(reason), LinkState::Unconfirmed(_) | LinkState::TokenRefused(_)) => {
                LinkState::Unconfirmed(reason.to_string())
            }
            (Err(_), state) => state,
        };
        let is_usable = matches!(state, LinkState::Working | LinkState::Interrupted(_));
        *link.state.lock() = state;

        match link.problem() {
            None => logged.clear(),
            // An owner that has just started needs a moment to open its port.
            Some(_) if failures > 0 && !is_owner_alive => {}
            Some(problem) if logged.is_new(&problem) => {
                error!(target: LOG_TARGET, problem, "this process is not ready")
            }
            Some(_) => {}
        }
        drop(link);
        tokio::time::sleep(if is_usable { TEST_EVERY } else { RETRY_EVERY }).await;
    }
}
