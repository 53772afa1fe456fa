//! The last response as the body of a renewal or resignation, and the warnings about unsafe calls.

use serde_json::{Value, json};
use testing::wait::until;
use testing::{Child, Signal, child, http};

use crate::support::{BINARY, Group};

const SEVERAL: &str = "several processes seem to share this sidecar";
const PATHS: [[&str; 2]; 2] = [
    ["/renewLeadership", "/resign"],
    [
        "/v1/elections/default/renew",
        "/v1/elections/default/resign",
    ],
];

struct Process(Child);

impl Process {
    fn start() -> Self {
        let flags = ["--backend=single", "--http=127.0.0.1:0", "--ttl=1h"];
        Self(Child::start(child::image(BINARY, &flags)))
    }

    #[track_caller]
    fn post(&self, path: &str, body: &str, status: u16) -> String {
        let response = http::post(self.0.address("http"), path, body).unwrap();
        assert_eq!(
            response.status,
            status,
            "{path} {body}: {}",
            response.text()
        );
        response.text()
    }

    /// Waits for a line that follows all earlier ones, and counts the lines with this text.
    fn count_in_log(self, text: &str) -> usize {
        self.0.signal(Signal::SIGTERM);
        self.0.logged("signal received");
        self.0
            .log()
            .iter()
            .filter(|line| line.contains(text))
            .count()
    }
}

#[test]
fn a_response_acts_only_on_its_own_lease() {
    let sidecar = Process::start();
    for [renew, resign] in PATHS {
        let first = sidecar.post("/becomeLeader", "", 200);
        let refusal = sidecar.post("/becomeLeader", "", 409);
        assert!(refusal.contains("renew it"), "{refusal}");
        sidecar.post(resign, &refusal, 422);
        let first = sidecar.post(renew, &first, 200);
        let resigned = sidecar.post(resign, &first, 200);

        let second = sidecar.post("/becomeLeader", "", 200);
        sidecar.post(renew, &first, 409);
        sidecar.post(resign, &first, 200);
        sidecar.post(resign, &resigned, 422);
        let batch = sidecar.post("/v1/renew", &format!(r#"{{"renewals":[{second}]}}"#), 200);
        assert!(batch.contains(r#""leader":true"#), "{batch}");
        sidecar.post(resign, &second, 200);
    }
    assert_eq!(sidecar.count_in_log(SEVERAL), 0);
}

#[test]
fn a_wrong_body_is_refused_and_names_its_member() {
    let sidecar = Process::start();
    let text = sidecar.post("/becomeLeader", "", 200);
    let lease: Value = serde_json::from_str(&text).unwrap();
    let mut without_session = lease.clone();
    without_session.as_object_mut().unwrap().remove("session");
    let longer = json!({"session": lease["session"], "token": lease["token"], "ttl_ms": 9000});

    for (body, member) in [
        ("{}".to_owned(), "session"),
        (without_session.to_string(), "session"),
        (text.replace("session", "sesion"), "sesion"),
        (text.replace("holder", "holdr"), "holdr"),
        (text.replace("default", "mail"), "election"),
        (longer.to_string(), "ttl_ms"),
    ] {
        for path in PATHS.as_flattened() {
            let error = sidecar.post(path, &body, 422);
            assert!(error.contains(member), "{error}");
        }
    }

    // Some JSON libraries write large numbers back as floats.
    let mut rewritten = lease;
    rewritten["deadline_boottime_ns"] = json!(1.5e17);
    rewritten["await_resign"] = json!(true);
    sidecar.post("/renewLeadership", &rewritten.to_string(), 200);
}

#[test]
fn a_response_continues_its_lease_after_a_crash_of_the_sidecar() {
    let mut group = Group::start(3, &["--ttl=1h"]);
    let lease = group.member(0).acquire(r#"{"request_id":"first"}"#);
    group.kill(0);
    group.launch(0);
    group.introduce();
    group.await_ready(0);

    let member = group.member(0);
    assert_eq!(member.post("/renewLeadership", "").1["error"], "not_holder");
    let (_, renewed) = member.post("/renewLeadership", &lease.to_string());
    assert_eq!(renewed["token"], lease["token"], "{renewed}");
}

#[test]
fn an_empty_resignation_after_a_refusal_releases_nothing() {
    for competitor in ["", r#"{"holder":"other"}"#, r#"{"wait_ms":1}"#] {
        let sidecar = Process::start();
        let lease = sidecar.post("/becomeLeader", "", 200);
        sidecar.post("/becomeLeader", competitor, 409);
        sidecar.post("/resign", "", 409);
        sidecar.post("/becomeLeader", "", 409);
        sidecar.post("/renewLeadership", "", 200);

        // The next lease has no competitor.
        sidecar.post("/resign", &lease, 200);
        sidecar.post("/becomeLeader", "", 200);
        sidecar.post("/resign", "", 200);
        assert_eq!(sidecar.count_in_log(SEVERAL), 1, "{competitor}");
    }
}

#[test]
fn empty_bodies_beside_a_waiting_process_warn() {
    let sidecar = Process::start();
    sidecar.post("/becomeLeader", "", 200);
    let address = sidecar.0.address("http");
    std::thread::spawn(move || http::post(address, "/becomeLeader", r#"{"wait_ms":3600000}"#));
    until("the sidecar warns", || {
        sidecar.post("/renewLeadership", "", 200);
        sidecar.0.log().iter().any(|line| line.contains(SEVERAL))
    });
}

#[test]
fn one_process_that_restarts_causes_no_warning() {
    let sidecar = Process::start();
    sidecar.post("/becomeLeader", r#"{"ttl_ms":2000}"#, 200);
    until("the old lease has expired", || {
        http::post(sidecar.0.address("http"), "/becomeLeader", "")
            .unwrap()
            .status
            == 200
    });
    sidecar.post("/renewLeadership", "", 200);
    sidecar.post("/resign", "", 200);
    assert_eq!(sidecar.count_in_log(SEVERAL), 0);
}

#[test]
fn ignored_parameters_are_reported() {
    let sidecar = Process::start();
    let advice = "parameters in the URL";
    sidecar.post("/becomeLeader?wait_ms=3600000", "", 200);
    assert!(
        sidecar
            .post("/becomeLeader?wait_ms=3600000", "", 409)
            .contains(advice)
    );
    assert!(!sidecar.post("/becomeLeader", "", 409).contains(advice));
    assert_eq!(sidecar.count_in_log(advice), 1);
}
