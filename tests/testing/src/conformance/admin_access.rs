//! Tests access to the admin interface.

use std::process::Command;

use super::{Instance, Subject};
use crate::http::call;
use crate::{Child, Signal, wait};

/// The admin interface refuses requests that a web page could make a browser send. It accepts a content
/// type in upper case.
///
/// # Panics
/// A response has another status.
pub fn headers_of_the_admin_port(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    let cases: [(&[(&str, &str)], u16); 4] = [
        (&[("Host", "rebound.example")], 403),
        (&[("Origin", "http://localhost")], 403),
        (&[("Host", "localhost"), ("Host", "localhost")], 400),
        (&[("Host", "localhost"), ("Host", "rebound.example")], 400),
    ];
    for (headers, status) in cases {
        let response = call(instance.admin, "GET", "/mgmt/v1", headers, "").unwrap();
        assert_eq!(response.status, status, "{headers:?}");
    }

    let json = [("Content-Type", "Application/JSON")];
    let body = r#"{"filter":"debug"}"#;
    let response = call(instance.admin, "PUT", "/mgmt/v1/log-level", &json, body).unwrap();
    assert_eq!(
        (response.status, &response.json()["filter"]),
        (200, &"debug".into())
    );
}

/// If the token file is replaced by a named pipe, the admin interface refuses all requests, and nothing
/// blocks on reading the pipe.
///
/// # Panics
/// A request is accepted, or the image blocks.
pub fn token_file_that_becomes_a_pipe(subject: &Subject) {
    let instance = subject.instance();
    let file = instance.dir.path().join("token");
    std::fs::write(&file, "secret").unwrap();
    let flag = format!("--admin-token-file={}", file.display());
    let mut child = Child::start(instance.command_with(&[&flag]));
    instance.until_ready();
    assert_eq!(with_token(&instance), 200);
    std::fs::remove_file(&file).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(&file)
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(with_token(&instance), 401);
    assert_eq!(instance.failed_probes(), [""; 0]);
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));

    let mut child = Child::start(instance.command_with(&[&flag]));
    assert_eq!(
        child.end().code(),
        Some(2),
        "a pipe is refused as a token file"
    );
}

/// If there is already a file at the path of the admin socket, the image does not start and does not
/// change the file.
///
/// # Panics
/// The file was changed, or the image has started.
pub fn admin_socket_on_a_file(subject: &Subject) {
    let instance = subject.instance();
    let file = instance.dir.path().join("notes");
    std::fs::write(&file, "precious").unwrap();
    let flag = format!("--admin-socket={}", file.display());
    let mut child = Child::start(instance.command_with(&[&flag]));
    wait::until("the image has ended or runs", || {
        child.log_ended() || instance.status("/livez").is_some()
    });
    assert_eq!(
        std::fs::read_to_string(&file).ok().as_deref(),
        Some("precious")
    );
    assert_ne!(child.end().code(), Some(0));
}

/// Sends a request with the token, and returns the status of the response.
fn with_token(instance: &Instance) -> u16 {
    let token = [("Authorization", "Bearer secret")];
    call(instance.admin, "GET", "/mgmt/v1", &token, "")
        .expect("the admin port responds")
        .status
}
