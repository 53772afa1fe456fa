//! A Raft group of leader-elector with many elections and waiting candidates.

use std::io::Write;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use e2e::wait;
use serde_json::{Value, json};
use testing::http;

use super::project::Project;
use super::{DONE_WITHIN, at_once};

const CLIENTS: usize = 160;
const ELECTIONS_PER_CLIENT: usize = 16;
const RENEWALS: usize = 20;

const MEMBERS: [&str; 3] = ["leader-elector-0", "leader-elector-1", "leader-elector-2"];
const SECRET: &str = "a-secret-that-only-this-test-uses";
const COMPOSE: &str = r#"
services:
  pod-0: &pod
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::4040"]
  pod-1: *pod
  pod-2: *pod
  leader-elector-0: &member
    extends: {file: recipes/sidecars/leader-elector.yml, service: leader-elector}
    network_mode: service:pod-0
    command: [--id, a]
    volumes: [".:/test:ro", /var/lib/leader-elector]
    environment:
      LEADER_ELECTOR_PEERS: a=pod-0:4041,b=pod-1:4041,c=pod-2:4041
      LEADER_ELECTOR_PEER_SECRET_FILE: /test/secret
      LEADER_ELECTOR_HTTP: 0.0.0.0:4040
      LEADER_ELECTOR_HTTP_TOKEN_FILE: /test/secret
      LEADER_ELECTOR_TTL: 10m
      LEADER_ELECTOR_READY_NEEDS_QUORUM: "true"
  leader-elector-1: {<<: *member, network_mode: "service:pod-1", command: [--id, b]}
  leader-elector-2: {<<: *member, network_mode: "service:pod-2", command: [--id, c]}
"#;

/// The usual input is 16 clients that renew up to 16 leases each at one member. Here 160 clients do that with 2,560
/// elections, while 160 candidates wait at another member. Each candidate then takes over with a higher token.
#[test]
fn holds_ten_times_the_elections_and_clients() -> Result<()> {
    let project = Project::new(COMPOSE, &[("secret", SECRET)])?;
    project.run(&MEMBERS, || {
        let member = project.compose.address("pod-0", 4040)?;
        let other_member = project.compose.address("pod-1", 4040)?;
        let leases = at_once(CLIENTS, |client| acquire_all(member, client))?;

        let mut candidates = Vec::new();
        for client in 0..CLIENTS {
            let path = format!("/v1/elections/e-{client}-0/acquire");
            let mut stream = http::connect(other_member, DONE_WITHIN)?;
            stream.write_all(&request(&path, &json!({"wait_ms": 600_000})))?;
            candidates.push(stream);
        }

        at_once(CLIENTS, |client| renew_all(member, &leases[client]))?;
        at_once(CLIENTS, |client| {
            let lease = &leases[client][0];
            let resignation = json!({"session": lease["session"], "token": lease["token"]});
            call(
                member,
                &format!("/v1/elections/e-{client}-0/resign"),
                &resignation,
            )?;

            let response = http::exchange(&candidates[client], b"")?;
            ensure!(response.status == 200, "{}", response.text());
            ensure!(response.json()["token"].as_u64() > lease["token"].as_u64());
            Ok(())
        })?;
        Ok(())
    })
}

/// Acquires the elections of a client, and returns the renewal for each.
fn acquire_all(member: SocketAddr, client: usize) -> Result<Vec<Value>> {
    let acquire = |number| {
        let election = format!("e-{client}-{number}");
        let path = format!("/v1/elections/{election}/acquire");
        let lease = call(member, &path, &json!({"request_id": election}))?;
        Ok(json!({"election": election, "session": lease["session"], "token": lease["token"]}))
    };
    (0..ELECTIONS_PER_CLIENT).map(acquire).collect()
}

fn renew_all(member: SocketAddr, leases: &[Value]) -> Result<()> {
    for _ in 0..RENEWALS {
        let response = call(member, "/v1/renew", &json!({"renewals": leases}))?;
        for (index, lease) in leases.iter().enumerate() {
            let result = &response["results"][index];
            let is_refused = result["error"] == "not_renewed";
            ensure!(is_refused || result["token"] == lease["token"], "{result}");
        }
    }
    Ok(())
}

/// Sends a request, and repeats it while the group is too busy to decide.
fn call(member: SocketAddr, path: &str, body: &Value) -> Result<Value> {
    wait::until(path, DONE_WITHIN, || {
        let response = http::exchange(http::connect(member, DONE_WITHIN)?, &request(path, body))?;
        ensure!(
            [200, 503, 504].contains(&response.status),
            "{path}: {}",
            response.text()
        );
        Ok((response.status == 200).then(|| response.json()))
    })
}

fn request(path: &str, body: &Value) -> Vec<u8> {
    let bearer = format!("Bearer {SECRET}");
    let headers = [
        ("Authorization", bearer.as_str()),
        ("Content-Type", "application/json"),
    ];
    http::request("POST", path, &headers, &body.to_string())
}
