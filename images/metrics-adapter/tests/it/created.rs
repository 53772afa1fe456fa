//! The times at which pushed series began, which only the protobuf format has.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use exposition::{Format, read};
use testing::Signal;
use testing::wait::until;

use crate::support::adapter::{Adapter, get};

fn start(dir: &Path) -> Adapter {
    let mapping = dir.join("mapping.yml");
    let text = "defaults: {drop_labels: [host]}\n\
                mappings: [{match: histogram, name: histogram, observer_type: histogram}]";
    std::fs::write(&mapping, text).unwrap();
    Adapter::statsd(&[
        &format!("--statsd.mapping-config={}", mapping.display()),
        &format!("--save-dir={}", dir.display()),
    ])
}

fn created(adapter: &Adapter, name: &str) -> Vec<Duration> {
    let accept = [("Accept", Format::Protobuf.content_type())];
    let body = get(adapter.page, "/metrics", &accept).body;
    read::page(Format::Protobuf, &body)
        .unwrap()
        .into_iter()
        .find(|it| it.name == name)
        .unwrap()
        .created
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

#[test]
fn new_series_have_their_creation_time_and_restored_ones_have_none() {
    const LINES: &str = "counter:1|c\nsummary:1|ms\nhistogram:1|ms\ngauge:2|g|#host:a";
    const NAMES: [&str; 3] = ["counter", "summary", "histogram"];
    let dir = tempfile::tempdir().unwrap();
    let mut adapter = start(dir.path());

    let before = now();
    adapter.send(LINES);
    let after = now();
    adapter.send(LINES);
    for name in NAMES {
        let time = created(&adapter, name)[0];
        assert!((before..=after).contains(&time), "{name}: {time:?}");
    }
    assert!(created(&adapter, "gauge").is_empty());

    adapter.child.signal(Signal::SIGTERM);
    until("the adapter has ended", || !adapter.child.is_running());
    let adapter = start(dir.path());
    adapter.send(LINES);
    adapter.send("new:1|c\ngauge:3|g|#host:b");
    for name in NAMES {
        assert!(created(&adapter, name).is_empty(), "{name}");
    }
    assert_eq!(created(&adapter, "new").len(), 1);
    assert!(adapter.metrics().contains("\ngauge 5\n"));
}
