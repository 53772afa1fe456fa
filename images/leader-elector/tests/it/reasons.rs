//! While something keeps failing, the log has each reason once, also if the reasons take turns.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use serde_json::{Value, json};
use testing::server::Server;
use testing::{Child, child, free_address, wait};

use crate::support::BINARY;

/// Starts the binary with free ports and a JSON log.
fn start(flags: &str) -> Child {
    let common = "--id=a --log-format=json --http=127.0.0.1:0 --probe-addr=127.0.0.1:0";
    let flags = format!("{common} --admin-addr=127.0.0.1:0 {flags}");
    let flags: Vec<&str> = flags.split_whitespace().collect();
    Child::start(child::command(BINARY, &flags))
}

/// All warnings so far, without their times.
fn warnings(child: &Child) -> Vec<Value> {
    let lines = child.log();
    let lines = lines.iter().filter_map(|line| {
        let mut line: Value = serde_json::from_str(line).ok()?;
        line.as_object_mut()?.remove("timestamp");
        (line["level"] == "WARN").then_some(line)
    });
    lines.collect()
}

fn logged(child: &Child, reason: &str) -> bool {
    warnings(child)
        .iter()
        .any(|line| line.to_string().contains(reason))
}

/// Makes sure that no warning was logged twice.
fn assert_no_repetition(child: &Child) {
    let mut seen = Vec::new();
    for warning in warnings(child) {
        assert!(!seen.contains(&warning), "logged twice: {warning}");
        seen.push(warning);
    }
}

/// Runs the binary with a server that refuses requests for one of two `reasons`.
fn alternate(flags: &str, reasons: [&str; 2], respond: fn(usize) -> (u16, String)) {
    let reason = Arc::new(AtomicUsize::new(0));
    let current = Arc::clone(&reason);
    let server = Server::start(move |_| respond(current.load(Ordering::Relaxed)));
    let child = start(&flags.replace("SERVER", &server.address.to_string()));
    for turn in 0..4 {
        reason.store(turn % 2, Ordering::Relaxed);
        let requests = server.requests();
        wait::until("the failure is repeated", || {
            server.requests() > requests + 3 && logged(&child, reasons[turn % 2])
        });
    }
    assert_no_repetition(&child);
}

const REFUSALS: [&str; 2] = ["the first reason", "another reason"];

#[test]
fn each_failure_of_etcd_is_logged_once() {
    let respond = |reason: usize| {
        let refusal = json!({ "code": 7, "message": REFUSALS[reason] });
        (403, refusal.to_string())
    };
    let flags = "--backend=etcd --mode=auto --etcd-endpoints=http://SERVER";
    alternate(flags, REFUSALS, respond);
}

#[test]
fn each_failure_of_kubernetes_is_logged_once() {
    let respond = |reason: usize| {
        let status = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": REFUSALS[reason], "reason": "Forbidden", "code": 403,
        });
        (403, status.to_string())
    };
    let flags = "--backend=kubernetes --mode=auto --kubernetes-url=http://SERVER";
    alternate(flags, REFUSALS, respond);
}

#[test]
fn each_failure_of_the_applications_health_check_is_logged_once() {
    let respond = |reason: usize| ([500, 404][reason], String::new());
    let flags = "--backend=single --mode=auto --app-health-interval=50ms \
                 --app-health-url=http://SERVER/";
    alternate(flags, ["Internal Server Error", "Not Found"], respond);
}

#[test]
fn each_failure_of_the_webhook_is_logged_once() {
    let is_ill = Arc::new(AtomicBool::new(false));
    let application_is_ill = Arc::clone(&is_ill);
    let application = Server::start(move |_| {
        let status = if application_is_ill.load(Ordering::Relaxed) {
            500
        } else {
            200
        };
        (status, String::new())
    });
    let calls = AtomicUsize::new(0);
    let webhook = Server::start(move |_| {
        let number = calls.fetch_add(1, Ordering::Relaxed);
        ([500, 503][number % 2], String::new())
    });

    let child = start(&format!(
        "--backend=single --mode=auto --app-health-interval=50ms --app-health-url=http://{}/ \
         --on-lost=webhook:http://{}/",
        application.address, webhook.address
    ));
    child.logged("the application became the leader");
    is_ill.store(true, Ordering::Relaxed);
    wait::until("the webhook is called again", || webhook.requests() > 3);

    let message = "failed to call the --on-lost webhook; retrying";
    let errors = warnings(&child)
        .into_iter()
        .filter(|line| line["message"] == message);
    let errors = Vec::from_iter(errors.map(|line| line["error"].to_string()));
    assert_eq!(errors.len(), 2, "{errors:?}");
    assert!(
        errors[0].contains("500") && errors[1].contains("503"),
        "{errors:?}"
    );
}

#[test]
fn each_failure_of_another_member_is_logged_once() {
    let peer = free_address();
    let flags = format!(
        "--peers=a=127.0.0.1:1,b={peer} --insecure-peers --storage=memory --peer-listen=127.0.0.1:0"
    );
    let child = start(&flags);
    wait::until("a refused connection is logged", || {
        logged(&child, "refused")
    });
    let listener = TcpListener::bind(peer).unwrap();
    for _ in 0..5 {
        drop(listener.accept().unwrap());
    }
    let message = "connecting to another member failed; trying again";
    let failures = warnings(&child)
        .into_iter()
        .filter(|line| line["message"] == message);
    assert!(failures.count() > 1, "the second reason is not logged");
    assert_no_repetition(&child);
}
