//! `wait` and `submit --wait` say what they wait for, and go on when the queue is restarted.

use testing::{Child, wait};

use crate::harness::{Served, program, summary};

fn start_submit(served: &Served) -> Child {
    let input = served.dir.path("in");
    let url = served.url();
    Child::start(program(&[
        "submit",
        "--wait",
        "--url",
        &url,
        input.to_str().unwrap(),
    ]))
}

fn wait_for_line(child: &Child, texts: &[&str]) {
    wait::until(&format!("a line with {texts:?}"), || {
        let is_meant = |line: &String| texts.iter().all(|text| line.contains(text));
        child.log().iter().any(is_meant)
    });
}

const SLOW: &str = "
stages:
  slow: {lease: 1s, run: [sh, -c, 'until test -e GO; do sleep 0.01; done; cp \"$0\" \"$1\"', '{in}', '{out}'], publish: results}
";

#[test]
fn a_restart_of_the_queue_does_not_end_the_waiting() {
    let served = Served::new("");
    let go = served.dir.path("go");
    let pipeline = SLOW.replace("GO", go.to_str().unwrap());
    served.dir.write("pipeline.yaml", &pipeline);
    let mut queue = served.start("run", "state", &[]);
    served.dir.write("in/a", "a");
    let mut submit = start_submit(&served);
    wait::until("the file is submitted", || !served.items().is_empty());

    queue.kill();
    wait_for_line(&submit, &["not reachable since", &served.url()]);
    served.dir.write("go", "");
    let _queue = served.start("run", "state", &[]);
    assert_eq!(submit.end().code(), Some(0));
    wait_for_line(&submit, &["done=1 dead=0"]);
    assert_eq!(served.dir.files("results").len(), 1);
}

#[test]
fn a_paused_stage_is_named_with_its_reason() {
    let served = Served::new("stages: {shrink: {run: [not-installed, '{in}', '{out}']}}\n");
    let _queue = served.start("run", "state", &[]);
    served.dir.write("in/a", "a");
    let submit = start_submit(&served);
    wait_for_line(
        &submit,
        &["stage shrink is paused", "not-installed", "resume shrink"],
    );
    drop(submit);

    // The stage can be named in both ways.
    for stage in [&["shrink"][..], &["--stage", "shrink"]] {
        for command in ["pause", "drain", "resume"] {
            let output = served.ask(&[&[command], stage].concat());
            assert_eq!(
                summary(&output),
                ("stages=1".to_owned(), Some(0)),
                "{command}"
            );
        }
    }
    assert_eq!(summary(&served.ask(&["requeue", "shrink"])).0, "items=0");
    assert_eq!(summary(&served.ask(&["logs", "shrink"])).1, Some(0));
    assert_eq!(summary(&served.ask(&["logs", "unknown"])).1, Some(1));
}

const ROUTES: &str = "
stages:
  copy: {run: [cp, '{in}', '{out}']}
  kinds: {needs: [copy], kind: split, route: {photo: 'name=*.jpg'}}
  photo: {needs: [kinds.photo], run: [cp, '{in}', '{out}'], publish: results}
";

#[test]
fn files_that_match_no_route_are_counted() {
    let served = Served::new(ROUTES);
    let _queue = served.start("run", "state", &[]);
    for name in ["1.JPG", "2.JPG", "3.jpg"] {
        served.dir.write(&format!("in/{name}"), name);
    }
    let input = served.dir.path("in");
    let submit = || served.ask(&["submit", "--wait", input.to_str().unwrap()]);
    let line = "done=4 dead=0 cancelled=0 left=0 unrouted=2".to_owned();
    assert_eq!(summary(&submit()), (line.clone(), Some(0)));
    let status = served.ask(&["status"]);
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    let kinds = status.lines().find(|line| line.starts_with("kinds:"));
    assert!(kinds.unwrap().ends_with(" unrouted=2"), "{status}");

    // An item that is retried counts once.
    let ids: Vec<String> = served.items().into_keys().collect();
    let copied = ids.iter().find(|id| id.starts_with("1.JPG")).unwrap();
    assert_eq!(summary(&served.ask(&["requeue", copied])).0, "items=1");
    assert_eq!(summary(&submit()), (line, Some(0)));
}
