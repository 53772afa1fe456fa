//! Tests that neither an application's variables from a shared `env_file` nor missing CA certificates affect
//! log-sidecar.

use testing::{Child, child, free_address, seaweed};

use crate::harness::{Rig, lines};

/// Where an application has its own objects.
const FOREIGN: [(&str, &str); 6] = [
    ("AWS_BUCKET", "app"),
    ("AWS_BUCKET_NAME", "app"),
    ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
    ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1"),
    ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
    ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
];

/// Both variables name missing paths, which hides the certificates of the machine.
const NO_CERTIFICATES: [(&str, &str); 2] = [
    ("SSL_CERT_FILE", "/nonexistent/ca.crt"),
    ("SSL_CERT_DIR", "/nonexistent"),
];

/// Starts log-sidecar with more variables than the other tests set.
fn start(rig: &Rig, variables: &[(&str, &str)]) -> Child {
    let config = rig.config().display().to_string();
    let probe = free_address().to_string();
    let args = [
        "run",
        "--log-format",
        "json",
        "--config",
        &config,
        "--probe-addr",
        &probe,
    ];
    let mut command = child::command(env!("CARGO_BIN_EXE_log-sidecar"), &args);
    command
        .env("LOG_SIDECAR_ADMIN_ADDR", free_address().to_string())
        .env("AWS_ACCESS_KEY_ID", "any")
        .env("AWS_SECRET_ACCESS_KEY", "any")
        .envs(variables.iter().copied());
    let child = Child::start(command);
    child.logged("following logs");
    child
}

#[test]
fn logs_go_to_the_configured_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let endpoint = format!("http://127.0.0.1:{port}");
    let rig = Rig::s3(
        &endpoint,
        &seaweed::own_bucket(),
        "cut: {raw: 1KiB, age: 100ms}",
    );
    rig.write("a.log", &lines(0..300));
    let child = start(&rig, &FOREIGN);
    // The checks run without these variables, so they look into the configured bucket.
    rig.finish(child, 300);
}

#[test]
fn a_dir_needs_no_certificates() {
    let rig = Rig::new("cut: {raw: 1KiB, age: 100ms}");
    rig.write("a.log", &lines(0..300));
    let child = start(&rig, &NO_CERTIFICATES);
    rig.finish(child, 300);
}

#[test]
fn an_empty_variable_does_not_hide_the_ca_bundle() {
    let endpoint = format!("https://{}", free_address());
    for (file, lacks_bundle) in [("", false), ("/nonexistent/ca.crt", true)] {
        let rig = Rig::s3(&endpoint, "bucket", "").with_variable("SSL_CERT_FILE", file);
        let output = rig.run(&["probe"]);
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            message.contains("needs CA certificates"),
            lacks_bundle,
            "{message}"
        );
    }
}
