//! Reports scheduled runs to a dead man's switch, with the protocol of Healthchecks.io.
//!
//! The requests have their own thread, so that neither a slow server nor a slow name lookup delays a job or a renewal.

use std::num::NonZeroU8;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use management::blocking;
use reqwest::{Client, StatusCode, Url};
use retry_policy::RetryPolicy;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::warn;

use crate::config::PingConfig;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRIES: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(500),
    pause_max: Duration::from_secs(5),
};
const RETRY_TIME: Duration = Duration::from_secs(30);
/// Pings are sent in order, but one waits only this long for those before it.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(2);
/// With the printed `--grace`, this ends before the engine kills the container.
const STOP_WAIT: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ping {
    Start,
    Success,
    /// The receiver would take the exit code 0 for a success.
    Failure(Option<NonZeroU8>),
}

/// Sends pings in the background.
pub(super) struct Pinger {
    queue: mpsc::UnboundedSender<(Ping, Instant)>,
    only_success: bool,
    /// Closed when all pings have been handled.
    done: oneshot::Receiver<()>,
}

// === impl Ping ===

impl Ping {
    fn url(self, base: &Url) -> Url {
        let segment = match self {
            Self::Success => return base.clone(),
            Self::Start => "start".to_owned(),
            Self::Failure(Some(exit_code)) => exit_code.to_string(),
            Self::Failure(None) => "fail".to_owned(),
        };
        let mut url = base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push(&segment);
        }
        url
    }

    fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Success => "success",
            Self::Failure(_) => "failure",
        }
    }
}

// === impl Pinger ===

impl Pinger {
    /// Fails if the URL needs a CA bundle that the container lacks.
    pub(super) fn start(config: &PingConfig) -> Result<Self> {
        let mut builder = http_client::builder(&[&config.url]).timeout(REQUEST_TIMEOUT);
        if let Some(proxy) = &config.proxy {
            builder = builder.proxy(proxy.clone());
        }
        let client = http_client::build(builder).context("the ping URL cannot be used")?;

        let (queue, pings) = mpsc::unbounded_channel();
        let (at_end, done) = oneshot::channel();
        let url = config.url.clone();
        let runtime = blocking::runtime(1).context("exec cannot start the event loop for pings")?;
        let send = move || {
            runtime.block_on(send_all(&client, &url, pings));
            drop(at_end);
        };
        let thread = std::thread::Builder::new().name("ping".to_owned());
        thread
            .spawn(send)
            .context("exec cannot start the thread for pings")?;
        Ok(Self {
            queue,
            only_success: config.only_success,
            done,
        })
    }

    pub(super) fn send(&self, ping: Ping) {
        if ping == Ping::Success || !self.only_success {
            let _ = self.queue.send((ping, Instant::now()));
        }
    }

    /// Waits a few seconds for the pings that are on their way.
    pub(super) async fn finish(self) {
        drop(self.queue);
        if timeout(STOP_WAIT, self.done).await.is_err() {
            warn!("exiting although the last ping was not confirmed");
        }
    }
}

async fn send_all(
    client: &Client,
    base: &Url,
    mut pings: mpsc::UnboundedReceiver<(Ping, Instant)>,
) {
    let mut next = None;
    while let Some((ping, _)) = match next.take() {
        None => pings.recv().await,
        queued => queued,
    } {
        let url = ping.url(base);
        let request = || client.get(url.clone());
        let mut delivery = pin!(http_client::deliver(
            request,
            RETRIES,
            RETRY_TIME,
            is_transient,
            drop
        ));
        let result = tokio::select! {
            biased;
            result = &mut delivery => result,
            Some((later, queued_at)) = pings.recv() => {
                next = Some((later, queued_at));
                let result = timeout_at(queued_at + QUEUE_TIME_MAX, delivery).await;
                result.unwrap_or_else(|_| Err(anyhow!("it was not confirmed before the next ping")))
            }
        };
        if let Err(error) = result {
            warn!(ping = ping.name(), %error, "a ping failed; check its URL and the network");
        }
    }
}

fn is_transient(status: StatusCode) -> bool {
    status.is_server_error()
        || matches!(
            status,
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
        )
}
