//! Why the scrape of a pull input has failed, whatever its type.

use tokio::sync::Semaphore;

/// Parsing only needs a CPU, so more threads would use up the container's processes for nothing.
static PARSERS: Semaphore = Semaphore::const_new(4);

/// Why a scrape failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<http_client::Error> for Failure {
    fn from(error: http_client::Error) -> Self {
        Self(error.to_string())
    }
}

/// Runs a slow part of a scrape on a blocking thread. A panic fails the scrape.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        Failure(format!(
            "the scrape stopped because of an internal error: {error}"
        ))
    })
}

/// Like [`blocking`], for work that does not wait for a server. All inputs share a few threads for it.
pub(crate) async fn parsing<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let permit = PARSERS.acquire().await;
    blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}
