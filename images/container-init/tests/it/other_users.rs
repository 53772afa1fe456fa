//! Tests that other users of the host can read the status, but can neither change the process nor read its data.

use std::fs;
use std::net::SocketAddr;

use tempfile::tempdir;
use testing::users::{self, OTHER_USER};
use testing::{Child, child, http, wait};

use crate::state::{DIR, RESTORE, SAVE};
use crate::wrapped::Wrapped;

const SECRET: &str = "tok-123456";

fn start(dir: &std::path::Path, variables: &[(&str, &str)]) -> Wrapped {
    fs::write(dir.join("memory"), SECRET).unwrap();
    let flags = [
        DIR,
        SAVE,
        RESTORE,
        "--logs=tee",
        "--ready=exec:cat memory; false",
    ];
    let args = [
        &flags[..],
        &["--", "sh", "-c", "cat memory; echo; exec sleep 600"],
    ]
    .concat();
    let wrapped = Wrapped::start_by(dir, &args, |mut command| {
        command.envs(variables.iter().copied());
        Some(Child::start(command))
    });
    let wrapped = wrapped.unwrap();
    wrapped.until_failure("/readyz", "exit code 1");
    wrapped
}

fn request(admin: SocketAddr, method: &str, path: &str) -> (u16, String) {
    users::curl(OTHER_USER, method, &format!("http://{admin}{path}"))
}

#[test]
fn another_user_gets_neither_data_nor_control() {
    let dir = tempdir().unwrap();
    let wrapped = start(dir.path(), &[]);
    let admin = wrapped.admin;
    for (method, path) in [
        ("POST", "/mgmt/v1/state/snapshot"),
        ("PUT", "/mgmt/v1/state/snapshot"),
        ("POST", "/mgmt/v1/lifecycle/pause"),
        ("POST", "/mgmt/v1/signal"),
        ("POST", "/quitquitquit"),
        ("GET", "/mgmt/v1/logs"),
        ("GET", &format!("/mgmt/v1/pod/{admin}/mgmt/v1/%6Cogs")),
    ] {
        let (status, body) = request(admin, method, path);
        assert_eq!(status, 403, "{method} {path}: {body}");
        assert!(body.contains("-token-file"), "{body}");
    }
    for path in [
        "/mgmt/v1/status",
        "/mgmt/v1/pod",
        "/metrics",
        &format!("/mgmt/v1/pod/{admin}/mgmt/v1/status"),
    ] {
        let (status, body) = request(admin, "GET", path);
        assert_eq!(status, 200, "{path}: {body}");
        assert!(!body.contains(SECRET), "{path}: {body}");
    }

    assert!(wrapped.ctl("logs").contains(SECRET));
    assert!(wrapped.ctl("state save -").contains(SECRET));
}

#[test]
fn only_the_admin_port_shows_the_output_of_a_check() {
    let dir = tempdir().unwrap();
    let wrapped = start(dir.path(), &[]);
    for path in ["/readyz", "/pod-readyz", "/livez", "/metrics"] {
        let body = http::get(wrapped.probe, path).unwrap().text();
        assert!(!body.contains(SECRET), "{path}: {body}");
    }
    let status = http::get(wrapped.admin, "/mgmt/v1/status").unwrap().text();
    assert!(status.contains(SECRET), "{status}");
}

/// The kernel shows a closed socket as one of root.
#[test]
fn a_client_that_closes_at_once_is_not_taken_for_root() {
    let dir = tempdir().unwrap();
    let mut wrapped = start(dir.path(), &[]);
    let script = r#"exec 3<> "/dev/tcp/$0"; printf 'POST /quitquitquit HTTP/1.0\r\n\r\n' >&3"#;
    let address = wrapped.admin.to_string().replace(':', "/");
    let mut client = child::command("bash", &["-c", script, &address]);
    users::switch(&mut client, OTHER_USER);

    wrapped.child.freeze();
    let status = client.status().unwrap();
    wrapped.child.signal(testing::Signal::SIGCONT);
    assert!(status.success());

    wait::until("the request is refused", || {
        let log = wrapped.child.log();
        log.iter()
            .any(|it| it.contains("/quitquitquit") && it.contains("403"))
    });
    assert!(wrapped.child.is_running());
}

#[test]
fn in_kubernetes_any_container_of_the_pod_may_end_a_sidecar() {
    let dir = tempdir().unwrap();
    let variables = [
        ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
        ("CONTAINER_INIT_PRE_DRAIN", "0s"),
    ];
    let mut wrapped = start(dir.path(), &variables);
    assert_eq!(
        request(wrapped.admin, "POST", "/mgmt/v1/lifecycle/drain").0,
        403
    );
    assert!(request(wrapped.admin, "POST", "/quitquitquit").0 < 300);
    assert_eq!(wrapped.child.end().code(), Some(143));
}
