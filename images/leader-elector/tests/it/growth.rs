//! Grows a group from one member with `--peers`, as `docs/leader-elector/members.md` describes.

use std::net::SocketAddr;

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
        let entries: Vec<String> = (0..listed)
            .map(|other| format!("app-{other}={}", self.peers[other]))
            .collect();
        let flags = [
            "--insecure-peers",
            "--http=127.0.0.1:0",
            &format!("--id=app-{number}"),
            &format!("--data-dir={}", self.data_dir(number)),
            &format!("--peer-listen={}", self.peers[number]),
            &format!("--advertise={}", self.peers[number]),
            &format!("--peers={}", entries.join(",")),
        ];
        let member = Child::start(child::image(BINARY, &flags));
        until("a quorum", || cluster(&member)["quorum"] == true);
        member
    }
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
    until("the new members vote", || {
        let cluster = cluster(&others[0]);
        let members = cluster["members"].as_array().unwrap().iter();
        members.filter(|it| it["role"] == "voter").count() == 3
    });
    stop(first);
    let mut first = hosts.start(0, 3);
    let group = cluster(&first)["group"].take();
    assert!(group.is_string());

    first.kill();
    std::fs::remove_dir_all(hosts.data_dir(0)).unwrap();
    let first = hosts.start(0, 3);
    assert_eq!(cluster(&first)["group"], group);
}
