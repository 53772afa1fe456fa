//! Why the scrape of a pull input has failed, whatever its type.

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
