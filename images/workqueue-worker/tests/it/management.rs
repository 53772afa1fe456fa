//! Conformance tests of the management interface that all images share.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use testing::conformance::{CANARY, Port, Setup, Subject};
use testing::{Child, Signal, child, free_address, http, wait};

testing::conformance!(subject());

#[test]
fn page_in_a_browser() {
    testing::conformance::page_in_a_browser(&subject());
}

fn subject() -> Subject {
    Subject {
        program: env!("CARGO_BIN_EXE_workqueue-worker").into(),
        setup,
        resting: &[
            (
                "attempt",
                "it waits for a command as long as that takes, and for the next one",
            ),
            (
                "memory",
                "it waits for the next command; without its measurements, commands run as before",
            ),
        ],
        misnamed: &[],
    }
}

fn setup(dir: &Path, host: &str) -> Setup {
    let (file, state, api) = (dir.join("pipeline.yml"), dir.join("state"), free_address());
    std::fs::write(&file, "stages: {copy: {run: [cp, \"{in}\", \"{out}\"]}}\n").unwrap();
    let request = "GET /v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n";
    Setup {
        args: format!(
            "--config {} --state {} --listen {api}",
            file.display(),
            state.display()
        ),
        env: vec![(
            "WORKQUEUE_WORKER_URL".to_owned(),
            format!("http://a:{CANARY}@{host}:1"),
        )],
        ports: vec![Port {
            name: "api",
            at: api,
            request,
            response: "HTTP/1.1 200",
            closes: true,
        }],
    }
}

#[test]
fn exits_although_a_worker_waits_for_an_item() {
    let dir = tempfile::tempdir().unwrap();
    let setup = setup(dir.path(), "127.0.0.1");
    let [probe, admin] = std::array::from_fn(|_| free_address().to_string());
    let management = [
        "--probe-addr",
        &probe,
        "--admin-addr",
        &admin,
        "--grace",
        "1h",
    ];
    let args: Vec<&str> = setup.args.split_whitespace().chain(management).collect();
    let mut child = Child::start(child::command(
        env!("CARGO_BIN_EXE_workqueue-worker"),
        &args,
    ));
    let api = setup.ports[0].at;
    let status = || http::get(api, "/v1/status").is_ok_and(|response| response.status == 200);
    wait::until("it serves the queue", status);

    let claim = r#"{"worker": "a", "max": 1, "wait_ms": 60000}"#;
    let headers = [("Content-Type", "application/json")];
    let mut client = http::connect(api, wait::LONGEST).unwrap();
    client
        .write_all(&http::request("POST", "/v1/claim", &headers, claim))
        .unwrap();
    // The queue handles requests in the order of their arrival.
    assert!(status());

    let start = Instant::now();
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
    let took = start.elapsed();
    assert!(took < Duration::from_secs(40), "it took {took:?}");
}
