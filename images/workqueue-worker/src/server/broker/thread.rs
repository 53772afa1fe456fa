//! The thread that owns the queue. It handles requests in batches.
//!
//! All requests of a batch are handled in one transaction. While this transaction is being written to the disk,
//! the requests of the next batch arrive. A response is sent when its transaction is on the disk.
//!
//! If there is no item for a worker, its request waits here. The worker gets the first item that another
//! transaction makes ready.

mod pipeline;
mod recovery;
mod room;
mod unstorable;

use std::io::{BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use management::outcomes::Setback;
use management::{Handle, Heartbeat, LoggedReasons};
use queue::pipeline::Pipeline;
use queue::records::MemoryRecords;
use queue::{Claim, Counters, Item, Page, Queue, Reply, Request, Status, TransactionResult};
use queue_store::QueueStore;
use queue_store::export;
use queue_store::redis::RENEW_EVERY;
use timestamps::WallMs;
use tokio::sync::oneshot;
use tracing::{error, info};

use self::pipeline::open_queue;
use self::recovery::Closed;
use self::unstorable::Suspects;
use super::workers::WaitingWorkers;
use super::{
    AfterExport, Broker, Latest, Message, PendingExport, PendingRequest, ReplySender, Service,
};
use crate::clock;
use crate::protocol::reply::Unavailable;
use crate::protocol::tokens::Tokens;
use crate::server::notify::{Notifier, NotifyProxy};

const LOG_TARGET: &str = "workqueue_worker::broker::thread";
/// Most requests in one transaction.
const BATCH_MAX: usize = 512;
/// If a sleep takes this much longer than planned, the process was stopped meanwhile.
const STOPPED_MIN: Duration = Duration::from_secs(2);
/// Longest time that a worker may wait for an item.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// A worker that waits for an item.
struct WaitingWorker {
    claim: Claim,
    until: Instant,
    response: ReplySender,
}

/// The state of the thread that owns the queue.
pub(super) struct QueueThread {
    store: QueueStore,
    queue: Queue,
    /// Set while this process cannot use the records, because of an error or because another process has them.
    closed: Option<Closed>,
    /// Set if an owner that does not store its settings has shown another pipeline. Says why this process must not
    /// take over that queue.
    other_pipeline: Option<String>,
    clock: QueueClock,
    messages: Receiver<Message>,
    /// Set when the thread must end.
    end: Option<Sender<()>>,
    /// Exports that are written after the next transaction.
    exports: Vec<PendingExport>,
    /// Whether the last export before the end of the process was written.
    is_saved_for_good: bool,
    waiting_workers: Vec<WaitingWorker>,
    /// Items that go back to the queue, because their workers did not get the response with them.
    returned_items: Vec<Item>,
    suspects: Suspects,
    latest: Arc<Latest>,
    /// Delivers notifications, in a thread of its own that starts with the first event.
    notifier: Option<Notifier>,
    /// Wakes the thread of the notifier.
    wake_notifier: Option<Sender<()>>,
    /// The last event for which the notifier was woken.
    last_event: u64,
    /// Why the queue could not be opened again.
    logged_errors: LoggedReasons,
    /// Whether the last submission was refused for lack of room.
    is_full: bool,
    /// Tokens and runtime for requests to another process that serves the queue.
    tokens: Tokens,
    runtime: tokio::runtime::Handle,
    heartbeat: Heartbeat,
}

/// Wall-clock time that always advances. Changes of the system clock have no effect.
struct QueueClock {
    origin: WallMs,
    started: Instant,
}

// === impl QueueThread ===

impl QueueThread {
    /// Opens the queue, or finds the process that serves it.
    pub(super) fn open(
        mut store: QueueStore,
        pipeline: Pipeline,
        broker: &Broker,
        messages: Receiver<Message>,
        tokens: &Tokens,
        notify_proxy: Option<NotifyProxy>,
        handle: &Handle,
    ) -> Result<Self> {
        let now = clock::now();
        let queue = if store.is_open() {
            open_queue(&mut store, pipeline, Counters::default(), now)?
        } else {
            // The empty queue only keeps the pipeline until this process takes over.
            Queue::open(&mut MemoryRecords::default(), pipeline, now)?
        };

        let broker_of_notifier = broker.clone();
        let send = Box::new(move |request| broker_of_notifier.send(request));
        let after_stored_times = queue.now() + Duration::from_millis(1);
        let mut thread = Self {
            store,
            // Opening takes time, and the times of outputs are compared with this clock.
            clock: QueueClock::starting_at(after_stored_times.max(clock::now())),
            queue,
            closed: None,
            other_pipeline: None,
            messages,
            end: None,
            exports: Vec::new(),
            is_saved_for_good: false,
            waiting_workers: Vec::new(),
            returned_items: Vec::new(),
            suspects: Suspects::default(),
            latest: Arc::clone(&broker.latest),
            notifier: Some(Notifier::new(send, notify_proxy, broker.runtime.clone())),
            wake_notifier: None,
            last_event: 0,
            logged_errors: LoggedReasons::default(),
            is_full: false,
            tokens: tokens.clone(),
            runtime: broker.runtime.clone(),
            heartbeat: handle.heartbeat("queue"),
        };
        if !thread.store.is_open() {
            thread.open_again();
        } else if thread.store.is_shared() {
            thread.latest.statistics.lock().lost_transactions = thread.store.lost_transactions();
            info!(target: LOG_TARGET, "this process serves the queue");
        }
        Ok(thread)
    }

    pub(super) fn opened_at(&self) -> WallMs {
        self.clock.origin
    }

    pub(super) fn run(mut self) {
        let mut due_at = Some(self.clock.now());
        loop {
            self.heartbeat.beat();
            if self.closed.is_none()
                && let Err(error) = self.store.renew()
            {
                due_at = Some(self.recover(format!("{error:#}")));
            }
            let pause = self.pause_until(due_at);
            let sleep_started = Instant::now();
            let first = match self.messages.recv_timeout(pause) {
                Ok(message) => self.receive(message),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if sleep_started.elapsed() > pause + STOPPED_MIN {
                // While the process was stopped, workers could not renew their leases.
                self.queue.extend_all(self.clock.now());
            }

            let batch = self.batch(first);
            let is_due = due_at.is_some_and(|due_at| due_at <= self.clock.now());
            if self.is_saved_for_good {
                // Without a response, the callers report that the process is ending.
                drop(batch);
                self.waiting_workers.clear();
                due_at = None;
            } else if !batch.is_empty() || is_due || self.has_waited_enough() {
                let started = Instant::now();
                due_at = self.handle(batch);
                if started.elapsed() > STOPPED_MIN {
                    // A transaction with a large join takes seconds, in which workers cannot renew their leases.
                    self.queue.extend_all(self.clock.now());
                }
            }
            for pending in std::mem::take(&mut self.exports) {
                self.export(pending);
            }
            if self.end.is_some() {
                self.store.close();
                return;
            }
        }
    }

    /// Returns the request in a message. Other messages are handled here, or noted for after the transaction.
    fn receive(&mut self, message: Message) -> Option<PendingRequest> {
        match message {
            Message::Ask(request) => return Some(request),
            Message::Export(export) => self.exports.push(export),
            Message::WaitingWorkers(response) => self.list_waiting_workers(response),
            Message::End(end) => self.end = Some(end),
        }
        None
    }

    /// Writes all records for another thread.
    fn export(&mut self, pending: PendingExport) {
        self.is_saved_for_good |= pending.afterwards == AfterExport::Refuse;
        let started = Instant::now();
        let mut output = BufWriter::new(pending.output);
        let written = export::write(&mut self.store, &mut output, &|| self.heartbeat.beat());
        let result = written.and_then(|_| Ok(output.flush()?));
        // The caller may have gone.
        let _ = pending.result.send(result);

        if started.elapsed() > STOPPED_MIN {
            // During the export, workers could not renew their leases.
            self.queue.extend_all(self.clock.now());
        }
    }

    fn list_waiting_workers(&self, response: oneshot::Sender<WaitingWorkers>) {
        let workers = self
            .waiting_workers
            .iter()
            .filter(|worker| !worker.response.is_closed())
            .map(|worker| (worker.claim.worker.clone(), worker.claim.max));
        // The caller may have gone.
        let _ = response.send(WaitingWorkers {
            claims: workers.collect(),
            profiles: self.queue.workers().clone(),
        });
    }

    /// How long the thread may sleep if no request arrives.
    fn pause_until(&self, due_at: Option<WallMs>) -> Duration {
        // The sooner an owner notices a restart of the Redis server, the less another process can do on an older state.
        let pause_max = if self.store.is_shared() {
            RENEW_EVERY
        } else {
            Heartbeat::PAUSE_MAX
        };
        let Some(due_at) = due_at else {
            return pause_max;
        };
        due_at.since(self.clock.now()).min(pause_max)
    }

    /// Adds the requests that have arrived meanwhile to the first one.
    fn batch(&mut self, first: Option<PendingRequest>) -> Vec<PendingRequest> {
        let mut batch: Vec<PendingRequest> = first.into_iter().collect();
        while batch.len() < BATCH_MAX
            && let Ok(next) = self.messages.try_recv()
        {
            batch.extend(self.receive(next));
        }
        batch
    }

    /// Whether a worker must get a response, although there is no item for it.
    fn has_waited_enough(&self) -> bool {
        let now = Instant::now();
        self.waiting_workers
            .iter()
            .any(|worker| worker.until <= now)
    }

    /// Handles requests in one transaction. Returns the time of the next change that needs no request, such as
    /// the end of a lease.
    fn handle(&mut self, mut batch: Vec<PendingRequest>) -> Option<WallMs> {
        if let Some(retry_at) = self.refuse_while_closed(&mut batch) {
            return Some(retry_at);
        }
        if let Some(retry_at) = self.store_suspected_results(&mut batch) {
            return Some(retry_at);
        }
        let repaired = match self.prepare_store(&mut batch) {
            Ok(repaired) => repaired,
            Err(error) => {
                let responses = batch.into_iter().map(|pending| pending.response);
                return Some(self.fail(&error, responses.collect()));
            }
        };

        if let Some(retry_at) = self.store_suspected_submissions(&mut batch) {
            return Some(retry_at);
        }
        let possible_causes = self.possible_causes(&batch);

        let reloaded = batch
            .iter()
            .rev()
            .find_map(|pending| match &pending.request {
                Request::Adopt(pipeline) => Some(pipeline.clone()),
                _ => None,
            });

        let now = self.clock.now();
        // The workers that have waited longest come first.
        let mut workers = std::mem::take(&mut self.waiting_workers);
        workers.retain(|worker| !worker.response.is_closed());

        let mut requests = vec![self.release_returned_items()];
        let mut responses = Vec::new();
        for PendingRequest { request, response } in batch {
            if let Request::Claim(claim) = request {
                workers.push(WaitingWorker::new(claim, response));
            } else {
                requests.push(request);
                responses.push(response);
            }
        }

        let is_paused = self.latest.is_paused.load(Ordering::Relaxed);
        let served_workers = if is_paused { &[] } else { workers.as_slice() };
        let claims = served_workers.iter().map(|worker| &worker.claim);
        let queue = &mut self.queue;
        let mut done = TransactionResult::default();
        let written = self.store.write(|records| {
            done = queue.transact(records, requests, claims, now)?;
            Ok(())
        });
        if let Err(error) = written.and_then(|()| self.publish_reload(reloaded.as_ref())) {
            // The store may have the transaction after all, with leases of which no worker knows.
            for reply in done.claim_replies {
                self.return_items(reply);
            }
            self.suspect(possible_causes);
            responses.extend(workers.into_iter().map(|worker| worker.response));
            return Some(self.fail(&error, responses));
        }
        self.returned_items.clear();

        // The status is published first, so that a client with a response sees the effect of its request.
        self.publish(done.status);
        // The first reply is that for the returned items.
        for (response, mut reply) in responses.into_iter().zip(done.replies.into_iter().skip(1)) {
            if let Reply::Checked(checked) = &mut reply {
                checked.mended = repaired;
            }
            // The caller may have gone.
            let _ = response.send(Ok(reply));
        }
        // During a pause, the queue has not seen the claims of the workers.
        let mut claim_replies = done.claim_replies;
        claim_replies.resize_with(workers.len(), || Reply::Items(Page::default()));
        self.give_items(workers, claim_replies);
        if !self.returned_items.is_empty() {
            return Some(now);
        }

        let waits_end = self
            .waiting_workers
            .iter()
            .map(|worker| now + worker.time_left())
            .min();
        done.due.into_iter().chain(waits_end).min()
    }

    /// Does what some requests need from the store before their transaction. For `fsck`, the records of a Redis server
    /// are repaired; returns their number.
    fn prepare_store(&mut self, batch: &mut Vec<PendingRequest>) -> Result<u64> {
        self.refuse_without_room(batch)?;

        let mut requests = batch.iter().map(|pending| &pending.request);
        if !requests.any(|request| matches!(request, Request::Check)) {
            return Ok(0);
        }
        self.store.repair(&|| self.heartbeat.beat())
    }

    /// Publishes the changes of a transaction to readers and to the notifier.
    fn publish(&mut self, status: Status) {
        if self.latest.error().is_some() {
            self.latest.service.send_replace(Service::Here);
            info!(target: LOG_TARGET, "the queue can write its data again");
        }
        let mut statistics = self.latest.statistics.lock();
        statistics
            .latencies
            .record(&status, self.queue.timings.drain(..));
        statistics.status = status;
        let ended = |counters: Counters| counters.done + counters.failed;
        if ended(statistics.counters) != ended(self.queue.counters) {
            statistics.attempt_ended_at = Some(Instant::now());
        }
        let attempts = &self.latest.attempts;
        attempts.set_succeeded(self.queue.counters.done);
        for _ in statistics.counters.failed..self.queue.counters.failed {
            let remedy = "read the errors with `logs`, or in the workers' logs";
            attempts.record(
                Setback::Failed,
                "an attempt failed",
                &self.queue.last_failure,
                remedy,
            );
        }
        statistics.counters = self.queue.counters;
        drop(statistics);
        self.latest.transactions.send_modify(|number| *number += 1);

        let last_event = self.queue.last_event();
        if last_event != self.last_event {
            self.last_event = last_event;
            self.announce_event();
        }
    }

    /// Wakes the thread that delivers notifications. The queue never waits for that thread.
    fn announce_event(&mut self) {
        if let Some(notifier) = self.notifier.take() {
            let (wake, woken) = channel();
            let started = thread::Builder::new()
                .name("notify".to_owned())
                .spawn(move || notifier.run(&woken));
            if let Err(error) = started {
                error!(target: LOG_TARGET, %error, "notifications are not sent until this process is restarted");
            }
            self.wake_notifier = Some(wake);
        }
        if let Some(wake) = &self.wake_notifier {
            // If there is no such thread, the error above was logged.
            let _ = wake.send(());
        }
    }

    /// Sends items to the workers. A worker without an item goes on waiting.
    fn give_items(&mut self, workers: Vec<WaitingWorker>, replies: Vec<Reply>) {
        let now = Instant::now();
        for (worker, reply) in workers.into_iter().zip(replies) {
            let has_no_item = matches!(&reply, Reply::Items(page) if page.items.is_empty());
            if has_no_item && worker.until > now {
                self.waiting_workers.push(worker);
                continue;
            }

            if let Err(Ok(unsent)) = worker.response.send(Ok(reply)) {
                // The worker has disconnected, so others get its items.
                self.return_items(unsent);
            }
        }
    }

    /// Lets the next transaction end the leases in a reply that no worker has got.
    fn return_items(&mut self, reply: Reply) {
        if let Reply::Items(page) = reply {
            self.returned_items.extend(page.items);
        }
    }

    /// The request that ends the leases of the returned items.
    fn release_returned_items(&mut self) -> Request {
        // If a lease was never stored, another owner of the queue may have given out one with the same epoch.
        self.returned_items.retain(|item| {
            let leased = self.queue.leased_item(&item.id, item.epoch);
            leased.is_some_and(|leased| {
                leased.worker == item.worker && leased.started_at == item.started_at
            })
        });
        super::release(&self.returned_items)
    }
}

/// Responds to requests with an error.
fn refuse(responses: impl IntoIterator<Item = ReplySender>, reason: &str) {
    for response in responses {
        // The caller may have gone.
        let _ = response.send(Err(Unavailable::new(reason.to_owned())));
    }
}

// === impl WaitingWorker ===

impl WaitingWorker {
    fn new(claim: Claim, response: ReplySender) -> Self {
        let wait = Duration::from_millis(claim.wait_ms).min(WAIT_MAX);
        Self {
            claim,
            until: Instant::now() + wait,
            response,
        }
    }

    /// Time after which the worker gets a response in any case.
    fn time_left(&self) -> Duration {
        let left = self.until.saturating_duration_since(Instant::now());
        left + Duration::from_millis(1)
    }
}

// === impl QueueClock ===

impl QueueClock {
    fn starting_at(origin: WallMs) -> Self {
        Self {
            origin,
            started: Instant::now(),
        }
    }

    fn now(&self) -> WallMs {
        self.origin + self.started.elapsed()
    }
}
