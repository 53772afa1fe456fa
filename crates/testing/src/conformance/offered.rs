//! Tests that every image still offers the flags, variables, routes, metrics and JSON members of
//! released versions.

use serde_json::Value;

use super::Subject;
use crate::offered::Offered;
use crate::{child, http};

/// Names of all tables that the command `docs` can write into a README. `offered` is the list of flags,
/// variables, routes and metrics.
const MARKERS: [&str; 9] = [
    "calls",
    "commands",
    "differences",
    "endpoints",
    "flags",
    "metrics",
    "offered",
    "pool-keys",
    "statsd-metrics",
];

/// Paths of the management interface that answer in JSON.
const ANSWERS: [&str; 8] = [
    "/livez?verbose",
    "/readyz",
    "/startupz",
    "/mgmt/v1",
    "/mgmt/v1/config",
    "/mgmt/v1/info",
    "/mgmt/v1/lifecycle",
    "/mgmt/v1/log-level",
];

/// The image still offers everything that a released version offered.
///
/// # Panics
/// A stored line is missing today.
pub fn interface_offered_by_released_versions(subject: &Subject) {
    let mut offered = Offered::new(&subject.program);
    let is_image = offered
        .folder()
        .parent()
        .is_some_and(std::path::Path::exists);
    if !is_image {
        // The example program of `management` was never released.
        return;
    }

    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("page.md");
    let empty: String = MARKERS
        .iter()
        .map(|name| format!("<!-- generated:{name} -->\n<!-- /generated:{name} -->\n"))
        .collect();
    std::fs::write(&page, empty).unwrap();
    let output = child::command(&subject.program, &["docs", page.to_str().unwrap()])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let page = std::fs::read_to_string(&page).unwrap();
    let (_, list) = page.split_once("<!-- generated:offered -->\n").unwrap();
    let (list, _) = list.split_once("<!-- /generated").unwrap();
    for line in list.lines() {
        offered.add(line);
    }

    let instance = subject.instance();
    let _child = instance.start();
    for path in ANSWERS {
        let answer = http::get(instance.admin, path).unwrap();
        if let Ok(mut document) = serde_json::from_slice::<Value>(&answer.body) {
            // container-init is tested with five programs that share one list, and only one of them has this check.
            if let Some(Value::Object(checks)) = document.get_mut("checks") {
                checks.remove("hooks");
            }
            offered.add_json(path, &document);
        }
    }
    offered.compare("interface.txt");
}
