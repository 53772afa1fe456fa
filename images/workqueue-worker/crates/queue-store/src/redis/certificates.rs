//! Opens TLS connections to Redis servers, each with the present content of the files with certificates.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig};
use settings::{ConfigError, Location, read_text};
use tls::{Identity, NameCheck, Setup, Verifier};

use super::connection::Connection;

const LOG_TARGET: &str = "workqueue_worker::store::redis::certificates";
/// Largest file with certificates or a key, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The flags for TLS.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsSettings {
    /// Authorities or self-signed certificates that are trusted, in the place of those of the system.
    pub ca_file: Option<PathBuf>,
    /// The client certificate, and its private key.
    pub cert_file: Option<PathBuf>,
    /// The private key of that certificate.
    pub key_file: Option<PathBuf>,
    /// The name that the certificates of all servers must have.
    pub server_name: Option<ServerName<'static>>,
}

/// Opens TLS connections.
pub(super) struct Connector {
    settings: TlsSettings,
    /// Stays in use while the files cannot be used, as when the certificate is new and the key is not.
    last_valid: Arc<ClientConfig>,
    /// Why the files could not be used for the last connection.
    file_error: Option<String>,
}

// === impl Connector ===

impl Connector {
    /// # Errors
    /// A file cannot be used.
    pub(super) fn new(settings: &TlsSettings) -> Result<Self, ConfigError> {
        Ok(Self {
            last_valid: settings.client_config()?,
            settings: settings.clone(),
            file_error: None,
        })
    }

    /// Connects to a server. A cluster or Sentinel usually names servers by their IP addresses, so the certificate of
    /// such a server may also be for one of the `listed` hosts.
    pub(super) fn connect(
        &mut self,
        address: &(String, u16),
        listed: &[(String, u16)],
    ) -> io::Result<Connection> {
        self.read_files();
        let connect = |name| Connection::tls(address, Arc::clone(&self.last_valid), name);
        if let Some(name) = &self.settings.server_name {
            return connect(name.clone());
        }

        let mut result = connect(server_name(&address.0)?);
        if address.0.parse::<IpAddr>().is_ok() && !listed.contains(address) {
            for (host, _) in listed {
                if result.as_ref().is_err_and(is_for_other_name) {
                    result = connect(server_name(host)?);
                }
            }
        }
        result
    }

    fn read_files(&mut self) {
        match self.settings.client_config() {
            Ok(config) => {
                self.last_valid = config;
                self.file_error = None;
            }
            Err(error) => {
                let error = Some(error.to_string());
                if error != self.file_error {
                    tracing::warn!(
                        target: LOG_TARGET,
                        error,
                        "the certificates for Redis cannot be used; going on with the last valid ones"
                    );
                }
                self.file_error = error;
            }
        }
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).map_err(|_| {
        io::Error::other(format!(
            "no certificate can have the name {host}; set --redis-server-name"
        ))
    })
}

fn is_for_other_name(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        ))
    )
}

/// Writes an error of TLS in words, with the flag that helps. Other errors stay as they are.
pub(super) fn explain(error: String) -> String {
    let remedy = if error.contains("UnknownIssuer") {
        "; put its authority, or its self-signed certificate, into --redis-ca-file"
    } else if error.contains("not valid for name") {
        "; set --redis-server-name to a name that the certificate has"
    } else if error.contains("CertificateRequired") {
        "; set --redis-cert-file and --redis-key-file"
    } else {
        ""
    };
    tls::in_words(error) + remedy
}

// === impl TlsSettings ===

impl TlsSettings {
    fn client_config(&self) -> Result<Arc<ClientConfig>, ConfigError> {
        let trusted = match &self.ca_file {
            Some(path) => read_certificates("redis-ca-file", path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let verifier = Verifier::new(tls::authorities(&trusted), NameCheck::Always);
        let verifier = verifier.with_self_signed(trusted);

        let config = Setup::default().client(verifier, self.identity()?);
        let mut config = config.map_err(|error| {
            let reason = match error {
                rustls::Error::InconsistentKeys(_) => {
                    "it belongs to another certificate".to_owned()
                }
                error => tls::in_words(error.to_string()),
            };
            let message = format!("the key cannot be used with --redis-cert-file: {reason}");
            flag_error("redis-key-file", message)
        })?;
        // Servers that ask for client certificates may refuse a resumed session.
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    fn identity(&self) -> Result<Option<Identity>, ConfigError> {
        let Some(cert_file) = &self.cert_file else {
            if self.key_file.is_some() {
                let message = "a key needs its certificate; add --redis-cert-file".to_owned();
                return Err(flag_error("redis-key-file", message));
            }
            return Ok(None);
        };
        let chain = read_certificates("redis-cert-file", cert_file)?;

        let key_file = self.key_file.as_ref().unwrap_or(cert_file);
        let text = read_file("redis-key-file", key_file)?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
            let path = key_file.display();
            let message =
                format!("{path} has no private key in the format PEM without a passphrase");
            flag_error("redis-key-file", message)
        })?;
        Ok(Some(Identity { chain, key }))
    }
}

fn read_certificates(flag: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let text = read_file(flag, path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let path = path.display();
    let message = match found {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) => format!("{path} has no certificate in the format PEM"),
        Err(_) => format!("a certificate in {path} is damaged or incomplete"),
    };
    Err(flag_error(flag, message))
}

fn read_file(flag: &str, path: &Path) -> Result<String, ConfigError> {
    read_text(path, FILE_BYTES_MAX)
        .map_err(|error| flag_error(flag, format!("cannot read {}: {error}", path.display())))
}

fn flag_error(flag: &str, message: String) -> ConfigError {
    ConfigError::message(Location::Flag(flag.to_owned()), message)
}
