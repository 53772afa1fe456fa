//! The status names the causes of lost leases that a longer TTL would not fix.

use std::fs;

use testing::wait::until_some;
use testing::{Child, child, http, needs};

use crate::support::{BINARY, finding};

#[test]
fn an_outdated_token_is_a_finding_and_a_stray_request_without_one_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let token_file = directory.path().join("token");
    fs::write(&token_file, "the-first-token-of-this-test\n").unwrap();
    let token_flag = format!("--http-token-file={}", token_file.display());
    let flags = ["--backend=single", "--http=127.0.0.1:0", &token_flag];
    let sidecar = Child::start(child::image(BINARY, &flags));
    let status_of_request = |headers: &[(&str, &str)]| {
        let response = http::call(sidecar.address("http"), "GET", "/v1/elections", headers, "");
        response.unwrap().status
    };
    let first_token = [("Authorization", "Bearer the-first-token-of-this-test")];

    assert_eq!(status_of_request(&first_token), 200);
    assert_eq!(status_of_request(&[]), 401);
    assert_eq!(finding(&sidecar, "rejected tokens"), None);

    fs::write(&token_file, "the-second-token-of-this-test\n").unwrap();
    assert_eq!(status_of_request(&first_token), 401);
    let finding = finding(&sidecar, "rejected tokens").unwrap();
    assert_eq!(finding["level"], "warning");
    let text = finding.to_string();
    assert!(
        text.contains("differs from that in --http-token-file"),
        "{text}"
    );
    assert!(!text.contains("of-this-test"), "{text}");
}

#[test]
fn slow_syncs_are_a_finding() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = format!("--data-dir={}", directory.path().display());
    let flags = [
        "--id=a",
        "--peers=a=127.0.0.1:1",
        "--peer-listen=127.0.0.1:0",
        "--http=127.0.0.1:0",
        "--mode=auto",
        &data_dir,
    ];
    let strace = needs::program("strace");
    let slow_disk = [
        strace.to_str().unwrap(),
        "--daemonize",
        "--follow-forks",
        "--output=/dev/null",
        "--trace=fdatasync",
        "--inject=fdatasync:delay_enter=800ms",
    ];
    let sidecar = Child::start(child::through(&slow_disk, &child::image(BINARY, &flags)));

    let finding = until_some("the finding", || finding(&sidecar, "slow syncs"));
    assert_eq!(finding["level"], "warning");
    assert!(finding["remedy"].to_string().contains("--data-dir"));
}
