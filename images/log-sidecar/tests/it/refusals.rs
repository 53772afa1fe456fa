//! Stores that do not respond, refuse something, or lack a function.
//!
//! Most of them are a real server behind a proxy that changes responses, because the local server cannot imitate the
//! stores of other vendors.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use testing::http;
use testing::seaweed;
use testing::server::{Request, Server, respond};

use crate::harness::{Rig, lines};

/// Saves soon and in small objects.
const SMALL: &str = "cut: {raw: 1KiB, age: 100ms}";

/// Google takes one write a second for the same object.
const WRITES_OF_OBJECT_EVERY: Duration = Duration::from_secs(1);

fn endpoint(server: &Server) -> String {
    format!("http://{}", server.address)
}

fn error(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn refusal(code: &str, message: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>")
}

/// Starts a real server behind a proxy. `refuse` gives status and code for requests that never reach
/// the server.
fn behind(
    port: u16,
    refuse: impl Fn(&Request) -> Option<(u16, &'static str)> + Send + Sync + 'static,
) -> Server {
    let store = SocketAddr::from(([127, 0, 0, 1], port));
    Server::streaming(move |request, client| match refuse(request) {
        Some((status, code)) => respond(client, status, "", refusal(code, "no")),
        None => request.forward(store, client),
    })
}

#[test]
fn commands_exit_when_the_store_does_not_respond() {
    let store = Server::start(|_| (200, String::new()));
    store.set_open(false);
    let rig = Rig::s3(&endpoint(&store), "bucket", "").with_store_keys("timeout: 600ms");
    for command in [&["ls"][..], &["cat"], &["verify"], &["probe"]] {
        let output = rig.run(command);
        assert_eq!(output.status.code(), Some(69), "{command:?}");

        let error = error(&output);
        let waiting = format!("waiting for the store {}", endpoint(&store));
        assert!(error.contains(&waiting), "{command:?}: {error}");
        let end = format!("{} has not responded for 0.6 s\n", endpoint(&store));
        assert!(error.ends_with(&end), "{command:?}: {error}");
    }
}

/// A missing permission is not an outage, and the error must name the permission.
#[test]
fn a_missing_permission_is_named() {
    let store = Server::start(|_| (403, refusal("AccessDenied", "Access Denied")));
    let rig = Rig::s3(&endpoint(&store), "bucket", "");
    for (command, permission) in [("ls", "s3:ListBucket"), ("probe", "s3:PutObject")] {
        let before = store.requests();
        let output = rig.run(&[command]);
        assert_eq!(output.status.code(), Some(69), "{command}");
        let error = error(&output);
        assert!(error.contains(permission), "{command}: {error}");
        assert!(error.contains("AccessDenied"), "{command}: {error}");
        let requests = store.requests() - before;
        assert!(
            requests <= 11,
            "{command}: {requests} requests for a refusal"
        );
    }

    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    let message = "failed to list existing objects; uploads are paused until the store responds";
    let warning = child.logged(message);
    let reason = warning["error"].as_str().unwrap();
    assert!(reason.contains("s3:ListBucket"), "{reason}");
}

/// Stores of Alibaba and Backblaze respond to a conditional write with 501, and others may respond with 400.
#[test]
fn a_store_without_conditional_writes_is_used() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    for (status, code) in [(400, "InvalidArgument"), (501, "NotImplemented")] {
        let way = behind(port, move |request| {
            let is_conditional = request.header("if-none-match").is_some();
            is_conditional.then_some((status, code))
        });
        let rig = Rig::s3(
            &endpoint(&way),
            &format!("{}/{status}", seaweed::own_bucket()),
            SMALL,
        );
        let output = rig.run(&["probe"]);
        assert_eq!(output.stdout, b"fencing=none\n", "{}", error(&output));

        rig.write("a.log", &lines(0..60));
        let child = rig.start();
        rig.finish(child, 60);
    }
}

/// Google responds with 429 if the same object is written more often than once a second.
#[test]
fn a_busy_store_is_not_taken_for_one_without_conditional_writes() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let written = Mutex::new(BTreeMap::<String, Instant>::new());
    let way = behind(port, move |request| {
        if request.method != "PUT" {
            return None;
        }
        let mut written = written.lock();
        let last = written.get(&request.path);
        if last.is_some_and(|last| last.elapsed() < WRITES_OF_OBJECT_EVERY) {
            return Some((429, "SlowDown"));
        }
        written.insert(request.path.clone(), Instant::now());
        None
    });
    let rig = Rig::s3(&endpoint(&way), &seaweed::own_bucket(), "");
    let output = rig.run(&["probe"]);
    assert_eq!(output.stdout, b"fencing=atomic\n", "{}", error(&output));
}

