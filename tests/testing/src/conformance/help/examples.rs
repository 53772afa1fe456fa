//! Runs the examples of an image's help in a shell, in the setting that its `tests/help-examples.json` describes.
//!
//! - `files` are written to the working directory.
//! - `variables`, named without the image's prefix, move the image to free ports.
//! - `examples` has an entry for each example. A `service` must become ready, and keeps running. Any other command must
//!   succeed, and its output must contain the text `prints`. `flags` are appended, for ports without a variable.
//!
//! Each `{address}` is another free address, and `{dir}` is the working directory. Without the file, the first example
//! is a service, and the second is a command.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use crate::{Child, child, free_address, http, wait};

/// The address of the user's application in an example. The test must not connect to a port that is not its own.
const APPLICATION: &str = "localhost:8000";

/// Runs the command lines in order. `prefix` begins the names of the image's variables.
pub(super) fn run(program: &Path, lines: &[&str], prefix: &str, setting: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let setting = read_setting(setting, dir.path());
    for (name, content) in members(&setting["files"]) {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
    }

    let search_path = format!("{}:/usr/bin:/bin", program.parent().unwrap().display());
    let mut services = Vec::new();
    let mut probe = free_address();
    for (index, line) in lines.iter().enumerate() {
        let example = &setting["examples"][index];
        let is_service = example["service"] == true;
        if is_service {
            probe = free_address();
        }
        let flags = example["flags"].as_str().unwrap_or_default();
        let script =
            format!("exec {line} {flags}").replace(APPLICATION, &free_address().to_string());
        let start = || {
            let mut shell = child::command("/bin/sh", &["-c", &script]);
            shell
                .current_dir(dir.path())
                .env("PATH", &search_path)
                .env(format!("{prefix}PROBE_ADDR"), probe.to_string())
                .env(format!("{prefix}ADMIN_ADDR"), "127.0.0.1:0");
            for (name, value) in members(&setting["variables"]) {
                shell.env(format!("{prefix}{name}"), value);
            }
            Child::start(shell)
        };

        if is_service {
            let mut service = start();
            wait::until(&format!("`{line}` is ready"), || {
                assert!(service.is_running(), "`{line}` has exited");
                http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
            });
            services.push(service);
        } else {
            let expected = example["prints"].as_str().unwrap_or_default();
            // The output may depend on work that a service has not finished yet.
            wait::until(&format!("`{line}` prints {expected:?}"), || {
                let mut command = start();
                assert!(command.end().success(), "`{line}` has failed");
                command.log().concat().contains(expected)
            });
        }
    }
}

fn read_setting(file: &Path, dir: &Path) -> Value {
    if !file.exists() {
        return json!({"examples": [{"service": true}, {}]});
    }
    let mut text = fs::read_to_string(file)
        .unwrap()
        .replace("{dir}", dir.to_str().unwrap());
    while text.contains("{address}") {
        text = text.replacen("{address}", &free_address().to_string(), 1);
    }
    serde_json::from_str(&text).unwrap()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &str)> {
    let members = object.as_object().into_iter().flatten();
    members.map(|(name, value)| (name, value.as_str().unwrap()))
}
