//! Reads `--store`: where the records of the queue are.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use queue_store::QueueStore;
use queue_store::redis::Contact;
use queue_store::redis::url::RedisUrl;
use reqwest::Url;

use super::Args;

/// Value of `--store`.
#[derive(Clone, Debug)]
pub(crate) enum StorePlace {
    /// Files in this folder.
    Files(PathBuf),
    Redis(RedisUrl),
}

// === impl StorePlace ===

impl StorePlace {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.strip_prefix("redb:") {
            Some("") => Err("expected a folder after redb:".to_owned()),
            Some(folder) => Ok(Self::Files(folder.into())),
            None => RedisUrl::parse(text)
                .map(Self::Redis)
                .map_err(|error| format!("{error}; for files, write redb:FOLDER")),
        }
    }
}

// === impl Args ===

impl Args {
    /// Folder for the files of this process.
    pub(crate) fn state_folder(&self) -> Result<PathBuf> {
        let folder = match &self.store {
            Some(StorePlace::Files(folder)) => folder,
            _ => &self.state,
        };
        // Commands get paths in this folder, and may change their current folder.
        Ok(std::path::absolute(folder)?)
    }

    /// Whether other processes can take over the queue.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.store, Some(StorePlace::Redis(_)))
    }

    /// Opens the records of the queue for a process that serves them.
    ///
    /// # Errors
    /// See [`QueueStore::files`] and [`QueueStore::redis`].
    pub(crate) fn open_store(&self) -> Result<QueueStore> {
        let contact = match &self.advertise_url {
            Some(url) => Contact::Url(url.clone()),
            None => Contact::Listener(self.listen),
        };
        self.open(contact)
    }

    /// Opens the records of the queue for this process alone, as `export` and `import` need them.
    ///
    /// # Errors
    /// Another process serves the queue, or see [`Args::open_store`].
    pub(crate) fn open_store_alone(&self) -> Result<QueueStore> {
        let store = self.open(Contact::Unreachable)?;
        ensure!(
            store.is_open(),
            "another process serves the queue in --store; stop all its processes first. After a \
             crash of one, wait 10 seconds"
        );
        Ok(store)
    }

    fn open(&self, contact: Contact) -> Result<QueueStore> {
        let state = self.state_folder()?;
        let Some(StorePlace::Redis(url)) = &self.store else {
            return QueueStore::files(&state);
        };
        QueueStore::redis(&self.redis.config(url, contact), &state)
    }
}

/// Reads the URL of an HTTP server.
pub(super) fn http_url(text: &str) -> Result<String, String> {
    match text.parse::<Url>() {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(text.to_owned()),
        _ => Err("expected a URL that begins with http:// or https://".to_owned()),
    }
}
