//! Containers that the kernel kills as a whole, because a command has filled their memory.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use testing::{Child, wait};

use crate::harness::{Served, program};

/// The command for the file `large` keeps 60 MB in memory. The others need almost nothing.
const PIPELINE: &str = r#"
stages:
  work:
    run:
      - sh
      - -c
      - 'case "$0" in */large) { head -c 60000000 /dev/zero; sleep 1000; } | tail -c 60000000;; *) sleep 1000;; esac'
      - "{in}"
    retry: {crashes: 2, base: 1ms}
"#;

const INTERRUPTED: &str = "found an item whose command was cut off when this worker was killed; \
                           the queue tries again";

/// Kills a worker and all its commands at once, as the kernel does it with a container.
fn kill_container(worker: &mut Child) {
    testing::process_tree::kill_all(worker.pid());
    worker.end();
}

/// Waits until exactly these items are running and measured, and the first one is the largest.
fn wait_until_measured(served: &Served, ids: &[String]) {
    // A restarted worker removes the previous note before it claims an item.
    wait::until("the items are running", || {
        let items = served.items();
        ids.iter().all(|id| items[id]["state"] == "leased")
    });
    let expected = json!({"largest": ids[0], "measured": ids});
    wait::until("their commands were measured", || {
        let note = fs::read(served.dir.path("state/attempts/memory.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&note).is_ok_and(|note| note == expected)
    });
}

#[test]
fn only_the_item_that_filled_the_memory_loses_attempts() {
    let served = Served::new(PIPELINE);
    let mut worker = served.start("run", "state", &["-j", "4"]);
    for name in ["large", "small-1", "small-2", "small-3"] {
        served.dir.write(&format!("in/{name}"), name);
    }
    let input = served.dir.path("in");
    served.ask(&["submit", input.to_str().unwrap()]);

    let ids = Vec::from_iter(served.items().into_keys());
    for crashes in 1..=2 {
        wait_until_measured(&served, &ids);
        kill_container(&mut worker);
        worker = served.start("run", "state", &["-j", "4"]);
        for _ in 0..4 {
            worker.logged(INTERRUPTED);
        }

        for (id, item) in served.items() {
            let expected = if id.starts_with("large@") { crashes } else { 0 };
            assert_eq!(item["crashes"].as_u64().unwrap_or(0), expected, "{item}");
        }
    }

    let states: Vec<String> = served
        .items()
        .values()
        .map(|item| item["state"].to_string())
        .collect();
    let dead = states.iter().filter(|state| *state == "\"dead\"").count();
    assert_eq!(dead, 1, "{states:?}");

    // An item that runs alone has caused the crash itself.
    let small = &ids[1..];
    served.ask(&["cancel", &small[1], &small[2]]);
    wait_until_measured(&served, &small[..1]);
    kill_container(&mut worker);
    let worker = served.start("run", "state", &["-j", "4"]);
    worker.logged(INTERRUPTED);
    assert_eq!(served.items()[&small[0]]["crashes"], 1);
}

#[test]
fn a_container_that_only_runs_commands_is_killed_in_the_same_way() {
    let served = Served::new(PIPELINE);
    let socket = served.dir.path("shim.sock");
    let socket = socket.to_str().unwrap();
    let mut shim = program(&["shim", socket]);
    shim.env("PATH", "/usr/bin:/bin");
    let mut shim = Child::start(shim);
    wait::until("the shim listens", || Path::new(socket).exists());
    let _worker = served.start("run", "state", &["-j", "3", "--shim", socket]);
    for name in ["large", "small-1", "small-2"] {
        served.dir.write(&format!("in/{name}"), name);
    }
    let input = served.dir.path("in");
    served.ask(&["submit", input.to_str().unwrap()]);

    wait_until_measured(&served, &Vec::from_iter(served.items().into_keys()));
    kill_container(&mut shim);

    wait::until("all items are back in the queue", || {
        let is_back = |item: &Value| item["state"] != "leased" || item["epoch"] != 1;
        served.items().values().all(is_back)
    });
    for (id, item) in served.items() {
        let expected = u64::from(id.starts_with("large@"));
        assert_eq!(item["crashes"].as_u64().unwrap_or(0), expected, "{item}");
    }
}
