//! Reads certificates and private keys from PEM files, and follows the files of a client when they are renewed.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::{Identity, NameCheck, Setup, Verifier, authorities, describe_error};

/// Maximum size of a file with certificates or a key, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The purpose of a PEM file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Role {
    /// The certificates that are trusted.
    Ca,
    /// Our certificate, followed by those of intermediate CAs.
    Cert,
    /// The private key of our certificate.
    Key,
}

/// A PEM file cannot be used. The caller adds the flag or key that names the file.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct FileError {
    /// Which of the files has to be fixed.
    pub role: Role,
    /// The path of the file, and what is wrong with it.
    pub message: String,
}

/// The TLS configuration of a client, which is rebuilt when the content of its files changes.
pub struct ClientFiles {
    ca: Option<PathBuf>,
    /// The files of the client certificate and its key.
    identity: Option<(PathBuf, PathBuf)>,
    last_valid: Mutex<Option<(Contents, Arc<ClientConfig>)>>,
}

#[derive(PartialEq)]
struct Contents {
    ca: Option<Pem>,
    identity: Option<(Pem, Pem)>,
}

/// The content of a PEM file.
#[derive(PartialEq)]
struct Pem {
    role: Role,
    path: PathBuf,
    bytes: Vec<u8>,
}

/// Reads the certificates of CAs.
///
/// # Errors
/// The file cannot be read, is damaged, or has no certificate.
pub fn read_ca(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    Pem::read(Role::Ca, path)?.certificates()
}

/// Reads a certificate and its private key, which may be in the same file.
///
/// # Errors
/// A file cannot be used, or the key belongs to another certificate.
pub fn read_identity(cert: &Path, key: &Path) -> Result<Identity, FileError> {
    identity(&Pem::read(Role::Cert, cert)?, &Pem::read(Role::Key, key)?)
}

/// Reads the system's CA bundle, or the file in `SSL_CERT_FILE`. Returns an empty list if no bundle is installed.
#[must_use]
pub fn system_certificates() -> Vec<CertificateDer<'static>> {
    if !has_empty_bundle_variable() {
        return rustls_native_certs::load_native_certs().certs;
    }
    let bundle = openssl_probe::probe().cert_file;
    rustls_native_certs::load_certs_from_paths(bundle.as_deref(), None).certs
}

/// Whether `SSL_CERT_FILE` is empty, as a template may leave it, and nothing else replaces the system's CA bundle. TLS
/// libraries take the empty value for the name of a file.
#[must_use]
pub fn has_empty_bundle_variable() -> bool {
    std::env::var_os("SSL_CERT_FILE").is_some_and(|path| path.is_empty())
        && std::env::var_os("SSL_CERT_DIR").is_none_or(|path| path.is_empty())
}

fn identity(cert: &Pem, key: &Pem) -> Result<Identity, FileError> {
    let chain = cert.certificates()?;
    let private_key = PrivateKeyDer::from_pem_slice(&key.bytes)
        .map_err(|_| key.error("has no private key in PEM format without a passphrase"))?;

    let provider = crate::crypto_provider();
    if let Err(error) = CertifiedKey::from_der(chain.clone(), private_key.clone_key(), &provider) {
        let reason = match error {
            rustls::Error::InconsistentKeys(_) => "the key belongs to another certificate".into(),
            error => describe_error(error.to_string()),
        };
        let cert = cert.path.display();
        return Err(key.error(&format!("cannot be used with {cert}: {reason}")));
    }
    Ok(Identity {
        chain,
        key: private_key,
    })
}

// === impl ClientFiles ===

impl ClientFiles {
    /// `identity` has the files of a client certificate and its key. Without `ca`, the system's CA bundle is trusted.
    #[must_use]
    pub fn new(ca: Option<PathBuf>, identity: Option<(PathBuf, PathBuf)>) -> Self {
        Self {
            ca,
            identity,
            last_valid: Mutex::default(),
        }
    }

    /// Returns the configuration for the current content of the files.
    ///
    /// # Errors
    /// A file cannot be used, as when the certificate was renewed and the key not yet. See [`Self::last_valid`].
    pub fn current(&self) -> Result<Arc<ClientConfig>, FileError> {
        let ca = self.ca.as_ref().map(|path| Pem::read(Role::Ca, path));
        let ca = ca.transpose()?;
        let identity = match &self.identity {
            Some((cert, key)) => Some((Pem::read(Role::Cert, cert)?, Pem::read(Role::Key, key)?)),
            None => None,
        };
        let contents = Contents { ca, identity };

        let mut last_valid = self.last_valid.lock();
        if let Some((known, config)) = &*last_valid
            && *known == contents
        {
            return Ok(Arc::clone(config));
        }
        let config = Arc::new(contents.client_config()?);
        *last_valid = Some((contents, Arc::clone(&config)));
        Ok(config)
    }

    /// The last configuration that [`Self::current`] has returned.
    #[must_use]
    pub fn last_valid(&self) -> Option<Arc<ClientConfig>> {
        let last_valid = self.last_valid.lock();
        last_valid.as_ref().map(|(_, config)| Arc::clone(config))
    }
}

/// Omits the contents, which include the private key.
impl std::fmt::Debug for ClientFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (&self.ca, &self.identity).fmt(f)
    }
}

// === impl Contents ===

impl Contents {
    fn client_config(&self) -> Result<ClientConfig, FileError> {
        let trusted = match &self.ca {
            Some(ca) => ca.certificates()?,
            None => system_certificates(),
        };
        let verifier = Verifier::new(authorities(&trusted), NameCheck::Always);
        let verifier = verifier.with_self_signed(trusted);

        let identity = self
            .identity
            .as_ref()
            .map(|(cert, key)| identity(cert, key))
            .transpose()?;

        let mut config = Setup::default()
            .client(verifier, identity)
            .map_err(|error| FileError {
                role: Role::Key,
                message: describe_error(error.to_string()),
            })?;
        // Servers that request client certificates may refuse a resumed session, as OpenSSL does by default. A resumed
        // session would also skip the check of the server's certificate.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

// === impl Pem ===

impl Pem {
    fn read(role: Role, path: &Path) -> Result<Self, FileError> {
        let bytes = settings::read_bytes(path, FILE_BYTES_MAX).map_err(|error| {
            let remedy = match error.kind() {
                ErrorKind::InvalidData => "; save the PEM text in a file, and name that file",
                _ => "",
            };
            let message = format!("cannot read {}: {error}{remedy}", path.display());
            FileError { role, message }
        })?;
        // The parser would skip a first section that follows a byte order mark.
        let bytes = bytes.trim_prefix("\u{feff}".as_bytes()).to_vec();
        Ok(Self {
            role,
            path: path.to_owned(),
            bytes,
        })
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.bytes).collect();
        match found {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            Ok(_) => Err(self.error(
                "has no certificate in PEM format; name a file that has one, or remove the setting",
            )),
            Err(_) => Err(self.error("has a damaged or incomplete certificate")),
        }
    }

    fn error(&self, problem: &str) -> FileError {
        FileError {
            role: self.role,
            message: format!("{} {problem}", self.path.display()),
        }
    }
}
