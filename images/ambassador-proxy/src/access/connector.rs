//! Makes the TLS configuration of a pool from its files, and makes it again when they have changed.

use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};

use management::{lock, read_text};
use routing::Failure;
use routing::config::{Address, TlsConfig};
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tls::{Identity, NameCheck, Setup, Verifier};

use super::error::ServerError;

/// Largest file with certificates or a key, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The authorities that the system trusts. The image has them in `/etc/ssl/certs`.
static PUBLIC_AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

/// The TLS settings of a pool, with the last valid content of its files.
pub(crate) struct Connector {
    settings: TlsConfig,
    in_use: Mutex<Option<(Texts, Arc<ClientConfig>)>>,
}

/// One of the files under the key `tls`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsFile {
    Ca,
    Cert,
    Key,
}

/// The file that cannot be used, and why.
type FileError = (TlsFile, String);

/// The content of the files.
#[derive(PartialEq, Eq)]
struct Texts {
    ca: Option<String>,
    cert: Option<String>,
    key: Option<String>,
}

// === impl Connector ===

impl Connector {
    pub(super) fn new(settings: TlsConfig) -> Connector {
        Connector {
            settings,
            in_use: Mutex::new(None),
        }
    }

    /// The configuration for a new connection.
    ///
    /// While the files cannot be used, for example because the certificate is new and the key is not, the last valid
    /// configuration stays. The reload that their change causes reports the error.
    pub(crate) fn config(&self) -> Result<Arc<ClientConfig>, ServerError> {
        let texts = Texts::read(&self.settings);
        let mut in_use = lock(&self.in_use);
        let result = texts.and_then(|texts| match &*in_use {
            Some((known, config)) if *known == texts => Ok(Arc::clone(config)),
            _ => {
                let config = Arc::new(texts.client_config(&self.settings)?);
                *in_use = Some((texts, Arc::clone(&config)));
                Ok(config)
            }
        });
        result.or_else(|(_, reason)| match &*in_use {
            Some((_, config)) => Ok(Arc::clone(config)),
            None => Err(ServerError::new(Failure::Tls, reason)),
        })
    }

    /// The name that the certificate of the server at this address must have.
    pub(crate) fn name_of(&self, address: &Address) -> Result<ServerName<'static>, ServerError> {
        let name = match (&self.settings.server_name, address) {
            (Some(name), _) | (None, Address::Tcp { host: name, .. }) => server_name(name),
            (None, Address::Unix(_)) => None,
        };
        name.ok_or_else(|| {
            let detail = format!("no certificate can have the name {address}; set tls.server_name");
            ServerError::new(Failure::TlsWrongName, detail)
        })
    }
}

/// Leaves out the texts, which include the private key.
impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.settings.fmt(f)
    }
}

// === impl Texts ===

impl Texts {
    fn read(settings: &TlsConfig) -> Result<Texts, FileError> {
        Ok(Texts {
            ca: read(TlsFile::Ca, settings.ca.as_deref())?,
            cert: read(TlsFile::Cert, settings.cert.as_deref())?,
            key: read(TlsFile::Key, settings.key.as_deref())?,
        })
    }

    fn client_config(&self, settings: &TlsConfig) -> Result<ClientConfig, FileError> {
        let verifier = self.verifier(settings)?;
        let identity = self.identity(settings)?;
        let mut config = Setup::default()
            .client(verifier, identity)
            .map_err(|error| {
                let reason = match error {
                    rustls::Error::InconsistentKeys(_) => {
                        "the key belongs to another certificate".into()
                    }
                    error => tls::in_words(error.to_string()),
                };
                let cert = shown(settings.cert.as_deref());
                let key = shown(settings.key.as_deref());
                (
                    TlsFile::Key,
                    format!("{key} cannot be used with {cert}: {reason}"),
                )
            })?;
        // Servers that ask for client certificates may refuse a resumed session, as OpenSSL does by default. A resumed
        // session would also skip the check of the server's certificate.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn verifier(&self, settings: &TlsConfig) -> Result<Verifier, FileError> {
        if let Some(text) = &self.ca {
            let certificates = certificates(TlsFile::Ca, settings.ca.as_deref(), text)?;
            let verifier = Verifier::new(tls::authorities(&certificates), NameCheck::Always);
            return Ok(verifier.with_self_signed(certificates));
        }
        if PUBLIC_AUTHORITIES.is_empty() {
            let reason = "this system has no certificates of public authorities; set tls.ca, install \
                          the package ca-certificates, or set SSL_CERT_FILE to a file with certificates";
            return Err((TlsFile::Ca, reason.to_owned()));
        }
        let authorities = tls::authorities(&PUBLIC_AUTHORITIES);
        Ok(Verifier::new(authorities, NameCheck::Always))
    }

    fn identity(&self, settings: &TlsConfig) -> Result<Option<Identity>, FileError> {
        let (Some(cert), Some(key)) = (&self.cert, &self.key) else {
            return Ok(None);
        };
        let chain = certificates(TlsFile::Cert, settings.cert.as_deref(), cert)?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| {
            let path = shown(settings.key.as_deref());
            let reason =
                format!("{path} has no private key in the format PEM without a passphrase");
            (TlsFile::Key, reason)
        })?;
        Ok(Some(Identity { chain, key }))
    }
}

/// Checks that the files can be used.
pub(crate) fn check_files(settings: &TlsConfig) -> Result<(), FileError> {
    Texts::read(settings)?.client_config(settings).map(drop)
}

/// Reads a host name or an IP address. `None` if no certificate can have this name.
pub(crate) fn server_name(text: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(text.to_owned()).ok()
}

fn read(file: TlsFile, path: Option<&Path>) -> Result<Option<String>, FileError> {
    let text = path.map(|path| read_text(path, FILE_BYTES_MAX)).transpose();
    text.map_err(|error| (file, format!("cannot read {}: {error}", shown(path))))
}

fn certificates(
    file: TlsFile,
    path: Option<&Path>,
    text: &str,
) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let path = shown(path);
    match found {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err((file, format!("{path} has no certificate in the format PEM"))),
        Err(_) => Err((
            file,
            format!("a certificate in {path} is damaged or incomplete"),
        )),
    }
}

fn shown(path: Option<&Path>) -> std::path::Display<'_> {
    path.unwrap_or(Path::new("")).display()
}
