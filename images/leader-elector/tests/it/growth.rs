//! Grows a group from one member with `--peers`, as `docs/leader-elector/group.md` describes.

use std::net::{SocketAddr, TcpStream};

use serde_json::Value;
use tempfile::TempDir;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, free_address, http};

use crate::support::{BINARY, finding};

/// The disks and peer addresses of three members.
struct Hosts {
    directory: TempDir,
    peers: [SocketAddr; 3],
}

impl Hosts {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            peers: std::array::from_fn(|_| free_address()),
        }
    }

    fn data_dir(&self, number: usize) -> String {
        format!("{}/app-{number}", self.directory.path().display())
    }

    /// Starts a member that lists the first `listed` members, and waits until it is in a working group.
    fn start(&self, number: usize, listed: usize) -> Child {
        in_a_group(self.spawn(number, listed, &["--insecure-peers"]))
    }

    fn spawn(&self, number: usize, listed: usize, further: &[&str]) -> Child {
        let entries: Vec<String> = (0..listed)
            .map(|other| format!("app-{other}={}", self.peers[other]))
            .collect();
        let flags = [
            "--http=127.0.0.1:0",
            &format!("--id=app-{number}"),
            &format!("--data-dir={}", self.data_dir(number)),
            &format!("--peer-listen={}", self.peers[number]),
            &format!("--advertise={}", self.peers[number]),
            &format!("--peers={}", entries.join(",")),
        ];
        Child::start(child::image(BINARY, &[&flags, further].concat()))
    }
}

fn in_a_group(member: Child) -> Child {
    until("a quorum", || cluster(&member)["quorum"] == true);
    member
}

fn count(member: &Child, role: &str) -> usize {
    let cluster = cluster(member);
    let members = cluster["members"].as_array().unwrap().iter();
    members.filter(|it| it["role"] == role).count()
}

fn cluster(member: &Child) -> Value {
    let response = http::get(member.address("admin"), "/mgmt/v1/cluster").unwrap();
    serde_json::from_slice(&response.body).unwrap_or_default()
}

fn stop(mut member: Child) {
    member.signal(Signal::SIGTERM);
    assert!(member.end().success());
}

#[test]
fn a_member_that_lists_only_itself_warns_once_it_has_peers() {
    let hosts = Hosts::new();
    let first = hosts.start(0, 1);
    assert_eq!(finding(&first, "peer list"), None);

    let second = hosts.start(1, 2);
    let warning = until_some("the finding", || finding(&first, "peer list"));
    assert_eq!(warning["level"], "warning");
    assert_eq!(finding(&second, "peer list"), None);

    stop(first);
    let first = hosts.start(0, 2);
    assert_eq!(finding(&first, "peer list"), None);
}

#[test]
fn with_the_full_list_the_first_member_rejoins_after_losing_its_disk() {
    let hosts = Hosts::new();
    let first = hosts.start(0, 1);
    let others = [1, 2].map(|number| hosts.start(number, 3));
    until("the new members vote", || count(&others[0], "voter") == 3);
    stop(first);
    let mut first = hosts.start(0, 3);
    let group = cluster(&first)["group"].take();
    assert!(group.is_string());

    first.kill();
    std::fs::remove_dir_all(hosts.data_dir(0)).unwrap();
    let first = hosts.start(0, 3);
    assert_eq!(cluster(&first)["group"], group);
}

#[test]
fn a_lone_member_without_authentication_has_no_peer_port() {
    let hosts = Hosts::new();
    let first = in_a_group(hosts.spawn(0, 1, &[]));
    assert!(TcpStream::connect(hosts.peers[0]).is_err());

    let second = hosts.spawn(1, 2, &["--insecure-peers"]);
    stop(first);
    let _first = hosts.start(0, 1);
    in_a_group(second);
}

#[test]
fn a_member_of_a_grown_group_does_not_run_without_authentication() {
    let hosts = Hosts::new();
    let first = hosts.start(0, 1);
    let second = hosts.start(1, 2);
    stop(second);
    stop(first);
    let mut first = hosts.spawn(0, 1, &[]);
    let reason = first.logged("fatal error; exiting")["reason"].to_string();
    assert!(reason.contains("--peer-secret-file"), "{reason}");
    assert_eq!(first.end().code(), Some(1));

    // Retiring the second member leaves the first one alone.
    let first = hosts.start(0, 1);
    let mut remove = child::command(BINARY, &["ctl", "members", "remove", "app-1"]);
    remove.arg(format!("--url=http://{}", first.address("admin")));
    assert!(remove.status().unwrap().success());
    until("the removal", || count(&first, "learner") == 0);
    stop(first);
    stop(in_a_group(hosts.spawn(0, 1, &[])));
}

#[test]
fn a_lone_member_keeps_its_lease_through_a_kill() {
    let hosts = Hosts::new();
    let become_leader = |member: &Child| http::post(member.address("http"), "/becomeLeader", "");
    let mut member = in_a_group(hosts.spawn(0, 1, &[]));
    assert_eq!(become_leader(&member).unwrap().status, 200);

    member.kill();
    let member = in_a_group(hosts.spawn(0, 1, &[]));
    assert_eq!(become_leader(&member).unwrap().status, 409);
}

/// The steps of `docs/leader-elector/backends.md`, back to a group that has kept its volume.
#[test]
fn tokens_keep_rising_through_changes_of_the_backend() {
    let token_of = |sidecar: Child| {
        let address = sidecar.address("http");
        let token = until_some("a lease", || {
            let response = http::post(address, "/becomeLeader", r#"{"ttl_ms":1000}"#).ok()?;
            response.json()["token"]
                .as_u64()
                .filter(|_| response.status == 200)
        });
        stop(sidecar);
        token
    };
    let floor_above = |token: u64| format!("--token-floor={}", token + 1);
    let hosts = Hosts::new();

    let first = token_of(hosts.spawn(0, 1, &[]));
    let flags = [
        "--backend=single",
        "--http=127.0.0.1:0",
        &floor_above(first),
    ];
    let second = token_of(Child::start(child::image(BINARY, &flags)));
    let floor = floor_above(second);
    let third = token_of(hosts.spawn(0, 1, &[&floor]));
    let after_restart = token_of(hosts.spawn(0, 1, &[&floor]));
    let tokens = [first, second, third, after_restart];
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}
