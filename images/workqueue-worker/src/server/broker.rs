//! A handle to the thread that owns the queue. Other threads use it to send requests and receive replies.
//!
//! `thread` handles the requests. If the queue is on Redis and another process serves it, `forward` sends them there.

mod forward;
mod latencies;
mod owner_link;
mod thread;
mod workers;

use std::io::{self, PipeWriter, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use anyhow::Result;
use management::outcomes::Outcomes;
use management::{Handle, NamedMutex};
use parking_lot::Mutex;
use queue::ask::Ask;
use queue::pipeline::Pipeline;
use queue::{Counters, Item, Outcome, Reply, Report, Request, Status};
use timestamps::WallMs;
use tokio::sync::{oneshot, watch};

use self::latencies::Latencies;
use self::owner_link::OwnerLink;
use self::thread::QueueThread;
use self::workers::WaitingWorkers;
pub(crate) use self::workers::WorkerList;
use crate::protocol::reply::{Pending, ReplyReceiver, ReplyTo, Unavailable};
use crate::protocol::tokens::Tokens;
use crate::server::notify::NotifyProxy;
use queue_store::QueueStore;
use queue_store::redis::Differences;

/// Longest wait for the end of the thread.
const ENDED_WITHIN: Duration = Duration::from_secs(1);

/// Sends requests to the queue. All clones use the same queue.
#[derive(Clone)]
pub(crate) struct Broker {
    messages: Sender<Message>,
    opened_at: WallMs,
    latest: Arc<Latest>,
    /// See [`QueueStore::shared_name`].
    pub(crate) shared_name: Option<Arc<str>>,
    /// Runs the requests to another process.
    runtime: tokio::runtime::Handle,
}

/// The numbers of the queue after its latest transaction in this process.
#[derive(Clone, Default)]
pub(crate) struct Statistics {
    pub(crate) status: Status,
    pub(crate) counters: Counters,
    pub(crate) latencies: Latencies,
    /// When the last attempt succeeded or failed.
    pub(crate) attempt_ended_at: Option<Instant>,
    /// When the last submission arrived, if it was refused for lack of room.
    pub(crate) full_at: Option<Instant>,
    /// Confirmed transactions that the Redis server has lost.
    pub(crate) lost_transactions: u64,
    /// How the settings of this process differ from those with which a queue on Redis is served.
    pub(crate) differences: Vec<String>,
}

/// The state after the latest transaction. Other threads read it here without waiting for the queue.
struct Latest {
    service: watch::Sender<Service>,
    statistics: NamedMutex<Statistics>,
    attempts: Outcomes,
    differences: Arc<Mutex<Differences>>,
    /// Number of transactions. Each one wakes the receivers.
    transactions: watch::Sender<u64>,
    /// Whether the process is paused, so that workers get no items.
    is_paused: AtomicBool,
    /// Whether new items are refused before the disk is full.
    keeps_reserve: AtomicBool,
    /// Whether the process is shutting down, so that the store must not wait for a Redis server.
    is_ending: Arc<AtomicBool>,
}

/// Which process serves requests.
#[derive(Clone)]
enum Service {
    /// This process serves the queue.
    Here,
    /// Another process serves the queue, and this link leads to it.
    Elsewhere(Arc<OwnerLink>),
    /// The queue cannot be used, for this reason.
    Failed(String),
}

type ReplySender = oneshot::Sender<Result<Reply, Unavailable>>;

/// A message from another thread to the thread of the queue.
enum Message {
    Ask(PendingRequest),
    Export(PendingExport),
    /// A query for the workers that wait for an item.
    WaitingWorkers(oneshot::Sender<WaitingWorkers>),
    /// The thread must end. It drops the sender then.
    End(Sender<()>),
}

struct PendingRequest {
    request: Request,
    response: ReplySender,
}

/// Whether the queue keeps serving requests after an export.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum AfterExport {
    Serve,
    /// No confirmed change can be missing in the output.
    Refuse,
}

/// A request to write all records.
struct PendingExport {
    output: PipeWriter,
    afterwards: AfterExport,
    result: Sender<Result<()>>,
}

/// The request that returns leased items to the queue, without the loss of an attempt.
pub(crate) fn release(items: &[Item]) -> Request {
    let released = |item| Report::new(item, Outcome::Released);
    Request::Report(items.iter().map(released).collect())
}

// === impl Broker ===

impl Broker {
    /// Makes a queue in files refuse new items in time. A service needs that, because no user is there to make room.
    pub(crate) fn keep_reserve(&self) {
        self.latest.keeps_reserve.store(true, Ordering::Relaxed);
    }

    /// Opens the queue with these records, and starts its thread. Requests to another process that serves the queue
    /// carry one of the `tokens`.
    pub(crate) fn start(
        store: QueueStore,
        pipeline: Pipeline,
        tokens: &Tokens,
        notify_proxy: Option<NotifyProxy>,
        handle: &Handle,
    ) -> Result<Self> {
        let (sender, receiver) = channel();
        let mut broker = Self {
            messages: sender,
            opened_at: WallMs::ZERO,
            latest: Arc::new(Latest {
                service: watch::Sender::new(Service::Here),
                statistics: NamedMutex::new("queue figures", Statistics::default()),
                attempts: Outcomes::default(),
                differences: store.differences(),
                transactions: watch::Sender::new(0),
                is_paused: AtomicBool::new(false),
                keeps_reserve: AtomicBool::new(false),
                is_ending: store.ending_flag(),
            }),
            shared_name: store.shared_name().map(Arc::from),
            runtime: tokio::runtime::Handle::current(),
        };
        let thread = QueueThread::open(
            store,
            pipeline,
            &broker,
            receiver,
            tokens,
            notify_proxy,
            handle,
        )?;
        broker.opened_at = thread.opened_at();
        handle.spawn_thread("queue", move || thread.run())?;
        Ok(broker)
    }

