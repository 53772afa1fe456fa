//! Tests the termination message, which Kubernetes keeps when a container has ended.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;
use testing::{Signal, wait};

use crate::process::{Running, finished};

/// The file that the kubelet mounts, in a directory that also serves as `--save-dir`.
struct Pod {
    dir: TempDir,
    file: PathBuf,
}

impl Pod {
    fn new(message: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("termination-log");
        fs::write(&file, message).unwrap();
        Self { dir, file }
    }

    fn variables(&self) -> [(&str, &str); 3] {
        testing::needs::debug_build();
        let dir = self.dir.path().to_str().unwrap();
        [
            ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
            ("TEST_TERMINATION_LOG", self.file.to_str().unwrap()),
            ("EXAMPLE_IMAGE_SAVE_DIR", dir),
        ]
    }

    fn start(&self, args: &[&str]) -> Running {
        let running = Running::with_variables(args, &self.variables());
        running.until_ready();
        running
    }

    fn message(&self) -> String {
        fs::read_to_string(&self.file).unwrap()
    }
}

#[test]
fn a_sidecar_has_saved_and_written_its_message_before_it_is_killed() {
    let pod = Pod::new("");
    let running = pod.start(&["--stuck=1", "--grace=1h"]);

    running.child.signal(Signal::SIGTERM);
    wait::until("the message reports the first save", || {
        pod.message().contains("saved its state at the start")
    });
    assert!(pod.dir.path().join("example-image.state").exists());
}

#[test]
fn a_graceful_shutdown_leaves_only_the_message_of_the_application() {
    let pod = Pod::new("words of the application\n");
    let running = pod.start(&["--pre-drain=0s"]);

    // This command runs beside the process, as with `kubectl exec`.
    let output = finished(&["check", "--grace=soon"], &pod.variables());
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(pod.message(), "words of the application\n");

    running.child.signal(Signal::SIGTERM);
    assert_eq!(running.end().0, Some(0));
    assert_eq!(pod.message(), "words of the application\n");
}

#[test]
fn a_failed_save_appears_in_the_termination_message() {
    let pod = Pod::new("");
    let running = pod.start(&["--pre-drain=0s"]);
    fs::create_dir(pod.dir.path().join("example-image.state.new")).unwrap();

    running.child.signal(Signal::SIGTERM);
    running.end();
    let message = pod.message();
    assert!(
        message.starts_with("example-image: saving the state in "),
        "{message}"
    );
}

#[test]
fn fatal_errors_appear_in_the_termination_message_if_its_file_exists() {
    let pod = Pod::new("");
    let ports = ["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"];
    for (flag, expected) in [
        ("--grace=soon", "invalid value 'soon'"),
        ("--config=/nonexistent.yml", "/nonexistent.yml: reading"),
        ("--admin-token-file=/nonexistent", "reading /nonexistent"),
        ("--fail", "thread worker ended unexpectedly"),
    ] {
        finished(&[flag, ports[0], ports[1]], &pod.variables());
        let message = pod.message();
        assert!(message.contains(expected), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }

    fs::remove_file(&pod.file).unwrap();
    finished(&["--grace=soon"], &pod.variables());
    assert!(!pod.file.exists());
}