/// This happens when all containers of a group start at the same time.
#[test]
fn a_store_that_starts_later_is_tested_then() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let is_up = Arc::new(AtomicBool::new(false));
    let unconditional = Arc::new(AtomicUsize::new(0));
    let way = {
        let (is_up, unconditional) = (Arc::clone(&is_up), Arc::clone(&unconditional));
        behind(port, move |request| {
            if !is_up.load(Ordering::Relaxed) {
                return Some((503, "ServiceUnavailable"));
            }
            let is_object = request.method == "PUT" && request.path.contains(".zst");
            if is_object && request.header("if-none-match").is_none() {
                unconditional.fetch_add(1, Ordering::Relaxed);
            }
            None
        })
    };
    let rig = Rig::s3(&endpoint(&way), &seaweed::own_bucket(), SMALL);
    rig.write("a.log", &lines(0..60));
    let child = rig.start();
    child.logged("testing the store failed; it is tested again before the first upload");
    is_up.store(true, Ordering::Relaxed);
    rig.finish(child, 60);
    assert_eq!(unconditional.load(Ordering::Relaxed), 0);
}

/// Some stores cannot delete several objects with one request.
#[test]
fn objects_are_deleted_one_by_one_if_bulk_requests_fail() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let way = behind(port, |request| {
        let is_bulk = request.method == "POST" && request.path.contains("delete");
        is_bulk.then_some((501, "NotImplemented"))
    });
    // Logs are deleted only after they have been quiet for some time.
    let rig = Rig::s3(
        &endpoint(&way),
        &seaweed::own_bucket(),
        "cut: {raw: 1KiB, idle: 100ms}",
    );
    rig.write("a.log", &lines(0..60));
    assert!(rig.run(&["drain"]).status.success());
    assert_ne!(rig.run(&["ls"]).stdout, b"");
    testing::wait::until("all objects are deleted", || {
        let output = rig.run(&["prune", "--keep", "0s"]);
        assert_eq!(output.status.code(), Some(0), "{}", error(&output));
        rig.run(&["ls"]).stdout.is_empty()
    });
}

/// The store is a mock of Amazon's, from the Python package `moto`.
#[test]
fn objects_have_the_configured_settings() {
    let Some(programs) = testing::python::programs(testing::python::MOTO) else {
        return;
    };
    let port = testing::free_port();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let mut command = std::process::Command::new(programs.join("moto_server"));
    command.args(["-H", "127.0.0.1", "-p", &port.to_string()]);
    let _server = testing::Child::start(command);
    let lock = [("x-amz-bucket-object-lock-enabled", "true")];
    testing::wait::until("there is a bucket", || {
        let response = http::call(address, "PUT", "/bucket", &lock, "");
        response.is_ok_and(|response| response.status == 200)
    });

    let keys = "storage-class: STANDARD_IA, tags: {team: web}, metadata: {cluster: eu-1}, \
                retention: {mode: governance, period: 30d}";
    let rig = Rig::s3(&format!("http://{address}"), "bucket", SMALL).with_store_keys(keys);
    rig.write("a.log", &lines(0..60));
    let child = rig.start();
    rig.finish(child, 60);

    let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let key = listed.lines().next().unwrap().split(' ').next_back();
    let path = format!("/bucket/{}", key.unwrap());
    // The mock wants a signature for private objects, and accepts any.
    let signature = "AWS4-HMAC-SHA256 Credential=any/20300101/us-east-1/s3/aws4_request, \
                     SignedHeaders=host, Signature=0";
    let signed = [("Authorization", signature)];
    let object = http::call(address, "GET", &path, &signed, "").unwrap();
    assert_eq!(object.header("x-amz-storage-class"), Some("STANDARD_IA"));
    assert_eq!(object.header("x-amz-meta-cluster"), Some("eu-1"));
    assert_eq!(object.header("x-amz-object-lock-mode"), Some("GOVERNANCE"));
    let tags = http::call(address, "GET", &format!("{path}?tagging"), &signed, "").unwrap();
    let expected = "<Key>team</Key>";
    assert!(tags.text().contains(expected), "{}", tags.text());
}
