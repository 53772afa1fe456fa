//! Prepares the TLS connections to the leaves of a route.

use std::sync::Arc;

use tls::{NameCheck, Setup, Verifier};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::client::Tls;
use crate::config::{Leaf, Protocol};

/// Settings for TLS connections to these leaves. `None` if no leaf has an `https:` URL.
///
/// # Errors
/// TLS cannot be set up at all.
pub(super) fn client_config(leaf: &Leaf) -> anyhow::Result<Option<Tls>> {
    if !leaf.is_tls() {
        return Ok(None);
    }
    let certificates = match &leaf.ca {
        Some(certificates) => certificates.to_vec(),
        None => match system_certificates() {
            Ok(certificates) => certificates,
            // Other leaves of the route may not need TLS. So the route is served, and only calls over TLS fail.
            Err(error) => return Ok(Some(Err(error))),
        },
    };
    let verifier = Verifier::new(tls::authorities(&certificates), NameCheck::Always);
    let mut config = Setup::default().client(verifier, None)?;
    if leaf.protocol == Protocol::H2c {
        // Over TLS, a server uses HTTP/2 only if the client offers it here (RFC 9113, 3.2).
        config.alpn_protocols = vec![b"h2".to_vec()];
    }
    Ok(Some(Ok(Arc::new(config))))
}

/// The CA certificates that are installed on this system.
///
/// # Errors
/// No certificates are installed. The error says how to install them.
fn system_certificates() -> Result<Vec<CertificateDer<'static>>, http_client::Error> {
    let certificates = rustls_native_certs::load_native_certs().certs;
    if certificates.is_empty() {
        // `http_client` looks for the same certificates, and its error explains how to install them.
        http_client::build(http_client::builder(&["https:"]))?;
    }
    Ok(certificates)
}
