//! Hosts with a DNS outage or with huge pages.

use testing::dns::NameServer;
use testing::{Rng, huge_pages, wait};

use crate::harness::Root;

#[test]
fn lookups_that_hang_leave_room_for_a_health_check() {
    /// `pids_limit` of the Compose fragment.
    const PROCESSES_MAX: usize = 64;
    /// `docker exec` alone needs several threads.
    const ROOM: usize = 24;
    let Some(names) = NameServer::start(&mut Rng::from_environment()) else {
        return;
    };
    names.set_records(&[]);
    let route =
        "path: /s, shards: 100, timeout: 1s, leaf: {url: 'http://leaf-{shard}.test/'}, merge: raw";
    let root = Root::start_as(&[route], &[], |command| names.used_by(&command));

    wait::until("a lookup is late", || {
        assert_ne!(root.get("/s").status, 200);
        root.child.log().concat().contains("longer than 5 seconds")
    });
    let tasks = std::fs::read_dir(format!("/proc/{}/task", root.child.pid())).unwrap();
    let threads = tasks.count();
    assert!(threads <= PROCESSES_MAX - ROOM, "{threads} threads");
}

#[test]
fn the_process_declines_huge_pages() {
    huge_pages::require();
    let root =
        Root::start(&["path: /s, shards: 1, leaf: {url: 'http://127.0.0.1:1/'}, merge: raw"]);
    assert_eq!(
        huge_pages::setting_of(root.child.pid()),
        huge_pages::DISABLED
    );
}
