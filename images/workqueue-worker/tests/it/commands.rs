//! The client commands.

use std::fs;
use std::process::Command;

use testing::{Child, http, wait};

use crate::harness::{Served, program, summary};

const PICKY: &str = "
stages:
  picky: {run: [sh, -c, 'cat \"$0\"; test -e fixed', '{in}'], retry: {max: 2, base: 1ms}}
  gone: {run: [no-such-program]}
";

#[test]
fn dead_items_are_listed_and_requeued() {
    let served = Served::new(PICKY);
    let fixed = served.dir.path("fixed");
    served.dir.write(
        "pipeline.yaml",
        &PICKY.replace("fixed", fixed.to_str().unwrap()),
    );
    let _queue = served.start("run", "state", &[]);
    served.dir.write("a.txt", "what is wrong with a");
    let path = served.dir.path("a.txt");
    let path = path.to_str().unwrap();
    assert_eq!(
        summary(&served.ask(&["submit", path, "--run", "one"])).0,
        "run=one new=1 known=0"
    );
    wait::until("it is dead-lettered", || {
        served.items().values().any(|item| item["state"] == "dead")
    });
    let output = served.ask(&["logs", "--stage", "picky"]);
    let log = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        log.contains("what is wrong with a") && log.contains("exit 1"),
        "{log}"
    );
    // A program that is not there is no fault of the items.
    let status = served.get("status");
    let paused = status["stages"][1]["paused"].as_str().unwrap().to_owned();
    assert!(paused.contains("no-such-program"), "{paused}");

    assert_eq!(
        summary(&served.ask(&["requeue", "--error", "another"])).0,
        "items=0"
    );
    let output = served.ask(&["wait", "one", "--timeout", "100ms"]);
    assert_eq!(summary(&output).1, Some(124));
    served.dir.write("fixed", "");
    assert_eq!(
        summary(&served.ask(&["requeue", "--error", "wrong with a"])).0,
        "items=1"
    );
    assert_eq!(
        summary(&served.ask(&["cancel", "--stage", "gone"])).0,
        "items=1"
    );
    let output = served.ask(&["wait", "one"]);
    assert_eq!(
        summary(&output),
        ("done=1 dead=0 cancelled=1 left=0".to_owned(), Some(1))
    );
}

#[test]
fn an_unreachable_queue_is_reported_as_unavailable() {
    let served = Served::new(PICKY);
    assert_eq!(summary(&served.ask(&["status"])).1, Some(69));
}

#[test]
fn a_blob_cannot_be_overwritten() {
    let served = Served::new(PICKY);
    let _queue = served.start("serve", "state", &[]);
    let path = "/v1/blobs/1.1/result";
    let put = |text: &str| {
        http::call(served.at, "PUT", path, &[], text)
            .unwrap()
            .status
    };
    assert_eq!([put("first"), put("second")], [201, 409]);
    assert_eq!(http::get(served.at, path).unwrap().text(), "first");
}

#[test]
fn fsck_reports_a_missing_blob() {
    let served = Served::new(PICKY);
    let _queue = served.start("serve", "state", &[]);
    served.dir.write("large", &"x".repeat(40_000));
    served.ask(&["submit", served.dir.path("large").to_str().unwrap()]);
    // One item for each stage that takes what is submitted.
    assert_eq!(
        summary(&served.ask(&["fsck"])),
        ("fsck: items=2 problems=0".to_owned(), Some(0))
    );
    fs::remove_dir_all(served.dir.path("state/blobs")).unwrap();
    assert_eq!(
        summary(&served.ask(&["fsck"])),
        ("fsck: items=2 problems=1".to_owned(), Some(1))
    );
}

#[test]
fn a_truncated_blob_is_not_processed() {
    let served = Served::new(PICKY);
    let _queue = served.start("serve", "state", &[]);
    served.dir.write("large", &"x".repeat(40_000));
    served.ask(&["submit", served.dir.path("large").to_str().unwrap()]);
    let blobs = served.dir.path("state/blobs");
    let (name, _) = served.dir.files("state/blobs").pop_first().unwrap();
    fs::write(blobs.join(name), "xxx").unwrap();
    let _worker = served.start("work", "worker", &[]);
    let causes = || {
        served
            .items()
            .into_values()
            .map(|it| it["attempts"][0]["cause"].to_string())
    };
    wait::until("it is found", || {
        causes().any(|cause| cause.contains("has 3 bytes of 40000"))
    });
}

