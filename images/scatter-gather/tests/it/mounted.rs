//! Files that Kubernetes replaces in a running pod.

use testing::config_map::mount;
use testing::{free_address, wait};

use crate::harness::{Root, leaf};

/// A new certificate for the address on which the roots of this test listen, and its key.
fn certificate() -> (String, String) {
    let own = rcgen::generate_simple_self_signed(vec![free_address().ip().to_string()]).unwrap();
    (own.cert.pem(), own.signing_key.serialize_pem())
}

#[test]
fn changed_authorities_certificates_and_routes_are_used_without_a_request() {
    let [secret, authority] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (old_cert, old_key) = certificate();
    let (new_cert, new_key) = certificate();
    mount(secret.path(), &[("crt", &old_cert), ("key", &old_key)]);
    mount(authority.path(), &[("ca", &old_cert)]);

    // One root serves over TLS, and is the leaf of the other one.
    let leaf = leaf();
    let plain = format!("leaf: {{url: 'http://{}'}}, merge: first", leaf.address);
    let watch = "--watch-interval=20ms";
    let cert = format!("--tls-cert={}/crt", secret.path().display());
    let key = format!("--tls-key={}/key", secret.path().display());
    let route = format!("path: /, {plain}");
    let server = Root::start_as(&[&route], &[watch, &cert, &key], |command| command);
    let route = format!(
        "path: /, leaf: {{url: 'https://{}', ca: '{}/ca'}}, merge: first",
        server.at,
        authority.path().display()
    );
    let client = Root::start_as(&[&route], &[watch], |command| command);
    let until_status = |what, status| wait::until(what, || client.get("/").status == status);
    until_status("the old certificate is trusted", 200);

    mount(authority.path(), &[("ca", &new_cert)]);
    until_status("the old certificate is refused", 502);

    mount(secret.path(), &[("crt", &new_cert), ("key", &new_key)]);
    until_status("the new certificate is served", 200);

    let routes = format!("routes: [{{path: /new, {plain}}}]");
    mount(client.dir.path(), &[("routes.yml", &routes)]);
    until_status("the old route is gone", 404);
}
