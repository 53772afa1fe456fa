//! Decides whether a client trusts the certificate of a server.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Whether the server's certificate must be issued to the host that was connected to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameCheck {
    /// The certificate must have the name or the address of the server, as in browsers.
    Always,
    /// The certificate must have the name of a server that was reached by name. A server that was found by its
    /// address may have any certificate of a trusted CA.
    UnlessAddress,
    /// The certificate may have any name. This is for RMI: its stubs contain internal host names for which no
    /// certificate exists, and the JDK's own client does not check them either. A public CA would admit every server
    /// that it certifies, so only a private CA or the server's own certificate should be trusted.
    Never,
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub struct Verifier {
    authorities: RootCertStore,
    names: NameCheck,
    /// Certificates that are accepted without any check.
    pinned: Vec<CertificateDer<'static>>,
    /// Certificates that are accepted without the signature of a CA.
    self_signed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Trusts valid certificates that one of these CAs has signed.
    #[must_use]
    pub fn new(authorities: RootCertStore, names: NameCheck) -> Self {
        Self {
            authorities,
            names,
            pinned: Vec::new(),
            self_signed: Vec::new(),
            algorithms: crate::crypto_provider().signature_verification_algorithms,
        }
    }

    /// Also trusts a server that has one of these certificates, whatever its name and its dates are.
    #[must_use]
    pub fn with_pinned(mut self, certificates: Vec<CertificateDer<'static>>) -> Self {
        self.pinned = certificates;
        self
    }

    /// Also trusts a server that has one of these certificates, if its name and its dates are right. The certificate
    /// may be marked as a CA and have only a common name, as `openssl req -x509` makes it.
    #[must_use]
    pub fn with_self_signed(mut self, certificates: Vec<CertificateDer<'static>>) -> Self {
        self.self_signed = certificates;
        self
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.pinned.iter().any(|pinned| pinned == end_entity) {
            return Ok(ServerCertVerified::assertion());
        }
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let is_listed = self.self_signed.iter().any(|listed| listed == end_entity);
        let signature = verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.authorities,
            intermediates,
            now,
            self.algorithms.all,
        );
        match signature {
            // `webpki` checks the dates before it finds this error.
            Err(error) if is_listed && lacks_authority(&error) => {}
            Err(error) if !self.self_signed.is_empty() && lacks_authority(&error) => {
                return Err(CertificateError::UnknownIssuer.into());
            }
            result => result?,
        }

        let checks_name = match self.names {
            NameCheck::Always => true,
            NameCheck::UnlessAddress => !matches!(server_name, ServerName::IpAddress(_)),
            NameCheck::Never => false,
        };
        if checks_name {
            match verify_server_name(&certificate, server_name) {
                Err(error)
                    if is_listed
                        && has_no_names(&error)
                        && has_common_name(end_entity, &server_name.to_str()) => {}
                result => result?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Whether a certificate was refused because no trusted CA has signed it, or because it is a CA certificate itself.
fn lacks_authority(error: &Error) -> bool {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => true,
        // `rustls` has no variant for this error of `webpki`.
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            format!("{other:?}").contains("CaUsedAsEndEntity")
        }
        _ => false,
    }
}

/// Whether a certificate was refused because it has no `subjectAltName`.
fn has_no_names(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })
            if presented.is_empty()
    )
}

/// Whether the subject of a certificate has this common name.
fn has_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    /// The object identifier 2.5.4.3 in DER. The type of the string, its length and its text follow.
    const COMMON_NAME: [u8; 5] = [0x06, 0x03, 0x55, 0x04, 0x03];

    let mut store = RootCertStore::empty();
    if store.add(certificate.clone()).is_err() {
        return false;
    }
    let subject = &store.roots[0].subject;
    subject.windows(COMMON_NAME.len() + 2 + name.len()).any(|bytes| {
        matches!(
            bytes.strip_prefix(&COMMON_NAME),
            Some([_, length, text @ ..])
                if usize::from(*length) == name.len() && text.eq_ignore_ascii_case(name.as_bytes())
        )
    })
}
