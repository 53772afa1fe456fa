//! The status shows a shard as `ok` only if the shard is known to respond.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use testing::child;
use testing::server::{Server, respond};

use crate::harness::{JSON, PROGRAM, Root};

/// The number of shards that `ctl status` shows as `ok`.
fn ok_shards(root: &Root) -> usize {
    let url = format!("http://{}", root.admin);
    let output = child::command(PROGRAM, &["ctl", "status", "--url", &url])
        .output()
        .unwrap();
    let status = String::from_utf8(output.stdout).unwrap();
    assert!(status.contains("shards"), "{status}");

    status
        .lines()
        .filter_map(|line| line.strip_prefix("ok "))
        .filter(|row| row.trim_start().starts_with(char::is_numeric))
        .count()
}

#[test]
fn shards_that_a_failed_request_has_skipped_are_not_ok() {
    let is_up = Arc::new(AtomicBool::new(true));
    let leaf_is_up = Arc::clone(&is_up);
    let leaf = Server::streaming(move |_, stream| {
        let status = if leaf_is_up.load(Relaxed) { 200 } else { 500 };
        respond(stream, status, JSON, "[1]")
    });
    let address = leaf.address;
    let root = Root::start(&[&format!(
        "path: /, shards: 4, leaf: {{url: 'http://{address}'}}, merge: concat"
    )]);
    assert_eq!(ok_shards(&root), 0);

    assert_eq!(root.get("/").status, 200);
    assert_eq!(ok_shards(&root), 4);

    is_up.store(false, Relaxed);
    assert_eq!(root.get("/").status, 502);
    assert_eq!(ok_shards(&root), 0);
}
