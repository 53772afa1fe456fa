//! Tests output that other programs read, such as metrics.

use std::collections::HashSet;
use std::path::Path;
use std::process::Command;

use super::Subject;
use crate::{child, http, promtool, python};

/// Reads a page of `OpenMetrics` with the parser of Python's client library. The argument is the file with the page.
const READ_STRICTLY: &str = "
import sys
from prometheus_client.openmetrics.parser import text_string_to_metric_families
with open(sys.argv[1], encoding='utf-8', newline='') as page:
    assert list(text_string_to_metric_families(page.read()))
";

/// The metrics page has each series once, and `promtool` has no complaints about it. The page is sent as `OpenMetrics`
/// if the client requests that format, and a strict parser accepts it.
///
/// # Panics
/// There are complaints, or the format is another one.
pub fn metrics_as_prometheus_wants_them(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    for port in instance.ports() {
        port.visit();
    }
    let page = http::get(instance.probe, "/metrics").unwrap();
    assert_each_series_once(&page.text());
    let (_, output) = promtool::check(&page.text());
    let mut complaints: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
    for (metric, _) in subject.misnamed {
        complaints.retain(|line| !line.starts_with(metric));
    }
    assert!(complaints.is_empty(), "{complaints:#?}");

    let accept = [("Accept", "application/openmetrics-text; version=1.0.0")];
    let page = http::call(instance.probe, "GET", "/metrics", &accept, "").unwrap();
    let kind = page.header("content-type").unwrap();
    assert!(kind.starts_with("application/openmetrics-text"), "{kind}");
    assert!(page.text().ends_with("\n# EOF\n"));

    if let Some(programs) = python::programs(python::PROMETHEUS_CLIENT) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, page.text()).unwrap();
        let mut command = Command::new(programs.join("python"));
        command.args(["-c", READ_STRICTLY]).arg(file.path());
        python::checked(&mut command).unwrap();
    }
}

/// Prometheus drops the later values of a repeated series, and `promtool` does not report that.
fn assert_each_series_once(page: &str) {
    let mut seen = HashSet::new();
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    for (series, _) in samples.filter_map(|line| line.rsplit_once(' ')) {
        assert!(seen.insert(series), "the page repeats the series {series}");
    }
}

/// The generated tables in the image's reference page are up to date. The tables of the example image
/// are in `docs/operate/reference.md`.
///
/// # Panics
/// A table is outdated.
pub fn readme_is_fresh(subject: &Subject) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let own = root
        .join("docs")
        .join(subject.program.file_name().unwrap())
        .join("reference.md");
    let page = if own.exists() {
        own
    } else {
        root.join("docs/operate/reference.md")
    };
    let args = [Path::new("docs"), &page, Path::new("--check")];
    let output = child::command(&subject.program, &args).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// An invalid log filter gets status 400.
///
/// # Panics
/// The response has another status.
pub fn invalid_log_filter(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    let response = http::get(instance.admin, "/mgmt/v1/logs?filter=%%").unwrap();
    assert_eq!(response.status, 400);
}

/// The second line of `--version` has the commit of the build, as the metric `build_info` does.
///
/// # Panics
/// The commit is missing, or is not in this repository.
pub fn version_names_the_commit(subject: &Subject) {
    let output = python::checked(&mut child::command(&subject.program, &["--version"])).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let commit = text
        .lines()
        .nth(1)
        .and_then(|line| line.strip_prefix("commit "))
        .expect(&text);

    // Git may have been installed after the build.
    if commit == "unknown" {
        return crate::skip::because("the binaries were built without Git");
    }

    let git = |arguments: &[&str]| python::checked(Command::new("git").args(arguments));
    if git(&["ls-files", "--error-unmatch", "Cargo.toml"]).is_ok() {
        git(&["cat-file", "-e", commit]).unwrap();
    }
    let instance = subject.instance();
    let _child = instance.start();
    let metrics = http::get(instance.probe, "/metrics").unwrap().text();
    assert!(metrics.contains(&format!("git=\"{commit}\"")), "{metrics}");
}
