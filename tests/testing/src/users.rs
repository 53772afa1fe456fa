//! Runs clients as another user of this host.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::{needs, skip};

/// A user that owns no process of the tests.
pub const OTHER_USER: u32 = 4242;

/// Makes a command run as `user`. Skips the test unless it runs as root.
pub fn switch(command: &mut Command, user: u32) {
    command.uid(user).gid(user).current_dir("/");
    let trial = Command::new("true").uid(user).gid(user).status();
    if trial.is_err() {
        skip::now(needs::NOT_ROOT);
    }
}

/// Sends a request without a body as `user`, and returns the status and the body of the response.
#[must_use]
pub fn curl(user: u32, method: &str, url: &str) -> (u16, String) {
    let mut curl = needs::command("curl");
    curl.args(["--silent", "--noproxy", "*", "--header", "X-Mgmt: 1"]);
    curl.args(["--write-out", "\n%{http_code}", "--request", method, url]);
    switch(&mut curl, user);
    let output = String::from_utf8(curl.output().unwrap().stdout).unwrap();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}
