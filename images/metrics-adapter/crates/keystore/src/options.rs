//! rustls configurations from key stores, and names of protocols and cipher suites as Java has them.

use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use tls::{NameCheck, Setup, Verifier};

use super::{KeystoreError, Store, system_roots};

/// Insecure protocols that Java knows. They are ignored if the configuration also names a secure one.
const OLD_PROTOCOLS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];

/// The TLS settings of a configuration, with the names of `jmx_exporter`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// The own certificate and key. A server needs one.
    pub key_store: Option<Store>,
    /// The key's name in the store; the first key without.
    pub alias: Option<String>,
    /// The trusted certificates. A client without a trust store uses the system's CA bundle.
    pub trust_store: Option<Store>,
    /// `TLSv1.2`, `TLSv1.3`; both if empty.
    pub protocols: Vec<String>,
    /// Names of cipher suites as in Java (and at IANA); all of the library's if empty. One that it
    /// does not have is ignored beside one that it has, see [`foreign_ciphers`].
    pub ciphers: Vec<String>,
    /// A server's clients must show a certificate that the trust store vouches for.
    pub mutual: bool,
}

// === impl TlsOptions ===

impl TlsOptions {
    /// Creates the settings of a client.
    ///
    /// # Errors
    /// [`KeystoreError`] if a key store cannot be used or a name is unknown.
    pub fn client(&self, names: NameCheck) -> Result<ClientConfig, KeystoreError> {
        let setup = self.setup()?;
        let trusted = match &self.trust_store {
            Some(store) => store.trusted()?,
            None => system_roots()?,
        };
        let authorities = tls::authorities(&trusted);
        let verifier = if names == NameCheck::Never {
            // The JDK accepts a server certificate that is itself in the trust store, so this verifier does too.
            // Otherwise a self-signed certificate that is marked as an authority would be refused.
            Verifier::new(authorities, names).with_pinned(trusted)
        } else if authorities.is_empty() {
            return Err(KeystoreError::NoTrustStore(
                "none of the trusted certificates is a usable CA certificate",
            ));
        } else {
            Verifier::new(authorities, names)
        };
        let identity = match &self.key_store {
            Some(store) => Some(store.key(self.alias.as_deref())?.into()),
            None => None,
        };
        Ok(setup.client(verifier, identity)?)
    }

    /// Creates the settings of a server.
    ///
    /// # Errors
    /// [`KeystoreError`] if there is no key store, a store cannot be used, a name is unknown, or `mutual` is set
    /// without a trust store.
    pub fn server(&self) -> Result<ServerConfig, KeystoreError> {
        let setup = self.setup()?;
        let Some(store) = &self.key_store else {
            return Err(KeystoreError::NoKey {
                path: "key store".into(),
                alias: self.alias.clone(),
            });
        };
        let identity = store.key(self.alias.as_deref())?.into();
        if !self.mutual {
            return Ok(setup.server(identity)?);
        }
        let Some(store) = &self.trust_store else {
            return Err(KeystoreError::NoTrustStore(
                "it is needed to verify client certificates",
            ));
        };
        Ok(setup.mutual_server(identity, tls::authorities(&store.trusted()?))?)
    }

    fn setup(&self) -> Result<Setup, KeystoreError> {
        Ok(Setup {
            cipher_suites: self.cipher_suites()?,
            versions: self.versions()?,
        })
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, KeystoreError> {
        let mut versions = Vec::new();
        for name in &self.protocols {
            match name.as_str() {
                "TLSv1.2" => versions.push(&rustls::version::TLS12),
                "TLSv1.3" => versions.push(&rustls::version::TLS13),
                // For Java, this means all versions.
                "TLS" | "SSL" => {
                    versions.extend([&rustls::version::TLS12, &rustls::version::TLS13]);
                }
                old if OLD_PROTOCOLS.contains(&old) => {}
                other => return Err(unknown_protocol(other)),
            }
        }
        match self.protocols.last() {
            None => Ok(rustls::ALL_VERSIONS.to_vec()),
            Some(old) if versions.is_empty() => Err(unknown_protocol(old)),
            Some(_) => Ok(versions),
        }
    }

    fn cipher_suites(&self) -> Result<Vec<SupportedCipherSuite>, KeystoreError> {
        let mut suites = Setup::default().cipher_suites;
        if let Some(name) = self.ciphers.first() {
            suites.retain(|it| self.ciphers.contains(&java_name(it.suite())));
            if suites.is_empty() {
                return Err(KeystoreError::UnknownName {
                    what: "cipher suite",
                    name: name.clone(),
                    known: ciphers().collect::<Vec<_>>().join(", "),
                });
            }
        }
        Ok(suites)
    }
}

/// Names of all cipher suites that there are.
fn ciphers() -> impl Iterator<Item = String> {
    aws_lc_rs::ALL_CIPHER_SUITES
        .iter()
        .map(|it| java_name(it.suite()))
}

/// Names of cipher suites that are not supported.
pub fn foreign_ciphers(names: &[String]) -> impl Iterator<Item = &String> {
    let known: Vec<String> = ciphers().collect();
    names.iter().filter(move |name| !known.contains(name))
}

/// The library's own names differ for version 1.3.
fn java_name(suite: rustls::CipherSuite) -> String {
    format!("{suite:?}").replacen("TLS13_", "TLS_", 1)
}

fn unknown_protocol(name: &str) -> KeystoreError {
    KeystoreError::UnknownName {
        what: "protocol",
        name: name.to_owned(),
        known: "TLSv1.2, TLSv1.3".into(),
    }
}
