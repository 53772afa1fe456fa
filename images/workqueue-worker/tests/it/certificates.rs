//! Where no CA certificates are installed, as in plain images of Debian and Ubuntu.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use testing::server::{Server, respond};
use testing::{http, wait};

use crate::harness::{self, Dir, Served, assert_says, program, summary};

/// Both lead to nothing, which hides the certificates of the machine.
const NO_CERTIFICATES: [(&str, &str); 2] = [
    ("SSL_CERT_FILE", "/nonexistent/ca.crt"),
    ("SSL_CERT_DIR", "/nonexistent"),
];

#[test]
fn a_directory_needs_no_certificates() {
    let dir = Dir::new();
    dir.write("in/a.txt", "a");
    let mut command: Command = dir.each(&[], &["cp", "{in}", "{out}"]);
    let output = command.envs(NO_CERTIFICATES).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        summary(&output),
        ("done=1 dead=0 cancelled=0 left=0".to_owned(), Some(0)),
        "{error}"
    );
}

/// A stage that needs them says so, and the other one works.
#[test]
fn a_server_with_tls_needs_certificates() {
    let mut served = Served::new(
        "
stages:
  local: {run: [cp, '{in}', '{out}']}
  remote: {mode: http, url: 'https://127.0.0.1:1/'}
",
    );
    served.env = NO_CERTIFICATES.to_vec();
    let _queue = served.start("run", "state", &[]);
    served.dir.write("a.txt", "a");
    let path = served.dir.path("a.txt");
    served.ask(&["submit", path.to_str().unwrap()]);
    wait::until("the local stage works", || {
        served.items().values().any(|item| item["state"] == "done")
    });
    let cause = wait::until_some("the other one says why not", || {
        let items = served.items();
        let item = items.values().find(|item| item["stage"] == "remote")?;
        Some(item["attempts"][0]["cause"].as_str()?.to_owned())
    });
    assert!(
        cause.contains("ca-certificates") && cause.contains("SSL_CERT_FILE"),
        "{cause}"
    );
}

/// The response of an AWS credentials endpoint.
const CREDENTIALS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <SessionToken>token</SessionToken><SecretAccessKey>secret</SecretAccessKey>\
    <AccessKeyId>from-login</AccessKeyId><Expiration>2100-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

/// Starts a login service with TLS; gives its port and its certificate.
fn login_service() -> (u16, String) {
    let own = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(tls::crypto_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key)
        .unwrap();
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = BufReader::new(StreamOwned::new(connection, stream));
            // A client without this certificate hangs up here.
            let mut lines = (&mut stream).lines().map_while(Result::ok);
            if lines.any(|line| line.is_empty()) {
                let length = CREDENTIALS.len();
                let response =
                    format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{CREDENTIALS}");
                stream.get_mut().write_all(response.as_bytes()).unwrap();
            }
        }
    });
    (port, own.cert.pem())
}

/// The store has no TLS, and the service that gives its credentials has.
#[test]
fn certificates_are_loaded_for_credentials() {
    let (login, certificate) = login_service();
    let store = Server::streaming(|request, client| match request.method.as_str() {
        "PUT" => {
            let authorization = request.header("authorization").unwrap_or_default();
            let status = if authorization.contains("from-login") {
                200
            } else {
                403
            };
            respond(client, status, "ETag: \"1\"\r\n", "")
        }
        _ => respond(client, 404, "", ""),
    });
    let mut served = Served::new(&format!(
        "
blobs: {{url: 's3://bucket', endpoint: 'http://{}'}}
stages: {{copy: {{run: [cp, '{{in}}', '{{out}}']}}}}
",
        store.address
    ));
    served.dir.write("token", "a token of Kubernetes");
    served.dir.write("ca.pem", &certificate);
    let path = |name: &str| served.dir.path(name).display().to_string();
    let (token, ca) = (path("token"), path("ca.pem"));
    let login: &str = format!("https://localhost:{login}").leak();
    let environment = [
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/queue"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.leak()),
        ("AWS_ENDPOINT_URL_STS", login),
        ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
    ];
    let put = |served: &Served| {
        let response = http::call(served.at, "PUT", "/v1/blobs/a", &[], "text").unwrap();
        (response.status, response.text())
    };

    served.env = [&environment[..], &NO_CERTIFICATES].concat();
    let queue = served.start("serve", "state", &[]);
    let (status, error) = put(&served);
    assert!(
        status == 503 && error.contains("ca-certificates"),
        "{status} {error}"
    );
    drop(queue);

    served.env = [&environment[..], &[("SSL_CERT_FILE", ca.leak())]].concat();
    let _queue = served.start("serve", "state", &[]);
    assert_eq!(put(&served), (201, String::new()));
}

#[test]
fn an_untrusted_store_names_our_variable_if_only_the_usual_one_is_set() {
    testing::needs::file("/etc/ssl/certs/ca-certificates.crt", "ca-certificates");
    let (port, certificate) = login_service();
    let dir = Dir::new();
    dir.write("ca.pem", &certificate);

    let mut submit = program(&["submit", "s3://bucket/in/"]);
    submit
        .envs(harness::CREDENTIALS)
        .env("AWS_ENDPOINT_URL", format!("https://localhost:{port}"))
        .env("AWS_CA_BUNDLE", dir.path("ca.pem"));
    let output = submit.output().unwrap();
    assert_says(&output, "AWS_CA_BUNDLE is ignored, so set SSL_CERT_FILE");
}
