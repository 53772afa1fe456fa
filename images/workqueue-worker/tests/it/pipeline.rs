//! Pipelines whose queue and workers are processes of their own.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use testing::proxy::{Fault, FaultProxy};
use testing::{Signal, http, wait};

use crate::harness::{Served, summary};

/// Counts the words of texts, each in three pieces.
const WORDS: &str = "
pipeline: words
stages:
  split: {run: [sh, -c, 'split -n l/3 \"$0\" \"$1/\"', '{in}', '{out_dir}'], lease: 2s}
  count: {needs: [split], run: [wc, -w], stdin: in, stdout: out, lease: 2s, retry: {base: 10ms}}
  total:
    kind: join
    lease: 2s
    needs: [count]
    run: [sh, -c, 'echo $(($(cat \"$0\"/* | paste -sd+))) > \"$1\"', '{in_dir}', '{out}']
    publish: results
";

#[test]
fn words_are_counted_by_workers_that_are_killed() {
    let served = Served::new(WORDS);
    let mut queue = served.start("serve", "queue", &[]);
    let texts = 12;
    for at in 0..texts {
        let lines = (0..=at)
            .map(|line| format!("some {line} words\n"))
            .collect::<String>();
        served
            .dir
            .write(&format!("texts/{at}.txt"), &lines.repeat(10));
    }
    let dir = served.dir.path("texts");
    let output = served.ask(&["submit", dir.to_str().unwrap(), "--run", "all"]);
    assert_eq!(
        summary(&output),
        (format!("run=all new={texts} known=0"), Some(0))
    );
    let mut workers: Vec<_> = (0..3)
        .map(|at| served.start("work", &format!("worker{at}"), &["-j", "2"]))
        .collect();
    let done = || served.get("status")["stages"][1]["items"]["done"].clone();
    wait::until("some are counted", || done().as_u64() > Some(3));
    workers[0].kill();
    workers[1].signal(Signal::SIGSTOP);
    queue.kill();
    let _queue = served.start("serve", "queue", &[]);
    let output = served.ask(&["wait", "all"]);
    let items = texts * 5;
    assert_eq!(
        summary(&output),
        (format!("done={items} dead=0 cancelled=0 left=0"), Some(0))
    );
    workers[1].signal(Signal::SIGCONT);
    // One result for each text, and each is right.
    let results = served.dir.files("results");
    let mut totals: Vec<u32> = results
        .values()
        .map(|total| total.trim().parse().unwrap())
        .collect();
    totals.sort_unstable();
    let expected: Vec<u32> = (1..=texts).map(|lines| lines * 30).collect();
    assert_eq!(totals, expected);
    let output = served.ask(&["fsck"]);
    assert_eq!(
        summary(&output),
        (format!("fsck: items={items} problems=0"), Some(0))
    );
}

#[test]
fn an_autoscaler_learns_how_many_workers_a_stage_needs() {
    let served = Served::new("stages: {sleep: {run: [sleep, '60']}}");
    let _queue = served.start("serve", "queue", &[]);
    for name in ["a", "b", "c", "d", "e"] {
        served.dir.write(&format!("files/{name}"), name);
    }
    let files = served.dir.path("files");
    let _ = served.ask(&["submit", files.to_str().unwrap()]);
    let scale = |path: &str| {
        let response = http::get(served.at, &format!("/scale{path}")).unwrap();
        (response.status, response.json())
    };

    let expected = json!({"backlog": 5, "inflight": 0, "desired": 5});
    assert_eq!(scale("/sleep"), (200, expected.clone()));
    assert_eq!(scale(""), (200, expected));

    // Running items need their worker as well, so that it is not stopped.
    let _worker = served.start("work", "worker", &["--jobs", "2"]);
    let expected = json!({"backlog": 3, "inflight": 2, "desired": 3});
    wait::until("two items run", || {
        scale("/sleep?slots=2") == (200, expected.clone())
    });

    // Nothing of a paused stage can start, however many workers there are.
    let _ = served.ask(&["pause", "sleep"]);
    let expected = json!({"backlog": 0, "inflight": 2, "desired": 1});
    assert_eq!(scale("/sleep?slots=2"), (200, expected));

    assert_eq!(scale("/unknown").0, 404);
    assert_eq!(scale("/sleep?slots=0").0, 400);
}

