//! The TLS configuration of a pool, and the names that its servers' certificates must have.

use std::sync::Arc;

use routing::Failure;
use routing::config::{Address, TlsConfig};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tls::{ClientFiles, FileError, Role};

use super::error::ServerError;

/// The TLS settings of a pool.
#[derive(Debug)]
pub(crate) struct Connector {
    files: ClientFiles,
    server_name: Option<String>,
}

impl Connector {
    pub(super) fn new(settings: TlsConfig) -> Connector {
        Connector {
            files: ClientFiles::new(settings.ca, settings.cert.zip(settings.key)),
            server_name: settings.server_name,
        }
    }

    /// The configuration for a new connection.
    ///
    /// While the files cannot be used, for example because the certificate is new and the key is not, the last valid
    /// configuration stays. The reload that their change causes reports the error.
    pub(crate) fn config(&self) -> Result<Arc<ClientConfig>, ServerError> {
        self.files.current().or_else(|error| {
            self.files
                .last_valid()
                .ok_or_else(|| ServerError::new(Failure::Tls, error.message))
        })
    }

    /// The name that the certificate of the server at this address must have.
    pub(crate) fn name_of(&self, address: &Address) -> Result<ServerName<'static>, ServerError> {
        let name = match (&self.server_name, address) {
            (Some(name), _) | (None, Address::Tcp { host: name, .. }) => server_name(name),
            (None, Address::Unix(_)) => None,
        };
        name.ok_or_else(|| {
            let detail = format!("no certificate can have the name {address}; set tls.server_name");
            ServerError::new(Failure::TlsWrongName, detail)
        })
    }
}

/// Checks that the files can be used.
pub(crate) fn check_files(settings: &TlsConfig) -> Result<(), FileError> {
    if settings.ca.is_none() && tls::system_certificates().is_empty() {
        let message = "this system has no CA bundle; set tls.ca, install the package \
                       ca-certificates, or set SSL_CERT_FILE to a file with certificates";
        return Err(FileError {
            role: Role::Ca,
            message: message.to_owned(),
        });
    }
    Connector::new(settings.clone()).files.current().map(drop)
}

/// Parses a host name or an IP address. `None` if no certificate can have this name.
pub(crate) fn server_name(text: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(text.to_owned()).ok()
}
