//! Uses the application in `compose/document-search/`, which has all seven images.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use testing::http::{self, Response};

use crate::compose::Compose;
use crate::docker::docker;
use crate::{response, root, wait};

/// Number of documents in `app/samples.json`. All have the word "container", and both shards get some of them.
pub const SAMPLES: usize = 6;

/// Longest wait until the effect of a request can be seen.
const SEEN_WITHIN: Duration = Duration::from_secs(180);
/// Pause between two checks.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Longer than the web server waits for its backend.
const RESPONSE_WITHIN: Duration = Duration::from_secs(20);

/// The running application.
pub struct DocumentSearch {
    /// The containers.
    pub compose: Compose,
    /// Address of the web server, until a request fails. A restarted pod has another port.
    address: Mutex<Option<SocketAddr>>,
}

/// The response to a search.
#[derive(Debug, Deserialize)]
pub struct Results {
    /// The best documents that have one of the words.
    pub hits: Vec<Hit>,
    /// Whether all shards have responded.
    pub complete: bool,
    /// Whether the hits come from the cache.
    pub cached: bool,
}

/// A document that a search has found.
#[derive(Debug, Deserialize)]
pub struct Hit {
    /// The id that its upload has returned.
    pub id: String,
    /// The title of the document.
    pub title: String,
}

/// Repeats a check until it succeeds, and returns its value.
///
/// # Errors
/// The check still fails after three minutes. The message has its last error.
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = String::new();
    wait::until_every(CHECK_EVERY, what, SEEN_WITHIN, || {
        Ok(check()
            .inspect_err(|error| last = format!("{error:#}"))
            .ok())
    })
    .context(last)
}

// === impl DocumentSearch ===

impl DocumentSearch {
    /// Starts the application, and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        let file = root().join("compose/document-search/compose.yml");
        Ok(Self {
            compose: Compose::of_file(&file, "document-search")?.started()?,
            address: Mutex::default(),
        })
    }

    /// Uploads a document, and returns its id.
    ///
    /// # Errors
    /// The web server has not accepted the document.
    pub fn upload(&self, title: &str, text: &str) -> Result<String> {
        let document = json!({"title": title, "text": text});
        let response = self.request("POST", "/documents", &document.to_string())?;
        ensure!(
            response.status == 202,
            "upload refused: {}",
            response.text()
        );

        let accepted: serde_json::Value = serde_json::from_slice(&response.body)?;
        let id = accepted["id"].as_str().context("the upload has no id")?;
        Ok(id.to_owned())
    }

    /// Searches for words, which are separated by `+`.
    ///
    /// # Errors
    /// The search is unavailable.
    pub fn search(&self, words: &str) -> Result<Results> {
        response::json(&self.request("GET", &format!("/search?q={words}"), "")?)
    }

    /// Waits until a complete search finds each of these documents once, and no other.
    ///
    /// # Errors
    /// See [`eventually`].
    pub fn wait_found(&self, words: &str, ids: &[String]) -> Result<Results> {
        eventually(&format!("a search for {words} to find {ids:?}"), || {
            let results = self.search(words)?;
            ensure!(results.complete && results.are(ids), "{results:?}");
            Ok(results)
        })
    }

    /// Waits until a search finds all documents with which the application starts.
    ///
    /// # Errors
    /// See [`eventually`].
    pub fn wait_for_samples(&self) -> Result<Results> {
        eventually("a search to find the sample documents", || {
            let results = self.search("container")?;
            ensure!(results.hits.len() == SAMPLES, "{results:?}");
            Ok(results)
        })
    }

    /// The body of a page of the web server.
    ///
    /// # Errors
    /// The status is not 200.
    pub fn page(&self, path: &str) -> Result<String> {
        response::text(&self.request("GET", path, "")?)
    }

    /// The metrics of the web server, as Prometheus reads them.
    ///
    /// # Errors
    /// metrics-adapter does not respond.
    pub fn metrics(&self) -> Result<String> {
        response::text(&http::get(self.compose.address("pod", 9102)?, "/metrics")?)
    }

    /// The log file of a stream, `web` or `report`.
    ///
    /// # Errors
    /// The file does not exist, or the web server is not running.
    pub fn log(&self, stream: &str) -> Result<String> {
        let container = self.compose.container("web")?;
        docker(&["exec", &container, "cat", &format!("/logs/{stream}.log")])
    }

    /// The lines of a stream that log-sidecar has saved.
    ///
    /// # Errors
    /// log-sidecar is not running.
    pub fn archive(&self, stream: &str) -> Result<String> {
        let container = self.compose.container("logs")?;
        docker(&[
            "exec",
            &container,
            "/log-sidecar",
            "cat",
            "--stream",
            stream,
        ])
    }

    fn request(&self, method: &str, path: &str, body: &str) -> Result<Response> {
        let known = || self.address.lock();
        let last_address = *known();
        let address = match last_address {
            Some(address) => address,
            None => self.compose.address("pod", 8000)?,
        };

        let request = http::request(method, path, &[], body);
        let response = http::connect(address, RESPONSE_WITHIN)
            .and_then(|stream| http::exchange(stream, &request));
        *known() = response.is_ok().then_some(address);
        response.with_context(|| format!("{method} {path} at {address}"))
    }
}

// === impl Results ===

impl Results {
    /// Whether the hits are exactly these documents, each once. The ids must be distinct.
    #[must_use]
    pub fn are(&self, ids: &[String]) -> bool {
        let is_found = |id: &String| self.hits.iter().any(|hit| hit.id == *id);
        self.hits.len() == ids.len() && ids.iter().all(is_found)
    }
}
