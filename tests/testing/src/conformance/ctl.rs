//! Tests the command `ctl`, and the scopes of tokens.

use std::process::{Command, Output};

use serde_json::Value;

use super::{CANARY, Instance, Subject};
use crate::{Child, child, free_address, http, wait};

/// Every command of `ctl` prints human-readable text, and JSON with `--json`. The exit code identifies the failure.
///
/// # Panics
/// A command fails, or prints something else.
pub fn ctl_commands_and_exit_codes(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    for (words, text, member) in [
        ("status", "running", "/lifecycle/state"),
        ("status", "host ", "/service/level"),
        ("config", "admin-addr", "/values/grace"),
        (
            "logs --tail 1000",
            "the management interface is listening",
            "/timestamp",
        ),
        (
            "level debug --for 1h",
            "debug; returns to info",
            "/expires_in",
        ),
        ("level hyper=debug", "info,hyper=debug", "/filter"),
        ("level reset", "info", "/filter"),
        ("threads", "management (thread", "/0/frames"),
        ("profile --seconds 0.1", "of CPU time in", "/stacks"),
        ("locks", "lifecycle", "/locks/0/wait_us"),
        ("network", "ROUND TRIP", "/tcp/0/rtt_us_median"),
        ("pause", "paused; resumes by itself", "/resumes_in_s"),
        ("resume", "running", "/state"),
    ] {
        let printed = instance.ctl_text(words);
        assert!(printed.contains(text), "{words}: {printed}");
        let printed = instance.ctl_text(&format!("{words} --json"));
        let first_line: Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
        assert!(first_line.pointer(member).is_some(), "{words}: {printed}");
    }
    assert_eq!(instance.ctl_text("drain"), "draining\n");
    assert_eq!(instance.ctl_text("undrain"), "running\n");

    for (words, code, text) in [
        ("undrain", 1, "cannot undrain: the process is not draining"),
        ("replicate 2", 1, "--replicate"),
        ("pause --for 1h", 1, "use drain for a longer time"),
        ("level lou=d=", 2, "lou=d="),
        ("preempt", 2, "--deadline"),
        ("profile -o /no/such/dir/cpu", 2, "/no/such/dir/cpu"),
        ("status --token-file /no/such/token", 2, "/no/such/token"),
    ] {
        assert_failure(&instance.ctl(words), code, text);
    }
    let nowhere = free_address().to_string();
    let status = child::command(&instance.program, &["ctl", "status", "--url", &nowhere]).output();
    assert_failure(&status.unwrap(), 69, &nowhere);
}

/// In a container, `ctl` needs no flags, whatever port and token the process has. `logs -f` shows new lines.
///
/// # Panics
/// A command fails.
pub fn ctl_finds_the_process(subject: &Subject) {
    let mut instance = subject.instance();
    instance.admin.set_port(0);
    let token = instance.token_flag("admin");
    let Some(child) = Child::start_contained(&instance.command_with(&[&token])) else {
        return;
    };
    instance.until_ready();
    let ctl = |words: &[&str]| child.beside(&child::command(&instance.program, words));

    let follower = Child::start(ctl(&["ctl", "logs", "-f"]));
    let has_printed = |text: &str| follower.log().iter().any(|line| line.contains(text));
    wait::until("old lines are printed", || {
        has_printed("the management interface is listening")
    });
    let paused = ctl(&["ctl", "pause"]).output().unwrap();
    assert!(paused.status.success(), "{paused:?}");
    wait::until("a new line is printed", || {
        has_printed("paused: no new work is started")
    });
}

