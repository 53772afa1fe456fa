//! Tests the messages for error responses, and for servers that do not respond.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

use super::*;

/// Requests an object from a store, and explains the failure.
async fn problem(config: &StoreConfig) -> Problem {
    let (store, _) = connect(config).unwrap();
    let error = store.get(&Path::from("a")).await.unwrap_err();
    Problem::new(&error)
}

fn s3_at(server: &Server) -> StoreConfig {
    let endpoint = format!("http://{}", server.address);
    config("s3", Some(endpoint), &S3_CREDENTIALS)
}

#[tokio::test]
async fn errors_of_stores_say_what_to_do() {
    use ProblemKind::{Exists, Forbidden, NotFound, NotSupported, Refused, Unavailable};
    for (status, code, more, kind, advice) in [
        (403, "AccessDenied", "", Forbidden, "AccessDenied"),
        (403, "", "", Forbidden, "status 403"),
        (401, "AuthenticationRequired", "", Refused, "credentials"),
        (403, "RequestTimeTooSkewed", "", Refused, "clock"),
        (
            403,
            "SignatureDoesNotMatch",
            "",
            Refused,
            "AWS_SECRET_ACCESS_KEY",
        ),
        (400, "ExpiredToken", "", Refused, "expired"),
        (
            400,
            "AuthorizationHeaderMalformed",
            "<Region>fr-par</Region>",
            Refused,
            "AWS_REGION=fr-par",
        ),
        (
            403,
            "SecondLevelDomainForbidden",
            "",
            Refused,
            "force-path-style",
        ),
        (404, "NoSuchBucket", "", Refused, "create it"),
        (404, "NoSuchKey", "", NotFound, "NoSuchKey"),
        (409, "BlobAlreadyExists", "", Exists, "BlobAlreadyExists"),
        // A lifecycle rule may have moved old objects.
        (409, "BlobArchived", "", Refused, "archive"),
        (403, "InvalidObjectState", "", Refused, "archive"),
        (501, "NotImplemented", "", NotSupported, "does not support"),
        (503, "SlowDown", "", Unavailable, "temporarily"),
        (400, "BadDigest", "", Unavailable, "BadDigest"),
    ] {
        let body = match code {
            "" => String::new(),
            _ => format!(
                "<Error><Code>{code}</Code><Message>A &quot;text&quot;.</Message>{more}</Error>"
            ),
        };
        let server = Server::start(move |_| (status, body.clone()));
        let problem = problem(&s3_at(&server)).await;
        assert_eq!(problem.kind, kind, "{status} {code}: {problem:?}");
        assert!(
            problem.reason.contains(advice),
            "{status} {code}: {problem:?}"
        );
    }
}

#[tokio::test]
async fn retry_after_of_a_busy_store_is_passed_on() {
    let server = Server::streaming(|_, client| respond(client, 503, "Retry-After: 7\r\n", ""));
    let problem = problem(&s3_at(&server)).await;
    assert_eq!(problem.kind, ProblemKind::Unavailable);
    assert_eq!(problem.retry_after, Some(Duration::from_secs(7)));
}

#[tokio::test]
async fn a_permission_that_the_store_names_is_reported() {
    let message = "User a is not authorized to perform: kms:GenerateDataKey on resource: b";
    let body = format!("<Error><Code>AccessDenied</Code><Message>{message}</Message></Error>");
    let server = Server::start(move |_| (403, body.clone()));
    let problem = problem(&s3_at(&server)).await;
    assert_eq!(problem.kind, ProblemKind::Refused);
    assert!(
        problem.reason.ends_with("grant this permission"),
        "{problem:?}"
    );
}

/// Amazon responds to requests for another region with a redirect that leads nowhere.
#[tokio::test]
async fn a_redirect_names_the_region() {
    let headers = "x-amz-bucket-region: eu-west-1\r\n";
    let server = Server::streaming(move |_, client| respond(client, 301, headers, ""));
    let problem = problem(&s3_at(&server)).await;
    assert!(
        problem.reason.ends_with("set AWS_REGION=eu-west-1"),
        "{problem:?}"
    );
}

