//! The certificate for clients that send their requests over TLS. A reload reads its files again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use management::{ConfigError, Loaded, Location};
use parking_lot::Mutex;
use tls::{Role, Setup};
use tokio_rustls::rustls::ServerConfig;

use crate::config::Args;

/// The files of `--tls-cert` and `--tls-key`, and their content.
pub(super) struct Certificate {
    chain: PemFile,
    key: PemFile,
    current: Mutex<Arc<ServerConfig>>,
}

struct PemFile {
    path: PathBuf,
    /// Where the user has named the file.
    location: Location,
}

impl Certificate {
    /// Returns `None` without `--tls-cert`.
    pub(super) fn load(loaded: &Loaded<Args>) -> Result<Option<Arc<Self>>> {
        let (Some(chain), Some(key)) = (&loaded.args.tls_cert, &loaded.args.tls_key) else {
            return Ok(None);
        };
        let file = |path: &Path, flag| PemFile {
            path: path.to_owned(),
            location: loaded.effective.location(flag),
        };
        let chain = file(chain, "tls-cert");
        let key = file(key, "tls-key");

        let current = Mutex::new(read(&chain, &key)?);
        Ok(Some(Arc::new(Self {
            chain,
            key,
            current,
        })))
    }

    /// The settings for the next connection.
    pub(super) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.lock())
    }

    /// Reads the files again. After an error, the previous certificate stays in use.
    pub(super) fn reload(&self) -> Result<()> {
        let config = read(&self.chain, &self.key)?;
        *self.current.lock() = config;
        Ok(())
    }
}

fn read(chain: &PemFile, key: &PemFile) -> Result<Arc<ServerConfig>> {
    management::reload_on_change(&chain.path);
    management::reload_on_change(&key.path);

    let identity = tls::read_identity(&chain.path, &key.path).map_err(|error| {
        let file = if error.role == Role::Key { key } else { chain };
        ConfigError::message(file.location.clone(), error.message)
    })?;
    Ok(Arc::new(Setup::default().server(identity)?))
}
