//! An imported queue runs beside its original, with the same `blobs`, and leaves the original's blobs alone.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Duration, SystemTime};

use testing::file_system::set_written_at;
use testing::redis::Redis;
use testing::{Child, Signal};

use crate::harness::{Dir, Served, assert_says, program, summary};

/// Large enough to become a blob.
const INPUT_BYTES: usize = 40_000;

/// A queue whose blobs are in `bucket`, if there is one.
fn queue(bucket: Option<&Dir>) -> Served {
    let blobs = bucket.map_or(String::new(), |bucket| {
        format!(
            "blobs: {{url: 'file://{}'}}",
            bucket.path("blobs").display()
        )
    });
    Served::new(&format!(
        "{blobs}
retention: {{done: 1ms}}
stages:
  first: {{run: [cp, '{{in}}', '{{out}}']}}
  second: {{needs: [first], run: [cp, '{{in}}', '{{out}}'], publish: out}}
"
    ))
}

fn submit(served: &Served, name: &str, letter: &str) {
    let path = format!("in/{name}");
    served.dir.write(&path, &letter.repeat(INPUT_BYTES));
    assert!(served.submit(&path, &[]).status.success());
}

fn stop(mut process: Child) {
    process.signal(Signal::SIGTERM);
    assert!(process.end().success());
}

fn store_of(served: &Served) -> String {
    format!("redb:{}", served.dir.path("queue").display())
}

/// Exports the stopped queue of `from`, and imports it into a store.
fn copy_queue(from: &Served, to: &Served, store: &str) {
    let file = to.dir.path("backup").display().to_string();
    let state = to.dir.path("importing").display().to_string();
    let mut export = program(&["export", &file, "--store", &store_of(from)]);
    assert!(export.status().unwrap().success());

    let mut import = program(&["import", &file, "--store", store, "--state", &state]);
    let output = import.output().unwrap();
    assert_eq!(summary(&output).1, Some(0), "{output:?}");
    assert_says(&output, "gc --adopt");
}

/// The blobs below `path` that have content, by their paths.
fn blobs(dir: &Dir, path: &str) -> BTreeMap<String, String> {
    let mut files = dir.files(path);
    files.retain(|_, content| content.len() == INPUT_BYTES);
    files
}

/// Makes all blobs below `path` old enough for removal, and runs `gc`.
fn collect(served: &Served, dir: &Dir, path: &str, flags: &[&str]) {
    for name in blobs(dir, path).keys() {
        let file = File::open(dir.path(path).join(name)).unwrap();
        set_written_at(&file, SystemTime::now() - Duration::from_hours(2));
    }
    let output = served.ask(&[&["gc"], flags].concat());
    assert!(output.status.success(), "{output:?}");
}

/// The first letter of each output.
fn outputs(served: &Served) -> Vec<String> {
    let files = served.dir.files("out").into_iter();
    files
        .map(|(name, content)| format!("{name}={}", &content[..1]))
        .collect()
}

#[test]
fn a_copy_neither_removes_nor_overwrites_the_blobs_of_its_original() {
    let redis = Redis::start(&[]);
    for (role, is_on_redis) in [("run", false), ("serve", true)] {
        let bucket = Dir::new();
        let original = queue(Some(&bucket));
        let process = original.start("serve", "queue", &[]);
        original.ask(&["pause", "second"]);
        submit(&original, "old", "o");
        stop(process);

        let copy = queue(Some(&bucket));
        let store = if is_on_redis {
            redis.url()
        } else {
            store_of(&copy)
        };
        copy_queue(&original, &copy, &store);

        // Both queues give the next item the same number.
        let _original = original.start("run", "queue", &[]);
        submit(&original, "new", "p");
        original.until_count("done", 2);
        let blobs_of_original = blobs(&bucket, "blobs");

        let _copy = copy.start(role, "queue", &["--store", &store]);
        let _worker = (role == "serve").then(|| copy.start("work", "worker", &[]));
        copy.ask(&["resume", "second"]);
        submit(&copy, "new", "t");
        copy.until_count("done", 4);
        assert_eq!(outputs(&copy), ["new=t", "old=o"]);
        collect(&copy, &bucket, "blobs", &[]);
        assert!(blobs(&bucket, "blobs") == blobs_of_original);

        original.ask(&["resume", "second"]);
        original.until_count("done", 4);
        assert_eq!(outputs(&original), ["new=p", "old=o"]);
    }
}

