//! A new follower is ready only after it has seen a living leader.

use super::*;
use crate::support::apiserver::ApiServer;
use crate::support::{Group, etcd};

const NO_LEADER: &str = "has not seen a living leader";

struct Follower {
    exec: Child,
    state: String,
    _directory: tempfile::TempDir,
}

impl Follower {
    fn start(sidecar: SocketAddr, election: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let state = format!("--state-file={}/state", directory.path().display());
        let exec = exec(sidecar, &[&state, "--election", election], "read line");
        exec.logged("waiting for the lease");
        Self {
            exec,
            state,
            _directory: directory,
        }
    }

    /// The check fails on a leader, so only a follower passes.
    fn readiness(&self) -> Result<(), String> {
        let arguments = ["probe", &self.state, "--ready", "false"];
        let output = child::command(BINARY, &arguments).output().unwrap();
        if output.status.success() {
            return Ok(());
        }
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

/// Returns the follower that has become ready.
fn only_a_renewed_lease_counts(of_leader: SocketAddr, of_follower: SocketAddr) -> Follower {
    let acquire = |election: &str, ttl_ms: u32| {
        let path = format!("/v1/elections/{election}/acquire");
        let body = format!(r#"{{"ttl_ms":{ttl_ms},"request_id":"{election}"}}"#);
        until("a lease", || {
            http::post(of_leader, &path, &body).is_ok_and(|it| it.status == 200)
        });
    };
    acquire("dead", 600_000);
    acquire("expiring", 6_000);
    let behind_dead = Follower::start(of_follower, "dead");
    let successor = Follower::start(of_follower, "expiring");
    let leader = exec(of_leader, &["--election=alive", "--ttl=10s"], "read line");
    leader.logged(LEADS);
    let behind_living = Follower::start(of_follower, "alive");

    successor.exec.logged(LEADS);
    assert!(!successor.exec.log().concat().contains("standing by"));
    until("the follower is ready", || {
        behind_living.readiness().is_ok()
    });
    assert!(behind_dead.readiness().unwrap_err().contains(NO_LEADER));

    // A frozen follower cannot take over when the leader is dropped.
    behind_living.exec.signal(Signal::SIGSTOP);
    behind_living
}

pub(super) fn sidecar_with(id: &str, backend: &[&str]) -> Child {
    let mut command = child::command(BINARY, backend);
    command
        .args(["--id", id, "--http=127.0.0.1:0", "--log-format=json"])
        .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]);
    Child::start(command)
}

#[test]
fn behind_one_sidecar_and_through_its_later_outage() {
    let (mut sidecar, address) = patient_sidecar(&[]);
    let follower = only_a_renewed_lease_counts(address, address);

    sidecar.kill();
    follower.exec.signal(Signal::SIGCONT);
    follower
        .exec
        .logged("failed to acquire the lease from the sidecar; retrying");
    assert_eq!(follower.readiness(), Ok(()));
}

#[test]
fn with_raft() {
    let group = Group::start(3, &[]);
    only_a_renewed_lease_counts(group.member(0).http, group.member(1).http);
}

#[tokio::test]
async fn with_etcd() {
    let server = etcd::Server::start().await;
    let backend = ["--backend=etcd", "--etcd-endpoints", &server.url()];
    let [a, b] = ["a", "b"].map(|id| sidecar_with(id, &backend));
    only_a_renewed_lease_counts(a.address("http"), b.address("http"));
}

#[test]
fn with_kubernetes_and_without_a_role() {
    let start = |id, server: &ApiServer| {
        let url = format!("--kubernetes-url={}", server.url());
        sidecar_with(
            id,
            &["--backend=kubernetes", "--election-namespace=ns", &url],
        )
    };
    let forbidding = ApiServer::start();
    forbidding.fault(|it| it.forbidden = true);
    let without_role = start("c", &forbidding);
    let follower = Follower::start(without_role.address("http"), "alive");

    let server = ApiServer::start();
    let [a, b] = ["a", "b"].map(|id| start(id, &server));
    only_a_renewed_lease_counts(a.address("http"), b.address("http"));
    assert!(follower.readiness().unwrap_err().contains(NO_LEADER));
}
