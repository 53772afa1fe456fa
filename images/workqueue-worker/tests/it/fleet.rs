//! Workers for some stages, the numbers of slots, and several addresses of a queue.

use std::collections::BTreeSet;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use testing::server::{Request, Server, respond};
use testing::{Child, free_address, http, wait};

use crate::harness::{Dir, Served, program, summary};

/// Writes a file, and submits it with the name `files`.
fn submit(served: &Served, url: &str, text: &str) {
    served.dir.write("in/a", text);
    let input = served.dir.path("in");
    let output = program(&[
        "submit",
        "--run",
        "files",
        "--url",
        url,
        input.to_str().unwrap(),
    ])
    .output()
    .unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn start_worker(served: &Served, state: &str, flags: &[&str], env: &[(&str, &str)]) -> Child {
    let state = served.dir.path(state);
    let mut command = program(&[&["work", "--state", state.to_str().unwrap()], flags].concat());
    command
        .env("PATH", "/usr/bin:/bin")
        .envs(env.iter().copied());
    Child::start(command)
}

#[test]
fn a_worker_runs_only_its_stages() {
    let served = Served::new(
        r#"stages:
  a: {run: &own [sh, -c, 'echo "$OWN" | grep -q $WQ_STAGE && cp {in} {out}'], retry: {max: 1}}
  b: {needs: [a], run: *own, retry: {max: 1}}
  c: {needs: [b], run: *own, retry: {max: 1}}"#,
    );
    let _queue = served.start("serve", "queue", &[]);
    let url = served.url();
    let flags = ["--url", &url, "--stage", "a", "--stage", "c"];
    let _first = start_worker(&served, "first", &flags, &[("OWN", "a c")]);
    submit(&served, &url, "text");
    wait::until("the first stage is done", || {
        served.get("status")["stages"][1]["items"]["ready"] == 1
    });

    let env = [("OWN", "b"), ("WORKQUEUE_WORKER_STAGE", "b")];
    let _second = start_worker(&served, "second", &["--url", &url], &env);
    assert_eq!(
        summary(&served.ask(&["wait", "files"])).0,
        "done=3 dead=0 cancelled=0 left=0"
    );

    let state = served.dir.path("third");
    let mut unknown = program(&["work", "--url", &url, "--state", state.to_str().unwrap()]);
    let output = unknown
        .env("WORKQUEUE_WORKER_STAGE", "a,x")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("choose from a, b, c"),
        "{output:?}"
    );
    let misplaced = served.ask(&["--stage", "a", "cancel", "--run", "files"]);
    assert_eq!(misplaced.status.code(), Some(2), "{misplaced:?}");
}

#[test]
fn commands_that_run_at_the_same_time_have_different_slots() {
    let dir = Dir::new();
    for number in 0..40 {
        dir.write(&format!("in/{number}"), "");
    }
    // `mkdir` fails if another command has the same slot.
    let script = r#"mkdir "$0$WQ_SLOT" && echo $WQ_SLOT $PPID > {out} && rmdir "$0$WQ_SLOT""#;
    let lock = dir.path("slot");
    let command = ["sh", "-c", script, lock.to_str().unwrap()];
    let output = dir
        .each(&["-j", "2", "--max-attempts", "1"], &command)
        .output()
        .unwrap();
    assert_eq!(
        summary(&output).0,
        "done=40 dead=0 cancelled=0 left=0",
        "{output:?}"
    );

    let mut supervisors = BTreeSet::new();
    for line in dir.files("out").into_values() {
        let (slot, supervisor) = line.rsplit_once(' ').unwrap();
        assert!(["0", "1"].contains(&slot), "{line}");
        supervisors.insert(supervisor.to_owned());
    }
    assert!(supervisors.len() <= 2, "{supervisors:?}");
}

/// Each command responds only when both slots are in use. The second stage keeps its commands running.
const SLOTS: &str = r#"
stages:
  once:
    run: [sh, -c, 'touch once$WQ_SLOT; until [ -e once0 -a -e once1 ]; do sleep 0.05; done; printf $WQ_SLOT']
    stdout: out
  stays:
    mode: persistent
    stdout: out
    run:
      - sh
      - -c
      - |
        while read -r item; do
          touch stays$WQ_SLOT
          until [ -e stays0 -a -e stays1 ]; do sleep 0.05; done
          echo "{\"text\": \"$WQ_SLOT\"}"
        done
"#;

