//! Tests with a standard error that is not read, as when a log collector hangs.

use serde_json::Value;

use super::{Instance, Subject};
use crate::http::call;
use crate::{Child, Signal, child, wait};

/// If the log is not read, the image works as before, and a metric counts the lost lines.
///
/// # Panics
/// The image does not behave like this.
pub fn log_that_is_not_read(subject: &Subject) {
    let instance = subject.instance();
    let mut child = Child::start_unread(instance.command());
    instance.until_ready();
    overflow_log(&instance);
    assert_eq!(instance.failed_probes(), [""; 0]);
    for port in instance.ports() {
        assert_eq!(
            port.visit(),
            super::instance::Visit::Served,
            "{}",
            port.name
        );
    }
    wait::until("lost lines are counted", || {
        instance
            .metric("mgmt_log_lost_total")
            .is_some_and(|lost| lost > 0.0)
    });
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
}

/// If the log is read again after a while, a line reports how many lines were lost, and the last line of the
/// process arrives.
///
/// # Panics
/// One of these lines is missing.
pub fn log_that_is_read_again(subject: &Subject) {
    let instance = subject.instance();
    let mut child = Child::start_unread(instance.command());
    instance.until_ready();
    overflow_log(&instance);
    child.read_log();
    wait::until("a line reports how many were lost", || {
        child.log().iter().any(|line| reports_lost_lines(line))
    });
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
    child.logged("the process is exiting");
}

/// Size limit of the process in [`log_file_at_its_size_limit`].
const LIMIT_BYTES: u64 = 1 << 30;

/// When the file behind standard error has reached the size limit of the process (`ulimit -f`), lines are lost and
/// counted, as on a full disk. The process lives on, although the kernel sends it SIGXFSZ.
///
/// # Panics
/// The process exits, or does not count the lines.
pub fn log_file_at_its_size_limit(subject: &Subject) {
    let instance = subject.instance();
    let path = instance.dir.path().join("stderr.log");
    let file = std::fs::File::create(&path).unwrap();
    // The file needs no space on the disk. Other files of the image stay below the limit.
    file.set_len(LIMIT_BYTES).unwrap();
    let limit = format!("--fsize={LIMIT_BYTES}");
    let redirect = format!("exec \"$@\" 2>>{}", path.display());
    let wrapper = ["prlimit", &limit, "sh", "-c", &redirect, "sh"];
    let mut child = Child::start(child::through(&wrapper, &instance.command()));
    instance.until_ready();
    instance.change("/unknown", "");

    wait::until("lost lines are counted, or the process has ended", || {
        !child.is_running()
            || instance
                .metric("mgmt_log_lost_total")
                .is_some_and(|lost| lost > 0.0)
    });
    assert!(child.is_running(), "the process has ended");
}

/// Makes the image log more than its buffer and the pipe can hold. The admin interface logs each request
/// with its path.
pub(super) fn overflow_log(instance: &Instance) {
    let unknown_path = format!("/{}", "x".repeat(15_000));
    for _ in 0..120 {
        assert_eq!(instance.change(&unknown_path, "").status, 404);
    }

    let headers = [("X-Mgmt", "1")];
    let response = call(
        instance.admin,
        "PUT",
        "/mgmt/v1/log-level",
        &headers,
        "info",
    );
    assert_eq!(response.expect("the admin port responds").status, 200);
}

/// Whether a line reports that lines were lost, and how many.
fn reports_lost_lines(line: &str) -> bool {
    let Ok(Value::Object(line)) = serde_json::from_str(line) else {
        return false;
    };
    let lost = line["message"]
        .as_str()
        .is_some_and(|message| message.contains("lost"));
    lost && line
        .values()
        .any(|value| value.as_u64().is_some_and(|count| count > 0))
}
