//! The recipe `workqueue-redis`: starts it, kills its servers, and lets `scale` add and remove workers.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::compose::Compose;
use crate::docker::{docker, inspect};
use crate::workqueue::{TEXTS, WorkQueue};
use crate::{root, wait};

/// Longest wait until the containers have reacted to a change.
const SEEN_WITHIN: Duration = Duration::from_secs(90);
/// Longest wait until all texts are counted.
const COUNTED_WITHIN: Duration = Duration::from_mins(5);
/// The worker of which `scale` starts copies, and in which commands run.
pub const WORKER: &str = "worker-0";

/// The running recipe.
pub struct WorkQueueOnRedis {
    /// The queue and its workers, which are used as in the recipe `workqueue`.
    pub queue: WorkQueue,
}

/// A container that runs `scale`. It is stopped with its copies of the worker when the value is dropped.
pub struct Scaler {
    container: String,
    /// Filter for `docker ps` that finds the copies.
    copies: String,
}

// === impl WorkQueueOnRedis ===

impl WorkQueueOnRedis {
    /// Starts the recipe and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        let compose = Compose::start("workqueue-redis")?;
        Ok(Self {
            queue: WorkQueue { compose },
        })
    }

    /// Submits 40 texts under the name `all`.
    ///
    /// # Errors
    /// The queue does not accept them.
    pub fn submit(&self) -> Result<String> {
        let write = ["python3", "/app/words.py", "texts", TEXTS, "40"];
        self.queue.run(WORKER, &write)?;
        self.queue
            .run_cli(WORKER, &["submit", "--run", "all", TEXTS])
    }

    /// Name of the service that is the primary Redis server of the queue.
    ///
    /// # Errors
    /// No server has the queue.
    pub fn primary(&self) -> Result<String> {
        let has_queue = |service: &String| {
            let response = self
                .queue
                .run(service, &["redis-cli", "exists", "{workqueue}:meta"]);
            response.is_ok_and(|response| response == "1")
        };
        (0..6)
            .map(|number| format!("redis-{number}"))
            .find(has_queue)
            .context("no Redis server has the queue")
    }

    /// Name of the service whose process serves the queue.
    ///
    /// # Errors
    /// No such process is running.
    pub fn owner(&self) -> Result<String> {
        let read_url = ["redis-cli", "hget", "{workqueue}:meta", "url"];
        let url = self.queue.run(&self.primary()?, &read_url)?;
        for service in ["workqueue-worker-0", "workqueue-worker-1"] {
            let container = self.queue.compose.container(service)?;
            let ip = inspect(
                &container,
                "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
            )?;
            if url == format!("http://{ip}:8650") {
                return Ok(service.to_owned());
            }
        }
        anyhow::bail!("no worker of the recipe has the address {url}")
    }

    /// Kills the primary Redis server of the queue for good, and waits until its replica has taken over. Returns the
    /// names of both.
    ///
    /// # Errors
    /// The replica does not take over.
    pub fn kill_primary(&self) -> Result<(String, String)> {
        let old = self.primary()?;
        self.queue.compose.control("kill", &old)?;
        let new = wait::until("a replica to take over", SEEN_WITHIN, || {
            Ok(self.primary().ok())
        })?;
        Ok((old, new))
    }

    /// Starts `scale`, which keeps the first worker and up to two copies of it running.
    ///
    /// # Errors
    /// The container does not start.
    pub fn start_scaler(&self) -> Result<Scaler> {
        let compose = &self.queue.compose;
        let image = inspect(&compose.container("workqueue-worker-0")?, "{{.Image}}")?;
        let worker = inspect(&compose.container(WORKER)?, "{{.Name}}")?;
        let worker = worker.trim_start_matches('/');
        let tokens = root().join("compose/workqueue/tokens");
        let container = docker(&[
            "run",
            "--detach",
            "--rm",
            // Only root may use the socket of Docker.
            "--user=0",
            "--volume=/var/run/docker.sock:/var/run/docker.sock",
            &format!("--volume={}:/tokens:ro", tokens.display()),
            &format!("--network={}_default", compose.project()),
            &image,
            "scale",
            "--url=http://queue:8650",
            "--token-file=/tokens",
            &format!("--container={worker}"),
            "--min=1",
            "--max=3",
            "--slots=2",
            "--every=500ms",
            "--down-after=2s",
        ])?;
        Ok(Scaler {
            container,
            copies: format!("--filter=label=workqueue-worker.copy-of={worker}"),
        })
    }

    /// Waits until all texts are counted, and returns how many items are done, and how many are not.
    ///
    /// # Errors
    /// An item cannot be finished.
    pub fn wait(&self) -> Result<String> {
        // The command fails at once while no process serves the queue.
        wait::until("all texts to be counted", COUNTED_WITHIN, || {
            let command = ["wait", "all", "--timeout", "30s"];
            Ok(self.queue.run_cli(WORKER, &command).ok())
        })
    }
}

// === impl Scaler ===

impl Scaler {
    /// Waits until the worker has this number of copies, all of which are healthy.
    ///
    /// # Errors
    /// The wait takes too long.
    pub fn wait_for_copies(&self, count: usize) -> Result<()> {
        wait::until(
            &format!("{count} copies of the worker"),
            SEEN_WITHIN,
            || {
                let states = docker(&["ps", "--all", &self.copies, "--format={{.Status}}"])?;
                let are_healthy = states.lines().all(|state| state.contains("(healthy)"));
                Ok((are_healthy && states.lines().count() == count).then_some(()))
            },
        )
    }
}

impl Drop for Scaler {
    fn drop(&mut self) {
        // A copy that is left would keep the network and the volumes of the recipe from being removed.
        let _ = docker(&["stop", &self.container]);
        let copies = docker(&["ps", "--all", "--quiet", &self.copies]).unwrap_or_default();
        for copy in copies.lines() {
            let _ = docker(&["rm", "--force", copy]);
        }
    }
}
