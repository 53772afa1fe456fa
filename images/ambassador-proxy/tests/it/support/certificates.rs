//! Makes certificates for servers with TLS, and for the proxy as their client.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

/// An authority, with a directory for its files.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
    /// Path of the authority's certificate.
    pub(crate) ca: String,
}

/// The paths of a certificate and its key, which exist as long as their [`Authority`].
pub(crate) struct Certificate {
    pub(crate) cert: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new() -> Authority {
        let dir = tempfile::tempdir().unwrap();
        // memcached reads the files as the user `nobody`.
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, dir.path().to_str().unwrap());
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let ca = write(&dir, &issuer.pem());
        Authority { issuer, dir, ca }
    }

    /// A valid certificate for this host name or IP address.
    pub(crate) fn sign(&self, name: &str) -> Certificate {
        self.sign_with(&CertificateParams::new([name.to_owned()]).unwrap())
    }

    pub(crate) fn sign_with(&self, params: &CertificateParams) -> Certificate {
        let key = KeyPair::generate().unwrap();
        self.store(&params.signed_by(&key, &self.issuer).unwrap(), &key)
    }

    /// A certificate that this authority only stores.
    pub(crate) fn self_signed(&self, params: &CertificateParams) -> Certificate {
        let key = KeyPair::generate().unwrap();
        self.store(&params.self_signed(&key).unwrap(), &key)
    }

    /// The options with which Redis uses a certificate, and trusts this authority. The port is not among them.
    pub(crate) fn redis_options<'a>(&'a self, certificate: &'a Certificate) -> [&'a str; 6] {
        let Certificate { cert, key } = certificate;
        [
            "--tls-cert-file",
            cert,
            "--tls-key-file",
            key,
            "--tls-ca-cert-file",
            &self.ca,
        ]
    }

    /// The value of a pool's key `tls`, with a new client certificate.
    pub(crate) fn pool_value(&self) -> String {
        let Certificate { cert, key } = self.sign("proxy");
        format!("{{ca: {}, cert: {cert}, key: {key}}}", self.ca)
    }

    fn store(&self, certificate: &rcgen::Certificate, key: &KeyPair) -> Certificate {
        Certificate {
            cert: write(&self.dir, &certificate.pem()),
            key: write(&self.dir, &key.serialize_pem()),
        }
    }
}

fn write(dir: &TempDir, text: &str) -> String {
    static FILES: AtomicU32 = AtomicU32::new(0);
    let path = dir
        .path()
        .join(format!("{}.pem", FILES.fetch_add(1, Relaxed)));
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}
