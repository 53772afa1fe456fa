//! Tests the management interface that all images share.

use std::path::Path;

use testing::conformance::{CANARY, Setup, Subject};
use testing::{Child, child, wait};

use crate::harness::{NORMAL_PRIORITY, Rig};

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
            (NORMAL_PRIORITY.0.to_owned(), NORMAL_PRIORITY.1.to_owned()),
            // Each start would retry the missing store for 6 seconds.
            ("TEST_STORE_PAUSE_MAX".to_owned(), "5ms".to_owned()),
        ],
        ..Setup::default()
    }
}

/// Other tests switch this off with [`NORMAL_PRIORITY`].
#[test]
fn upload_threads_have_idle_priority() {
    /// The number of the policy `SCHED_IDLE`, and its place among the fields after a thread's name; see proc(5).
    const IDLE: &str = "5";
    const POLICY_FIELD: usize = 38;

    let rig = Rig::new("");
    let config = format!("--config={}", rig.config().display());
    let args = [
        &config,
        "--probe-addr=127.0.0.1:0",
        "--admin-addr=127.0.0.1:0",
    ];
    let sidecar = Child::start(child::command(env!("CARGO_BIN_EXE_log-sidecar"), &args));

    wait::until("both upload threads have idle priority", || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", sidecar.pid())).unwrap();
        let is_idle_uploader = |thread: &std::fs::DirEntry| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            let fields = stat.split_once(" (save) ").map(|(_, fields)| fields);
            fields.is_some_and(|fields| fields.split(' ').nth(POLICY_FIELD) == Some(IDLE))
        };
        threads.flatten().filter(is_idle_uploader).count() == 2
    });
}
