//! Tests of members with certificates.

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;

use super::*;

/// An authority with a directory for its files.
struct Authority {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let directory = tempfile::tempdir().unwrap();
        let authority = params.self_signed(&key).unwrap();
        std::fs::write(directory.path().join("ca.pem"), authority.pem()).unwrap();
        Self {
            directory,
            issuer: Issuer::new(params, key),
        }
    }

    /// Creates a certificate with this name.
    fn member(&self, name: &str) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let cert = params.signed_by(&key, &self.issuer).unwrap();
        let file = |kind: &str| self.directory.path().join(format!("{name}-{kind}.pem"));
        std::fs::write(file("cert"), cert.pem()).unwrap();
        std::fs::write(file("key"), key.serialize_pem()).unwrap();
        TlsFiles {
            cert: file("cert"),
            key: file("key"),
            ca: self.directory.path().join("ca.pem"),
        }
    }
}

#[tokio::test]
async fn members_talk_with_certificates() {
    let authority = Authority::new();
    let start = |id, name| Node::start(id, name, PeerAuth::Tls(authority.member(name)));
    all_talk(&mut [
        start(1, "a").await,
        start(2, "b").await,
        start(3, "c").await,
    ])
    .await;
}

#[tokio::test]
async fn certificates_of_another_authority_are_refused() {
    let ours = Authority::new();
    let theirs = Authority::new();
    let mut a = Node::start(1, "a", PeerAuth::Tls(ours.member("a"))).await;
    // This member trusts our authority, but has a certificate of another one.
    let files = TlsFiles {
        ca: ours.member("x").ca,
        ..theirs.member("b")
    };
    let b = Node::start(2, "b", PeerAuth::Tls(files)).await;
    b.find(&[a.address]);
    a.refuses(Refused::Auth).await;
    a.find(&[b.address]);
    b.refuses(Refused::Auth).await;
    a.knows(|known| known.unreachable.len() == 1).await;
    assert!(a.known.borrow().hellos.is_empty() && b.known.borrow().hellos.is_empty());
}

#[tokio::test]
async fn a_member_that_is_reached_by_name_needs_a_certificate_with_it() {
    let authority = Authority::new();
    let start = |id, name| Node::start(id, name, PeerAuth::Tls(authority.member(name)));
    let mut a = start(1, "a").await;
    let b = start(2, "b").await;
    let c = start(3, "localhost").await;
    let by_name = |node: &Node| {
        let address = format!("localhost:{}", node.address.port());
        a.targets.send_replace(vec![Target {
            name: None,
            address,
        }]);
    };
    by_name(&b);
    a.refuses(Refused::Auth).await;
    by_name(&c);
    a.knows(|known| known.hellos.keys().eq([&MemberId(3)]))
        .await;
}

#[tokio::test]
async fn missing_files_are_an_error() {
    let authority = Authority::new();
    let files = TlsFiles {
        key: "/nowhere".into(),
        ..authority.member("a")
    };
    let inbox = Arc::new(Channels(
        mpsc::unbounded_channel().0,
        mpsc::unbounded_channel().0,
    ));
    let listen = "127.0.0.1:0".parse().unwrap();
    let bound = Transport::bind(
        Some(listen),
        PeerAuth::Tls(files),
        hello(1, "a", None),
        inbox,
    )
    .await;
    let error = format!("{:#}", bound.err().unwrap());
    assert!(error.starts_with("cannot read /nowhere: "), "{error}");
}