#[test]
fn two_workers_cannot_share_a_state_directory() {
    let served = Served::new(PICKY);
    let _queue = served.start("run", "state", &[]);
    let (state, url) = (served.dir.path("state"), served.url());
    let args = ["work", "--state", state.to_str().unwrap(), "--url", &url];
    let output = program(&args).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && error.contains("another worker"),
        "{error}"
    );
}

#[test]
fn a_damaged_or_missing_write_ahead_log_is_reported() {
    let served = Served::new(PICKY);
    let mut queue = served.start("serve", "state", &[]);
    for name in ["a", "b", "c"] {
        served.dir.write(name, "");
        served.ask(&["submit", served.dir.path(name).to_str().unwrap()]);
    }
    queue.kill();
    let log = served.dir.path("state/queue.wal");
    let mut bytes = fs::read(&log).unwrap();
    bytes[40] ^= 1;
    fs::write(&log, bytes).unwrap();
    let state = served.dir.path("state");
    let config = served.dir.path("pipeline.yaml");
    let [state, config] = [&state, &config].map(|path| path.to_str().unwrap());
    let refused = || {
        let output = program(&["serve", "--config", config, "--state", state])
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let text = refused();
    assert!(text.contains("queue.wal is damaged at byte 0"), "{text}");
    fs::rename(
        served.dir.path("state/queue.redb"),
        served.dir.path("saved"),
    )
    .unwrap();
    let text = refused();
    assert!(
        text.contains("queue.wal does not belong to queue.redb, or queue.redb is missing"),
        "{text}"
    );
    fs::rename(
        served.dir.path("saved"),
        served.dir.path("state/queue.redb"),
    )
    .unwrap();
    fs::remove_file(log).unwrap();
    let queue = served.start("serve", "state", &[]);
    queue.logged(
        "queue.wal is missing; the queue continues without the latest changes, which it had confirmed",
    );
}

/// Counts the files of a submission.
const COUNTED: &str = "
stages:
  total: {kind: reduce, run: [sh, -c, 'cat \"$0\"/* | wc -l > \"$1\"', '{in_dir}', '{out}'], publish: totals, replace: true}
";

/// Starts to submit the directory `in`, and kills the call when the queue has some of the files.
fn interrupt_submission(served: &Served, flags: &[&str]) {
    // The call waits at a pipe without a writer. The pipe comes after the files of the first request.
    let pipe = served.dir.path("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let (url, input) = (served.url(), served.dir.path("in"));
    let paths = [&input, &pipe].map(|path| path.to_str().unwrap());
    let args = [&["submit", "--url", &url], &paths[..], flags].concat();
    let mut child = Child::start(program(&args));
    wait::until("some files are submitted", || !served.items().is_empty());
    child.kill();
    fs::remove_file(pipe).unwrap();
}

#[test]
fn a_submission_that_was_interrupted_is_completed_by_the_next_call() {
    let served = Served::new(COUNTED);
    let _queue = served.start("run", "state", &[]);
    (0..700).for_each(|at| served.dir.write(&format!("in/{at:03}"), "line\n"));
    interrupt_submission(&served, &[]);

    // It may have changed meanwhile: one file more, and another one is gone.
    served.dir.write("in/more", "line\n");
    fs::remove_file(served.dir.path("in/699")).unwrap();
    let input = served.dir.path("in");
    let input = input.to_str().unwrap();
    let output = served.ask(&["submit", "--wait", input, "--run", "other"]);
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(
        error.contains("not complete; continue it with `--run "),
        "{error}"
    );

    // The total counts only the new version of this one.
    served.dir.write("in/000", "three\nnew\nlines\n");
    let output = served.ask(&["submit", "--wait", input]);
    assert_eq!(summary(&output).1, Some(0), "{output:?}");
    let totals = served.dir.files("totals");
    let totals: Vec<&str> = totals.values().map(|total| total.trim()).collect();
    assert_eq!(totals, ["702"]);
}

#[test]
fn nothing_is_submitted_if_a_named_file_cannot_be_read() {
    let served = Served::new(COUNTED);
    let _queue = served.start("serve", "state", &[]);
    served.dir.write("in/a", "line\n");
    let [input, missing] = ["in", "missing"].map(|name| served.dir.path(name));
    let output = served.ask(&["submit", input.to_str().unwrap(), missing.to_str().unwrap()]);
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.code() == Some(1) && error.contains("missing cannot be read"),
        "{error}"
    );
    assert!(served.items().is_empty());
}

/// Each file waits for one with its name and `.go`.
const WAITING: &str = "
stages:
  slow: {run: [sh, -c, 'until test -e \"GO/$(basename \"$0\").go\"; do sleep 0.01; done; cp \"$0\" \"$1\"', '{in}', '{out}']}
  copy: {needs: [slow], run: [cp, '{in}', '{out}'], publish: results}
";

#[test]
fn submit_also_waits_for_files_that_another_call_has_submitted() {
    let served = Served::new("");
    let go = served.dir.path("go");
    let pipeline = WAITING.replace("GO", go.to_str().unwrap());
    served.dir.write("pipeline.yaml", &pipeline);
    let _queue = served.start("run", "state", &["-j", "4"]);
    let names = ["a", "b", "c"];
    names
        .iter()
        .for_each(|name| served.dir.write(&format!("in/{name}"), name));
    let [input, first] = ["in", "in/a"].map(|name| served.dir.path(name));
    let [input, first] = [&input, &first].map(|path| path.to_str().unwrap());
    served.ask(&["submit", input]);

    // One of them alone does not wait for the others.
    let url = served.url();
    let start = |path| Child::start(program(&["submit", "--wait", "--url", &url, path]));
    let mut one = start(first);
    let mut all = start(input);
    for (child, expected) in [(&one, "known=1"), (&all, "known=3")] {
        wait::until("the files are known", || {
            child.log().iter().any(|line| line.ends_with(expected))
        });
    }
    served.dir.write("go/a.go", "");
    assert_eq!(one.end().code(), Some(0));
    assert_eq!(served.dir.files("results").len(), 1);
    assert!(
        one.log()
            .iter()
            .any(|line| line.starts_with("done=2 dead=0")),
        "{:?}",
        one.log()
    );

    ["b", "c"]
        .iter()
        .for_each(|name| served.dir.write(&format!("go/{name}.go"), ""));
    assert_eq!(all.end().code(), Some(0));
    assert_eq!(served.dir.files("results").len(), 3);
    assert!(
        all.log()
            .iter()
            .any(|line| line.starts_with("done=6 dead=0")),
        "{:?}",
        all.log()
    );
}

#[test]
fn the_help_of_a_command_shows_only_flags_that_have_an_effect() {
    for (command, shown, hidden) in [
        ("wait", "--timeout <", "--listen <"),
        ("submit", "--url <", "--grace <"),
        ("export", "--store <", "--url <"),
        ("work", "--jobs <", "--redis-prefix <"),
        ("serve", "--listen <", "--jobs <"),
    ] {
        let output = program(&[command, "--help"]).output().unwrap();
        let help = String::from_utf8(output.stdout).unwrap();
        assert!(help.contains(shown) && !help.contains(hidden), "{help}");
    }
}

#[test]
fn an_unknown_stage_is_refused_with_the_list_of_stages() {
    const MESSAGE: &str = "there is no stage pikcy; choose from picky, gone";
    let served = Served::new(PICKY);
    let _queue = served.start("serve", "state", &[]);
    for command in ["requeue", "cancel", "pause", "resume", "drain"] {
        let output = served.ask(&[command, "--stage", "pikcy"]);
        assert_eq!(summary(&output), (String::new(), Some(1)), "{command}");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(MESSAGE), "{command}: {stderr}");

        let output = served.ask(&[command, "--stage", "picky"]);
        assert!(output.status.success(), "{command}: {output:?}");
    }

    let scale = http::get(served.at, "/scale/pikcy").unwrap();
    assert_eq!(scale.status, 404);
    assert_eq!(scale.json()["detail"], MESSAGE);

    let list = http::get(served.at, "/v1/items?stage=pikcy").unwrap();
    assert_eq!(list.status, 200);
    assert_eq!(list.json()["items"], serde_json::json!([]));
}
