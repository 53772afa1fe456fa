//! `deps`: further files on which a stage depends.

use std::fs;

use testing::{Child, wait};

use super::{dry_run, make, write_stages};
use crate::harness::{Dir, Served, assert_says, program};

fn project(script: &str) -> Dir {
    let dir = Dir::new();
    dir.write("in/a", "a");
    dir.write("ref/1.fa", "1");
    write_stages(
        &dir,
        &[
            ("trim", "cp {in} {out}", ""),
            (
                "map",
                script,
                "needs: [trim], deps: [./ref/*.fa], publish: out",
            ),
        ],
    );
    dir
}

#[test]
fn only_other_content_reruns_the_stage_and_a_dry_run_names_the_file() {
    let dir = project("cat {in} ref/*.fa > {out}");
    make(&dir, &[], 0, &["map", "trim"]);
    dir.write("ref/1.fa", "1");
    dir.write("ref/notes", "");
    make(&dir, &[], 0, &[]);

    for (name, change, expected) in [
        ("ref/1.fa", "has changed", "ax"),
        ("ref/2.fa", "was added", "axx"),
    ] {
        dir.write(name, "x");
        assert_eq!(dry_run(&dir, &[]), format!("map: a ({name} {change})\n"));
        make(&dir, &[], 0, &["map"]);
        assert_eq!(dir.files("out")["a"], expected);
    }

    let moved = Dir::new();
    fs::remove_dir(moved.path("in")).unwrap();
    fs::rename(dir.path(""), moved.path("")).unwrap();
    make(&moved, &[], 0, &[]);
    fs::remove_dir_all(moved.path("ref")).unwrap();
    moved.write("in/b", "b");
    assert_says(
        &make(&moved, &[], 2, &[]),
        "stages.map.deps: no file matches",
    );
}

#[test]
fn a_change_during_the_call_fails_the_item() {
    let dir = project("cp {in} {out}; echo 2 > ref/1.fa");
    assert_says(
        &make(&dir, &[], 1, &["map", "trim"]),
        "1.fa is in `deps` and has changed",
    );
    make(&dir, &[], 0, &["map"]);
}

