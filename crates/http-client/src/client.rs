//! A client for callers that do not know in advance which URLs they will request.

use std::fmt;
use std::sync::{Arc, OnceLock};

use reqwest::ClientBuilder;

use crate::{Error, build, builder, needs_tls};

/// Sets options of a client, such as timeouts.
type Configure = dyn Fn(ClientBuilder) -> ClientBuilder + Send + Sync;

/// Returns a [`reqwest::Client`] for each URL.
///
/// The CA certificates of the system are loaded when the first `https:` URL is requested. So a process that requests
/// only `http:` URLs also works on a system without certificates. Clones of this value share their connections.
#[derive(Clone)]
pub struct Client {
    plain: reqwest::Client,
    /// Empty until the first `https:` URL was requested and certificates were found.
    with_tls: Arc<OnceLock<reqwest::Client>>,
    configure: Arc<Configure>,
}

// === impl Client ===

impl Client {
    /// Creates a client. `configure` sets options such as timeouts, and is called again for the client with TLS.
    ///
    /// # Errors
    /// An option that `configure` has set is invalid.
    pub fn new(
        configure: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        Ok(Self {
            plain: build(configure(builder(&["http:"])))?,
            with_tls: Arc::default(),
            configure: Arc::new(configure),
        })
    }

    /// The client for this URL.
    ///
    /// # Errors
    /// The URL begins with `https:`, and the system has no CA certificates. The next call looks for them again.
    pub fn for_url(&self, url: &str) -> Result<&reqwest::Client, Error> {
        if !needs_tls(url) {
            return Ok(&self.plain);
        }
        if let Some(client) = self.with_tls.get() {
            return Ok(client);
        }

        let client = build((self.configure)(builder(&["https:"])))?;
        // If another thread has stored its client in the meantime, both threads use that one.
        Ok(self.with_tls.get_or_init(|| client))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
