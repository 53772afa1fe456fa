//! Checks a metrics page with `promtool`, the linter of Prometheus.

use std::io::Write;
use std::process::Stdio;

/// Runs `promtool check metrics`, and returns its exit code and its output. The code is 0 if promtool
/// has no complaint, and 3 if it can read the page but has complaints.
///
/// # Panics
/// `promtool` cannot be started.
#[must_use]
pub fn check(page: &str) -> (Option<i32>, String) {
    let mut promtool = crate::needs::command("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    promtool
        .stdin
        .take()
        .unwrap()
        .write_all(page.as_bytes())
        .unwrap();
    let output = promtool.wait_with_output().unwrap();
    let complaints = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), complaints)
}
