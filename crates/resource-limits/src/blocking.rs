//! Builds tokio runtimes that continue when the kernel refuses a further thread, as under `--pids-limit`.
//!
//! tokio starts a thread when a blocking call needs one: `spawn_blocking`, `tokio::fs` or the lookup of a host name.
//! If the thread is refused, tokio lets the call wait for an existing one, and panics if the runtime has none. So each
//! runtime gets such threads at its start, and keeps them. On these runtimes, all blocking calls are safe as they are.

use std::io;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};

/// The default limit of threads for blocking calls. These threads never exit, so the limit is low.
pub const THREADS_MAX: usize = 16;

/// How many file descriptors tokio opens for a runtime and for signals. It panics if some of them are refused.
const DESCRIPTORS_OF_RUNTIME: usize = 6;
/// How long the kernel may take to remove a thread that has exited.
const THREAD_REMOVED_WITHIN: Duration = Duration::from_secs(1);

/// Builds a single-threaded runtime with up to `threads_max` threads for blocking calls, and starts the first of them.
///
/// Another process of the container could take the last free thread while this function runs. So an image calls it
/// before it starts other programs.
///
/// # Errors
/// The limit of processes or of open files is too low. The message names the limit.
pub fn runtime(threads_max: usize) -> io::Result<Runtime> {
    runtime_with_start(threads_max).map(|(runtime, _)| runtime)
}

/// Like [`runtime`]. Also returns a time less than a millisecond before the one from which the timers of the runtime
/// count, unless the thread was interrupted. Timers that are aligned to it wake the runtime less often.
///
/// # Errors
/// See [`runtime`].
pub fn runtime_with_start(threads_max: usize) -> io::Result<(Runtime, Instant)> {
    ensure_free_descriptors()?;
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(threads_max)
        .thread_keep_alive(Duration::MAX)
        .build()?;
    // tokio reads its clock near the end of `build`, after system calls that may take milliseconds.
    let now = Instant::now();
    let start = now.checked_sub(Duration::from_micros(500)).unwrap_or(now);

    ensure_free_thread()?;
    drop(runtime.spawn_blocking(|| {}));
    Ok((runtime, start))
}

/// Starts a second thread for blocking calls, if the kernel allows it. Then one long call does not hold up all others.
///
/// Call this on the thread that builds the next runtime. On another thread, it could take the free thread that
/// [`runtime`] has just found.
pub fn add_second_thread(runtime: &Handle) {
    let (release, released) = mpsc::channel::<()>();
    drop(runtime.spawn_blocking(move || released.recv()));
    drop(runtime.spawn_blocking(|| {}));
    drop(release);
}

/// Starts a thread with this name.
///
/// # Errors
/// The kernel has refused the thread. The message names the thread and the limit.
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map_err(|error| {
        let message = format!(
            "starting the thread {name} failed: {error}; raise the limit of processes, such as --pids-limit"
        );
        io::Error::new(error.kind(), message)
    })
}

/// Starts a thread as a trial, and waits until it has stopped counting towards the limit of processes.
fn ensure_free_thread() -> io::Result<()> {
    let trial = spawn_thread("blocking", || std::fs::read_link("/proc/thread-self"))?;
    let Ok(Ok(dir)) = trial.join() else {
        return Ok(());
    };

    let dir = Path::new("/proc").join(dir);
    let deadline = Instant::now() + THREAD_REMOVED_WITHIN;
    while dir.exists() && Instant::now() < deadline {
        thread::yield_now();
    }
    Ok(())
}

/// Opens as many descriptors as a runtime needs, and closes them again.
fn ensure_free_descriptors() -> io::Result<()> {
    let trial: io::Result<Vec<_>> = (0..DESCRIPTORS_OF_RUNTIME / 2)
        .map(|_| io::pipe())
        .collect();
    trial.map(drop).map_err(|error| {
        let message = format!("{error}; raise the limit of open files, such as --ulimit nofile");
        io::Error::new(error.kind(), message)
    })
}
