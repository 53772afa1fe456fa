//! Gets thread dumps and CPU profiles of this process.
//!
//! A process cannot stop its own threads, so the work is done by a `helper`: a second process of the same binary that
//! exists only for one request. Its memory is free again afterwards, and its failure is only a failed request.

use std::collections::VecDeque;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use axum::http::header::RETRY_AFTER;
use http_server::Problem;
use rustix::process::{PTracer, Pid, set_ptracer};
use stacks::ThreadDump;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::Mutex;

use crate::wrapped::WrappedProgram;
use helper::{Job, ProfileJob};
pub use helper::{NAME as HELPER_ARGUMENT, main as run_helper};

mod flame_graph;
pub(crate) mod helper;
pub(crate) mod report;
pub(crate) mod text;

/// The first characters of a flame graph, by which `ctl` distinguishes it from other web pages.
pub(crate) const FLAME_GRAPH_BEGINNING: &str = "<!doctype html><!-- flame graph -->";

/// How long the helper may take, beside the time of a profile.
const HELPER_TIME_MAX: Duration = Duration::from_secs(20);
/// How many helpers [`was_helper`] remembers.
const RECENT_HELPERS_MAX: usize = 16;

/// The process IDs of the helpers that were started last.
static RECENT_HELPERS: parking_lot::Mutex<VecDeque<Pid>> = parking_lot::Mutex::new(VecDeque::new());

/// Lets one request at a time inspect the process.
pub struct Inspector {
    wrapped: Arc<WrappedProgram>,
    /// False in tests, where the binary is not an image.
    has_helper: bool,
    dumping: Mutex<()>,
    profiling: Mutex<()>,
}

/// A running helper. It exits by itself when its standard input is closed, which happens when this value is dropped.
struct Helper(Option<Child>);

/// Whether a child that has just exited was a helper that read stacks. An image that reaps all children needs this.
#[must_use]
pub fn was_helper(pid: Pid) -> bool {
    RECENT_HELPERS.lock().contains(&pid)
}

fn remember_helper(pid: Pid) {
    let mut recent = RECENT_HELPERS.lock();
    recent.push_front(pid);
    recent.truncate(RECENT_HELPERS_MAX);
}

// === impl Inspector ===

impl Inspector {
    /// Creates an inspector. `has_helper` is false if this binary cannot be started as a helper, as in tests.
    #[must_use]
    pub fn new(wrapped: Arc<WrappedProgram>, has_helper: bool) -> Self {
        Self {
            wrapped,
            has_helper,
            dumping: Mutex::default(),
            profiling: Mutex::default(),
        }
    }

    /// The processes of the wrapped program.
    pub(crate) async fn wrapped_processes(&self) -> Vec<u32> {
        if self.wrapped.get().is_none() {
            return Vec::new();
        }
        let wrapped = Arc::clone(&self.wrapped);
        let processes = tokio::task::spawn_blocking(move || wrapped.processes());
        processes.await.unwrap_or_default()
    }

    /// All threads of a process with their stacks.
    pub(crate) async fn threads(&self, pid: u32) -> Result<Vec<ThreadDump>, Problem> {
        let _dumping = self.dumping.lock().await;
        // Some systems let only one process at a time stop our threads.
        let is_profiling = self.profiling.try_lock().is_err();
        if self.has_helper
            && !is_profiling
            && let Ok(json) = Helper::run(&Job::Threads { pid }, Duration::ZERO).await
            && let Ok(threads) = serde_json::from_slice::<Vec<ThreadDump>>(&json)
            // Some systems let only the ancestors of a process read its memory.
            && threads.iter().any(|thread| !thread.frames.is_empty())
        {
            return Ok(threads);
        }

        // Without the helper, all threads are listed, and those that wait have stacks.
        tokio::task::spawn_blocking(move || stacks::dump(pid, false))
            .await?
            .map_err(|error| Problem::unsupported(format!("the threads cannot be listed: {error}")))
    }

    /// Records a CPU profile of the processes of `job`, and returns it as a file.
    pub(crate) async fn profile(&self, job: ProfileJob) -> Result<Vec<u8>, Problem> {
        let dumping = self.dumping.lock().await;
        let Ok(_profiling) = self.profiling.try_lock() else {
            let detail = "another profile is being recorded; try again when it has ended";
            return Err(Problem::conflict(detail).header(RETRY_AFTER, "10"));
        };
        drop(dumping);
        if !self.has_helper {
            return Err(Problem::unsupported(
                "this process is not an image, and has no profiler",
            ));
        }

        let duration = job.duration;
        let profile = Helper::run(&Job::Profile(job), duration).await;
        profile.map_err(|reason| {
            Problem::unsupported(format!("no profile can be recorded: {reason:#}"))
        })
    }
}

// === impl Helper ===

impl Helper {
    /// Runs a job that takes at least `duration`, and returns its result.
    async fn run(job: &Job, duration: Duration) -> anyhow::Result<Vec<u8>> {
        let (_helper, mut output) =
            Self::start(job).context("starting the helper process failed")?;

        let mut bytes = Vec::new();
        let reading = output.read_to_end(&mut bytes);
        if tokio::time::timeout(duration + HELPER_TIME_MAX, reading)
            .await
            .is_err()
        {
            bail!("the helper process timed out");
        }
        helper::result(bytes)
    }

    fn start(job: &Job) -> std::io::Result<(Self, pipe::Receiver)> {
        let mut child = Command::new("/proc/self/exe")
            .arg(helper::NAME)
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        remember_helper(Pid::from_child(&child));
        // With kernel.yama.ptrace_scope = 1, a child needs this permission. Other systems refuse the call.
        let _ = set_ptracer(PTracer::ProcessID(Pid::from_child(&child)));

        let sent = child
            .stdin
            .as_mut()
            .map(|input| writeln!(input, "{}", serde_json::json!(job)));
        let output = child.stdout.take();
        let helper = Self(Some(child));
        sent.transpose()?;
        let output = output.ok_or(std::io::ErrorKind::BrokenPipe)?;
        Ok((helper, pipe::Receiver::from_owned_fd(output.into())?))
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            drop(child.stdin.take());
            // Waiting removes the zombie. It fails if the image has done that already.
            tokio::task::spawn_blocking(move || child.wait());
        }
    }
}
