//! The addresses of a queue, and which of them a client uses.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result};
use management::secret::redact_text;
use parking_lot::Mutex;
use reqwest::Url;
use tower::util::MapResponseLayer;

use crate::protocol::traffic::QueueTraffic;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An address of the queue, with connections that no other route uses.
pub(super) struct Route {
    pub(super) url: Url,
    pub(super) http: reqwest::Client,
    /// Position of the URL among all of them.
    index: usize,
}

/// All addresses of a queue.
pub(super) struct Routes {
    urls: Vec<Url>,
    current: Mutex<Arc<Route>>,
    traffic: Arc<QueueTraffic>,
}

/// Reads one URL, or several with commas between them.
fn parse_urls(list: &str) -> Result<Vec<Url>> {
    let mut texts: Vec<String> = Vec::new();
    for part in list.trim_end_matches([',', ' ']).split(',') {
        match texts.last_mut() {
            // A password or a path may have a comma.
            Some(text) if !part.contains("://") => *text = format!("{text},{part}"),
            _ => texts.push(part.trim().to_owned()),
        }
    }
    texts.iter().map(|text| parse_url(text)).collect()
}

fn parse_url(text: &str) -> Result<Url> {
    let is_usable = |url: &Url| url.host_str().is_some_and(|host| !host.contains(','));
    text.parse().ok().filter(is_usable).context(
        "invalid --url: expected a URL such as http://127.0.0.1:8650, or several of them, as in \
         http://a:8650,http://b:8650",
    )
}

// === impl Route ===

impl Route {
    fn new(urls: &[Url], index: usize, traffic: &Arc<QueueTraffic>) -> Result<Self> {
        let url = urls[index].clone();
        let traffic = Arc::clone(traffic);
        let count_connection = MapResponseLayer::new(move |connection| {
            traffic.connections.fetch_add(1, Relaxed);
            connection
        });
        let http = http_client::builder(&[&url])
            .connect_timeout(CONNECT_TIMEOUT)
            .connector_layer(count_connection);
        let http = http_client::build(http)?;
        Ok(Self { url, http, index })
    }

    /// The URL without its password.
    pub(super) fn shown(&self) -> String {
        redact_text(self.url.as_str())
    }
}

// === impl Routes ===

impl Routes {
    pub(super) fn new(urls: &str, traffic: Arc<QueueTraffic>) -> Result<Self> {
        let urls = parse_urls(urls)?;
        // An address that cannot be used must be reported now, and not when it is needed.
        for index in 1..urls.len() {
            Route::new(&urls, index, &traffic)?;
        }
        let current = Mutex::new(Arc::new(Route::new(&urls, 0, &traffic)?));
        Ok(Self {
            urls,
            current,
            traffic,
        })
    }

    /// The number of addresses.
    pub(super) fn count(&self) -> usize {
        self.urls.len()
    }

    /// The route for new requests.
    pub(super) fn current(&self) -> Arc<Route> {
        Arc::clone(&self.current.lock())
    }

    /// A new route to the next address. If there is only one, a balancer may give its new connections to another
    /// process.
    pub(super) fn after(&self, route: &Arc<Route>) -> Arc<Route> {
        let index = (route.index + 1) % self.urls.len();
        Route::new(&self.urls, index, &self.traffic).map_or_else(|_| Arc::clone(route), Arc::new)
    }

    /// Sends new requests over another route, unless another request has left the old one already.
    pub(super) fn switch(&self, old: &Arc<Route>, new: &Arc<Route>) {
        let mut current = self.current.lock();
        if !Arc::ptr_eq(&current, old) {
            return;
        }
        *current = Arc::clone(new);
        drop(current);
        if old.index != new.index {
            tracing::info!(
                from = old.shown(),
                to = new.shown(),
                "an address of the queue has failed or does not respond; using another one"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::parse_urls;

    #[test]
    fn commas_separate_only_whole_urls() {
        for (text, count) in [
            ("http://a:1", Some(1)),
            ("http://a:1, https://b/queue,", Some(2)),
            ("http://user:pass,word@a:1,http://b", Some(2)),
            ("http://a:1,b:2", None),
            ("http://a,b", None),
            ("a:1,http://b", None),
            ("", None),
        ] {
            let urls = parse_urls(text).ok();
            assert_eq!(urls.map(|urls| urls.len()), count, "{text}");
        }
    }
}
