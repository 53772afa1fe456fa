//! Tests `probe` beside a leader, a follower and a program that crashes.

use testing::server::{Server, respond};

use super::*;

pub(super) fn passes(state: &str, flags: &[&str]) -> bool {
    let output = child::command(BINARY, &["probe", "--timeout=20s", state])
        .args(flags)
        .output()
        .unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
    output.status.success()
}

#[test]
fn only_the_leader_is_checked_and_a_crash_makes_its_instance_unready() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| format!("--state-file={}", dir.path().join(name).display()));
    let server = Server::start(|request| {
        (
            if request.header("host") == Some("shop") {
                302
            } else {
                500
            },
            String::new(),
        )
    });
    let url = format!("--url=http://{}/", server.address);
    let open = format!("--tcp={}", server.address);
    let closed = format!("--tcp={}", free_address());
    let (_sidecar, address) = patient_sidecar(&[]);
    let start = |state| exec(address, &[state], "read line; exit 1");
    assert!(!passes(&a, &["true"]));

    let mut first = start(&a);
    first.logged(LEADS);
    let second = start(&b);
    until("the follower is ready", || {
        passes(&b, &["--ready", "false"])
    });
    for check in [
        &["true"][..],
        &["--ready"],
        &[&open],
        &[&url, "--header=Host: shop"],
        &["--startup=1h", "false"],
    ] {
        assert!(passes(&a, check), "{check:?}");
    }
    for check in ["false", "no-such-program", &closed, &url] {
        assert!(!passes(&a, &[check]) && passes(&b, &[check]), "{check}");
    }

    let before_takeover = std::time::Instant::now();
    first.write_line("crash");
    first.end();
    assert!(!passes(&a, &["true"]));
    second.logged(LEADS);
    // The follower has waited for 3 seconds, which must not count.
    until("the allowance ends", || {
        !passes(&b, &["--startup=2s", "false"])
    });
    assert!(before_takeover.elapsed().as_secs() >= 2);

    let restarted = start(&a);
    restarted.logged("waiting for the lease");
    assert!(passes(&a, &["false"]));
    let output = child::command(BINARY, &["probe", &a, "--ready", "true"])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("the program has failed"));
}

/// The tests on a Kubernetes node compare more cases with the kubelet itself.
#[test]
fn redirects_are_followed_and_only_a_marked_url_gets_the_host_of_the_pod() {
    let server = Server::streaming(|request, stream| {
        let host = request.header("host").unwrap();
        let agent = request.header("user-agent").unwrap_or_default();
        let (action, rest) = request.path[1..].split_once('/').unwrap();
        let (status, location) = match action {
            "relative" => (301, format!("/{rest}")),
            "absolute" => (307, format!("http://{host}/{rest}")),
            "away" => (
                302,
                format!("http://localhost:{}/{rest}", stream.local_addr()?.port()),
            ),
            "host" if host.starts_with(rest) => (200, String::new()),
            "agent" if agent.starts_with(rest) => (200, String::new()),
            _ => (500, String::new()),
        };
        respond(stream, status, &format!("Location: {location}\r\n"), "")
    });
    let dir = tempfile::tempdir().unwrap();
    let state = format!("--state-file={}/state", dir.path().display());
    let (_sidecar, address) = patient_sidecar(&[]);
    let leader = exec(address, &[&state], "read line");
    leader.logged(LEADS);

    let hops = |count| "/relative".repeat(count) + "/host/";
    for (path, pod_ip, expected) in [
        ("/relative/ill/", "", false),
        ("/absolute/ill/#pod-ip", "127.0.0.2", false),
        ("/away/ill/", "", true),
        (&hops(9), "", true),
        (&hops(10), "", false),
        ("/agent/kube-probe/1.", "", true),
        ("/relative/host/127.0.0.1:", "127.0.0.2", true),
        ("/absolute/host/127.0.0.2:#pod-ip", "127.0.0.2", true),
        ("/host/[::1]:#pod-ip", "::1", true),
        ("/host/#pod-ip", "", false),
    ] {
        let url = format!("--url=http://{}{path}", server.address);
        let mut probe = child::command(BINARY, &["probe", "--timeout=20s", &state, &url]);
        let output = probe.env("LEADER_POD_IP", pod_ip).output().unwrap();
        assert_eq!(output.status.success(), expected, "{path}: {output:?}");
    }
}

#[test]
fn a_state_file_with_other_content_is_left_alone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "notes").unwrap();
    let flag = format!("--state-file={}", file.path().display());
    assert_eq!(exec(free_address(), &[&flag], "true").end().code(), Some(1));
    assert_eq!(std::fs::read(&file).unwrap(), b"notes");
}

#[test]
fn a_command_that_goes_into_the_background_is_named() {
    let (_sidecar, address) = patient_sidecar(&[]);
    for (script, is_named) in [("sleep 600 &", true), ("true", false)] {
        let mut exec = exec(address, &[], script);
        assert_eq!(exec.end().code(), Some(0));
        assert_eq!(exec.log().concat().contains("in the foreground"), is_named);
    }
}
