//! Samples the heartbeats, and notices when a watched thread has exited.

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use telemetry::lock;
use tokio::time::Instant;

use crate::control::Lifecycle;
use crate::health::moment;
use crate::probes::Health;

/// Watches the threads of the process.
pub struct Watchdog {
    health: Arc<Health>,
    threads: Mutex<Vec<WatchedThread>>,
}

/// A thread whose `JoinHandle` is polled to notice when the thread exits.
struct WatchedThread {
    name: String,
    /// Gives `None` while the thread runs. After a panic, it gives the message of the panic as an error.
    poll: Box<dyn FnMut() -> Option<Result<(), String>> + Send>,
}

// === impl Watchdog ===

impl Watchdog {
    /// Creates a watchdog that has no threads to watch yet.
    #[must_use]
    pub fn new(health: Arc<Health>) -> Self {
        Self {
            health,
            threads: Mutex::default(),
        }
    }

    /// Watches a running thread. If it exits before a stop request, the process fails.
    pub fn watch<T: Send + 'static>(&self, name: &str, thread: JoinHandle<T>) {
        let mut thread = Some(thread);
        let poll = move || {
            let finished = thread.take_if(|thread| thread.is_finished())?;
            Some(finished.join().map(drop).map_err(|panic| {
                let text = panic.downcast_ref::<&str>().map(ToString::to_string);
                text.or_else(|| panic.downcast_ref::<String>().cloned())
                    .unwrap_or_default()
            }))
        };
        let watched = WatchedThread {
            name: name.to_owned(),
            poll: Box::new(poll),
        };
        lock(&self.threads).push(watched);
    }

    /// Samples the heartbeats and polls the threads at intervals, forever.
    pub async fn run(self: Arc<Self>) {
        let lifecycle = &self.health.lifecycle;
        let heartbeats = &self.health.heartbeats;
        loop {
            moment(lifecycle.started, heartbeats.interval()).await;
            heartbeats.sample(Instant::now());

            let mut threads = std::mem::take(&mut *lock(&self.threads));
            threads.retain_mut(|thread| thread.is_alive(lifecycle));
            lock(&self.threads).extend(threads);
        }
    }
}

// === impl WatchedThread ===

impl WatchedThread {
    /// Returns whether the thread is still running. If it has exited, reports that to the lifecycle.
    fn is_alive(&mut self, lifecycle: &Lifecycle) -> bool {
        let name = &self.name;
        match (self.poll)() {
            None => return true,
            Some(Ok(())) => lifecycle.ended(&format!("thread {name}")),
            Some(Err(panic)) => lifecycle.ended(&format!("thread {name} panicked ({panic}) and")),
        }
        false
    }
}
