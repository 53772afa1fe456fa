//! Lets an image read its configuration again while it runs.

use std::sync::Arc;

use anyhow::anyhow;
use lifecycle::{ReloadOn, Reloaded, Signal};
use operator_tools::api::RELOAD_CALL;
use serde_json::Value;
use settings::LoadError;
use telemetry::logging;

use super::Handle;
use crate::command_line::{ImageArgs, Invocation, Loaded};

impl Handle {
    /// Enables reloads, also those of `--watch-interval`, and starts their task on the runtime of the caller.
    ///
    /// `load` reads the configuration in the same way as at the start. `apply` applies it, or returns why it is
    /// refused. Its second argument is `force`: whether even a very large change is to be accepted.
    ///
    /// Flags whose values have changed need a restart. The log names them, and `/mgmt/v1/config` keeps showing their
    /// old values.
    ///
    /// # Panics
    /// This function is called outside a tokio runtime.
    pub fn on_reload<A, F>(
        &self,
        on: ReloadOn,
        load: fn() -> Result<Invocation<A>, LoadError>,
        apply: impl Fn(Loaded<A>, bool) -> F + Send + Sync + 'static,
    ) where
        A: ImageArgs + Send + 'static,
        F: Future<Output = anyhow::Result<Reloaded>> + Send + 'static,
    {
        let apply = Arc::new(apply);
        let load_and_apply = move |force| {
            let apply = Arc::clone(&apply);
            async move {
                let loaded = load_again(load).await?;
                let effective = loaded.effective.clone();
                Ok((effective, apply(*loaded, force).await?))
            }
        };
        let reloader = &self.parts.api.reloader;
        let reloading = reloader.enable(on.limit, load_and_apply);

        let handle = self.clone();
        self.on_signal(on.signal, move || handle.reload_on_signal(on.signal));
        self.add_admin_calls(&[RELOAD_CALL], Arc::clone(reloader));
        self.spawn("reload", reloading);
    }

    /// Reloads the configuration after all reloads that are waiting. Returns the same report as
    /// `POST /mgmt/v1/reload`. `cause` appears in the log.
    ///
    /// # Errors
    /// The reload failed, was refused, or could not be queued. The message gives the reason.
    pub async fn reload(&self, cause: &str, force: bool) -> anyhow::Result<Value> {
        self.parts.api.reloader.reload(cause, force).await
    }

    /// The numbers of reloads by outcome: `success` and `failure`.
    #[must_use]
    pub fn reloads(&self) -> [(&'static str, u64); 2] {
        self.parts.api.reloader.counts()
    }

    fn reload_on_signal(&self, signal: Signal) {
        if signal == Signal::Hup
            && let Err(error) = self.reopen_log()
        {
            tracing::warn!(target: "management", %error, "{}", logging::REOPEN_FAILED);
        }
        self.parts.api.reloader.enqueue(signal.to_string());
    }
}

/// Reads the configuration on a thread that may block.
async fn load_again<A: ImageArgs + Send + 'static>(
    load: fn() -> Result<Invocation<A>, LoadError>,
) -> anyhow::Result<Box<Loaded<A>>> {
    let result = tokio::task::spawn_blocking(load).await?;
    // The message of a `LoadError` includes its source, which a chain would repeat.
    match result.map_err(|error| anyhow!("{error}"))? {
        Invocation::Program(loaded) => Ok(loaded),
        _ => Err(anyhow!("a health check has no configuration to reload")),
    }
}
