//! Closes the connections of all pulled inputs when the process ends.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::debug;

use super::Pulled;

/// Maximum number of connections that are closed at the same time.
const THREADS_MAX: usize = 32;
/// How long to wait for all connections to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Closes the connections of the inputs in parallel. Blocks until all are closed, for two seconds at most.
pub fn close(inputs: &[Arc<Pulled>]) {
    let closers: Vec<_> = inputs
        .iter()
        .filter_map(|pulled| pulled.source.closer())
        .collect();
    let threads = closers.len().min(THREADS_MAX);
    let closers = Arc::new(Mutex::new(closers));
    let (running, all_finished) = std::sync::mpsc::channel::<()>();
    for _ in 0..threads {
        let closers = Arc::clone(&closers);
        let running = running.clone();
        let next = move || closers.lock().pop();
        let thread = std::thread::Builder::new().name("close_session".to_owned());
        let thread = thread.spawn(move || {
            let _running = running;
            while let Some(close_session) = next() {
                close_session();
            }
        });
        if let Err(error) = thread {
            debug!(
                %error,
                "starting a thread to close connections to JVMs failed; the JVMs close them \
                 later"
            );
        }
    }
    drop(running);
    // Nothing is ever sent. The wait ends when the last thread drops its sender, or at the timeout.
    let _ = all_finished.recv_timeout(CLOSE_TIMEOUT);
}
