//! Tests the example image as a process: its exit codes, output, signals and the command `healthcheck`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Output;

use expect_test::{Expect, expect};
use testing::wait::until;
use testing::{Child, Signal, child};

use crate::support::{get, post};

/// Returns the path of the example image.
pub(crate) fn program() -> PathBuf {
    env!("CARGO_BIN_EXE_example-image").into()
}

pub(crate) fn finished(args: &[&str], env: &[(&str, &str)]) -> Output {
    child::command(program(), args)
        .envs(env.iter().copied())
        .output()
        .unwrap()
}

fn check(args: &[&str], env: &[(&str, &str)], code: i32, stderr: &Expect) {
    let output = finished(args, env);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    stderr.assert_eq(&String::from_utf8(output.stderr).unwrap());
    assert!(output.stdout.is_empty());
}

/// A running example image, with the addresses that it has logged.
pub(crate) struct Running {
    pub(crate) child: Child,
    probe: SocketAddr,
    admin: SocketAddr,
}

impl Running {
    fn start(args: &[&str]) -> Self {
        Self::with_variables(args, &[])
    }

    pub(crate) fn with_variables(args: &[&str], env: &[(&str, &str)]) -> Self {
        let shared = ["--probe-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"];
        let args = [args, &shared, &["--log-format", "json"]].concat();
        let mut command = child::command(program(), &args);
        command.envs(env.iter().copied());
        let child = Child::start(command);
        assert!(child.logged("the management interface is listening")["probe"].is_string());
        Self {
            probe: child.address("probe"),
            admin: child.address("admin"),
            child,
        }
    }

    /// Waits until the image is ready. A process that is stopped earlier has no work to wait for.
    pub(crate) fn until_ready(&self) {
        until("ready", || get(self.probe, "/readyz").status == 200);
    }

    /// Waits until the process exits, and returns its exit code and its log.
    pub(crate) fn end(mut self) -> (Option<i32>, String) {
        let code = self.child.end().code();
        (code, self.child.log().join("\n"))
    }
}

