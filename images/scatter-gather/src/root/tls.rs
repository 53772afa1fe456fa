//! Prepares the TLS connections to the leaves of a route.

use std::sync::Arc;

use tls::{NameCheck, Setup, Verifier};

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
        None => tls::system_certificates(),
    };
    // `http_client` looks for the same CA bundle, and its error explains how to install one. Other leaves of the route
    // may not need TLS, so the route is served, and only requests over TLS fail.
    if certificates.is_empty()
        && let Err(error) = http_client::build(http_client::builder(&["https:"]))
    {
        return Ok(Some(Err(error)));
    }
    let verifier = Verifier::new(tls::authorities(&certificates), NameCheck::Always);
    let mut config = Setup::default().client(verifier, None)?;
    if leaf.protocol == Protocol::H2c {
        // Over TLS, a server uses HTTP/2 only if the client offers it here (RFC 9113, 3.2).
        config.alpn_protocols = vec![b"h2".to_vec()];
    }
    Ok(Some(Ok(Arc::new(config))))
}
