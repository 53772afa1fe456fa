//! Shows the configuration in use, for `/mgmt/v1/config`.

use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use http_server::{Pages, Problem, Slot};
use lifecycle::Reloader;
use serde_json::Value;
use settings::{EffectiveValue, Source};
use telemetry::lock;

type ReadEntry = Arc<dyn Fn() -> Value + Send + Sync>;

/// The flags in use, and the other settings that the image shows beside them.
pub struct ConfigPage {
    reloader: Arc<Reloader>,
    entries: Mutex<Vec<(&'static str, ReadEntry)>>,
    pages: Pages,
}

impl ConfigPage {
    /// Creates a page with the flags that `reloader` keeps up to date.
    #[must_use]
    pub fn new(reloader: Arc<Reloader>) -> Self {
        Self {
            reloader,
            entries: Mutex::default(),
            pages: Pages::default(),
        }
    }

    /// Adds an entry for settings that are not flags. `read` is called for each response.
    pub fn add(&self, name: &'static str, read: impl Fn() -> Value + Send + Sync + 'static) {
        lock(&self.entries).push((name, Arc::new(read)));
    }

    /// The response of `/mgmt/v1/config`, for the connection of `slot`.
    pub(crate) async fn answer(self: &Arc<Self>, slot: Slot) -> Result<Bytes, Problem> {
        let page = Arc::clone(self);
        let render = move || page.report().to_string().into_bytes();
        self.pages.page(slot, render).await
    }

    fn report(&self) -> Value {
        let mut effective = self.reloader.effective();
        for (name, read) in lock(&self.entries).clone() {
            let value = EffectiveValue {
                dynamic: true,
                ..EffectiveValue::new(read(), Source::File)
            };
            effective.insert(name, value);
        }
        effective.to_json()
    }
}
