//! Reads `--store`: where the records of the queue are.

use std::path::PathBuf;

use anyhow::{Result, anyhow, bail};
use queue_store::redis::url::RedisUrl;
use reqwest::Url;

/// Value of `--store`.
#[derive(Clone, Debug)]
pub(crate) enum StoreLocation {
    /// Files in this directory.
    Files(PathBuf),
    Redis(RedisUrl),
}

impl StoreLocation {
    pub(super) fn parse(text: &str) -> Result<Self> {
        match text.strip_prefix("redb:") {
            Some("") => bail!("expected a directory after redb:"),
            Some(dir) => Ok(Self::Files(dir.into())),
            None => RedisUrl::parse(text)
                .map(Self::Redis)
                .map_err(|error| anyhow!("{error}; for files, write redb:DIR")),
        }
    }
}

/// Reads the URL of an HTTP server.
pub(super) fn http_url(text: &str) -> Result<String> {
    match text.parse::<Url>() {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(text.to_owned()),
        _ => bail!("expected a URL that begins with http:// or https://"),
    }
}
