//! A watcher that outlives failures, restores and the queue's `retention`.

use std::fs;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use testing::server::{Request, Server};
use testing::{Child, Signal, wait};

use crate::harness::{Served, assert_says, program};

const PIPELINE: &str = "
retention: {done: 1ms}
stages: {copy: {run: [cp, '{in}', '{out}'], publish: out, retry: {max: 1}}}
";

fn watch(served: &Served, url: &str) -> Child {
    let mut command = program(&["submit", "--watch", "--url", url, "in"]);
    command
        .current_dir(served.dir.path(""))
        .env("TEST_WATCH_RECHECK", "1ms");
    Child::start(command)
}

/// Starts a watcher whose requests pass `inspect` on their way to the queue.
fn watch_through(
    served: &Served,
    inspect: impl Fn(&Request) + Send + Sync + 'static,
) -> (Child, Server) {
    let queue_address = served.at;
    let proxy = Server::streaming(move |request, client| {
        inspect(request);
        request.forward(queue_address, client)?;
        client.shutdown(Shutdown::Both)
    });
    (watch(served, &format!("http://{}", proxy.address)), proxy)
}

fn until_copied(served: &Served) {
    wait::until("each input has its output", || {
        served.dir.files("out") == served.dir.files("in")
    });
}

#[test]
fn a_file_that_is_renamed_during_an_upload_is_submitted_under_its_new_name() {
    let served = Served::new(PIPELINE);
    let _queue = served.start("run", "queue", &[]);
    // The last file is opened only after the first upload has ended.
    for number in 0..10 {
        served
            .dir
            .write(&format!("in/{number}"), &"x".repeat(40_000));
    }
    let dir = served.dir.path("in");
    let _watcher = watch_through(&served, move |request| {
        if request.method == "PUT" {
            let _ = fs::rename(dir.join("9"), dir.join("renamed"));
        }
    });
    // A listing during the rename can lack both names.
    wait::until("the new name has an output", || {
        served.dir.path("out/renamed").exists()
    });
    until_copied(&served);
}

#[test]
fn items_and_blobs_that_a_restore_has_lost_are_submitted_again() {
    let served = Served::new(PIPELINE);
    let [backup, state, restored] =
        ["backup", "queue", "restored"].map(|it| served.dir.path(it).display().to_string());
    let mut queue = served.start("serve", "queue", &[]);
    served.dir.write("in/before", &"x".repeat(40_000));
    let _watcher = watch(&served, &served.url());
    served.until_count("ready", 1);
    queue.signal(Signal::SIGTERM);
    queue.end();
    assert!(
        program(&["export", &backup, "--state", &state])
            .status()
            .unwrap()
            .success()
    );

    let queue = served.start("serve", "queue", &[]);
    served.dir.write("in/after", "text");
    served.until_count("ready", 2);
    drop(queue);

    assert!(
        program(&["import", &backup, "--state", &restored])
            .status()
            .unwrap()
            .success()
    );
    let _queue = served.start("run", "restored", &[]);
    until_copied(&served);
}

#[test]
fn a_watcher_keeps_asking_for_its_files_and_repeats_none_that_another_call_has_sent() {
    let served = Served::new(PIPELINE);
    let _queue = served.start("run", "queue", &[]);
    served.dir.write("in/a", "text");
    served.submit("in", &["--wait"]);
    let queries = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&queries);
    let _watcher = watch_through(&served, move |request| {
        counter.fetch_add(request.path.ends_with("/known").into(), Relaxed);
    });
    wait::until("the item is marked", || {
        served.items().values().all(|item| item["remember"] == true)
    });

    served.ask(&["gc"]);
    queries.store(0, Relaxed);
    wait::until("the record is renewed twice", || queries.load(Relaxed) >= 2);
    served.dir.write("in/b", "text");
    until_copied(&served);
    assert_eq!(served.items().len(), 1);
}

#[test]
fn a_watcher_refuses_only_reports_that_each_file_would_replace() {
    let served = Served::new(
        "stages:
           copy: {run: [cat], publish: out, replace: true}
           batch: {kind: reduce, needs: [copy], run: [cat]}
           total: {kind: reduce, needs: [copy], run: [cat]}
           chart: {needs: [total], run: [cat], publish: charts, replace: true}",
    );
    let _queue = served.start("serve", "queue", &[]);
    let output = served.submit("in", &["--watch"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_says(&output, "`reduce` stage total");
}

#[test]
fn a_file_that_cannot_be_submitted_is_named_and_blocks_no_other() {
    let served = Served::new(PIPELINE);
    let _queue = served.start("run", "queue", &[]);
    let long_path = format!("in/{}too-long", format!("{}/", "d".repeat(200)).repeat(6));
    for path in ["in/a", "in/refused", "in/z", &long_path] {
        served.dir.write(path, &"x".repeat(40_000));
    }
    let queue_address = served.at;
    let proxy = Server::streaming(move |request, client| {
        if request.method == "PUT" && request.path.ends_with("-refused") {
            return testing::server::respond(client, 422, "", "no room");
        }
        request.forward(queue_address, client)?;
        client.shutdown(Shutdown::Both)
    });

    let watcher = watch(&served, &format!("http://{}", proxy.address));
    wait::until("the other files have their outputs", || {
        served.dir.files("out").into_keys().eq(["a", "z"])
    });
    let log = watcher.log().concat();
    assert!(log.contains("uploading in/refused"), "{log}");
    assert!(log.contains("too-long has too long a path"), "{log}");
}

#[test]
fn a_file_that_is_put_back_gets_its_output_back_also_after_expiry_and_a_restart() {
    let served = Served::new(&PIPELINE.replace("publish: out", "publish: out, replace: true"));
    let _queue = served.start("run", "queue", &[]);
    let [input, copy] = ["in/prices", "copy"].map(|name| served.dir.path(name));
    served.dir.write("in/prices", "correct");
    let mut watcher = watch(&served, &served.url());
    until_copied(&served);

    for restarts in [false, true] {
        fs::rename(&input, &copy).unwrap();
        served.dir.write("in/prices", "a mistake");
        until_copied(&served);
        if restarts {
            drop(watcher);
            wait::until("the items have expired", || {
                served.ask(&["gc"]);
                served.items().is_empty()
            });
            fs::rename(&copy, &input).unwrap();
            watcher = watch(&served, &served.url());
        } else {
            fs::rename(&copy, &input).unwrap();
        }
        until_copied(&served);
    }
    drop(watcher);
}
