//! Opens the queue again after an error, and takes over a queue on Redis when its owner has stopped.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use queue::{Changed, Reply, Request, Status};
use queue_store::redis::{Owner, TemporaryError};
use timestamps::WallMs;
use tracing::{error, info};

use super::pipeline::open_queue;
use super::{QueueClock, QueueThread, refuse};
use crate::client::Client;
use crate::server::broker::owner_link::OwnerLink;
use crate::server::broker::{PendingRequest, ReplySender, Service};

const LOG_TARGET: &str = "workqueue_worker::broker::thread::recovery";
/// Pause after a disk error, before the queue is opened again.
const RETRY_FILES: Duration = Duration::from_secs(1);
/// Time between two attempts to take over a queue on Redis.
const RETRY_REDIS: Duration = Duration::from_millis(250);
/// Why requests are refused while a queue on Redis has no owner that could serve them.
const NO_OWNER: &str = "no process serves it at the moment; this one takes over when the lease of the \
                        last one has ended, or when a running `export` or `import` has finished";

/// The state of a thread that cannot use the records.
pub(super) struct Closed {
    /// When the thread tries again.
    retry_at: WallMs,
    /// URL of the process that serves the queue, if there is one.
    owner_url: Option<String>,
}

impl QueueThread {
    /// Rejects the requests of a failed transaction, and opens the queue again. Returns when the thread must go on.
    pub(super) fn fail(&mut self, error: &anyhow::Error, responses: Vec<ReplySender>) -> WallMs {
        // The first error has the cause. Later ones may only be its consequences.
        let reason = self.latest.error().unwrap_or_else(|| format!("{error:#}"));
        refuse(responses, &reason);
        self.recover(reason)
    }

    /// Opens the queue again after an error, because the memory may have changes that the store lacks. Returns when
    /// the thread must go on.
    pub(super) fn recover(&mut self, reason: String) -> WallMs {
        if self.latest.error().is_none() {
            error!(
                target: LOG_TARGET,
                reason,
                "the queue cannot write its data; it refuses all requests and tries again every \
                 second"
            );
        }
        let workers = self.waiting_workers.drain(..);
        refuse(workers.map(|worker| worker.response), &reason);
        self.latest.service.send_replace(Service::Failed(reason));

        self.open_again();
        self.next_retry()
    }

    /// If the records are closed, tries to open them when the time has come. While they stay closed, responds to and
    /// removes the requests, and returns the time of the next attempt.
    pub(super) fn refuse_while_closed(
        &mut self,
        batch: &mut Vec<PendingRequest>,
    ) -> Option<WallMs> {
        if self.closed.as_ref()?.retry_at <= self.clock.now() {
            self.open_again();
        }
        let retry_at = self.closed.as_ref()?.retry_at;

        let error = self.latest.error();
        // A reload is the remedy for a pipeline that does not fit the queue on Redis.
        let may_reload = self.store.is_shared() && !self.store.waits_with_copy();
        for PendingRequest { request, response } in batch.drain(..) {
            match (request, &error) {
                (Request::Adopt(pipeline), _) if may_reload => {
                    let reply = match self.reload_while_closed(pipeline) {
                        Ok(()) => Reply::Changed(Changed::default()),
                        Err(error) => Reply::Refused(format!("{error:#}")),
                    };
                    // The caller may have gone.
                    let _ = response.send(Ok(reply));
                }
                (_, Some(reason)) => refuse([response], reason),
                (_, None) => refuse([response], "another process has just taken it over"),
            }
        }
        Some(retry_at)
    }