#[test]
fn persistent_commands_and_commands_of_a_shim_know_their_slots() {
    for has_shim in [false, true] {
        let served = Served::new(SLOTS);
        let _queue = served.start("serve", "queue", &[]);
        for number in 0..4 {
            served.dir.write(&format!("in/{number}"), "");
        }
        let input = served.dir.path("in");
        served.ask(&["submit", "--run", "files", input.to_str().unwrap()]);

        let start = |arguments: &[&str]| {
            let mut command = program(arguments);
            command
                .env("PATH", "/usr/bin:/bin")
                .current_dir(served.dir.path(""));
            Child::start(command)
        };
        let url = served.url();
        let mut arguments = vec!["work", "--url", &url, "--state", "worker", "-j", "2"];
        let _shim = has_shim.then(|| start(&["shim", "shim.sock"]));
        if has_shim {
            arguments.extend(["--shim", "shim.sock"]);
        }
        let _worker = start(&arguments);
        wait::until("all items are done", || {
            served.get("runs/files")["done"] == 8
        });

        let items = served.items();
        for stage in ["once", "stays"] {
            let slots = items
                .values()
                .filter(|item| item["stage"] == stage)
                .map(|item| item["outputs"][0]["text"].as_str().unwrap());
            assert_eq!(BTreeSet::from_iter(slots), ["0", "1"].into(), "{stage}");
        }
    }
}

#[test]
fn workers_and_commands_pass_over_addresses_that_refuse_hang_or_fail() {
    let served = Served::new("stages: {a: {run: [cp, '{in}', '{out}']}}");
    let _queue = served.start("serve", "queue", &[]);
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let failing =
        Server::streaming(|_: &Request, client: &mut TcpStream| respond(client, 503, "", ""));
    let addresses = [
        free_address(),
        hanging.local_addr().unwrap(),
        failing.address,
        served.at,
    ];
    let urls = addresses
        .map(|address| format!("http://{address}"))
        .join(",");

    let _worker = start_worker(&served, "worker", &[], &[("WORKQUEUE_WORKER_URL", &urls)]);
    // A file of this size is a blob.
    submit(&served, &urls, &"x".repeat(100_000));
    assert_eq!(
        summary(&served.ask(&["wait", "files"])).0,
        "done=1 dead=0 cancelled=0 left=0"
    );
}

#[test]
fn a_change_whose_response_is_lost_is_not_sent_to_another_address() {
    let served = Served::new("stages: {a: {run: ['true']}}");
    let _queue = served.start("serve", "queue", &[]);
    let queue = served.at;
    let changes = Arc::new(AtomicU64::new(0));
    let proxies = [(); 2].map(|()| {
        let changes = Arc::clone(&changes);
        Server::streaming(
            move |request: &Request, client: &mut TcpStream| -> io::Result<()> {
                if request.path != "/v1/requeue" {
                    return request.forward(queue, client);
                }
                changes.fetch_add(1, SeqCst);
                respond(client, 503, "", "")
            },
        )
    });
    let [first, second] = proxies
        .each_ref()
        .map(|proxy| format!("http://{}", proxy.address));
    let output = program(&["requeue", "--url", &format!("{first},{second}")])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    assert_eq!(changes.load(SeqCst), 1);
}

/// Half of the time for which an idle worker waits for an item.
const BEFORE_THE_LONG_POLL_ENDS: Duration = Duration::from_secs(10);

/// Starts a queue with a worker of three slots, and lets one item finish while the worker waits for two more.
/// `keys` are further keys of the stage.
fn queue_after_one_item(keys: &str) -> (Served, Child) {
    let served = Served::new("");
    let go = served.dir.path("go");
    let command = format!("[sh, -c, 'until test -e $0; do sleep 0.01; done', {go:?}]");
    let pipeline = format!("stages: {{a: {{run: {command}, {keys}}}}}");
    served.dir.write("pipeline.yaml", &pipeline);
    let queue = served.start("run", "state", &["--jobs", "3"]);

    submit(&served, &served.url(), "first");
    wait::until("the worker waits for two more items", || {
        served.get("workers")["workers"][0]["free"] == 2
    });
    served.dir.write("go", "");
    wait::until("the item is done", || {
        served.get("status")["stages"][0]["items"]["done"] == 1
    });
    (served, queue)
}

#[test]
fn the_status_shows_all_slots_of_an_idle_worker_as_free() {
    let (_served, queue) = queue_after_one_item("");
    let idle_since = Instant::now();
    wait::until("all slots are free", || {
        let response = http::get(queue.address("admin"), "/mgmt/v1/status");
        response.unwrap().json()["service"]["tables"][0]["rows"][0]["cells"][3] == "3"
    });
    let took = idle_since.elapsed();
    assert!(took < BEFORE_THE_LONG_POLL_ENDS, "it took {took:?}");
}

#[test]
fn an_idle_worker_offers_the_cpus_of_its_last_item_again() {
    // Each item needs all CPUs of the machine.
    let (served, _queue) = queue_after_one_item("cpu: 1000");
    let idle_since = Instant::now();
    let body = r#"{"items": [{"id": "b", "files": [{"name": "b", "text": ""}]}]}"#;
    assert_eq!(
        http::post(served.at, "/v1/items", body).unwrap().status,
        200
    );
    wait::until("the second item is done", || {
        served.get("status")["stages"][0]["items"]["done"] == 2
    });
    let took = idle_since.elapsed();
    assert!(took < BEFORE_THE_LONG_POLL_ENDS, "it took {took:?}");
}
