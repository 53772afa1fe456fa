//! A pod whose token directory is missing or empty when the sidecar starts.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use testing::wait::until;
use testing::{Child, child, http};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::support::BINARY;
use crate::support::apiserver::ApiServer;

const ACCOUNT: &str = "secrets/kubernetes.io/serviceaccount";

/// Serves the API server with TLS. Returns the port and the certificate.
fn serve_tls(server: &ApiServer) -> (u16, String) {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(tls::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let runtime = management::blocking::runtime(1).unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let port = listener.local_addr().unwrap().port();

    let address = server.url().replace("http://", "");
    let serve = async move {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            let handshake = acceptor.accept(client);
            let upstream = TcpStream::connect(address.clone());
            connections.spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut upstream.await?).await
            });
        }
    };
    std::thread::spawn(move || runtime.block_on(serve));
    (port, identity.cert.pem())
}

/// Starts a sidecar that sees `directory` as `/var/run`.
fn start_in_pod(directory: &Path, port: u16, flags: &[&str]) -> Option<Child> {
    let mut command = child::command(BINARY, flags);
    command
        .env("PATH", "/usr/bin:/bin")
        .env("POD_NAME", "app-0")
        .env("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        .env("KUBERNETES_SERVICE_PORT", port.to_string())
        .args(["--mode=auto", "--http=127.0.0.1:0", "--log-format=json"])
        .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]);
    let script = r#"mount -n --bind "$0" /var/run && exec "$@""#;
    let wrapper = ["sh", "-c", script, directory.to_str().unwrap()];
    Child::start_contained(&child::through(&wrapper, &command))
}

fn await_finding(sidecar: &Child, file: &str) {
    let url = format!("--url={}", sidecar.address("admin"));
    until(&format!("the status names the file {file}"), || {
        let status = child::command(BINARY, &["ctl", &url, "status"])
            .output()
            .unwrap();
        String::from_utf8_lossy(&status.stdout).contains(&format!("{ACCOUNT}/{file}"))
    });
    for path in ["/livez", "/pod-readyz"] {
        until(path, || {
            http::get(sidecar.address("probe"), path).unwrap().status == 200
        });
    }
}

/// Provides the files of the ServiceAccount one by one, and waits until the sidecar has used them.
fn check_late_account(flags: &[&str], has_joined: fn(&ApiServer) -> bool) {
    let server = ApiServer::start();
    server.fault(|faults| faults.token = Some("late".to_owned()));
    let (port, certificate) = serve_tls(&server);
    let directory = tempfile::tempdir().unwrap();
    let Some(sidecar) = start_in_pod(directory.path(), port, flags) else {
        return;
    };
    await_finding(&sidecar, "token");

    let account = directory.path().join(ACCOUNT);
    fs::create_dir_all(&account).unwrap();
    fs::write(account.join("token"), "late").unwrap();
    fs::write(account.join("ca.crt"), certificate).unwrap();
    await_finding(&sidecar, "namespace");
    assert_eq!(server.requests(), 0, "the namespace was guessed");

    fs::write(account.join("namespace"), "ns").unwrap();
    until("the sidecar uses the files", || has_joined(&server));
}

#[test]
fn the_sidecar_joins_the_election_when_its_token_appears() {
    check_late_account(&["--backend=kubernetes"], |server| {
        server.lease("default").is_some()
    });
}

#[test]
fn the_label_is_updated_when_the_token_appears() {
    check_late_account(&["--backend=single", "--leader-label=leader"], |server| {
        server.requests_with("late") > 0
    });
}

#[test]
fn raft_without_a_label_needs_no_token() {
    let directory = tempfile::tempdir().unwrap();
    let address = testing::free_address();
    let peers = format!("--peers=app-0={address}");
    let listen = format!("--peer-listen={address}");
    let flags = [&peers, &listen, "--storage=memory"];
    if let Some(sidecar) = start_in_pod(directory.path(), testing::free_address().port(), &flags) {
        sidecar.logged("the application became the leader");
    }
}

#[test]
fn a_kubeconfig_with_another_namespace_than_the_pod_needs_the_flag() {
    let server = ApiServer::start();
    let directory = tempfile::tempdir().unwrap();
    let account = directory.path().join(ACCOUNT);
    fs::create_dir_all(&account).unwrap();
    let kubeconfig = directory.path().join("kubeconfig");
    let text = format!(
        "current-context: c\n\
         contexts: [{{name: c, context: {{cluster: c, user: u, namespace: ns}}}}]\n\
         clusters: [{{name: c, cluster: {{server: '{}'}}}}]\n\
         users: [{{name: u, user: {{}}}}]\n",
        server.url()
    );
    fs::write(&kubeconfig, text).unwrap();
    let kubeconfig = format!("--kubeconfig={}", kubeconfig.display());
    let start = |pod_namespace: &str, flags: &[&str]| {
        fs::write(account.join("namespace"), pod_namespace).unwrap();
        let flags = [&["--backend=kubernetes", &kubeconfig], flags].concat();
        start_in_pod(directory.path(), 1, &flags)
    };

    let Some(mut refused) = start("shop", &[]) else {
        return;
    };
    assert_eq!(refused.end().code(), Some(2));
    let log = refused.log().join("\n");
    assert!(log.contains("--election-namespace"), "{log}");
    assert_eq!(server.requests(), 0);

    let _chosen = start("shop", &["--election=chosen", "--election-namespace=ns"]);
    until("the sidecar leads", || server.lease("chosen").is_some());
    let _equal = start("ns", &["--election=equal"]);
    until("the sidecar leads", || server.lease("equal").is_some());
}