    /// The queue's time when this process opened it. All that earlier processes have stored is older, and nothing that
    /// this one stores is, whatever the system's clock does.
    pub(crate) fn opened_at(&self) -> WallMs {
        self.opened_at
    }

    /// Sends a request, and waits for the reply. The changes are on the disk then.
    pub(crate) async fn ask<A: Ask>(&self, request: A) -> ReplyTo<A> {
        Pending::send(request, |request| self.send(request))
            .reply()
            .await
    }

    /// Does the same as [`Broker::ask`], in a thread that may block.
    pub(crate) fn ask_blocking<A: Ask>(&self, request: A) -> ReplyTo<A> {
        Pending::send(request, |request| self.send(request)).blocking_reply()
    }

    /// Does the same as [`Broker::ask`] for a client's request of any type.
    pub(crate) async fn relay(&self, request: Request) -> Result<Reply, Unavailable> {
        self.send(request)
            .await
            .unwrap_or_else(|_| Err(Unavailable::ending()))
    }

    /// Sends a request, and returns a receiver for the response.
    pub(crate) fn send(&self, request: Request) -> ReplyReceiver {
        let (response, receiver) = oneshot::channel();
        // Each process has its own configuration, which it needs when it takes over.
        let is_reload = matches!(request, Request::Adopt(_));
        let pending = PendingRequest { request, response };
        if self.is_elsewhere() && !is_reload {
            self.runtime.spawn(self.clone().forward(pending));
        } else {
            self.send_to_thread(pending);
        }
        receiver
    }

    fn send_to_thread(&self, pending: PendingRequest) {
        // If the thread has ended, the receiver of the response returns an error.
        let _ = self.messages.send(Message::Ask(pending));
    }

    /// Stops giving items to workers. All other requests are served as usual.
    pub(crate) fn pause(&self) {
        self.latest.is_paused.store(true, Ordering::Relaxed);
    }

    /// Gives items to workers again.
    pub(crate) fn resume(&self) {
        self.latest.is_paused.store(false, Ordering::Relaxed);
        // Any request starts a transaction, in which the waiting workers get their items.
        drop(self.send(Request::Status));
    }

    /// Writes all records as `export` does. Other requests wait meanwhile, so the records fit together.
    pub(crate) fn export(&self, to: &mut dyn Write, afterwards: AfterExport) -> Result<()> {
        let (mut records, output) = io::pipe()?;
        let (result, receiver) = channel();
        let sent = self.messages.send(Message::Export(PendingExport {
            output,
            afterwards,
            result,
        }));
        sent.map_err(|_| Unavailable::ending())?;

        io::copy(&mut records, to)?;
        receiver.recv().map_err(|_| Unavailable::ending())?
    }

    /// Closes the queue, so that another process can open it at once. All requests must have completed.
    pub(crate) fn end(&self) {
        self.latest.is_ending.store(true, Ordering::Relaxed);
        let (ended, receiver) = channel();
        if self.messages.send(Message::End(ended)).is_ok() {
            // Nothing is ever sent. The thread has ended when the sender is gone.
            let _ = receiver.recv_timeout(ENDED_WITHIN);
        }
    }

    /// Whether another process serves the queue, and gets all requests.
    pub(crate) fn is_elsewhere(&self) -> bool {
        matches!(*self.latest.service.borrow(), Service::Elsewhere(_))
    }

    /// Why the queue cannot be used. `None` if it can.
    pub(crate) fn error(&self) -> Option<String> {
        self.latest.error()
    }

    /// Why requests cannot be forwarded to the queue's owner.
    pub(crate) fn forwarding_error(&self) -> Option<String> {
        self.latest.owner_link()?.problem()
    }

    /// Why the queue does not run the pipeline that this process has loaded.
    pub(crate) fn pipeline_difference(&self) -> Option<String> {
        self.latest.differences.lock().pipeline.clone()
    }

    /// The numbers after the latest transaction. The status is empty while another process serves the queue.
    pub(crate) fn statistics(&self) -> Statistics {
        let mut statistics = self.latest.statistics.lock().clone();
        let differences = self.latest.differences.lock();
        statistics.differences = differences.all().map(str::to_owned).collect();
        statistics
    }

    /// The recent successes and failures of all workers.
    pub(crate) fn attempts(&self) -> &Outcomes {
        &self.latest.attempts
    }

    /// Returns a receiver that is woken by each transaction.
    pub(crate) fn transactions(&self) -> watch::Receiver<u64> {
        self.latest.transactions.subscribe()
    }
}

// === impl Latest ===

impl Latest {
    fn error(&self) -> Option<String> {
        match &*self.service.borrow() {
            Service::Failed(reason) => Some(reason.clone()),
            Service::Here | Service::Elsewhere(_) => None,
        }
    }

    fn owner_link(&self) -> Option<Arc<OwnerLink>> {
        match &*self.service.borrow() {
            Service::Elsewhere(link) => Some(Arc::clone(link)),
            Service::Here | Service::Failed(_) => None,
        }
    }
}
