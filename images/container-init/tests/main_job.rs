//! The binary gives a shell script a health check and a graceful shutdown.

use std::net::TcpListener;

use testing::{Child, Signal, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_container-init");
const SCRIPT: &str = "trap 'echo stopping; exit 7' TERM; echo started; while :; do sleep 0.1; done";

#[test]
fn readiness_signals_and_the_exit_code_are_passed_on() {
    let service = free_address();
    let ready = format!("--ready=tcp://{service}");
    let mut init = Child::start(child::image(
        BINARY,
        &[&ready, "--", "/bin/sh", "-c", SCRIPT],
    ));
    let probe = init.address("probe");
    let readiness = || http::get(probe, "/readyz").unwrap().status;
    wait::until("the script runs", || init.log().contains(&"started".into()));
    assert_eq!(readiness(), 503);

    let _service = TcpListener::bind(service).unwrap();
    wait::until("the program is ready", || readiness() == 200);

    init.signal(Signal::SIGTERM);
    assert_eq!(init.end().code(), Some(7));
    assert!(init.log().contains(&"stopping".into()));
}
