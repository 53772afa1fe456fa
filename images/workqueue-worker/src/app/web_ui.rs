//! The web UI of `run --each`, which is served only if `--listen` was typed.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use management::{Handle, Listener, Loaded};
use tokio::sync::watch;

use super::{is_set_by_flag, serve_api};
use crate::config::Args;
use crate::protocol::outcome::CallOutcome;
use crate::server::api::Api;
use crate::server::broker::Broker;
use crate::storage::blobs::Blobs;

/// How long an open page may delay the exit of the process. A page on the same machine gets the result
/// within a millisecond.
const OUTCOME_DELIVERY_TIMEOUT: Duration = Duration::from_millis(100);

/// A page on which people can follow a run.
pub(super) struct RunWebUi {
    pub(super) listener: Arc<Listener>,
    outcome: watch::Sender<Option<CallOutcome>>,
}

impl RunWebUi {
    /// Serves the page of a run. Returns `None` if the command line has no `--listen`: a variable or a
    /// default that is meant for queues must not open a port.
    ///
    /// # Errors
    /// The address is in use, or other machines can reach it and there is no token file.
    pub(super) fn start(
        loaded: &Loaded<Args>,
        broker: &Broker,
        blobs: &Blobs,
        handle: &Handle,
    ) -> Result<Option<Self>> {
        if !is_set_by_flag(loaded, "listen") {
            return Ok(None);
        }
        let args = &loaded.args;
        let tokens = args.read_tokens()?;
        tokens.ensure_protects(args.listen)?;

        let (outcome, receiver) = watch::channel(None);
        let api = Arc::new(Api {
            pipeline_file: None,
            deps_reader: None,
            broker: broker.clone(),
            blobs: blobs.clone(),
            tokens,
            loopback: args.listen.ip().is_loopback(),
            // The next call must know all files that are done.
            retention: Duration::MAX,
            outcome: Some(receiver),
        });
        let listener = serve_api(handle, &api, args.listen)?;
        Ok(Some(Self { listener, outcome }))
    }

    /// Sends the result of the run to all open pages. Must be called before the process begins to stop.
    pub(super) fn end(&self, outcome: CallOutcome) {
        self.outcome.send_replace(Some(outcome));
        // Each page has a request that waits for the result and has a receiver. One more is in the API. As
        // soon as a request has the result, the process does not exit before the response is sent.
        let start = Instant::now();
        while self.outcome.receiver_count() > 1 && start.elapsed() < OUTCOME_DELIVERY_TIMEOUT {
            #[expect(clippy::disallowed_methods, reason = "the count has no notification")]
            thread::sleep(Duration::from_millis(1));
        }
    }
}
