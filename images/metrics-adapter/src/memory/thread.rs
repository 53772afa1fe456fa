//! Runs the blocking work of one input, always on the same thread.
//!
//! The allocator keeps freed memory for the thread that has used it. On a pool of threads, each thread would in time
//! keep as much as the largest input needs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::scrape_failure::Failure;

type Job = Box<dyn FnOnce() + Send>;

/// A thread that starts with its first job, and ends when this is dropped.
#[derive(Debug, Default)]
pub(super) struct InputThread {
    jobs: Mutex<Option<mpsc::Sender<Job>>>,
}

impl InputThread {
    /// A panic fails the scrape. Work that is cancelled before its turn does not run.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let (sender, result) = oneshot::channel();
        self.submit(Box::new(move || {
            if !sender.is_closed() {
                let _ = sender.send(work());
            }
        }))?;
        result
            .await
            .map_err(|_| Failure("the scrape stopped because of an internal error".to_owned()))
    }

    fn submit(&self, job: Job) -> Result<(), Failure> {
        let mut jobs = self.jobs.lock();
        let sender = match &mut *jobs {
            Some(sender) => sender,
            None => jobs.insert(spawn()?),
        };
        // If the thread has ended, the job is dropped, which fails the scrape.
        let _ = sender.send(job);
        Ok(())
    }
}

fn spawn() -> Result<mpsc::Sender<Job>, Failure> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let thread = std::thread::Builder::new().name("input".to_owned());
    thread
        .spawn(move || {
            for job in jobs {
                // The log has the panic.
                let _ = catch_unwind(AssertUnwindSafe(job));
            }
        })
        .map_err(|error| Failure(format!("starting a thread for the input failed: {error}")))?;
    Ok(sender)
}
