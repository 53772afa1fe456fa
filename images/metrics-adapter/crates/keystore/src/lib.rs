//! Certificates and keys: PEM files, PKCS#12 and Java key stores, made into rustls configurations.
//!
//! The format of a file is detected from its content. The type that a configuration names is only validated, because
//! the JDK also reads PKCS#12 under the name JKS and the reverse. Key stores are read, never written.

mod jks;
mod options;
mod pem;
mod pkcs12;

use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use settings::Secret;

pub use options::{TlsOptions, foreign_ciphers};
pub use tls::NameCheck;

#[cfg(test)]
pub(crate) mod tests;

/// Maximum size of a file, in bytes. A system's CA bundle has about a quarter of a megabyte.
pub const FILE_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of entries of one file.
pub const ENTRIES_MAX: usize = 10_000;

/// Paths of the system's CA bundle on Debian, Red Hat and Alpine.
const SYSTEM_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

/// A file with certificates, keys or both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    /// The file.
    pub path: PathBuf,
    /// A PEM file with the private key, where `path` is a PEM file with certificates alone.
    pub key_path: Option<PathBuf>,
    /// The type's name in the configuration: `JKS`, `PKCS12` or `PEM` in any case. It is checked,
    /// but the content decides.
    pub type_name: Option<String>,
    /// The password of the store and of its keys. Trusted certificates of a Java key store can be
    /// read without.
    pub password: Option<Secret>,
}

/// Why a key store or a TLS option cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeystoreError {
    /// The file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: std::io::Error,
    },
    /// More than [`FILE_BYTES_MAX`].
    #[error("{0}: the file is longer than {FILE_BYTES_MAX} bytes")]
    TooLong(PathBuf),
    /// The content of the file is invalid.
    #[error("{path}: {what}")]
    Format {
        /// The file.
        path: PathBuf,
        /// The reason.
        what: String,
    },
    /// The password does not open the store.
    #[error("{0}: the password is wrong, or the file is damaged")]
    Password(PathBuf),
    /// A format or cipher that is not read here, but by `keytool`.
    #[error(
        "{path}: {what} is not supported; convert it with `keytool -importkeystore -srckeystore \
         {path} -destkeystore {path}.p12 -deststoretype PKCS12`"
    )]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// The format or cipher.
        what: String,
    },
    /// No private key, or none of the name.
    #[error("{path}: the file has no private key{}", alias.as_ref().map_or(String::new(), |it| format!(" named {it:?}")))]
    NoKey {
        /// The file.
        path: PathBuf,
        /// The alias that was requested.
        alias: Option<String>,
    },
    /// The store has no certificate that can be trusted.
    #[error("{0}: the file has no trusted certificate")]
    NoTrusted(PathBuf),
    /// A trust store is needed, but none is configured.
    #[error("missing trust store: {0}")]
    NoTrustStore(&'static str),
    /// A name of a protocol, cipher suite or store type that is not known.
    #[error("the {what} {name:?} is not supported; use one of {known}")]
    UnknownName {
        /// The kind of name, such as a cipher suite.
        what: &'static str,
        /// The name.
        name: String,
        /// The supported names.
        known: String,
    },
    /// The error of the TLS library.
    #[error("the TLS configuration is not valid: {0}")]
    Tls(#[from] rustls::Error),
}

/// Content of a key store.
#[derive(Debug, Default)]
struct Contents {
    keys: Vec<KeyEntry>,
    trusted: Vec<CertificateDer<'static>>,
}

/// A private key and the certificates that belong to it, its own first.
#[derive(Debug)]
struct KeyEntry {
    alias: String,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

/// Why a key store cannot be read.
#[derive(Debug, PartialEq, Eq)]
enum ParseError {
    Format(String),
    Password,
    Unsupported(String),
}

// === impl Store ===

impl Store {
    /// The private key of an alias, or the first one, with its certificates.
    ///
    /// # Errors
    /// [`KeystoreError`].
    fn key(&self, alias: Option<&str>) -> Result<KeyEntry, KeystoreError> {
        let contents = self.load()?;
        let fits = |entry: &KeyEntry| alias.is_none_or(|it| it.eq_ignore_ascii_case(&entry.alias));
        contents
            .keys
            .into_iter()
            .find(fits)
            .ok_or_else(|| KeystoreError::NoKey {
                path: self.path.clone(),
                alias: alias.map(str::to_owned),
            })
    }

    /// The certificates to trust: trusted entries, and, as the JDK does it, the own certificate of
    /// each key.
    ///
    /// # Errors
    /// [`KeystoreError`].
    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, KeystoreError> {
        let contents = self.load()?;
        let mut trusted = contents.trusted;
        for entry in contents.keys {
            let own = entry.chain.into_iter().next();
            trusted.extend(own.filter(|own| !trusted.contains(own)));
        }
        if trusted.is_empty() {
            return Err(KeystoreError::NoTrusted(self.path.clone()));
        }
        Ok(trusted)
    }

    fn load(&self) -> Result<Contents, KeystoreError> {
        if let Some(name) = &self.type_name
            && !["JKS", "PKCS12", "PEM"]
                .iter()
                .any(|known| known.eq_ignore_ascii_case(name))
        {
            return Err(KeystoreError::Unsupported {
                path: self.path.clone(),
                what: format!("a key store of type {name:?}"),
            });
        }
        let bytes = read(&self.path)?;
        let password = self.password.as_ref().map(Secret::expose);
        let contents = match &self.key_path {
            Some(key) => pem::with_key(&bytes, &read(key)?),
            None => parse(&bytes, password),
        };
        contents.map_err(|parse_error| parse_error.of(&self.path))
    }
}

// === impl KeyEntry ===

impl From<KeyEntry> for tls::Identity {
    fn from(entry: KeyEntry) -> Self {
        Self {
            chain: entry.chain,
            key: entry.key,
        }
    }
}

// === impl ParseError ===

impl ParseError {
    fn of(self, path: &Path) -> KeystoreError {
        let path = path.to_owned();
        match self {
            Self::Format(what) => KeystoreError::Format { path, what },
            Self::Password => KeystoreError::Password(path),
            Self::Unsupported(what) => KeystoreError::Unsupported { path, what },
        }
    }
}

fn parse(bytes: &[u8], password: Option<&str>) -> Result<Contents, ParseError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password),
        [0xce, 0xce, 0xce, 0xce, ..] => {
            Err(ParseError::Unsupported("a key store of type JCEKS".into()))
        }
        // A DER sequence.
        [0x30, ..] => pkcs12::parse(bytes, password.unwrap_or_default()),
        _ => pem::parse(bytes),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, KeystoreError> {
    let failed = |source| KeystoreError::Read {
        path: path.to_owned(),
        source,
    };
    settings::reload_on_change(path);
    let file = std::fs::File::open(path).map_err(failed)?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(KeystoreError::TooLong(path.to_owned()));
    }
    Ok(bytes)
}

/// Reads the system's CA bundle. Unlike [`tls::system_certificates`], this ignores `SSL_CERT_FILE`, watches the file
/// for changes, and fails if the bundle is missing or invalid.
fn system_roots() -> Result<Vec<CertificateDer<'static>>, KeystoreError> {
    let path = SYSTEM_BUNDLES
        .iter()
        .map(Path::new)
        .find(|path| path.is_file())
        .ok_or(KeystoreError::NoTrustStore(
            "none is configured, and the system has no CA certificates; install the package \
         ca-certificates",
        ))?;
    Store {
        path: path.to_owned(),
        ..Store::default()
    }
    .trusted()
}
