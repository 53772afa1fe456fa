//! The recipe `workqueue`: starts it, submits texts, and reads what the queue says about them.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::compose::Compose;
use crate::docker::docker;
use crate::wait;

/// Longest wait until the queue reports a change.
const SEEN_WITHIN: Duration = Duration::from_secs(60);
/// Pause between two looks at a queue that makes progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// Directory in the containers with the submitted texts.
pub(crate) const TEXTS: &str = "/data/texts";

/// The running recipe.
pub struct WorkQueue {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
}

// === impl WorkQueue ===

impl WorkQueue {
    /// Starts the recipe and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        Ok(Self {
            compose: Compose::start("workqueue")?,
        })
    }

    /// Address on the host of the web UI.
    ///
    /// # Errors
    /// The queue is not running.
    pub fn page(&self) -> Result<SocketAddr> {
        self.compose.address("workqueue-worker", 8650)
    }

    /// Runs a command in the container of a worker, and returns what it prints.
    ///
    /// # Errors
    /// The worker is not running, or the command fails.
    pub fn run(&self, worker: &str, words: &[&str]) -> Result<String> {
        docker(&[&["exec", &self.compose.container(worker)?], words].concat())
    }

    /// Runs a command of workqueue-worker, such as `status`, in the container of a worker, and
    /// returns what it prints.
    ///
    /// # Errors
    /// The worker or the queue is not running, or the command fails.
    pub fn run_cli(&self, worker: &str, words: &[&str]) -> Result<String> {
        self.run(worker, &[&["/tools/workqueue-worker"], words].concat())
    }

    /// Submits 24 texts, and one that the program cannot read.
    ///
    /// # Errors
    /// The queue does not accept them.
    pub fn submit(&self) -> Result<String> {
        let words = ["python3", "/app/words.py"];
        self.run("worker-0", &[&words[..], &["texts", TEXTS, "24"]].concat())?;
        self.run("worker-0", &[&words[..], &["latin-1", TEXTS]].concat())?;
        self.run_cli("worker-0", &["submit", "--run", "all", TEXTS])
    }

    /// Waits until at least `count` items of a stage are done.
    ///
    /// # Errors
    /// The wait takes too long.
    pub fn wait_done(&self, worker: &str, stage: &str, count: u64) -> Result<()> {
        wait::until(&format!("{count} items of {stage}"), SEEN_WITHIN, || {
            // The command fails while the queue is starting.
            let status = self.run_cli(worker, &["status"]).unwrap_or_default();
            let is_done = items_done(&status, stage).is_some_and(|done| done >= count);
            Ok(is_done.then_some(()))
        })
    }

    /// Waits until the queue has dead-lettered the text that the program cannot read, and returns the
    /// reason.
    ///
    /// # Errors
    /// The queue makes no progress.
    pub fn given_up(&self, worker: &str) -> Result<String> {
        let logs = || self.run_cli(worker, &["logs"]).unwrap_or_default();
        let counted = || items_done(&self.run_cli(worker, &["status"]).ok()?, "count");
        // The text may be the last of all, so the time limit begins anew whenever another one is counted.
        loop {
            let before = counted();
            let logs = wait::until(
                "the text in Latin-1 to be dead-lettered",
                SEEN_WITHIN,
                || {
                    let logs = logs();
                    Ok((logs.contains("exit 65") || counted() > before).then_some(logs))
                },
            )?;
            if logs.contains("exit 65") {
                return Ok(logs);
            }
            wait::pause(PROGRESS_EVERY);
        }
    }

    /// Lets the program accept Latin-1, tries the text again, and waits until all texts are done.
    /// Returns how many items are done, and how many are not.
    ///
    /// # Errors
    /// An item cannot be finished.
    pub fn accept_latin_1(&self, worker: &str) -> Result<String> {
        self.run(worker, &["touch", "/data/latin-1"])?;
        self.run_cli(worker, &["requeue", "--error", "decode"])?;
        self.run_cli(worker, &["wait", "all", "--timeout", "2m"])
    }

    /// Compares the result with what a single program counts, and checks the state of the queue.
    ///
    /// # Errors
    /// A word was counted twice or not at all, or the queue has found a problem.
    pub fn compare(&self, worker: &str) -> Result<()> {
        let compare = [
            "python3",
            "/app/words.py",
            "compare",
            TEXTS,
            "/data/results/total",
        ];
        let result = self
            .run(worker, &compare)
            .context("cannot compare the queue's word counts with the texts")?;
        ensure!(
            result == "the same",
            "the queue's word counts differ from the texts: {result}"
        );

        let problems = self.run_cli(worker, &["fsck"])?;
        ensure!(
            problems.ends_with("problems=0"),
            "`workqueue-worker fsck` found problems: {problems}"
        );
        Ok(())
    }
}

/// The number after `done=` in the line of a stage.
fn items_done(status: &str, stage: &str) -> Option<u64> {
    let line = status.lines().find(|line| line.starts_with(stage))?;
    let (_, rest) = line.split_once(" done=")?;
    rest.split(' ').next()?.parse().ok()
}
