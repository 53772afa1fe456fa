//! Opens TLS connections to Redis servers, each with the present content of the files with certificates.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use redis::RedisError;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig};
use settings::{ConfigError, Location};
use tls::{ClientFiles, FileError, Role};

use super::connection::Connection;

const LOG_TARGET: &str = "workqueue_worker::store::redis::certificates";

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

/// A failure of the TLS handshake that a flag can fix.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Rejection {
    UnknownIssuer,
    OtherName,
    NoClientCertificate,
}

// === impl Rejection ===

impl Rejection {
    fn of(error: &io::Error) -> Option<Self> {
        use CertificateError::{NotValidForName, NotValidForNameContext, UnknownIssuer};
        use rustls::Error::{AlertReceived, InvalidCertificate};

        match error.get_ref()?.downcast_ref()? {
            InvalidCertificate(UnknownIssuer) => Some(Self::UnknownIssuer),
            InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
                Some(Self::OtherName)
            }
            AlertReceived(AlertDescription::CertificateRequired) => Some(Self::NoClientCertificate),
            _ => None,
        }
    }
}

// === impl Connector ===

impl Connector {
    /// # Errors
    /// A file cannot be used.
    pub(super) fn new(settings: &TlsSettings) -> Result<Self, ConfigError> {
        if settings.cert_file.is_none() && settings.key_file.is_some() {
            return Err(flag_error(FileError {
                role: Role::Key,
                message: "a key needs its certificate; add --redis-cert-file".to_owned(),
            }));
        }
        Ok(Self {
            last_valid: client_config(settings)?,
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
        match client_config(&self.settings) {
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
    Rejection::of(error) == Some(Rejection::OtherName)
}

/// Writes an error of TLS in words, with the flag that helps. Other errors stay as they are.
pub(super) fn explain(error: &RedisError) -> String {
    let remedy = match io_cause(error).and_then(Rejection::of) {
        Some(Rejection::UnknownIssuer) => {
            "; put its authority, or its self-signed certificate, into --redis-ca-file"
        }
        Some(Rejection::OtherName) => {
            "; set --redis-server-name to a name that the certificate has"
        }
        Some(Rejection::NoClientCertificate) => "; set --redis-cert-file and --redis-key-file",
        None => "",
    };
    tls::describe_error(error.to_string()) + remedy
}

fn io_cause(error: &RedisError) -> Option<&io::Error> {
    // The crate `redis` returns the `Arc` around the cause, not the cause itself.
    let shared: &Arc<dyn Error + Send + Sync> = error.source()?.downcast_ref()?;
    shared.downcast_ref()
}

/// Reads all files again, including the system's CA bundle.
fn client_config(settings: &TlsSettings) -> Result<Arc<ClientConfig>, ConfigError> {
    let key_file = settings.key_file.as_ref().or(settings.cert_file.as_ref());
    let identity = settings.cert_file.clone().zip(key_file.cloned());
    let files = ClientFiles::new(settings.ca_file.clone(), identity);
    files.current().map_err(flag_error)
}

fn flag_error(FileError { role, message }: FileError) -> ConfigError {
    let flag = match role {
        Role::Ca => "redis-ca-file",
        Role::Cert => "redis-cert-file",
        Role::Key => "redis-key-file",
    };
    ConfigError::message(Location::Flag(flag.to_owned()), message)
}
