//! Tests the management interface that all images share.

use std::path::Path;

use testing::conformance::{CANARY, Setup, Subject};

testing::conformance!(Subject {
    program: env!("CARGO_BIN_EXE_log-sidecar").into(),
    setup,
    resting: &[
        (
            "save",
            "it waits for the store without a time limit; overdue uploads fail the readiness check"
        ),
        (
            "open",
            "it waits for the store and for another process; log-sidecar is not ready until it finishes"
        ),
    ],
    misnamed: &[],
});

fn setup(dir: &Path, host: &str) -> Setup {
    let (file, logs) = (dir.join("log-sidecar.yml"), dir.join("logs"));
    std::fs::create_dir(&logs).unwrap();
    let text = format!(
        "logs: [{{stream: web, path: \"{}/*.log\"}}]\n\
         store: {{url: \"s3://bucket\", endpoint: \"http://{host}:1\"}}\n",
        logs.display()
    );
    std::fs::write(&file, text).unwrap();
    Setup {
        args: format!("--config {}", file.display()),
        env: vec![
            ("AWS_ACCESS_KEY_ID".to_owned(), "a".to_owned()),
            ("AWS_SECRET_ACCESS_KEY".to_owned(), CANARY.to_owned()),
            // Each start would retry the missing store for 6 seconds.
            ("TEST_STORE_PAUSE_MAX".to_owned(), "5ms".to_owned()),
        ],
        ..Setup::default()
    }
}