#[test]
fn adopted_blobs_are_removed_when_they_are_not_needed_and_each_import_asks_again() {
    let bucket = Dir::new();
    let original = queue(Some(&bucket));
    let restored = queue(Some(&bucket));
    let process = original.start("serve", "queue", &[]);
    submit(&original, "kept", "k");
    stop(process);
    copy_queue(&original, &restored, &store_of(&restored));
    let process = original.start("serve", "queue", &[]);
    submit(&original, "lost", "l");
    stop(process);

    let process = restored.start("serve", "queue", &[]);
    let listing = restored.ask(&["gc", "--dry-run"]);
    assert_says(&listing, "gc --adopt");
    assert!(!String::from_utf8_lossy(&listing.stderr).contains("another queue"));
    for flags in [&["gc", "--adopt"][..], &["gc", "--adopt", "--dry-run"]] {
        let refusal = restored.ask(flags);
        assert!(!refusal.status.success());
        assert_says(&refusal, "-lost since the import");
    }
    collect(&restored, &bucket, "blobs", &["--adopt", "--dry-run"]);
    let listing = restored.ask(&["gc", "--adopt", "--dry-run"]);
    assert!(summary(&listing).0.ends_with("-lost"), "{listing:?}");
    collect(&restored, &bucket, "blobs", &[]);
    assert_eq!(blobs(&bucket, "blobs").len(), 2);

    let lost = blobs(&bucket, "blobs").into_keys().next().unwrap();
    let newer = std::path::Path::new("blobs")
        .join(lost)
        .with_file_name("newer");
    bucket.write(newer.to_str().unwrap(), "");
    assert!(!restored.ask(&["gc", "--adopt"]).status.success());
    collect(&restored, &bucket, "blobs", &["--adopt", "--force"]);
    assert_eq!(blobs(&bucket, "blobs").len(), 1);
    assert!(restored.ask(&["fsck"]).status.success());
    stop(process);

    let trial = queue(Some(&bucket));
    copy_queue(&restored, &trial, &store_of(&trial));
    for (served, blobs_left) in [(&trial, 1), (&restored, 0)] {
        let _process = served.start("run", "queue", &[]);
        served.until_count("done", 2);
        assert_eq!(outputs(served), ["kept=k"]);
        collect(served, &bucket, "blobs", &[]);
        assert_eq!(blobs(&bucket, "blobs").len(), blobs_left);
    }
}

#[test]
fn blobs_that_were_copied_into_the_state_directory_need_no_adoption() {
    let original = queue(None);
    let process = original.start("serve", "queue", &[]);
    submit(&original, "file", "f");
    stop(process);

    let restored = queue(None);
    copy_queue(&original, &restored, &store_of(&restored));
    for (name, content) in original.dir.files("queue/blobs") {
        restored.dir.write(&format!("queue/blobs/{name}"), &content);
    }

    let _process = restored.start("run", "queue", &[]);
    restored.until_count("done", 2);
    assert_eq!(outputs(&restored), ["file=f"]);
    collect(&restored, &restored.dir, "queue/blobs", &[]);
    assert!(blobs(&restored.dir, "queue/blobs").is_empty());
}

#[test]
fn blobs_that_were_copied_into_a_store_after_the_import_are_adopted() {
    let original = queue(None);
    let process = original.start("serve", "queue", &[]);
    submit(&original, "file", "f");
    let unneeded = testing::http::call(original.at, "PUT", "/v1/blobs/9.9/unneeded", &[], "x");
    assert_eq!(unneeded.unwrap().status, 201);
    stop(process);

    let bucket = Dir::new();
    let restored = queue(Some(&bucket));
    copy_queue(&original, &restored, &store_of(&restored));
    let _process = restored.start("serve", "queue", &[]);
    for (name, content) in original.dir.files("queue/blobs") {
        bucket.write(&format!("blobs/{name}"), &content);
    }
    let output = restored.ask(&["gc", "--adopt"]);
    assert!(output.status.success(), "{output:?}");
}