#[tokio::test]
async fn a_request_to_a_silent_store_times_out() {
    let server = Server::start(|_| (200, String::new()));
    server.set_open(false);
    let config = StoreConfig {
        timeout: Duration::from_millis(300),
        ..s3_at(&server)
    };
    let start = Instant::now();
    let problem = problem(&config).await;
    assert_eq!(problem.kind, ProblemKind::Silent, "{problem:?}");
    let expected = format!("http://{} has not responded for 0.3 s", server.address);
    assert_eq!(problem.reason, expected);
    assert!(start.elapsed() >= Duration::from_millis(300));
}

/// A host that drops packets, as behind a firewall, is as silent as one that does not respond. An error of
/// the connection would be repeated, for minutes.
#[tokio::test]
async fn a_connection_that_is_never_made_times_out() {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener.bind(&any_port.into()).unwrap();
    // Nothing accepts connections. Once the queue is full, the system ignores further ones.
    listener.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let waiting: Vec<Socket> = (0..4)
        .map(|_| {
            let client = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            client.set_nonblocking(true).unwrap();
            let _ = client.connect(&address);
            client
        })
        .collect();

    let endpoint = format!("http://{}", address.as_socket().unwrap());
    let config = StoreConfig {
        timeout: Duration::from_millis(600),
        ..config("s3", Some(endpoint), &S3_CREDENTIALS)
    };
    let problem = problem(&config).await;
    assert_eq!(problem.kind, ProblemKind::Silent, "{problem:?}");
    drop(waiting);
}

/// A command may pause for a minute, for example while `less` shows its output.
#[tokio::test]
async fn a_pause_of_the_program_does_not_count_towards_the_timeout() {
    let server = Server::streaming(|_, client| {
        let headers = "ETag: \"1\"\r\nLast-Modified: Tue, 01 Jan 2030 00:00:00 GMT\r\n";
        respond(client, 200, headers, "a".repeat(1_000_000))
    });
    let config = StoreConfig {
        timeout: Duration::from_millis(300),
        ..s3_at(&server)
    };
    let (store, _) = connect(&config).unwrap();
    let found = store.get(&Path::from("a")).await.unwrap();
    #[expect(clippy::disallowed_methods, reason = "blocks the runtime on purpose")]
    thread::sleep(Duration::from_secs(1));
    assert_eq!(found.bytes().await.unwrap().len(), 1_000_000);
}

#[tokio::test]
async fn a_refused_connection_names_the_server() {
    let endpoint = "http://127.0.0.1:1".to_owned();
    let problem = problem(&config("s3", Some(endpoint), &S3_CREDENTIALS)).await;
    assert_eq!(problem.kind, ProblemKind::Unavailable);
    let begin = "the connection to http://127.0.0.1:1 failed: ";
    assert!(problem.reason.starts_with(begin), "{problem:?}");
}

#[tokio::test]
async fn missing_credentials_are_named() {
    let endpoint = "http://127.0.0.1:1".to_owned();
    let metadata = ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1");
    let turned_off = ("AWS_EC2_METADATA_DISABLED", "true");
    for (environment, reason) in [
        (&[metadata][..], "refused"),
        (&[metadata, turned_off], "turned off"),
    ] {
        let problem = problem(&config("s3", Some(endpoint.clone()), environment)).await;
        assert_eq!(problem.kind, ProblemKind::Refused, "{problem:?}");
        assert!(
            problem.reason.contains("set AWS_ACCESS_KEY_ID"),
            "{problem:?}"
        );
        assert!(problem.reason.contains(reason), "{problem:?}");
    }
}

/// In some containers on Amazon's machines, responses of the metadata service do not arrive.
#[tokio::test]
async fn a_silent_metadata_service_times_out_soon() {
    let metadata = Server::start(|_| (200, String::new()));
    metadata.set_open(false);
    let address = format!("http://{}", metadata.address);
    let environment = [("AWS_METADATA_ENDPOINT", address.as_str())];
    let endpoint = "http://127.0.0.1:1".to_owned();
    let problem = problem(&config("s3", Some(endpoint), &environment)).await;
    let reason = format!("({address} has not responded for 2 s)");
    assert!(problem.reason.ends_with(&reason), "{problem:?}");
}