#[test]
fn a_server_reads_the_files_before_each_submission_and_restarts_persistent_programs() {
    let served = Served::new("");
    let dir = &served.dir;
    let script = dir.path("model.sh");
    let stage =
        "mode: persistent, stdin: in, stdout: out, deps: [model.sh], publish: out, replace: true";
    dir.write(
        "pipeline.yaml",
        &format!(
            "stages: {{infer: {{run: [sh, {}], {stage}}}}}",
            script.display()
        ),
    );
    let write_model = |text| {
        dir.write(
            "model.sh",
            &format!(r#"while read -r line; do echo '{{"text": "{text}"}}'; done"#),
        )
    };
    let submit = || served.ask(&["submit", "--wait", dir.path("in").to_str().unwrap()]);
    dir.write("in/a", "a");
    write_model("old");

    let queue = served.start("run", "queue", &["-j1"]);
    for text in ["old", "new"] {
        write_model(text);
        assert!(submit().status.success());
        assert_eq!(dir.files("out")["a"], text);
    }
    drop(queue);
    let _queue = served.start("run", "queue", &[]);
    assert_says(&submit(), "already processed");

    fs::remove_file(script).unwrap();
    dir.write("in/b", "b");
    let output = submit();
    assert!(!output.status.success());
    assert_says(&output, "stages.infer.deps: no file matches");
    assert_eq!(served.items().len(), 1);
}

#[test]
fn results_do_not_outlast_a_file_that_was_added_during_the_call() {
    let dir = project("mv late.fa ref; cat {in} ref/*.fa > {out}");
    dir.write("late.fa", "2");
    assert_says(
        &make(&dir, &[], 0, &["map", "trim"]),
        "late.fa has appeared",
    );
    fs::remove_file(dir.path("ref/late.fa")).unwrap();
    make(&dir, &[], 0, &["map"]);
    assert_eq!(dir.files("out")["a"], "a1");
    make(&dir, &[], 0, &[]);
}

#[test]
fn an_edit_that_a_later_command_undoes_fails_that_item_too() {
    // The first command edits the file, and the second one restores it with its time.
    let dir = project(
        "cat ref/1.fa > {out}; if mkdir once; then cp -p ref/1.fa old; echo 2 > ref/1.fa; else mv old ref/1.fa; fi; true",
    );
    dir.write("in/b", "b");
    make(&dir, &["-j1"], 1, &["map", "map", "trim", "trim"]);
    make(&dir, &["-j1"], 0, &["map", "map"]);
    assert_eq!(Vec::from_iter(dir.files("out").values()), ["1", "1"]);
}

/// A script that reads other content than the file has before and after its first run.
fn undone_edit(file: &str, once: &str) -> String {
    format!(
        "if mkdir {once}; then printf 2 > {file}; cat {file} > {{out}}; printf 1 > {file}; touch -d 2020-01-01 {file}; \
         else cat {file} > {{out}}; fi"
    )
}

#[test]
fn results_do_not_outlast_an_edit_that_was_undone_while_their_command_ran() {
    let dir = project(&undone_edit("ref/1.fa", "once"));
    assert_says(&make(&dir, &[], 0, &["map", "trim"]), "1.fa was rewritten");
    make(&dir, &[], 0, &["map"]);
    assert_eq!(dir.files("out")["a"], "1");
    make(&dir, &[], 0, &[]);

    let served = Served::new("");
    let path = |name| served.dir.path(name).display().to_string();
    let script = undone_edit(&path("model"), &path("once"));
    let keys = "deps: [model], publish: out, replace: true";
    let pipeline = format!("stages: {{infer: {{run: [sh, -c, '{script}'], {keys}}}}}");
    served.dir.write("pipeline.yaml", &pipeline);
    served.dir.write("model", "1");
    served.dir.write("in/a", "a");
    let _queue = served.start("run", "queue", &[]);
    served.ask(&["submit", "--wait", &path("in")]);
    let repeated = served.ask(&["submit", "--wait", &path("in")]);
    assert!(repeated.status.success());
    assert_eq!(served.dir.files("out")["a"], "1");
}

#[test]
fn a_command_may_link_to_its_deps() {
    let dir = project("ln ref/1.fa linked; cp {in} {out}");
    make(&dir, &[], 0, &["map", "trim"]);
    make(&dir, &[], 0, &[]);
}

/// A server whose only stage appends the file `model` to each input.
fn served_model() -> Served {
    let served = Served::new("");
    let model = served.dir.path("model");
    let keys = "stdout: out, deps: [model], publish: out, replace: true";
    let pipeline = format!(
        "stages: {{infer: {{run: [cat, '{{in}}', {}], {keys}}}}}",
        model.display()
    );
    served.dir.write("pipeline.yaml", &pipeline);
    served.dir.write("model", "1");
    served.dir.write("in/a", "a");
    served.dir.write("in/b", "b");
    served
}

#[test]
fn results_do_not_outlast_an_edit_that_was_made_while_items_waited() {
    for role in ["run", "serve"] {
        let served = served_model();
        let input = served.dir.path("in");
        let input = input.to_str().unwrap();
        let _queue = served.start(role, "queue", &[]);
        let _worker = (role == "serve").then(|| served.start("work", "worker", &["-j1"]));
        served.ask(&["pause", "infer"]);
        served.ask(&["submit", input]);
        served.dir.write("model", "2");
        served.ask(&["resume", "infer"]);
        wait::until("the items are done", || {
            served.items().values().all(|item| item["state"] == "done")
        });
        assert_eq!(
            Vec::from_iter(served.dir.files("out").values()),
            ["a2", "b2"]
        );

        served.dir.write("model", "1");
        assert!(served.ask(&["submit", "--wait", input]).status.success());
        assert_eq!(
            Vec::from_iter(served.dir.files("out").values()),
            ["a1", "b1"],
            "{role}"
        );
    }
}

#[test]
fn watching_waits_for_a_missing_file() {
    let served = served_model();
    let _queue = served.start("serve", "queue", &[]);
    fs::remove_file(served.dir.path("model")).unwrap();
    let input = served.dir.path("in");
    let watcher = Child::start(program(&[
        "submit",
        "--watch",
        input.to_str().unwrap(),
        "--url",
        &served.url(),
    ]));
    wait::until("the file is missed", || {
        watcher.log().concat().contains("no file matches")
    });
    served.dir.write("model", "1");
    wait::until("the inputs are submitted", || served.items().len() == 2);
}
