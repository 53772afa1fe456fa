//! Mutual TLS between members. Both sides need a certificate of the same authority, which must
//! serve only members.
//!
//! The name in a certificate is checked if the member was reached by name. Members that were found
//! by address have no name to check. There it is enough that the authority has signed the
//! certificate.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tls::{Identity, NameCheck, Setup, Verifier};
use tokio::time::Instant;

use crate::config::TlsFiles;

/// Certificates are read again after this time, because they may have been renewed.
const READ_PAUSE: Duration = Duration::from_secs(10);

/// Certificates, which are read again from time to time.
#[derive(Debug)]
pub(super) struct Certificates {
    files: TlsFiles,
    /// When the certificates were last read, and the configurations with them.
    configs: Mutex<(Instant, Configs)>,
}

/// TLS configurations for both sides of a connection.
#[derive(Clone, Debug)]
pub(super) struct Configs {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
}

// === impl Certificates ===

impl Certificates {
    pub(super) fn read(files: TlsFiles) -> anyhow::Result<Self> {
        let configs = Configs::read(&files)?;
        Ok(Self {
            files,
            configs: Mutex::new((Instant::now(), configs)),
        })
    }

    /// The current configurations.
    pub(super) fn configs(&self) -> Configs {
        let mut guard = self.configs.lock();
        let (last_read, configs) = &mut *guard;
        if last_read.elapsed() >= READ_PAUSE {
            *last_read = Instant::now();
            match Configs::read(&self.files) {
                Ok(new_configs) => *configs = new_configs,
                // The files are probably being replaced at this moment.
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(
                        target: "transport",
                        error,
                        "reading the certificates of the peer port again failed; using the \
                         previous ones"
                    );
                }
            }
        }
        configs.clone()
    }
}

// === impl Configs ===

impl Configs {
    fn read(files: &TlsFiles) -> anyhow::Result<Self> {
        let Identity { chain, key } = tls::read_identity(&files.cert, &files.key)?;
        let mut roots = RootCertStore::empty();
        for authority in tls::read_ca(&files.ca)? {
            roots.add(authority).with_context(|| {
                format!(
                    "a certificate in {} cannot be used as a CA",
                    files.ca.display()
                )
            })?;
        }

        let setup = Setup::default();
        let identity = || Identity {
            chain: chain.clone(),
            key: key.clone_key(),
        };
        let server = setup.mutual_server(identity(), roots.clone())?;
        let verifier = Verifier::new(roots, NameCheck::UnlessAddress);
        let client = setup.client(verifier, Some(identity()))?;
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
        })
    }
}