    /// Opens the records, or finds the process that has them.
    pub(super) fn open_again(&mut self) {
        let previous_url = self.closed.take().and_then(|closed| closed.owner_url);
        let result = self.try_to_open(previous_url.as_deref());
        self.latest.statistics.lock().lost_transactions = self.store.lost_transactions();

        let owner_url = match result {
            Ok(Owner::This) => {
                self.logged_errors.clear();
                return;
            }
            Ok(Owner::Other(url)) => {
                self.logged_errors.clear();
                Some(url)
            }
            Ok(Owner::Unreachable) => {
                self.report_closed(NO_OWNER.to_owned());
                None
            }
            Err(error) => {
                if !error.is::<TemporaryError>() {
                    // Another process may have a working disk, or the right pipeline.
                    self.store.release();
                }
                self.report_closed(format!("{error:#}"));
                None
            }
        };
        self.closed = Some(Closed {
            retry_at: self.next_retry(),
            owner_url,
        });
    }

    fn try_to_open(&mut self, previous_url: Option<&str>) -> Result<Owner> {
        self.heartbeat.beat();
        let link = self.latest.owner_link();
        if let Some(link) = &link
            && !self.store.knows_settings_of_owner()
        {
            self.other_pipeline = link.other_pipeline();
        }
        if let Some(reason) = &self.other_pipeline {
            bail!("{reason}");
        }

        let owner = self.store.take_over(&|| self.heartbeat.beat())?;
        self.heartbeat.beat();
        let link = link.filter(|link| link.pipeline == self.queue.pipeline().name);
        match (&owner, link) {
            (Owner::This, _) => self.read_queue()?,
            (Owner::Other(url), Some(link)) if previous_url == Some(url) => {
                link.set_lease_end(self.store.lease_end_of_owner());
            }
            (Owner::Other(url), _) => self.forward_to(url)?,
            (Owner::Unreachable, _) => {}
        }
        Ok(owner)
    }

    /// Reads the queue from its records.
    fn read_queue(&mut self) -> Result<()> {
        if self.store.is_shared() {
            // From here on, requests wait for this thread.
            self.latest.service.send_replace(Service::Here);
        }
        self.store.open_again(&|| self.heartbeat.beat())?;

        let now = self.clock.now();
        let pipeline = self.queue.pipeline().clone();
        self.queue = open_queue(&mut self.store, pipeline, self.queue.counters, now)?;
        // The clock of the last owner may have been ahead. Leases must not wait until this one has caught up.
        self.clock = QueueClock::starting_at(self.queue.now().max(self.clock.now()));
        // Events may be left that the last owner has not delivered.
        self.last_event = 0;
        if self.store.is_shared() {
            info!(target: LOG_TARGET, "this process serves the queue");
        }
        Ok(())
    }

    /// Lets all requests go to the process at this URL.
    fn forward_to(&mut self, url: &str) -> Result<()> {
        let client = Client::new(url, &self.tokens, self.runtime.clone()).context(
            "requests cannot be forwarded to the process that serves the queue; check its --advertise-url",
        )?;
        info!(
            target: LOG_TARGET,
            url = client.shown(),
            "another process serves the queue; this one forwards requests to it, and takes over if it stops"
        );
        let client = client.only_for_queue(self.store.shared_name());
        let pipeline = self.queue.pipeline().name.clone();
        let link = OwnerLink::start(client, self.tokens.clone(), pipeline, &self.runtime);
        self.latest.service.send_replace(Service::Elsewhere(link));

        // Only the owner reports items, so that the sum of the metrics of all processes is right.
        self.latest.statistics.lock().status = Status::default();
        self.latest.transactions.send_modify(|number| *number += 1);
        Ok(())
    }

    /// Logs why the records stay closed, and lets clients and health checks know.
    fn report_closed(&mut self, reason: String) {
        if self.logged_errors.is_new(&reason) {
            error!(
                target: LOG_TARGET,
                error = reason,
                "opening the queue again failed; trying again every second"
            );
        }
        // After a disk error, the first reason is the one that names the cause.
        if self.store.is_shared() {
            self.latest.service.send_replace(Service::Failed(reason));
        }
    }

    fn next_retry(&self) -> WallMs {
        let pause = if self.store.is_shared() {
            RETRY_REDIS
        } else {
            RETRY_FILES
        };
        self.clock.now() + pause
    }
}
