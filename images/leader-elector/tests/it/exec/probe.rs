//! Tests `probe` beside a leader, a follower and a program that crashes.

use testing::server::Server;

use super::*;

fn passes(state: &str, flags: &[&str]) -> bool {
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