/// A support bundle has all its parts, and no secret.
///
/// # Panics
/// A part is missing, or has the secret of the configuration.
pub fn support_bundle(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    let archive = instance.dir.path().join("bundle.tar.gz");
    instance.ctl_text(&format!("support-bundle -o {}", archive.display()));

    let tar = |flags: &str| {
        let output = Command::new("tar")
            .arg(flags)
            .arg(&archive)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let listing = tar("-tzf");
    let names: Vec<&str> = listing
        .lines()
        .filter_map(|path| path.rsplit('/').next())
        .collect();
    let expected = "status.json config.json metrics.txt logs.ndjson threads.txt locks.json network.json profile.pb.gz";
    assert_eq!(names.join(" "), expected);
    let content = tar("-xzOf");
    assert!(content.contains("build_info{"));
    assert!(!content.contains(CANARY));
}

/// Each endpoint refuses tokens below its scope, and no `GET` request changes the state.
///
/// # Panics
/// An endpoint accepts a request that it must refuse, or the other way round.
pub fn tokens_have_scopes(subject: &Subject) {
    const SCOPES: [&str; 3] = ["read", "operate", "admin"];
    let instance = subject.instance();
    let flags = SCOPES.map(|scope| instance.token_flag(scope));
    let _child = Child::start(instance.command_with(&flags.each_ref().map(String::as_str)));
    instance.until_ready();
    let send = |method: &str, path: &str, scope: &str| {
        let token = format!("Bearer token for {scope}");
        let headers = [("Authorization", token.as_str()), ("X-Mgmt", "1")];
        http::call(instance.admin, method, path, &headers, "").unwrap()
    };

    let list = send("GET", "/mgmt/v1", "read").json();
    for endpoint in list["endpoints"].as_array().unwrap() {
        let method = endpoint["method"].as_str().unwrap();
        let path = endpoint["path"].as_str().unwrap().replace(['{', '}'], "");
        let needed = SCOPES.iter().position(|scope| endpoint["scope"] == *scope);
        let Some(needed) = needed.filter(|_| path != "/mgmt/v1/login") else {
            continue;
        };
        assert!(
            method == "GET" || needed > 0,
            "{method} {path} needs only the scope read"
        );
        assert_eq!(
            send(method, &path, "nothing").status,
            401,
            "{method} {path}"
        );
        for lower in &SCOPES[..needed] {
            assert_eq!(
                send(method, &path, lower).status,
                403,
                "{method} {path} with {lower}"
            );
        }
        // The overview would query the processes of other tests.
        if path == "/mgmt/v1/pod" {
            continue;
        }
        let status = send("GET", &format!("{path}?seconds=0.01"), SCOPES[needed]).status;
        assert!(![401, 403].contains(&status), "GET {path}: {status}");
    }
    let status = send("GET", "/mgmt/v1/status", "read").json();
    assert_eq!(status["lifecycle"]["state"], "running");
    assert_eq!(status["scope"], "read");

    let token_file =
        |scope: &str| format!("--token-file {}", instance.dir.path().join(scope).display());
    assert_failure(&instance.ctl("status"), 77, "--token-file");
    assert_failure(
        &instance.ctl(&format!("pause {}", token_file("read"))),
        77,
        "--operate-token-file",
    );
    instance.ctl_text(&format!("pause {}", token_file("operate")));
}

pub(super) fn assert_failure(output: &Output, code: i32, text: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains(text),
        "{text}: {output:?}"
    );
}

impl Instance {
    /// Runs `ctl` with these words, which are separated by spaces.
    pub(super) fn ctl(&self, words: &str) -> Output {
        let mut command = child::command(&self.program, &["ctl", "--url", &self.admin.to_string()]);
        command.args(words.split(' ')).output().unwrap()
    }

    /// Runs `ctl`, which must succeed, and returns what it has printed.
    pub(super) fn ctl_text(&self, words: &str) -> String {
        let output = self.ctl(words);
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Writes a token file for a scope as an editor on Windows does, and returns its flag.
    fn token_flag(&self, scope: &str) -> String {
        let file = self.dir.path().join(scope);
        std::fs::write(&file, format!("\u{feff}token for {scope}\r\n")).unwrap();
        format!("--{scope}-token-file={}", file.display())
    }
}
