//! A service makes no result from a part of its inputs, from another input, or with an earlier image.

use testing::{Child, Signal, http};

use crate::harness::{Served, assert_says};

const PAGES: &str = "stages:
  pages: {run: [sh, -c, 'for n in 1 2 3; do echo $n > {out}.$n; done']}
  ocr: {needs: [pages], run: [sh, -c, 'until [ {name} != book.3 -o -e {meta.go} ]; do sleep 0.1; done; cp {in} {out}']}
";

fn reload(queue: &Served, server: &Child, pipeline: &str) {
    queue.dir.write("pipeline.yaml", pipeline);
    let response = http::post(server.address("admin"), "/mgmt/v1/reload", "").unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
}

#[test]
fn a_stage_that_would_lack_the_first_pages_fails_until_its_remedy_is_followed() {
    for (kind, remedy) in [("join", "`requeue`"), ("reduce", "submit the files again")] {
        let queue = Served::new(PAGES);
        let server = queue.start("run", "state", &[]);
        queue.dir.write("in/book", "x");
        let gate = format!("--meta=go={}", queue.dir.path("go").display());
        queue.submit("in", &["--run=today", &gate]);
        queue.until_count("done", 3);

        let keys = "needs: [ocr], publish: out, run: [sh, -c, 'cat {in_dir}/* > {out_dir}/all']";
        reload(
            &queue,
            &server,
            &format!("{PAGES}  all: {{kind: {kind}, {keys}}}"),
        );
        queue.dir.write("go", "");
        let output = queue.ask(&["wait", "today"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_says(&output, remedy);
        assert!(queue.dir.files("out").is_empty());

        let output = if kind == "join" {
            queue.ask(&["requeue"]);
            queue.ask(&["wait", "today"])
        } else {
            queue.submit("in", &["--wait", &gate])
        };
        assert!(output.status.success(), "{output:?}");
        assert_eq!(queue.dir.files("out")["all"], "1\n2\n3\n");
        assert!(queue.ask(&["fsck"]).status.success());
    }
}

#[test]
fn a_cancelled_page_holds_back_its_join_or_reduce_until_it_is_requeued() {
    for kind in ["join", "reduce"] {
        let keys = "needs: [ocr], publish: out, run: [sh, -c, 'cat {in_dir}/* > {out_dir}/all']";
        let queue = Served::new(&format!("{PAGES}  all: {{kind: {kind}, {keys}}}"));
        let _server = queue.start("run", "state", &[]);
        queue.dir.write("in/book", "x");
        let gate = format!("--meta=go={}", queue.dir.path("go").display());
        queue.submit("in", &["--run=today", &gate]);
        queue.until_count("done", 3);

        assert!(queue.ask(&["cancel", "--run=today"]).status.success());
        let output = queue.ask(&["wait", "today"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_says(&output, "unfinished work was cancelled");
        assert!(queue.dir.files("out").is_empty());

        queue.dir.write("go", "");
        let mut items = queue.items();
        items.retain(|_, item| item["state"] == "cancelled");
        queue.ask(&["requeue", items.keys().next().unwrap()]);
        assert!(queue.ask(&["wait", "today"]).status.success());
        assert_eq!(queue.dir.files("out")["all"], "1\n2\n3\n");
        assert!(queue.ask(&["fsck"]).status.success());
    }
}

#[test]
fn a_stage_reads_an_edited_output_but_not_that_of_another_input() {
    let queue = Served::new(
        "stages:
  clean: {run: [cp, '{in}', '{out}'], publish: latest, replace: true}
  file: {needs: [clean], run: [sh, -c, 'cp {in} {out_dir}/$WQ_RUN'], publish: months}",
    );
    let _server = queue.start("run", "state", &["--stage=clean"]);
    for (count, month) in [(1, "january"), (2, "february")] {
        queue.dir.write(&format!("{month}/export.csv"), month);
        queue.submit(month, &["--run", month]);
        queue.until_count("done", count);
    }
    queue.dir.write("latest/export.csv", "edited");

    let _worker = queue.start("work", "worker", &[]);
    assert_says(&queue.ask(&["wait", "january"]), "was overwritten");
    assert!(queue.ask(&["wait", "february"]).status.success());
    assert_eq!(
        queue.dir.files("months"),
        [("february".to_owned(), "edited".to_owned())].into()
    );

    assert!(queue.submit("january", &["--wait"]).status.success());
    assert_eq!(queue.dir.files("months")["january"], "january");
}

/// Follows the order of `several-hosts.md`. The variable `IMAGE` stands for the worker's image.
#[test]
fn all_results_come_from_the_new_image_if_the_workers_are_replaced_first() {
    let pipeline = "stages: {ocr: {run: [printenv, IMAGE], stdout: out, env: {TAG: old}, publish: out, replace: true}}";
    let mut queue = Served::new(pipeline);
    let server = queue.start("serve", "state", &[]);
    queue.env = vec![("IMAGE", "old")];
    let mut old = queue.start("work", "old", &[]);
    queue.dir.write("in/a", "a");
    queue.submit("in", &["--wait"]);

    queue.env = vec![("IMAGE", "new")];
    let _new = queue.start("work", "new", &[]);
    queue.dir.write("in/b", "b");
    queue.submit("in", &["--wait"]);
    old.signal(Signal::SIGTERM);
    old.end();
    reload(&queue, &server, &pipeline.replace("old", "new"));
    assert!(queue.submit("in", &["--wait"]).status.success());
    assert_eq!(
        Vec::from_iter(queue.dir.files("out").into_values()),
        ["new\n"; 2]
    );
}
