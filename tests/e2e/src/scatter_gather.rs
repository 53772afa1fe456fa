//! The recipe `scatter-gather`: starts it, searches, and makes leaves slow.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testing::http::{self, Response};

use crate::compose::Compose;
use crate::docker::docker;
use crate::wait;

/// Longest wait until the responses show that a leaf has stopped or started.
const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// The running recipe.
pub struct ScatterGather {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
}

// === impl ScatterGather ===

impl ScatterGather {
    /// Starts the recipe and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        Ok(Self {
            compose: Compose::start("scatter-gather")?,
        })
    }

    /// Searches for a text by one of the routes, such as `/search`.
    ///
    /// # Errors
    /// scatter-gather does not respond.
    pub fn search(&self, route: &str, text: &str) -> Result<Response> {
        let root = self.compose.address("scatter-gather", 8080)?;
        Ok(http::get(root, &format!("{route}?q={text}"))?)
    }

    /// How often a text was found. Waits for a response to which all shards have contributed.
    ///
    /// # Errors
    /// There is no such response in time.
    pub fn total(&self, text: &str) -> Result<u64> {
        wait::until("all shards to respond", SEEN_WITHIN, || {
            let response = self.search("/search", text)?;
            let is_complete =
                response.status == 200 && response.header("scatter-degraded").is_none();
            if !is_complete {
                return Ok(None);
            }
            Ok(response.json()["total"].as_u64())
        })
    }

    /// How often a single program finds a text in all files.
    ///
    /// # Errors
    /// The program cannot be run.
    pub fn total_without_shards(&self, text: &str) -> Result<u64> {
        let program = format!(
            "import sys; sys.argv = ['', 'health']\n\
             source = open('/app/search.py').read().split('if sys.argv[1]')[0]\n\
             exec(source); print(search({{'q': {text:?}, 'part': 0, 'of': 1}})['total'])"
        );
        let container = self.compose.container("merge")?;
        docker(&["exec", &container, "python3", "-c", &program])?
            .parse()
            .context("the script in the container `merge` did not print a number")
    }

    /// Delays all responses of a leaf by this many milliseconds.
    ///
    /// # Errors
    /// The leaf does not respond.
    pub fn delay(&self, leaf: &str, delay_ms: u32) -> Result<()> {
        let url = format!("http://127.0.0.1:8000/slow?ms={delay_ms}");
        let program = format!("import urllib.request; urllib.request.urlopen({url:?})");
        let container = self.compose.container(leaf)?;
        docker(&["exec", &container, "python3", "-c", &program]).map(drop)
    }

    /// Waits until the health check names a missing shard, and returns its message.
    ///
    /// # Errors
    /// The health check does not fail in time, or scatter-gather is no longer ready.
    pub fn missing_shard(&self) -> Result<String> {
        let probe = self.compose.address("scatter-gather", 9661)?;
        wait::until("a missing shard in /readyz", SEEN_WITHIN, || {
            let readiness = http::get(probe, "/readyz")?;
            ensure!(
                readiness.status == 200,
                "scatter-gather at {probe} is not ready: {}",
                readiness.text()
            );
            let error = &readiness.json()["checks"]["leaves"]["error"];
            Ok(error.as_str().map(str::to_owned))
        })
    }

    /// Waits until a route returns this status. Returns the header that counts the shards that
    /// responded.
    ///
    /// # Errors
    /// There is no such response in time, or it does not say which shards are missing.
    pub fn coverage(&self, route: &str, status: u16) -> Result<String> {
        let what = format!("status {status} from {route}");
        let response = wait::until(&what, SEEN_WITHIN, || {
            let response = self.search(route, "import")?;
            Ok((response.status == status).then_some(response))
        })?;

        if status != 200 {
            let error = response.json();
            ensure!(
                error["coverage"].is_object(),
                "the error from scatter-gather has no `coverage`: {error}"
            );
        }
        let coverage = response
            .header("scatter-coverage")
            .context("the response from scatter-gather has no header scatter-coverage")?;
        Ok(coverage.to_owned())
    }
}
