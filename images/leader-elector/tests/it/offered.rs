//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;
use testing::{Child, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_leader-elector");

#[test]
fn responses_offered_by_released_versions() {
    let mut offered = Offered::new(BINARY);
    offered.add_openapi("leader-elector");
    offered.add_exit(
        "the configuration file is missing",
        &["check", "--config", "/nowhere"],
    );
    offered.add_exit(
        "no process answers the health check",
        &["healthcheck", "--probe-addr", "127.0.0.1:1"],
    );
    offered.add_exit(
        "the configuration is good",
        &["check", "--backend", "single"],
    );

    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args = format!(
        "--backend single --id a --election jobs --http {api} --probe-addr {probe} --admin-addr {admin}"
    );
    let args: Vec<&str> = args.split_whitespace().collect();
    let _child = Child::start(child::command(BINARY, &args));
    wait::until("the sidecar can lead", || {
        http::get(api, "/readyz").is_ok_and(|response| response.status == 200)
    });

    let acquired = http::post(api, "/v1/elections/jobs/acquire", "{\"metadata\": {}}").unwrap();
    let lease = acquired.json();
    let session = &lease["session"];
    let token = &lease["token"];
    let mine = format!("{{\"session\": {session}, \"token\": {token}}}");
    let all = format!(
        "{{\"renewals\": [{{\"election\": \"jobs\", \"session\": {session}, \"token\": {token}}}]}}"
    );
    let stale = "{\"token\": 1}";
    let calls = [
        ("GET", "/v1/elections", ""),
        ("GET", "/v1/elections/jobs", ""),
        ("GET", "/v1/elections/jobs/is-leader", ""),
        ("POST", "/v1/elections/jobs/acquire", "{\"holder\": \"b\"}"),
        ("POST", "/v1/elections/jobs/renew", &mine),
        ("POST", "/v1/renew", &all),
        ("POST", "/v1/elections/jobs/check", stale),
        ("POST", "/becomeLeader", ""),
        ("POST", "/renewLeadership", ""),
        ("GET", "/", ""),
        ("GET", "/isLeader", ""),
        ("GET", "/healthz", ""),
        ("GET", "/readyz", ""),
        ("POST", "/v1/elections/jobs/resign", &mine),
        ("POST", "/resign", ""),
    ];
    offered.add_json("POST /v1/elections/jobs/acquire", &lease);
    for (method, path, body) in calls {
        let response = http::call(api, method, path, &[], body).unwrap();
        offered.add(format!("status {} of {method} {path}", response.status));
        if let Ok(document) = serde_json::from_slice(&response.body) {
            offered.add_json(&format!("{method} {path}"), &document);
        }
    }
    offered.compare("answers.txt");
}