/// The metadata service of Amazon's machines gives credentials for some hours.
#[tokio::test]
async fn credentials_come_from_the_metadata_service() {
    let metadata = Server::start(|request| {
        let response = match request.path.as_str() {
            "/latest/api/token" => "token",
            "/latest/meta-data/iam/security-credentials/" => "role",
            _ => {
                r#"{"AccessKeyId": "of-cloud", "SecretAccessKey": "any", "Token": "session",
                    "Expiration": "2100-01-01T00:00:00Z"}"#
            }
        };
        (200, response.to_owned())
    });
    let (server, requests) = recorder();
    let address = format!("http://{}", metadata.address);
    let endpoint = format!("http://{}", server.address);
    let environment = [("AWS_METADATA_ENDPOINT", address.as_str())];
    let (store, _) = connect(&config("s3", Some(endpoint), &environment)).unwrap();
    for name in ["a", "b"] {
        store.put(&Path::from(name), "a".into()).await.unwrap();
    }
    assert_eq!(metadata.requests(), 3, "the credentials serve all requests");
    let requests = requests.lock();
    let authorization = requests[1].header("authorization").unwrap();
    assert!(
        authorization.contains("Credential=of-cloud/"),
        "{authorization}"
    );
    assert_eq!(requests[1].header("x-amz-security-token"), Some("session"));
}

/// The store needs no TLS, but the service that gives the credentials does.
#[tokio::test]
async fn a_login_uses_tls() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    std::fs::write(&token, "token").unwrap();
    let environment = [
        ("AWS_ENDPOINT_URL_STS", "https://127.0.0.1:1"),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/logs"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
    ];
    let endpoint = "http://127.0.0.1:2".to_owned();
    let problem = problem(&config("s3", Some(endpoint), &environment)).await;
    let begin = "the connection to https://127.0.0.1:1 failed: ";
    assert!(problem.reason.starts_with(begin), "{problem:?}");
}

/// Credentials in a file can be replaced while the program runs.
#[tokio::test]
async fn credentials_come_from_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("credentials");
    let write = |key: &str| {
        let of = |key: &str| format!("aws_access_key_id = {key}\naws_secret_access_key=any\n");
        let text = format!("[logs]\n{}\n[default]\n{}", of(key), of("other"));
        // Editors of Windows save it like this.
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        std::fs::write(&file, text).unwrap();
    };
    let (server, requests) = recorder();
    let endpoint = format!("http://{}", server.address);
    let environment = [
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
        ("AWS_PROFILE", "logs"),
    ];
    let (store, _) = connect(&config("s3", Some(endpoint), &environment)).unwrap();
    for (number, key) in ["first", "second"].into_iter().enumerate() {
        write(key);
        store.put(&Path::from("a"), "a".into()).await.unwrap();
        let requests = requests.lock();
        let authorization = requests[number].header("authorization").unwrap();
        let expected = format!("Credential={key}/");
        assert!(authorization.contains(&expected), "{authorization}");
    }

    std::fs::remove_file(&file).unwrap();
    let error = store.get(&Path::from("a")).await.unwrap_err();
    let problem = Problem::new(&error);
    assert_eq!(problem.kind, ProblemKind::Refused);
    assert!(
        problem.reason.contains("credentials: No such file"),
        "{problem:?}"
    );
}