/// Upper case, by a program that is started once.
const STAYS: &str = r#"
stages:
  upper:
    mode: persistent
    run:
      - python3
      - -uc
      - |
        import json, os, sys
        for line in sys.stdin:
            item = json.loads(line)
            text = open(item["in"]).read()
            if text == "bad":
                print(json.dumps({"error": "it is bad", "retry": False}))
            elif text == "deadly" and item["attempt"] == 1:
                os._exit(3)
            else:
                open(item["out"], "w").write(text.upper() + str(os.getpid()))
                print("{}")
    retry: {base: 1ms}
  told:
    needs: [upper]
    mode: persistent
    stdin: in
    stdout: out
    run:
      - python3
      - -uc
      - |
        import json, sys
        for line in sys.stdin:
            print(json.dumps({"text": json.loads(line)["text"] * 2}))
"#;

#[test]
fn a_persistent_command_gets_one_item_after_the_other() {
    testing::needs::program("python3");
    let served = Served::new(STAYS);
    let _queue = served.start("run", "state", &["-j", "1"]);
    for at in 0..100 {
        served.dir.write(&format!("texts/{at}"), "good ");
    }
    served.dir.write("texts/bad", "bad");
    served.dir.write("texts/deadly", "deadly");
    let dir = served.dir.path("texts");
    let output = served.ask(&["submit", dir.to_str().unwrap(), "--wait"]);
    assert_eq!(
        summary(&output),
        ("done=202 dead=1 cancelled=0 left=0".to_owned(), Some(1))
    );
    let items = served.items();
    let outputs = items
        .values()
        .filter_map(|item| item["outputs"][0]["text"].as_str());
    let processes: BTreeSet<_> = outputs
        .inspect(|text| assert_eq!(text[..text.len() / 2], text[text.len() / 2..]))
        .map(|text| text.trim_start_matches(char::is_alphabetic))
        .collect();
    assert_eq!(
        processes.len(),
        2,
        "one until it died, and one after it: {processes:?}"
    );
}

/// Outputs that are published on the way, and larger than what an item holds.
const PUBLISHED: &str = r#"
stages:
  split: {run: [sh, -c, 'for part in "1?" "2#" "3%41"; do cat "$0" "$0" > "$1/$part"; done', "{in}", "{out_dir}"]}
  copy: {needs: [split], run: [sh, -c, 'mkfifo "$WQ_PROGRESS"; mkdir -p "$TMPDIR/x/y"; chmod 0 "$TMPDIR/x"; cat "$0" > "$1"', "{in}", "{out}"], publish: copies}
  join: {kind: join, needs: [copy], run: [sh, -c, 'cat "$0"/* | wc -c > "$1"', "{in_dir}", "{out}"]}
"#;

