//! Leaves with `https:` URLs are called over TLS alone, by whatever way the URL came.

use std::fmt::Write;
use std::io::Read;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::mpsc;

use testing::dns::NameServer;
use testing::{Child, Rng, child, free_address, free_port, http, wait};

use crate::harness::{PROGRAM, Root, certify, leaf, listening};

/// Responds over TLS with the protocol of the request, and supports only HTTP/2.
const NODE: &str = "
const [port, dir] = process.argv.slice(1);
const read = name => require('fs').readFileSync(dir + '/' + name);
const server = require('http2').createSecureServer({key: read('own.key'), cert: read('own.pem')});
server.on('stream', (stream, headers) => {
    stream.respond({':status': 200, 'content-type': 'application/json'});
    const {':scheme': scheme, ':authority': authority, ':path': path, authorization} = headers;
    stream.end(JSON.stringify([stream.session.alpnProtocol, scheme, authority, path, authorization]));
});
server.listen(Number(port), '127.0.0.1');
";

#[test]
fn https_with_http2_is_http2_over_tls() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path());
    let (port, place) = (free_port(), dir.path().to_str().unwrap());
    let _node = Child::start(child::command(
        "node",
        &["-e", NODE, &port.to_string(), place],
    ));
    listening(port);
    let route = format!(
        "path: /, leaf: {{url: 'https://localhost:{port}/a<b', protocol: h2c, ca: '{place}/own.pem'}}, merge: concat"
    );
    let root = Root::start(&[&route]);
    wait::until("the name is looked up", || root.get("/").status == 200);
    let response = http::call(
        root.at,
        "GET",
        "/?q=1",
        &[("Authorization", "Bearer secret")],
        "",
    )
    .unwrap();
    let expected = serde_json::json!([
        "h2",
        "https",
        format!("localhost:{port}"),
        "/a%3Cb?q=1",
        "Bearer secret"
    ]);
    assert_eq!(response.json(), expected, "{}", response.text());
}

/// Takes connections, reads the first bytes of each, and hangs up.
fn wire() -> (u16, mpsc::Receiver<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (heard, hearing) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut first = vec![0; 4096];
            let length = stream.read(&mut first).unwrap_or(0);
            first.truncate(length);
            if heard.send(first).is_err() {
                return;
            }
        }
    });
    (port, hearing)
}

#[test]
fn https_leaves_are_never_called_in_plain_text() {
    let (port, hearing) = wire();
    let (secure, plain) = (
        format!("https://127.0.0.1:{port}"),
        format!("http://127.0.0.1:{port}"),
    );
    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&list, format!("0: ['{secure}']\n")).unwrap();

    let mut leaves = Vec::new();
    for protocol in ["h2c", "http1"] {
        leaves.push(format!("{{url: '{secure}', protocol: {protocol}}}"));
        leaves.push(format!(
            "{{replica-urls: ['{secure}', '{secure}/again'], protocol: {protocol}}}"
        ));
        leaves.push(format!(
            "{{file: {}, protocol: {protocol}}}",
            list.path().display()
        ));
    }
    let mut names = NameServer::start(&mut Rng::from_environment());
    if let Some(names) = &mut names {
        names.set_addresses(&[Ipv4Addr::LOCALHOST]);
        names.set_hosts(&[("leaf.test", port)]);
        leaves.push("{url: 'https://_search._tcp.test', protocol: h2c}".to_owned());
        leaves.push("{url: 'https://_search._tcp.test'}".to_owned());
    }

    // It begins with a leaf for which plain text is right, so that the change comes by a reload.
    let route = |leaf: &str| format!("path: /, leaf: {leaf}, merge: first, timeout: 5s");
    let first = route(&format!("{{url: '{plain}', protocol: h2c}}"));
    let root = Root::start_as(&[&first], &[], |command| match &names {
        Some(names) => names.used_by(&command),
        None => command,
    });
    let send_request = || {
        http::call(
            root.at,
            "GET",
            "/",
            &[("Authorization", "Bearer secret")],
            "",
        )
        .unwrap()
    };
    send_request();
    assert!(hearing.recv().unwrap().starts_with(b"PRI * HTTP/2.0"));
    while hearing.try_recv().is_ok() {}

    for leaf in leaves {
        root.reload(&[&route(&leaf)]);
        let mut heard = Vec::new();
        wait::until("the leaf is reached", || {
            let response = send_request();
            assert!(response.status >= 500, "{leaf}: {}", response.text());
            // A connection that ends before it was used says nothing.
            heard.extend(hearing.try_iter().filter(|first| !first.is_empty()));
            !heard.is_empty()
        });
        let mut first_bytes = String::new();
        heard
            .iter()
            .for_each(|first| writeln!(first_bytes, "{}", first.escape_ascii()).unwrap());
        // The first byte of a TLS handshake.
        assert!(
            heard.iter().all(|first| first.first() == Some(&0x16)),
            "{leaf}\n{first_bytes}"
        );
    }
}

/// Makes the program find no CA certificates, as in an image without them.
const NO_CERTIFICATES: [(&str, &str); 2] = [
    ("SSL_CERT_FILE", "/nonexistent/ca.crt"),
    ("SSL_CERT_DIR", "/nonexistent"),
];

#[test]
fn without_ca_certificates_only_calls_over_tls_fail_and_say_what_to_do() {
    let leaf = leaf();
    let (port, _hearing) = wire();
    let routes = [
        format!("path: /tls, leaf: {{url: 'https://127.0.0.1:{port}'}}, merge: first"),
        format!(
            "path: /plain, leaf: {{url: 'http://{}'}}, merge: first",
            leaf.address
        ),
    ];
    let routes = routes.each_ref().map(String::as_str);
    let root = Root::start_as(&routes, &[], |mut command| {
        command.envs(NO_CERTIFICATES);
        command
    });

    let response = root.get("/tls");
    let detail = response.json()["detail"].to_string();
    assert_eq!(response.status, 502, "{detail}");
    assert!(
        detail.contains("ca-certificates") && detail.contains("SSL_CERT_FILE"),
        "{detail}"
    );
    assert_eq!(root.get("/plain").status, 200);
}

#[test]
fn a_collector_with_tls_needs_ca_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("routes.yml");
    let route = "{path: /, leaf: {url: 'http://127.0.0.1:1'}, merge: first}";
    std::fs::write(&config, format!("routes: [{route}]\n")).unwrap();
    let [listen, probe, admin] = std::array::from_fn(|_| free_address().to_string());
    let arguments = [
        ["--config", config.to_str().unwrap()],
        ["--otlp", "https://127.0.0.1:1"],
        ["--listen", &listen],
        ["--probe-addr", &probe],
        ["--admin-addr", &admin],
    ];

    let output = child::command(PROGRAM, &arguments.concat())
        .envs(NO_CERTIFICATES)
        .output()
        .unwrap();

    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("--otlp") && printed.contains("SSL_CERT_FILE"),
        "{printed}"
    );
}
