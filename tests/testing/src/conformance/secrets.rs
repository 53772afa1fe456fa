//! Tests that secrets are never shown.

use std::process::{Command, Output};

use super::{CANARY, Instance, Subject};
use crate::rng::amount;
use crate::{child, http};

/// The part of [`CANARY`] that is the same in every encoding.
const MARK: &str = "canary-7f3a";
/// URLs with a password that users may type by mistake. Some of them are not valid.
const URLS: [&str; 5] = [
    "webhook:http://user:canary-7f3a/ss@host/",
    "http://user:canary-7f3a ss@host/",
    "http://user:canary-7f3a'ss@host/",
    "redis://canary-7f3a@host:1",
    // Messages show only the beginning of a long value, and must not cut the URL before its password is
    // removed.
    "redis://user:canary-7f3a-0123456789012345678901234567890123456789012345678901234567890123456789@h",
];

/// Neither the management interface nor the log shows a secret of the configuration.
///
/// # Panics
/// A response or a log line contains a secret.
pub fn secrets_in_force_are_not_shown(subject: &Subject) {
    assert!(CANARY.starts_with(MARK));
    let instance = subject.instance();
    let child = instance.start();
    let list = http::get(instance.admin, "/mgmt/v1").unwrap().json();
    for endpoint in list["endpoints"].as_array().unwrap() {
        // The overview would query the processes of other tests.
        if endpoint["path"] == "/mgmt/v1/pod" {
            continue;
        }
        // A profile would take 10 seconds by default.
        let path = &format!("{}?seconds=0.01", endpoint["path"].as_str().unwrap());
        for at in [instance.admin, instance.probe] {
            let response = http::get(at, path).unwrap();
            let shown = String::from_utf8_lossy(&response.body);
            assert!(!shown.contains(MARK), "{path}: {shown}");
        }
    }
    let log = child.log().join("\n");
    assert!(!log.contains(MARK), "{log}");
}

/// If a URL with a password is the value of a wrong flag or variable, the error message does not show the
/// password.
///
/// # Panics
/// The output contains the password.
pub fn secrets_refused_are_not_shown(subject: &Subject) {
    let instance = subject.instance();
    let help = child::command(&instance.program, &["--help"])
        .output()
        .unwrap();
    let help = String::from_utf8(help.stdout).unwrap();
    let names = help
        .split("[env: ")
        .skip(1)
        .filter_map(|rest| rest.split([']', '=']).next());
    let mut wrong = Vec::new();
    for (number, variable) in names.enumerate() {
        // Each URL costs two processes, so ordinary runs try other URLs with each variable.
        let urls = URLS.iter().cycle().skip(number);
        for url in urls.take(amount(2, URLS.len())) {
            let mut by_variable = child::command(&instance.program, &["check"]);
            by_variable.env(variable, url);
            let flag = format!("--{}={url}", flag(&instance, variable));
            let by_flag = child::command(&instance.program, &[&flag, "check"]);
            wrong.extend(
                [by_variable, by_flag]
                    .into_iter()
                    .filter_map(output_with_secret),
            );
        }
    }
    assert!(
        wrong.is_empty(),
        "{} times:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// Returns the flag for a variable. For example, `LOG_SIDECAR_GRACE` belongs to `grace`.
fn flag(instance: &Instance, variable: &str) -> String {
    let program = instance.program.file_name().unwrap().len();
    variable[program + 1..].replace('_', "-").to_lowercase()
}

/// Runs a command, and returns its output if it contains the secret.
fn output_with_secret(mut command: Command) -> Option<String> {
    let Output { stdout, stderr, .. } = command.output().unwrap();
    let text = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
    text.contains(MARK).then_some(text)
}