#[test]
fn the_next_stage_reads_files_that_a_stage_has_published() {
    let served = Served::new(PUBLISHED);
    let _queue = served.start("serve", "queue", &[]);
    let _worker = served.start("work", "worker", &["-j", "3"]);
    served.dir.write("text", &"x".repeat(30_000));
    let path = served.dir.path("text");
    let output = served.ask(&["submit", path.to_str().unwrap(), "--wait"]);
    assert_eq!(
        summary(&output),
        ("done=5 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    assert_eq!(served.dir.files("copies").len(), 3);
    let items = served.items();
    let joined = items.values().find(|item| item["stage"] == "join").unwrap();
    assert_eq!(
        joined["outputs"][0]["text"].as_str().map(str::trim),
        Some("180000")
    );
}

/// A queue whose command blocks until the test releases it.
const SLOW: &str = r#"
stages:
  slow: {run: [sh, -c, 'until test -e go; do sleep 0.01; done; cat "$0" > "$1"', "{in}", "{out}"], publish: results, retry: {base: 1ms}}
"#;

/// The command continues when the file `go` exists.
fn slow() -> Served {
    let served = Served::new(SLOW);
    let go = served.dir.path("go;");
    served
        .dir
        .write("pipeline.yaml", &SLOW.replace("go;", &go.to_string_lossy()));
    served
}

#[test]
fn the_result_of_a_cancelled_item_is_not_published() {
    let served = slow();
    let worker = served.start("run", "state", &[]);
    served.dir.write("text", "late");
    let path = served.dir.path("text");
    served.ask(&["submit", path.to_str().unwrap(), "--run", "one"]);
    wait::until("it is under way", || {
        served.items().values().any(|it| it["state"] == "leased")
    });
    served.ask(&["cancel", "--run", "one"]);
    served.dir.write("go", "");
    worker.logged("the item was cancelled, or its lease had expired; the result was discarded");
    assert_eq!(served.dir.files("results"), [].into());
}

#[test]
fn a_retry_does_not_overwrite_an_existing_file() {
    let served = slow();
    served.dir.write("go", "");
    served.dir.write("results/text", "precious");
    let _worker = served.start("run", "state", &[]);
    // Two files that differ in their directories alone are two items.
    for dir in ["a", "b"] {
        served.dir.write(&format!("{dir}/text"), dir);
    }
    let [a, b] = ["a", "b"].map(|name| served.dir.path(name).to_string_lossy().into_owned());
    let output = served.ask(&["submit", &a, &b, "--wait"]);
    assert_eq!(
        summary(&output),
        ("done=0 dead=2 cancelled=0 left=0".to_owned(), Some(1))
    );
    assert_eq!(served.dir.files("results")["text"], "precious");
}

/// Blobs in a real server that speaks S3.
const STORED: &str = r#"
blobs: {url: "s3://bucket/queue", endpoint: "http://127.0.0.1:PORT"}
stages:
  grow: {run: [sh, -c, 'for at in $(seq 300); do cat "$0"; done > "$1"', "{in}", "{out}"]}
  sum: {needs: [grow], run: [sha256sum], stdin: in, stdout: out}
"#;

#[test]
fn large_files_go_through_an_object_store() {
    let store = tempfile::tempdir().unwrap();
    let Some((_store, port)) = testing::seaweed::start(store.path()) else {
        return;
    };
    // At first the store is flaky: some responses are lost, and others are slow.
    let bad = |number, _| match number {
        0 | 5 => Fault::Close,
        1 | 6 => Fault::Reset(0),
        3 | 8 => Fault::Slow(10_000, Duration::from_millis(1)),
        _ => Fault::None,
    };
    let store = FaultProxy::start(([127, 0, 0, 1], port).into(), bad);
    let mut served = Served::new(&STORED.replace("PORT", &store.address.port().to_string()));
    served.env = vec![
        ("AWS_ACCESS_KEY_ID", "any"),
        ("AWS_SECRET_ACCESS_KEY", "any"),
    ];
    let _queue = served.start("run", "queue", &[]);
    let text = "a text that is larger than what an item holds\n".repeat(1000);
    served.dir.write("text", &text);
    let path = served.dir.path("text");
    let output = served.ask(&["submit", path.to_str().unwrap(), "--wait"]);
    assert_eq!(
        summary(&output),
        ("done=2 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    served.dir.write("grown", &text.repeat(300));
    let grown = served.dir.path("grown");
    let expected = std::process::Command::new("sha256sum")
        .arg(grown)
        .output()
        .unwrap()
        .stdout;
    let items = served.items();
    let sum = items.values().find(|item| item["stage"] == "sum").unwrap();
    let sum = sum["outputs"][0]["text"].as_str().unwrap();
    assert_eq!(sum[..64], String::from_utf8_lossy(&expected)[..64]);
}

/// Programs that are given names in braces.
const PROGRAMS: &str = r#"
stages:
  shell: {run: [sh, -c, 'cat {in} | cat > "{out}"'], publish: results}
  python: {run: [python3, -c, "open('{out}', 'w').write(open('{in}').read())"], retry: {base: 1ms}}
"#;

#[test]
fn file_names_never_become_code_in_the_commands_of_stages() {
    testing::needs::program("python3");
    let served = Served::new(PROGRAMS);
    let _queue = served.start("run", "state", &[]);
    let names = [
        "two words",
        "a;touch surprise;b",
        "$(touch surprise)",
        "it's",
    ];
    for name in names {
        served.dir.write(&format!("in/{name}"), name);
    }
    let input = served.dir.path("in");
    let output = served.ask(&["submit", "--wait", input.to_str().unwrap()]);
    // One name would end a string of the second program.
    let expected = ("done=7 dead=1 cancelled=0 left=0".to_owned(), Some(1));
    assert_eq!(summary(&output), expected, "{output:?}");
    let results = served.dir.files("results");
    assert!(
        results.iter().all(|(name, text)| name == text),
        "{results:?}"
    );
    assert_eq!(results.len(), names.len());

    let items = served.items();
    let dead = items.values().find(|item| item["state"] == "dead").unwrap();
    let cause = dead["attempts"][0]["cause"].to_string();
    assert!(cause.contains("would change the program"), "{cause}");
    assert_eq!(
        dead["attempts"].as_array().unwrap().len(),
        1,
        "another attempt would not help"
    );
}

/// Both pictures would become `a.webp`.
const SAME_NAME: &str = "
stages:
  small: {run: [cp, '{in}', '{out.}.webp'], publish: results, replace: true, retry: {max: 1}}
";

#[test]
fn results_of_one_submission_never_replace_each_other() {
    let served = Served::new(SAME_NAME);
    let _queue = served.start("run", "queue", &[]);
    served.dir.write("pictures/a.png", "first");
    served.dir.write("pictures/a.jpg", "second");
    let dir = served.dir.path("pictures");
    let submit = || served.ask(&["submit", "--wait", dir.to_str().unwrap()]);
    let output = submit();
    let last = summary(&output);
    assert_eq!(
        last,
        ("done=1 dead=1 cancelled=0 left=0".to_owned(), Some(1))
    );
    let log = String::from_utf8(served.ask(&["logs"]).stdout).unwrap();
    assert!(log.contains("belongs to the same submission"), "{log}");

    // A later submission replaces the result, as the stage asks for.
    std::fs::remove_file(dir.join("a.jpg")).unwrap();
    served.dir.write("pictures/a.png", "a longer text");
    assert_eq!(summary(&submit()).1, Some(0));
    assert_eq!(served.dir.files("results")["a.webp"], "a longer text");
}

#[test]
fn a_separate_worker_runs_stages_with_exit_codes_and_publishes_the_result_of_a_fan() {
    let served = Served::new(
        "
stages:
  copy: {run: [sh, -c, 'cp {in} {out}; exit 3'], exit_codes: {3: ok}}
  sum: {kind: reduce, needs: [copy], fan: 2, run: [sh, -c, 'cat {in_dir}/* > {out}'], publish: results}
",
    );
    let _queue = served.start("serve", "queue", &[]);
    let _worker = served.start("work", "worker", &[]);
    for name in ["in/a", "in/b"] {
        served.dir.write(name, "x");
    }

    let inputs = served.dir.path("in");
    let output = served.ask(&["submit", "--wait", inputs.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    let results: Vec<String> = served.dir.files("results").into_values().collect();
    assert_eq!(results, ["xx"]);
}
