//! Tests the checks `--startup`, `--live` and `--ready`.

use std::fs::{self, File};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, SystemTime};

use tempfile::tempdir;
use testing::server::Server;
use testing::{free_address, wait};

use crate::wrapped::{Wrapped, pid_in, read, state_of};

/// Uses one kind of check for all three flags. The check fails at first, with `reason`. `set_passing` changes that.
fn assert_check_decides(check: &str, reason: &str, mut set_passing: impl FnMut(bool)) {
    let dir = tempdir().unwrap();
    let flags = ["--startup", check, "--live", check, "--ready", check];
    let args = [&flags[..], &["--check-every=30ms", "--", "sleep", "600"]].concat();
    let wrapped = Wrapped::start(dir.path(), &args);
    let statuses = || ["/startupz", "/livez", "/readyz"].map(|path| wrapped.status(path));

    let waiting = wrapped.child.logged("waiting for the program to start");
    assert!(
        waiting["reason"].as_str().unwrap().contains(reason),
        "{waiting}"
    );
    assert_eq!(statuses(), [503, 200, 503]);

    set_passing(true);
    wait::until("all checks pass", || statuses() == [200; 3]);

    set_passing(false);
    wrapped.until_failure("/livez", reason);
    assert_eq!(statuses(), [200, 503, 503]);

    set_passing(true);
    wait::until("all checks pass again", || statuses() == [200; 3]);
}

#[test]
fn check_by_http() {
    let status = Arc::new(AtomicU16::new(500));
    let served_status = Arc::clone(&status);
    let server = Server::start(move |_| (served_status.load(Ordering::Relaxed), String::new()));
    assert_check_decides(
        &format!("http://{}/health", server.address),
        "status 500",
        |passes| {
            status.store(if passes { 200 } else { 500 }, Ordering::Relaxed);
        },
    );
}

#[test]
fn check_by_tcp() {
    let address = free_address();
    let mut listeners = Vec::new();
    assert_check_decides(
        &format!("tcp://{address}"),
        "Connection refused",
        |passes| {
            listeners.clear();
            listeners.extend(passes.then(|| TcpListener::bind(address).unwrap()));
        },
    );
}

#[test]
fn check_by_command() {
    let dir = tempdir().unwrap();
    let file = dir.path().join("healthy");
    let check = format!(
        "exec:test -e {} || {{ echo too busy; exit 3; }}",
        file.display()
    );
    assert_check_decides(&check, "exit code 3", |passes| {
        if passes {
            fs::write(&file, "")
        } else {
            fs::remove_file(&file)
        }
        .unwrap();
    });
}

#[test]
fn check_by_the_age_of_a_file() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("alive");
    let file = File::create(&path).unwrap();
    let set_fresh = |is_fresh: bool| {
        let age = Duration::from_secs(if is_fresh { 0 } else { 7200 });
        file.set_modified(SystemTime::now() - age).unwrap();
    };
    set_fresh(false);
    assert_check_decides(
        &format!("file:{}:1h", path.display()),
        "has not been changed",
        set_fresh,
    );
}

#[test]
fn a_program_that_is_not_ready_is_still_live() {
    let dir = tempdir().unwrap();
    let args = [
        "--ready=file:ready",
        "--check-every=30ms",
        "--",
        "sleep",
        "600",
    ];
    let wrapped = Wrapped::start(dir.path(), &args);
    wrapped.until_failure("/readyz", "file:ready: No such file");
    assert_eq!(wrapped.status("/livez"), 200);

    fs::write(dir.path().join("ready"), "").unwrap();
    wrapped.until_status("/readyz", 200);
}

#[test]
fn a_check_that_hangs_is_killed_with_its_children_and_reaped() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let check = "--ready=exec:sleep 600 & echo $! >> children; echo $$ >> shells; wait";
    let wrapped = Wrapped::start(dir, &[check, "--check-timeout=300ms", "--", "sleep", "600"]);

    wrapped.until_failure("/readyz", "no response within 300ms");
    for pid in [pid_in(dir, "shells"), pid_in(dir, "children")] {
        wait::until("the process is gone, and is not a zombie", || {
            state_of(pid).is_none()
        });
    }
}

#[test]
fn a_check_that_hangs_delays_no_other_check_and_no_stop() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let checks = [
        "--live=exec:sleep 600 & echo $! > hanging; wait",
        "--ready=exec:echo >> runs",
    ];
    let rest = [
        "--check-timeout=1h",
        "--check-every=30ms",
        "--",
        "sleep",
        "600",
    ];
    let mut wrapped = Wrapped::start(dir, &[&checks[..], &rest].concat());
    let hanging = pid_in(dir, "hanging");

    let runs = read(dir, "runs").len();
    wait::until("the other check runs", || {
        read(dir, "runs").len() > runs + 3
    });
    assert_eq!(wrapped.status("/readyz"), 200);
    assert_eq!(wrapped.metric("container_init_processes"), Some(1.0));

    assert_eq!(wrapped.stop(), Some(143));
    wait::until("the child of the check has ended", || {
        matches!(state_of(hanging), None | Some('Z'))
    });
}

#[test]
fn readyz_names_the_check_that_the_start_waits_for() {
    for flag in ["--wait-for", "--startup"] {
        let dir = tempdir().unwrap();
        let wrapped = Wrapped::start(dir.path(), &[flag, "file:missing", "--", "sleep", "600"]);
        wrapped.until_failure("/readyz", &format!("{flag} has not passed yet"));
    }
}

#[test]
fn the_open_port_does_not_show_the_arguments_of_a_check() {
    let dir = tempdir().unwrap();
    let args = [
        "--ready=exec:false hush",
        "--check-every=30ms",
        "--",
        "sleep",
        "600",
    ];
    let wrapped = Wrapped::start(dir.path(), &args);
    wrapped.until_failure(
        "/readyz",
        "exec:false …: the command failed with exit code 1",
    );
}

#[test]
fn checks_and_local_hooks_accept_a_self_signed_certificate_for_another_name() {
    testing::needs::program("openssl");
    testing::needs::program("python3");
    let dir = tempdir().unwrap();
    let script = r#"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=app.example \
                        -keyout key.pem -out certificate.pem && cat key.pem certificate.pem > both.pem &&
                    exec python3 "$0" "$1" both.pem"#;
    let service = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/programs/https_service.py"
    );
    let port = testing::free_port().to_string();
    let flags = ["ready", "drain"].map(|flag| format!("--{flag}=https://127.0.0.1:{port}/"));
    let args = [
        &flags[0], &flags[1], "--", "sh", "-c", script, service, &port,
    ];

    // An image may have no CA certificates.
    let start = |mut command: std::process::Command| {
        command
            .env("SSL_CERT_FILE", "/dev/null")
            .env("SSL_CERT_DIR", dir.path().join("none"));
        Some(testing::Child::start(command))
    };
    let wrapped = Wrapped::start_by(dir.path(), &args, start).unwrap();
    wrapped.until_status("/readyz", 200);
    wrapped.ctl("drain");
}
