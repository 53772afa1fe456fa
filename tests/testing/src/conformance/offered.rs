//! Tests that every image still offers the flags, variables, commands, routes, metrics and JSON members of
//! released versions.

use serde_json::Value;

use super::{Instance, Subject};
use crate::offered::Offered;
use crate::{Child, child, free_address, http, wait};

/// Names of all tables that the command `docs` can write into a README. `offered` is the list of flags,
/// variables, routes and metrics.
const MARKERS: [&str; 8] = [
    "calls",
    "commands",
    "differences",
    "endpoints",
    "flags",
    "metrics",
    "offered",
    "statsd-metrics",
];

/// The stored list of the command line and of the management interface.
const LIST: &str = "interface.txt";

/// Endings of the paths whose responses differ in each run, take long, or depend on the processes of other tests.
const UNSTEADY: [&str; 4] = ["/logs", "/pod", "/profile", "/snapshot"];

/// Commands of `ctl` in an order in which they can run. The last one ends the process.
const CTL_COMMANDS: [&str; 21] = [
    "status",
    "config",
    "level",
    "level debug --for 1m",
    "level reset",
    "level lou=d=",
    "threads",
    "profile --seconds 0.01",
    "locks",
    "network",
    "undrain",
    "drain",
    "undrain --admin-token-file /nowhere",
    "undrain",
    "pause --for 5m",
    "resume",
    "reload",
    "replicate 2",
    "state",
    "state restore /nowhere",
    "preempt --deadline 1m --reason test",
];

/// The image still offers everything that a released version offered.
///
/// # Panics
/// A stored line is missing today, or a new line is not stored.
pub fn interface_offered_by_released_versions(subject: &Subject) {
    let mut offered = Offered::new(&subject.program);
    add_generated_list(&mut offered, subject);
    offered.add_help("ctl", &subject.program, &["ctl"]);
    let nowhere = free_address().to_string();
    for (flag, value) in [("--admin-addr", &*nowhere), ("--admin-socket", "/nowhere")] {
        let when = format!("ctl cannot reach {flag}");
        offered.add_exit(&when, &["ctl", "status", flag, value]);
    }

    let instance = subject.instance();
    let save_dir = format!("--save-dir={}", instance.dir.path().join("saved").display());
    let _child = Child::start(instance.command_with(&[&save_dir]));
    instance.until_ready();
    let saved = instance.change("/mgmt/v1/state", "");
    offered.add(format!("status {} of POST /mgmt/v1/state", saved.status));
    // Some members appear only after a while, such as the results of health checks. `compare` names missing ones.
    let _ = wait::came(|| {
        add_responses(&mut offered, &instance);
        offered.has_stored_json(LIST, "/")
    });
    add_ctl_results(&mut offered, &instance);

    offered.compare(LIST);
}

/// Adds the flags, variables, routes and metrics that the image lists itself.
fn add_generated_list(offered: &mut Offered, subject: &Subject) {
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("page.md");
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
}

/// Adds the scope of each endpoint, and the members of all responses in JSON.
fn add_responses(offered: &mut Offered, instance: &Instance) {
    let list = http::get(instance.admin, "/mgmt/v1").unwrap().json();
    let mut paths = vec!["/livez?verbose"];
    for endpoint in list["endpoints"].as_array().unwrap() {
        let [method, path, scope] =
            ["method", "path", "scope"].map(|name| endpoint[name].as_str().unwrap_or("none"));
        offered.add(format!("scope {scope} for {method} {path}"));
        let is_unsteady = UNSTEADY.iter().any(|ending| path.ends_with(ending));
        if method == "GET" && !is_unsteady && !path.contains('{') {
            paths.push(path);
        }
    }

    for path in paths {
        let response = http::get(instance.admin, path).unwrap();
        let Ok(mut document) = serde_json::from_slice::<Value>(&response.body) else {
            continue;
        };
        if path.ends_with("/threads") {
            // Only a thread whose stack could not be read has this member, such as one that has just ended.
            let threads = document.as_array_mut().into_iter().flatten();
            for thread in threads.filter_map(Value::as_object_mut) {
                thread.remove("error");
            }
        }
        offered.add_json(path, &document);
    }

    let log = http::get(instance.admin, "/mgmt/v1/logs?tail=10000")
        .unwrap()
        .text();
    let first_line = log
        .lines()
        .find(|line| line.contains("the management interface is listening"));
    offered.add_json_lines("/mgmt/v1/logs", first_line.unwrap().as_bytes());
}

/// Adds the exit code of each command of `ctl`, and the outermost members of what it prints. The members below them
/// are those of the endpoints.
fn add_ctl_results(offered: &mut Offered, instance: &Instance) {
    for words in CTL_COMMANDS {
        let output = instance.ctl(&format!("{words} --json"));
        let code = output.status.code().unwrap();
        offered.add(format!("exit {code} of ctl {words}"));
        if let Ok(Value::Object(mut members)) = serde_json::from_slice(&output.stdout) {
            members.values_mut().for_each(|value| *value = Value::Null);
            offered.add_json(&format!("ctl {words}"), &members.into());
        }
    }
}