/// The role of a machine may be changed while it runs. The cloud's first credentials say that they are good for
/// years.
#[tokio::test]
async fn refused_credentials_are_renewed() {
    let given = AtomicUsize::new(0);
    let metadata = Server::start(move |request| {
        let response = match request.path.as_str() {
            "/latest/api/token" => "token".to_owned(),
            "/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
            _ => format!(
                r#"{{"AccessKeyId": "key-{}", "SecretAccessKey": "any", "Token": "any",
                    "Expiration": "2100-01-01T00:00:00Z"}}"#,
                given.fetch_add(1, Ordering::Relaxed)
            ),
        };
        (200, response)
    });
    let server = Server::streaming(|request, client| {
        let authorization = request.header("authorization").unwrap_or_default();
        let expired = "<Error><Code>ExpiredToken</Code></Error>";
        match authorization.contains("Credential=key-0/") {
            true => respond(client, 400, "", expired),
            false => respond(client, 200, "ETag: \"1\"\r\n", ""),
        }
    });
    let address = format!("http://{}", metadata.address);
    let endpoint = format!("http://{}", server.address);
    let environment = [("AWS_METADATA_ENDPOINT", address.as_str())];
    let (store, _) = connect(&config("s3", Some(endpoint), &environment)).unwrap();

    let start = Instant::now();
    while let Err(error) = store.put(&Path::from("a"), "a".into()).await {
        let problem = Problem::new(&error);
        assert!(problem.reason.contains("ExpiredToken"), "{problem:?}");
        assert!(start.elapsed() < testing::wait::LONGEST, "{problem:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn the_token_of_a_container_may_be_a_variable() {
    let agent = Server::start(|request| {
        let credentials = r#"{"AccessKeyId": "of-agent", "SecretAccessKey": "any", "Token": "any",
            "Expiration": "2100-01-01T00:00:00Z"}"#;
        match request.header("authorization") {
            Some("right") => (200, credentials.to_owned()),
            _ => (403, String::new()),
        }
    });
    let (server, requests) = recorder();
    let url = format!("http://{}/credentials", agent.address);
    let with_token = |token| {
        let environment = [
            ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", token),
        ];
        config(
            "s3",
            Some(format!("http://{}", server.address)),
            &environment,
        )
    };

    let problem = problem(&with_token("wrong")).await;
    assert!(
        problem
            .reason
            .contains("the container credentials endpoint at"),
        "{problem:?}"
    );

    let (store, _) = connect(&with_token("right")).unwrap();
    store.put(&Path::from("a"), "a".into()).await.unwrap();
    assert!(requests.lock()[0].head.contains("Credential=of-agent/"));
}

#[tokio::test]
async fn a_failure_of_sts_is_not_blamed_on_the_store() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "private").unwrap();
    for (status, kind) in [(403, ProblemKind::Refused), (503, ProblemKind::Unavailable)] {
        let sts = Server::start(move |_| (status, "<Code>Why</Code>".to_owned()));
        let url = format!("http://{}", sts.address);
        let environment = [
            ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
            ("AWS_ENDPOINT_URL_STS", url.as_str()),
            ("AWS_ROLE_ARN", "arn:aws:iam::1:role/logs"),
            (
                "AWS_WEB_IDENTITY_TOKEN_FILE",
                token.path().to_str().unwrap(),
            ),
        ];
        let problem = problem(&config("s3", Some(url.clone()), &environment)).await;
        let expected = format!("STS at {url} responded with status {status}, Why");
        assert_eq!(problem.kind, kind);
        assert!(problem.reason.contains(&expected), "{problem:?}");
        assert!(!problem.reason.contains("private"), "{problem:?}");
    }
}

#[tokio::test]
async fn a_failed_connection_names_our_variable_if_only_the_usual_one_is_set() {
    const USUAL: (&str, &str) = ("https_proxy", "http://user:hunter2@proxy.test");
    let silent = Server::start(|_| (200, String::new()));
    silent.set_open(false);
    let refusing = testing::free_address();
    let own_proxy = format!("http://{refusing}");

    for address in [silent.address, refusing] {
        for (variables, has_advice) in [
            (&[][..], false),
            (&[USUAL], true),
            (&[USUAL, ("AWS_PROXY_URL", &own_proxy)], false),
            (&[("AWS_CA_BUNDLE", "/ca.pem")], false),
        ] {
            let variables = [&S3_CREDENTIALS[..], variables].concat();
            let config = StoreConfig {
                timeout: Duration::from_millis(300),
                ..config("s3", Some(format!("http://{address}")), &variables)
            };
            let reason = problem(&config).await.reason;
            let advice = "https_proxy is ignored, so set AWS_PROXY_URL";
            assert_eq!(reason.contains(advice), has_advice, "{reason}");
            assert_eq!(reason.contains("is ignored"), has_advice, "{reason}");
            assert!(!reason.contains("hunter2"), "{reason}");
        }
    }
}
