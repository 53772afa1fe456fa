//! Shows the configuration in use, for `/mgmt/v1/config`.

use std::sync::Arc;

use axum::body::Bytes;
use http_server::{LargeResponses, Problem, Slot};
use lifecycle::Reloader;
use parking_lot::Mutex;
use serde_json::Value;
use settings::{EffectiveValue, Source};

type ReadEntry = Arc<dyn Fn() -> Value + Send + Sync>;

/// The flags in use, and the other settings that the image shows beside them.
pub struct ConfigEndpoint {
    reloader: Arc<Reloader>,
    entries: Mutex<Vec<(&'static str, ReadEntry)>>,
    responses: LargeResponses,
}

impl ConfigEndpoint {
    /// Creates the endpoint with the flags that `reloader` keeps up to date.
    #[must_use]
    pub fn new(reloader: Arc<Reloader>) -> Self {
        Self {
            reloader,
            entries: Mutex::default(),
            responses: LargeResponses::default(),
        }
    }

    /// Adds an entry for settings that are not flags. `read` is called for each response.
    pub fn add(&self, name: &'static str, read: impl Fn() -> Value + Send + Sync + 'static) {
        self.entries.lock().push((name, Arc::new(read)));
    }

    /// The response of `/mgmt/v1/config`, for the connection of `slot`.
    pub(crate) async fn respond(self: &Arc<Self>, slot: Slot) -> Result<Bytes, Problem> {
        let endpoint = Arc::clone(self);
        let render = move || endpoint.report().to_string().into_bytes();
        self.responses.render(slot, render).await
    }

    fn report(&self) -> Value {
        let mut effective = self.reloader.effective();
        for (name, read) in self.entries.lock().clone() {
            let value = EffectiveValue {
                dynamic: true,
                ..EffectiveValue::new(read(), Source::File)
            };
            effective.insert(name, value);
        }
        effective.to_json()
    }
}
