//! Sets up TLS for all clients and servers, with `rustls` and AWS-LC.
//!
//! [`Setup`] makes the configuration of a client or a server, and [`Verifier`] decides which servers a client trusts.
//! [`read_identity`], [`read_ca`] and [`ClientFiles`] load PEM files.
//! [`describe_error`] and its neighbours explain failed handshakes. The crate `keystore` reads the key stores of Java.

#![forbid(unsafe_code)]

mod errors;
mod files;
mod verifier;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{
    ClientConfig, Error, RootCertStore, ServerConfig, SupportedCipherSuite,
    SupportedProtocolVersion,
};

pub use errors::{describe_error, distrusts, speaks_no_tls};
pub use files::{
    ClientFiles, FileError, Role, has_empty_bundle_variable, read_ca, read_identity,
    system_certificates,
};
pub use verifier::{NameCheck, Verifier};

/// The certificate with which one side of a connection authenticates itself.
#[derive(Debug)]
pub struct Identity {
    /// Our certificate, followed by those of intermediate CAs.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of our certificate.
    pub key: PrivateKeyDer<'static>,
}

/// The protocol versions and cipher suites that connections may use. By default, these are all that `rustls` has.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The versions of TLS.
    pub versions: Vec<&'static SupportedProtocolVersion>,
    /// The cipher suites, beginning with the preferred one.
    pub cipher_suites: Vec<SupportedCipherSuite>,
}

// === impl Setup ===

impl Default for Setup {
    fn default() -> Self {
        Self {
            versions: rustls::DEFAULT_VERSIONS.to_vec(),
            cipher_suites: aws_lc_rs::DEFAULT_CIPHER_SUITES.to_vec(),
        }
    }
}

impl Setup {
    /// Configures a client. It presents `identity` to servers that request a client certificate.
    ///
    /// # Errors
    /// No cipher suite fits a version, or the key cannot be used with its certificate.
    pub fn client(
        &self,
        verifier: Verifier,
        identity: Option<Identity>,
    ) -> Result<ClientConfig, Error> {
        let builder = ClientConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match identity {
            Some(Identity { chain, key }) => builder.with_client_auth_cert(chain, key),
            None => Ok(builder.with_no_client_auth()),
        }
    }

    /// Configures a server that accepts all clients.
    ///
    /// # Errors
    /// See [`Setup::client`].
    pub fn server(&self, identity: Identity) -> Result<ServerConfig, Error> {
        self.server_with(identity, WebPkiClientVerifier::no_client_auth())
    }

    /// Configures a server that accepts only clients with a certificate from one of these CAs.
    ///
    /// # Errors
    /// The trust store is empty. See also [`Setup::client`].
    pub fn mutual_server(
        &self,
        identity: Identity,
        authorities: RootCertStore,
    ) -> Result<ServerConfig, Error> {
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), self.provider())
                .build()
                .map_err(|error| Error::General(error.to_string()))?;
        self.server_with(identity, verifier)
    }

    fn server_with(
        &self,
        identity: Identity,
        verifier: Arc<dyn ClientCertVerifier>,
    ) -> Result<ServerConfig, Error> {
        ServerConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.versions)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(identity.chain, identity.key)
    }

    fn provider(&self) -> Arc<CryptoProvider> {
        Arc::new(CryptoProvider {
            cipher_suites: self.cipher_suites.clone(),
            ..crypto_provider()
        })
    }
}

/// The cryptography of all TLS connections.
#[must_use]
pub fn crypto_provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// Chooses AWS-LC for libraries that make their own configurations, such as `reqwest` and `kube`.
pub fn install_provider() {
    // This fails only if the process has a provider already, which can be used too.
    let _ = crypto_provider().install_default();
}

/// Builds a trust store from CA certificates. Certificates that `rustls` cannot read are left out.
#[must_use]
pub fn authorities(certificates: &[CertificateDer<'static>]) -> RootCertStore {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(certificates.iter().cloned());
    authorities
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConnection, NamedGroup, ServerConnection};

    use super::*;

    #[test]
    fn client_and_server_agree_on_a_post_quantum_key_exchange() {
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let chain = vec![generated.cert.der().clone()];
        let key = PrivateKeyDer::try_from(generated.signing_key.serialize_der()).unwrap();
        let verifier = Verifier::new(authorities(&chain), NameCheck::Always);
        let setup = Setup::default();
        let client = Arc::new(setup.client(verifier, None).unwrap());
        let server = Arc::new(setup.server(Identity { chain, key }).unwrap());
        let mut client = ClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();
        let mut server = ServerConnection::new(server).unwrap();

        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        server.read_tls(&mut hello.as_slice()).unwrap();
        server.process_new_packets().unwrap();

        let group = server.negotiated_key_exchange_group().unwrap();
        assert_eq!(group.name(), NamedGroup::X25519MLKEM768);
    }
}
