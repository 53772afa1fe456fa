//! The ways in which a stage is given its items, and what is kept of them.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;
use testing::server::Server;
use testing::{Child, Signal, free_address, wait};

use crate::harness::{Served, program, summary};

/// Each result records where its command ran.
const ELSEWHERE: &str = r#"
stages:
  slow: {run: [sh, -c, 'echo x >> begun; test "$WQ_ATTEMPT" != 1 || sleep 100; cat "$0"; echo $WHERE', "{in}"], stdout: out, retry: {base: 1ms}}
  stays:
    needs: [slow]
    mode: persistent
    stdin: in
    stdout: out
    run: [sh, -c, 'while read -r line; do echo "{\"text\": \"$WHERE again\"}"; done']
"#;

#[test]
fn commands_run_in_another_container() {
    let served = Served::new(ELSEWHERE);
    let socket = served.dir.path("shim.sock");
    let socket = socket.to_str().unwrap();
    let there = || {
        let mut shim: Command = program(&["shim", socket]);
        shim.env("PATH", "/usr/bin:/bin")
            .env("WHERE", "there")
            .current_dir(served.dir.path(""));
        Child::start(shim)
    };
    let _queue = served.start("serve", "queue", &[]);
    // It is there before the commands are.
    let _worker = served.start("work", "worker", &["--shim", socket]);
    served.dir.write("text", "done ");
    let text = served.dir.path("text");
    let output = served.ask(&["submit", "--run", "one", text.to_str().unwrap()]);
    assert_eq!(summary(&output).0, "run=one new=1 known=0");
    let mut shim = there();
    wait::until("a command runs", || served.dir.path("begun").exists());
    shim.kill();
    let _shim = there();
    let output = served.ask(&["wait", "one"]);
    assert_eq!(
        summary(&output),
        ("done=2 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    let items = served.items();
    let (id, slow) = items
        .iter()
        .find(|(_, item)| item["stage"] == "slow")
        .unwrap();
    assert_eq!(
        (&slow["crashes"], &slow["attempts"][0]["cause"]),
        (
            &1.into(),
            &"the container that ran the command exited".into()
        )
    );
    let memory_bytes = slow["usage"]["memory_bytes"].as_u64();
    assert!(memory_bytes.is_some_and(|bytes| bytes > 100_000), "{slow}");
    let stays = &items[&format!("{id}>stays")];
    assert_eq!(stays["outputs"][0]["text"], "there again");
}

#[test]
fn a_server_is_sent_a_request_for_each_item() {
    let asked = AtomicUsize::new(0);
    let server = Server::start(move |request| {
        assert_eq!(request.header("wq-stage"), Some("upper"));
        match request.text() {
            "busy" if asked.fetch_add(1, Ordering::SeqCst) == 0 => (503, "later".to_owned()),
            "bad" => (422, "it is bad".to_owned()),
            text => (200, text.to_uppercase()),
        }
    });
    let stage = format!(
        "{{mode: http, url: 'http://{}/', stdin: in, stdout: out, retry: {{base: 1ms}}}}",
        server.address
    );
    let served = Served::new(&format!("stages: {{upper: {stage}}}"));
    let _queue = served.start("run", "queue", &[]);
    for text in ["good", "bad", "busy"] {
        served.dir.write(&format!("texts/{text}"), text);
    }
    let texts = served.dir.path("texts");
    let output = served.ask(&["submit", "--wait", texts.to_str().unwrap()]);
    assert_eq!(
        summary(&output),
        ("done=2 dead=1 cancelled=0 left=0".to_owned(), Some(1))
    );
    let items = served.items();
    let outputs = items
        .values()
        .filter_map(|item| item["outputs"][0]["text"].as_str());
    assert_eq!(outputs.collect::<Vec<_>>(), ["BUSY", "GOOD"]);
    let dead = items.values().find(|item| item["state"] == "dead").unwrap();
    assert_eq!(
        dead["attempts"][0]["cause"],
        "the server responded with status 422 Unprocessable Entity: it is bad"
    );
}

#[test]
fn an_unreachable_server_costs_no_attempt_and_delays_no_other_item() {
    let away = format!("http://{}/", free_address());
    let served = Served::new(&format!(
        "stages: {{away: {{mode: http, url: '{away}'}}, here: {{run: ['true']}}}}"
    ));
    let _queue = served.start("run", "queue", &[]);
    served.dir.write("texts/one", "");
    served.dir.write("texts/two", "");
    served.ask(&["submit", served.dir.path("texts").to_str().unwrap()]);
    wait::until("the other stage is done", || {
        served.get("status")["stages"][1]["items"]["done"] == 2
    });
    let items = served.items();
    let waiting: Vec<&Value> = items
        .values()
        .filter(|item| item["stage"] == "away")
        .collect();
    assert_eq!(waiting.len(), 2);
    assert!(
        waiting
            .iter()
            .all(|item| item["failures"].is_null() && item["state"] != "dead")
    );
}

#[test]
fn logs_keep_stores_the_whole_output_of_a_command() {
    let served = Served::new("stages: {a: {run: [seq, '200000'], logs: keep}}");
    let _queue = served.start("run", "queue", &[]);
    served.dir.write("text", "");
    let text = served.dir.path("text");
    served.ask(&["submit", "--wait", text.to_str().unwrap()]);
    let items = served.items();
    let output = served.ask(&["logs", items.keys().next().unwrap()]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        text.lines()
            .skip(1)
            .map(|line| line.parse::<u64>().unwrap())
            .sum::<u64>(),
        20_000_100_000
    );
}

#[test]
fn workers_follow_a_change_of_the_pipeline() {
    let stage = |text: &str| format!("stages: {{a: {{run: [echo, {text}], stdout: out}}}}");
    let served = Served::new(&stage("old"));
    let queue = served.start("serve", "queue", &[]);
    let _worker = served.start("work", "worker", &[]);
    let made = |name: &str, code| {
        served.dir.write(name, "");
        assert_eq!(summary(&served.submit(name, &["--wait"])).1, Some(code));
        let items = served.items();
        let (_, item) = items.iter().find(|(id, _)| id.starts_with(name)).unwrap();
        item["outputs"][0]["text"]
            .as_str()
            .unwrap()
            .trim()
            .to_owned()
    };
    assert_eq!(made("one", 0), "old");
    served.dir.write("pipeline.yaml", &stage("new"));
    queue.signal(Signal::SIGHUP);
    queue.logged("configuration reloaded");
    assert_eq!(made("two", 0), "new");
    // An invalid configuration changes nothing, but the results are not those of the file.
    served
        .dir
        .write("pipeline.yaml", "stages: {a: {needs: [a], run: [x]}}");
    queue.signal(Signal::SIGHUP);
    queue.logged("reloading the configuration failed; the old one stays in use");
    assert_eq!(made("three", 1), "new");
}
