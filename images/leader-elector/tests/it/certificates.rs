//! Tests on a system without CA certificates, as in the image of leader-elector.

use std::fs;
use std::net::SocketAddr;

use testing::{Child, child, free_address, http, wait};

use crate::support::apiserver::ApiServer;
use crate::support::etcd::Server;

/// Starts a sidecar that finds no certificates of the system. Returns the address of its health
/// checks.
fn start(backend: &str, flags: &[&str]) -> (Child, SocketAddr) {
    let [listen, probe, admin] = [free_address(), free_address(), free_address()];
    let [http, probe_addr, admin] = [listen, probe, admin].map(|address| address.to_string());
    let common = [
        "--backend",
        backend,
        "--id",
        "a",
        "--http",
        &http,
        "--probe-addr",
        &probe_addr,
        "--admin-addr",
        &admin,
    ];
    let program = env!("CARGO_BIN_EXE_leader-elector");
    let mut command = child::command(program, &[&common, flags].concat());
    command
        .env("SSL_CERT_FILE", "/nonexistent/ca.crt")
        .env("SSL_CERT_DIR", "/nonexistent");
    (Child::start(command), probe)
}

/// Waits until the sidecar reports this status of its connection to the backend.
fn wait_for_status(sidecar: &mut Child, probe: SocketAddr, status: &str) {
    wait::until("the sidecar has asked the backend", || {
        assert!(sidecar.is_running(), "the sidecar has ended");
        let response = http::get(probe, "/readyz");
        response.is_ok_and(|response| response.json()["checks"]["quorum"]["status"] == status)
    });
}

#[test]
fn an_api_server_without_tls_needs_no_certificates() {
    let server = ApiServer::start();
    let flags = ["--kubernetes-url", &server.url(), "--election-namespace=ns"];
    let (mut sidecar, probe) = start("kubernetes", &flags);
    wait_for_status(&mut sidecar, probe, "pass");
}

#[test]
fn a_ca_file_replaces_the_certificates_of_the_system() {
    let directory = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let ca = directory.path().join("ca.crt");
    fs::write(&ca, own.cert.pem()).unwrap();
    // No server listens there, so the sidecar starts and keeps trying.
    let ca = ca.to_str().unwrap();
    let flags = [
        "--kubernetes-url",
        "https://127.0.0.1:1",
        "--kubernetes-ca",
        ca,
    ];
    let (mut sidecar, probe) = start("kubernetes", &flags);
    wait_for_status(&mut sidecar, probe, "fail");
}

#[tokio::test]
async fn a_replaced_authority_of_etcd_is_used_without_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let [cert, key, ca] = ["cert", "key", "ca"].map(|name| directory.path().join(name));
    let address = free_address();
    let generate = || rcgen::generate_simple_self_signed(vec![address.ip().to_string()]).unwrap();
    let own = generate();
    fs::write(&cert, own.cert.pem()).unwrap();
    fs::write(&key, own.signing_key.serialize_pem()).unwrap();
    fs::write(&ca, generate().cert.pem()).unwrap();
    let _etcd = Server::with_tls(address, &cert, &key).await;

    let url = format!("https://{address}");
    let flags = ["--etcd-endpoints", &url, "--etcd-ca", ca.to_str().unwrap()];
    let (mut sidecar, probe) = start("etcd", &flags);
    wait::until("the sidecar has refused the certificate", || {
        sidecar
            .log()
            .iter()
            .any(|line| line.contains("invalid peer certificate"))
    });

    fs::copy(&cert, &ca).unwrap();
    wait_for_status(&mut sidecar, probe, "pass");
}
