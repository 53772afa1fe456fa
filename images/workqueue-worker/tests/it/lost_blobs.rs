//! Garbage collection keeps the blobs that are still being uploaded, and `submit` sends lost ones again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::Shutdown;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use testing::file_system::set_written_at;
use testing::server::Server;
use testing::{Child, http, wait};

use crate::harness::{Served, assert_says, program, summary};

const PIPELINE: &str = "
stages:
  copy: {run: [cp, '{in}', '{out}'], retry: {max: 1}}
  publish: {needs: [copy], run: [cp, '{in}', '{out}'], publish: out, retry: {max: 1}}
";

/// A queue without workers, and inputs that are too large to be stored inline.
fn queue_with_inputs(pipeline: &str, count: usize) -> (Served, Child) {
    let served = Served::new(pipeline);
    for number in 0..count {
        served
            .dir
            .write(&format!("in/{number}"), &number.to_string().repeat(40_000));
    }
    let queue = served.start("serve", "queue", &[]);
    (served, queue)
}

/// The paths of the blobs with this text in their keys.
fn blobs(served: &Served, text: &str) -> Vec<String> {
    let names = served.dir.files("queue/blobs").into_keys();
    // An unfinished file has `#` in its name.
    names
        .filter(|it| it.contains(text) && !it.contains('#'))
        .map(|it| format!("queue/blobs/{it}"))
        .collect()
}

fn make_old(served: &Served, paths: &[String]) {
    for path in paths {
        set_written_at(
            &File::open(served.dir.path(path)).unwrap(),
            SystemTime::now() - Duration::from_hours(2),
        );
    }
}

fn put(served: &Served, key: &str, text: &str) {
    let response = http::call(served.at, "PUT", &format!("/v1/blobs/{key}"), &[], text).unwrap();
    assert_eq!(response.status, 201);
}

#[test]
fn a_slow_submit_keeps_its_blobs_and_a_suspended_one_sends_them_again() {
    testing::needs::debug_build();
    for (marker_interval, kept_count) in [("100ms", 9), ("1h", 0)] {
        let (served, _queue) = queue_with_inputs(PIPELINE, 10);
        let last_upload = Arc::new(Mutex::new(()));
        let delay = last_upload.lock();
        let proxy_lock = Arc::clone(&last_upload);
        let queue_address = served.at;
        let proxy = Server::streaming(move |request, client| {
            if request.path.ends_with("-9") {
                drop(proxy_lock.lock());
            }
            request.forward(queue_address, client)?;
            client.shutdown(Shutdown::Both)
        });
        let mut command = program(&[
            "submit",
            "--url",
            &format!("http://{}", proxy.address),
            "in",
        ]);
        command
            .current_dir(served.dir.path(""))
            .env("TEST_KEEP_BLOBS_EVERY", marker_interval);
        let mut submit = Child::start(command);

        let inputs = || {
            Vec::from_iter(
                blobs(&served, "")
                    .into_iter()
                    .filter(|it| !it.contains(".wq-keep")),
            )
        };
        wait::until("the first files are uploaded", || inputs().len() == 9);
        wait::until("a marker is written", || {
            kept_count == 0 || !blobs(&served, ".wq-keep").is_empty()
        });
        make_old(&served, &inputs());
        assert!(served.ask(&["gc"]).status.success());
        assert_eq!(inputs().len(), kept_count);

        drop(delay);
        assert!(submit.end().success(), "{:?}", submit.log());
        let _worker = served.start("work", "worker", &[]);
        served.until_count("done", 20);
        assert!(served.dir.files("out") == served.dir.files("in"));

        make_old(&served, &blobs(&served, ""));
        served.ask(&["gc"]);
        assert_eq!(blobs(&served, ".wq-keep"), [""; 0]);
    }
}

#[test]
fn the_outputs_of_an_attempt_stay_until_it_ends() {
    let (served, _queue) = queue_with_inputs("stages: {slow: {run: [sleep, '600']}}", 1);
    served.submit("in", &[]);
    let _worker = served.start("work", "worker", &[]);
    served.until_count("leased", 1);
    let item = served.items().into_values().next().unwrap();
    put(
        &served,
        &format!("{}.{}/output", item["number"], item["epoch"]),
        "text",
    );
    make_old(&served, &blobs(&served, ""));

    served.ask(&["gc"]);
    assert_eq!(blobs(&served, "/output").len(), 1);
    served.ask(&["cancel", "--stage", "slow"]);
    served.ask(&["gc"]);
    assert_eq!(blobs(&served, "/output"), [""; 0]);
}

#[test]
fn submitting_again_uploads_only_the_lost_blobs_and_retries_their_items() {
    let with_report = format!(
        "{PIPELINE}  report: {{kind: reduce, needs: [copy], run: [ls, '{{in_dir}}'], stdout: out, publish: report, replace: true}}"
    );
    for (pipeline, count, report_lines) in [(PIPELINE, 3, 0), (&with_report, 20, 20)] {
        let (served, _queue) = queue_with_inputs(pipeline, count);
        served.submit("in", &[]);
        let uploaded = blobs(&served, "submitted/");
        for path in &uploaded[..2] {
            fs::remove_file(served.dir.path(path)).unwrap();
        }
        let _worker = served.start("work", "worker", &[]);
        served.until_count("dead", 2);
        assert!(
            served
                .get("items?state=dead")
                .to_string()
                .contains("submit the same file again")
        );

        let output = served.submit("in", &["--wait"]);
        assert_eq!(summary(&output).1, Some(0), "{output:?}");
        assert_says(&output, "uploaded again: 2 files");
        assert_eq!(blobs(&served, "submitted/"), uploaded);
        assert!(served.dir.files("out") == served.dir.files("in"));
        let report: String = served.dir.files("report").into_values().collect();
        assert_eq!(report.lines().count(), report_lines);
    }
}

#[test]
fn the_blobs_of_a_call_share_a_directory_whatever_their_files_are_called() {
    let (served, _queue) = queue_with_inputs(PIPELINE, 0);
    for name in ["january/report", "february/report", &"é".repeat(120)] {
        let text = format!("{name}{}", "x".repeat(40_000));
        served.dir.write(&format!("in/{name}"), &text);
    }
    let output = served.submit("in", &[]);
    assert!(output.status.success(), "{output:?}");
    let uploaded = blobs(&served, "submitted/");
    let dirs = BTreeSet::from_iter(uploaded.iter().map(|it| Path::new(it).parent()));
    assert_eq!((uploaded.len(), dirs.len()), (3, 1), "{uploaded:?}");

    let _worker = served.start("work", "worker", &[]);
    assert!(served.submit("in", &["--wait"]).status.success());
    assert!(served.dir.files("out") == served.dir.files("in"));
}

/// A restored queue gives its next items the numbers of those that it has lost.
#[test]
fn an_output_is_not_mistaken_for_an_existing_blob_with_its_key() {
    let (served, _queue) = queue_with_inputs(PIPELINE, 1);
    served.submit("in", &[]);
    let item = served.items().into_values().next().unwrap();
    put(
        &served,
        &format!("{}.1/0", item["number"]),
        &"x".repeat(40_000),
    );

    let _worker = served.start("work", "worker", &[]);
    served.until_count("done", 2);
    assert!(served.dir.files("out") == served.dir.files("in"));
}
