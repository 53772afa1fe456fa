//! Runs the command `scale` until the process is stopped.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use management::{Builder, Critical, Drain, Load, Loaded, LoggedReasons};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use super::{add_check, observe_client};
use crate::IMAGE;
use crate::cli::scale::Scaler;
use crate::client::Client;
use crate::config::{Args, ScaleArgs};

/// Connects the task of the scaler with the life cycle of the process.
#[derive(Default)]
struct Scaling {
    is_drained: watch::Sender<bool>,
    /// During a pause, the number of workers stays as it is.
    is_paused: AtomicBool,
    /// Whether the scaler has stopped its workers after a drain.
    has_ended: Mutex<bool>,
    /// Why the last attempt to adjust the workers has failed.
    error: Mutex<Option<String>>,
}

pub(super) fn run(loaded: &Loaded<Args>, config: &ScaleArgs) -> Result<ExitCode> {
    config.check()?;
    let tokens = loaded.args.read_tokens()?;
    let builder = Builder::new(IMAGE, &loaded.shared)?.effective(loaded.effective.clone());
    // A queue or a worker on the same machine may have the ports.
    let handle = builder.any_port_if_taken().start()?;
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();

    let queue = Client::new(&loaded.args.url, &tokens, runtime.clone())?;
    observe_client(&handle, &queue);
    let scaler = Scaler::new(config, queue)?;
    let scaling = Arc::new(Scaling::default());
    handle.spawn("scale", Arc::clone(&scaling).repeat(scaler, config.every));

    let checked = Arc::clone(&scaling);
    let remedy = "check --url, and that this process may scale the workers";
    add_check(&handle, "scale", Critical::Yes, remedy, move || {
        checked.error.lock().clone()
    });
    handle.set_ready(true);
    Ok(handle.run(scaling).into())
}

// === impl Scaling ===

impl Scaling {
    /// Adjusts the workers once, and keeps the result for the health check.
    async fn adjust(&self, scaler: &mut Scaler, logged: &mut LoggedReasons) {
        let error = scaler.adjust().await.err();
        let error = error.map(|error| format!("{error:#}"));
        match &error {
            None => logged.clear(),
            Some(error) if logged.is_new(error) => {
                warn!(
                    error,
                    "adjusting the number of workers failed; trying again"
                );
            }
            Some(_) => {}
        }
        *self.error.lock() = error;
    }

    /// Adjusts the workers again and again, except while the process is paused or drained.
    async fn repeat(self: Arc<Self>, mut scaler: Scaler, every: Duration) {
        let mut logged = LoggedReasons::default();
        let mut is_drained = self.is_drained.subscribe();
        loop {
            if !self.is_paused.load(Ordering::Relaxed) {
                self.adjust(&mut scaler, &mut logged).await;
            }

            let drained = is_drained.wait_for(|is_drained| *is_drained);
            if tokio::time::timeout(every, drained).await.is_err() {
                continue;
            }
            if let Err(error) = scaler.end().await {
                let error = format!("{error:#}");
                warn!(
                    error,
                    "copies of the worker's container may be left; stop them with `docker stop`"
                );
            }
            *self.has_ended.lock() = true;
            // The sender is in `self`, so this cannot fail.
            let _ = is_drained.wait_for(|is_drained| !is_drained).await;
            *self.has_ended.lock() = false;
        }
    }
}

impl Drain for Scaling {
    fn load(&self) -> Load {
        let is_ending = *self.is_drained.borrow() && !*self.has_ended.lock();
        Load {
            in_flight: is_ending.into(),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {
        self.is_drained.send_replace(true);
    }

    fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
    }

    fn resume(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
    }

    fn undrain(&self) -> Result<()> {
        self.is_drained.send_replace(false);
        Ok(())
    }
}
