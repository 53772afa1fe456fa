//! The way to the thread that owns the queue. Other threads send it requests, and get answers.
//!
//! `thread` handles the requests. If the queue is on Redis and another process serves it, `forward` sends them there.

mod forward;
mod thread;

use std::io::{self, PipeWriter, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::Result;
use management::{Handle, NamedMutex};
use tokio::sync::{oneshot, watch};

use self::thread::QueueThread;
use crate::api::Tokens;
use crate::client::Client;
use crate::pipeline::Pipeline;
use crate::queue::{Counters, Reply, Request, Status};
use crate::source::Answer;
use crate::store::queue_store::QueueStore;

/// Beginning of the message of [`Unavailable`].
pub(crate) const UNAVAILABLE: &str = "the queue is not available: ";
/// Longest wait for the end of the thread.
const ENDED_WITHIN: Duration = Duration::from_secs(1);

/// Sends requests to the queue. All clones use the same queue.
#[derive(Clone)]
pub(crate) struct Broker {
    messages: Sender<Message>,
    latest: Arc<Latest>,
    /// Runs the requests to another process.
    runtime: tokio::runtime::Handle,
}

/// Error: the queue does not answer, or cannot write its data.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{UNAVAILABLE}{0}")]
pub(crate) struct Unavailable(pub String);

/// The numbers of the queue after its latest transaction in this process.
#[derive(Clone, Default)]
pub(crate) struct Figures {
    pub(crate) status: Status,
    pub(crate) counters: Counters,
    /// Confirmed transactions that the Redis server has lost.
    pub(crate) lost_transactions: u64,
}

/// The state after the latest transaction. Other threads read it here without waiting for the queue.
struct Latest {
    service: watch::Sender<Service>,
    figures: NamedMutex<Figures>,
    /// Number of transactions. Each one wakes the receivers.
    transactions: watch::Sender<u64>,
    /// Whether the process is paused, so that workers get no items.
    is_paused: AtomicBool,
}

/// Where requests are answered.
#[derive(Clone)]
enum Service {
    /// This process serves the queue.
    Here,
    /// Another process serves the queue, and this client reaches it.
    Elsewhere(Client),
    /// The queue cannot be used, for this reason.
    Failed(String),
}

type AnswerSender = oneshot::Sender<Result<Reply, Unavailable>>;

/// A message from another thread to the thread of the queue.
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all messages are requests, and a box would cost an allocation for each"
)]
enum Message {
    Ask(PendingRequest),
    Export(PendingExport),
    /// The thread must end. It drops the sender then.
    End(Sender<()>),
}

struct PendingRequest {
    request: Request,
    answer: AnswerSender,
}

/// A request to write all records.
struct PendingExport {
    output: PipeWriter,
    /// Whether all later requests are refused, so that no confirmed change is missing in the output.
    is_last: bool,
    result: Sender<Result<()>>,
}

// === impl Broker ===

impl Broker {
    /// Opens the queue with these records, and starts its thread. Requests to another process that serves the queue
    /// carry one of the `tokens`.
    pub(crate) fn start(
        store: QueueStore,
        pipeline: Pipeline,
        tokens: &Tokens,
        handle: &Handle,
    ) -> Result<Self> {
        let (sender, receiver) = channel();
        let broker = Self {
            messages: sender,
            latest: Arc::new(Latest {
                service: watch::Sender::new(Service::Here),
                figures: NamedMutex::new("queue figures", Figures::default()),
                transactions: watch::Sender::new(0),
                is_paused: AtomicBool::new(false),
            }),
            runtime: tokio::runtime::Handle::current(),
        };
        let thread = QueueThread::open(store, pipeline, &broker, receiver, tokens, handle)?;
        handle.spawn_thread("queue", move || thread.run())?;
        Ok(broker)
    }

    /// Sends a request, and waits for the answer. The changes are on the disk then.
    pub(crate) async fn ask(&self, request: Request) -> Result<Reply, Unavailable> {
        let answer = self.send(request).await;
        answer.unwrap_or_else(|_| Err(Unavailable::ending()))
    }

    /// Does the same as [`Broker::ask`], in a thread that may block.
    pub(crate) fn ask_blocking(&self, request: Request) -> Result<Reply, Unavailable> {
        let answer = self.send(request).blocking_recv();
        answer.unwrap_or_else(|_| Err(Unavailable::ending()))
    }

    /// Sends a request, and returns a receiver for the answer.
    pub(crate) fn send(&self, request: Request) -> Answer {
        let (answer, receiver) = oneshot::channel();
        // Each process has its own configuration, which it needs when it takes over.
        let is_reload = matches!(request, Request::Adopt(_));
        let pending = PendingRequest { request, answer };
        if self.is_elsewhere() && !is_reload {
            self.runtime.spawn(self.clone().forward(pending));
        } else {
            self.send_to_thread(pending);
        }
        receiver
    }

    fn send_to_thread(&self, pending: PendingRequest) {
        // If the thread has ended, the receiver of the answer returns an error.
        let _ = self.messages.send(Message::Ask(pending));
    }

    /// Stops giving items to workers, or continues. All other requests are answered as usual.
    pub(crate) fn pause(&self, is_paused: bool) {
        self.latest.is_paused.store(is_paused, Ordering::Relaxed);
        if !is_paused {
            // Any request starts a transaction, in which the waiting workers get their items.
            drop(self.send(Request::Status));
        }
    }

    /// Writes all records as `export` does. Other requests wait meanwhile, so the records fit together. With `is_last`,
    /// they are refused afterwards.
    pub(crate) fn export(&self, to: &mut dyn Write, is_last: bool) -> Result<()> {
        let (mut records, output) = io::pipe()?;
        let (result, receiver) = channel();
        let sent = self.messages.send(Message::Export(PendingExport {
            output,
            is_last,
            result,
        }));
        sent.map_err(|_| Unavailable::ending())?;

        io::copy(&mut records, to)?;
        receiver.recv().map_err(|_| Unavailable::ending())?
    }

    /// Closes the queue, so that another process can open it at once. All requests must have been answered.
    pub(crate) fn end(&self) {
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

    /// The numbers after the latest transaction. The status is empty while another process serves the queue.
    pub(crate) fn figures(&self) -> Figures {
        self.latest.figures.lock().clone()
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
}

// === impl Unavailable ===

impl Unavailable {
    fn ending() -> Self {
        Self("its process is ending".to_owned())
    }
}