#[test]
fn a_wrong_configuration_ends_with_2_and_one_message() {
    let grace = ("EXAMPLE_IMAGE_GRACE", "soon");
    check(
        &["check"],
        &[grace],
        2,
        &expect![[r#"
            example-image: EXAMPLE_IMAGE_GRACE: found `soon`, expected a duration with its unit, such as 150ms, 2s, 1m30s, 1.5h, 1d12h or 4w
        "#]],
    );
    check(
        &["--config", "/nonexistent.yml"],
        &[],
        2,
        &expect![[r#"
        example-image: /nonexistent.yml: reading the file: No such file or directory (os error 2)
    "#]],
    );
    check(
        &["--admin-addr", "0.0.0.0:0", "check"],
        &[],
        2,
        &expect![[r#"
        example-image: --admin-addr: found `0.0.0.0:0`, expected a loopback address such as 127.0.0.1:9602, or --admin-token-file, which protects an address that other machines reach
    "#]],
    );
    let output = finished(&["--grase", "1s"], &[]);
    assert_eq!(output.status.code(), Some(2));
    let output = finished(&["--admin-token-file", "/nonexistent"], &[]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn check_warns_of_a_misspelled_variable() {
    check(
        &["check"],
        &[("EXAMPLE_IMAGE_GRASE", "1s")],
        0,
        &expect![[r#"
        example-image: warning: EXAMPLE_IMAGE_GRASE is ignored, because example-image has no flag of this name; did you mean EXAMPLE_IMAGE_GRACE?
    "#]],
    );
}

#[test]
fn check_prints_nothing_for_a_valid_configuration() {
    // A Kubernetes secret that was made with `echo` ends with a line break.
    let env = [
        ("EXAMPLE_IMAGE_STUCK", "4"),
        ("EXAMPLE_IMAGE_GRACE", "5s\r\n"),
    ];
    check(&["check"], &env, 0, &expect![""]);
    let output = finished(&["--help"], &[]);
    assert_eq!(output.status.code(), Some(0));
    assert!(
        String::from_utf8(output.stdout)
            .unwrap()
            .contains("[env: EXAMPLE_IMAGE_STUCK]")
    );
}

#[test]
fn the_process_serves_passes_its_health_check_and_stops_on_request() {
    let running = Running::start(&[]);
    running.until_ready();
    let addr = running.probe.to_string();
    for kind in ["live", "ready"] {
        let output = finished(&["healthcheck", kind, "--probe-addr", &addr], &[]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        assert!(
            String::from_utf8(output.stdout)
                .unwrap()
                .contains("\"status\":\"pass\"")
        );
    }
    let by_variable = finished(&["healthcheck"], &[("EXAMPLE_IMAGE_PROBE_ADDR", &addr)]);
    assert_eq!(by_variable.status.code(), Some(0));
    assert_eq!(
        post(running.admin, "/mgmt/v1/lifecycle/drain", "").status,
        202
    );
    let output = finished(&["healthcheck", "ready", "--probe-addr", &addr], &[]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.starts_with(b"503 {"), "{output:?}");
    let output = finished(&["healthcheck", "live", "--probe-addr", &addr], &[]);
    assert_eq!(output.status.code(), Some(0));
    for signal in [
        "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGTTIN", "SIGTTOU", "SIGTERM",
    ] {
        running.child.signal(signal.parse().unwrap());
    }
    let (code, log) = running.end();
    assert_eq!(code, Some(0), "{log}");
    assert!(log.contains("\"all work is finished\""), "{log}");
    let output = finished(&["healthcheck", "live", "--probe-addr", &addr], &[]);
    assert_eq!(
        output.status.code(),
        Some(1),
        "no process is running: {output:?}"
    );
}

#[test]
fn a_wrong_health_check_exits_with_1_because_docker_reserves_2() {
    for output in [
        finished(
            &["healthcheck"],
            &[("EXAMPLE_IMAGE_PROBE_ADDR", "nonsense")],
        ),
        finished(&["healthcheck", "nonsense"], &[]),
        finished(&["healthcheck", "--nonsense"], &[]),
        finished(&["healthcheck", "--probe-addr", "nonsense"], &[]),
        finished(&["--probe-addr", "nonsense", "healthcheck"], &[]),
    ] {
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("nonsense"));
    }
    let help = finished(&["healthcheck", "--help"], &[]);
    assert_eq!(help.status.code(), Some(0));
}

#[test]
fn a_stuck_request_is_abandoned_and_a_third_signal_aborts() {
    let running = Running::start(&["--stuck", "2", "--grace", "300ms"]);
    running.until_ready();
    running.child.signal(Signal::SIGINT);
    let (code, log) = running.end();
    assert_eq!(code, Some(0), "{log}");
    assert!(log.contains("abandoning unfinished work\""), "{log}");
    let running = Running::start(&["--stuck", "2", "--grace", "1h"]);
    running.until_ready();
    for wanted in ["1", "2"] {
        running.child.signal(Signal::SIGTERM);
        until("the signal is seen", || {
            let logs = get(running.admin, "/mgmt/v1/logs").text();
            logs.matches("signal received").count().to_string() == wanted
        });
    }
    running.child.signal(Signal::SIGTERM);
    assert_eq!(running.end().0, Some(1));
}

#[test]
fn a_dead_worker_ends_the_process_with_1() {
    let running = Running::start(&["--fail"]);
    let (code, log) = running.end();
    assert_eq!(code, Some(1), "{log}");
    assert!(
        log.contains("\"reason\":\"thread worker ended unexpectedly\""),
        "{log}"
    );
}

#[test]
fn a_refused_value_is_shown_without_its_secret() {
    for args in [
        &["--grace", "http://u:canary/x@h"][..],
        &["--grace=http://u:can ary@h"],
        &["http://u:canary@h"],
    ] {
        let output = finished(args, &[]);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(
            stderr.contains("***@h") && !stderr.contains("can"),
            "{stderr}"
        );
    }
}

#[test]
fn an_unknown_variable_is_warned_of() {
    let env = [
        ("EXAMPLE_IMAGE_GRAZE", "1s"),
        ("EXAMPLE_IMAGE_FAIL", "true"),
    ];
    let args = ["--probe-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"];
    let output = finished(&args, &env);
    assert_eq!(output.status.code(), Some(1));
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(log.contains("EXAMPLE_IMAGE_GRAZE is ignored"), "{log}");
    assert!(log.contains("did you mean EXAMPLE_IMAGE_GRACE?"), "{log}");
}
