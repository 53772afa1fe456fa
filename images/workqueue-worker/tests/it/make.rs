//! `make`: a pipeline in one command.

mod added_stages;
mod bystanders;
mod deps;
mod unproven;
mod user_files;

use std::fs;
use std::process::{Command, Output};

use testing::redis::Redis;
use testing::{Child, wait};

use crate::harness::{Dir, assert_says, program, summary};

const PIPELINE: &str = r#"stages:
  text: {run: [sh, text.sh, "{in}"], stdout: out, publish: texts}
  report:
    kind: reduce
    needs: [text]
    run: [sh, -c, "echo report >> starts; cat {in_dir}/* > {out_dir}/all"]
    publish: out
"#;
const SCRIPT: &str = r#"basename "$1" >> starts
if grep -q broken "$1"; then echo "no trailer found" >&2; exit 65; fi
tr a-z A-Z < "$1""#;

fn project() -> Dir {
    let dir = Dir::new();
    dir.write("pipeline.yml", PIPELINE);
    dir.write("text.sh", SCRIPT);
    dir.write("in/a", "a");
    dir.write("in/b", "b");
    dir
}

fn command(dir: &Dir, flags: &[&str]) -> Command {
    let mut call = program(&["make", "in"]);
    call.args(flags)
        .current_dir(dir.path(""))
        .env("PATH", "/usr/bin:/bin");
    call
}

/// Runs `make`, and checks its exit code and which commands it has started.
#[track_caller]
fn make(dir: &Dir, flags: &[&str], code: i32, expected: &[&str]) -> Output {
    dir.write("starts", "");
    let output = command(dir, flags).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let starts = fs::read_to_string(dir.path("starts")).unwrap();
    let mut starts: Vec<&str> = starts.lines().collect();
    starts.sort_unstable();
    assert_eq!(starts, expected, "{output:?}");
    output
}

/// Runs `make` with these words as its only arguments, and checks its exit code.
#[track_caller]
fn call(dir: &Dir, arguments: &str, code: i32) -> Output {
    let mut call = program(&["make"]);
    call.args(arguments.split_whitespace())
        .current_dir(dir.path(""))
        .env("PATH", "/usr/bin:/bin");
    let output = call.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
    output
}

/// Writes a pipeline. Each stage has a name, a shell command and further keys, and notes its name in `starts`.
fn write_stages(dir: &Dir, stages: &[(&str, &str, &str)]) {
    let mut text = "stages:\n".to_owned();
    for (name, script, keys) in stages {
        text +=
            &format!("  {name}: {{run: [sh, -c, 'echo {name} >> starts; {script}'], {keys}}}\n");
    }
    dir.write("pipeline.yml", &text);
}

fn dry_run(dir: &Dir, flags: &[&str]) -> String {
    let output = make(dir, &[flags, &["--dry-run"]].concat(), 0, &[]);
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn only_changed_content_and_deleted_outputs_run_again() {
    let dir = project();
    let first = make(&dir, &[], 0, &["a", "b", "report"]);
    assert_says(&first, "text: 2 ran\nreport: 1 ran");
    dir.write("in/a", "a");
    assert_eq!(summary(&make(&dir, &[], 0, &[])), summary(&first));

    for content in ["x", "a"] {
        dir.write("in/a", content);
        make(&dir, &[], 0, &["a", "report"]);
        assert_eq!(dir.files("out")["all"], content.to_uppercase() + "B");
    }
    fs::remove_file(dir.path("texts/b")).unwrap();
    assert!(dry_run(&dir, &[]).starts_with("text: b (an output was deleted)\n"));
    make(&dir, &[], 0, &["b", "report"]);
    fs::remove_dir_all(dir.path("out")).unwrap();
    make(&dir, &[], 0, &["report"]);
    fs::remove_file(dir.path("in/a")).unwrap();
    make(&dir, &[], 0, &["report"]);
    assert_eq!(dir.files("out")["all"], "B");
}

#[test]
fn a_copy_of_the_project_reruns_nothing_and_uses_its_own_files() {
    let dir = project();
    make(&dir, &[], 0, &["a", "b", "report"]);
    let copy = Dir::new();
    let copied = Command::new("cp")
        .arg("-r")
        .args([dir.path("."), copy.path("")])
        .status();
    assert!(copied.unwrap().success());
    drop(dir);

    make(&copy, &[], 0, &[]);
    make(&copy, &["--from", "report"], 0, &["report"]);
    copy.write("text.sh", &SCRIPT.replace("A-Z", "b-z"));
    make(&copy, &["--from", "text"], 0, &["a", "b", "report"]);
    assert_eq!(copy.files("out")["all"], "bc");
    make(&copy, &["--again"], 0, &["a", "b", "report"]);
    assert_says(
        &make(&copy, &["--from", "txt"], 2, &[]),
        "choose from text, report",
    );
}

#[test]
fn a_dry_run_changes_nothing() {
    let dir = project();
    make(&dir, &[], 0, &["a", "b", "report"]);
    assert_eq!(dry_run(&dir, &[]), "");
    assert_eq!(
        dry_run(&dir, &["--from", "report"]),
        "report: all inputs (--from)\n"
    );
    dir.write(
        "pipeline.yml",
        &PIPELINE.replace("[sh, text.sh", "[sh, -e, text.sh"),
    );
    let listed = dry_run(&dir, &[]);
    let reason = queue::Staleness::StageChanged.as_str();
    assert!(
        listed.starts_with(&format!("text: a ({reason})\n")),
        "{listed}"
    );
    dir.write("pipeline.yml", PIPELINE);
    make(&dir, &[], 0, &[]);
}

#[test]
fn a_broken_input_is_explained_and_retried_on_both_stores() {
    let redis = Redis::start(&[]);
    for flags in [&[][..], &["--store", &redis.url()]] {
        let dir = project();
        dir.write("in/b", "broken");
        let output = make(&dir, flags, 1, &["a", "b"]);
        assert_says(&output, "b failed in stage text: exit 65: no trailer found");
        assert_says(&output, "stage report waits");
        dir.write("in/c", "c");
        make(&dir, flags, 1, &["b", "c"]);
        dir.write("text.sh", &SCRIPT.replace("broken", "bad"));
        make(&dir, flags, 0, &["b", "report"]);
        assert_eq!(dir.files("out")["all"], "ABROKENC");

        dir.write("in/b", "bad");
        make(&dir, flags, 1, &["b"]);
        dir.write("in/b", "good");
        make(&dir, flags, 0, &["b", "report"]);
        assert_eq!(dir.files("out")["all"], "AGOODC");
    }
}

#[test]
fn a_killed_call_continues_with_a_renamed_stage() {
    let dir = project();
    dir.write("text.sh", "touch started; exec sleep 60");
    let mut first = Child::start(command(&dir, &["-j", "1"]));
    wait::until("a command runs", || dir.path("started").exists());
    assert_says(&make(&dir, &[], 2, &[]), "another `make` is running");
    first.kill();

    dir.write("text.sh", SCRIPT);
    dir.write(
        "pipeline.yml",
        &PIPELINE
            .replace("text:", "upper:")
            .replace("[text]", "[upper]"),
    );
    make(&dir, &[], 0, &["a", "b", "report"]);
    assert_eq!(dir.files("out")["all"], "AB");
}

#[test]
fn a_missing_program_ends_the_call() {
    let dir = project();
    dir.write("text.sh", "no-such-program");
    assert_says(&make(&dir, &[], 2, &[]), "stage text cannot be started");
    dir.write("text.sh", SCRIPT);
    make(&dir, &[], 0, &["a", "b", "report"]);
}

#[test]
fn replaced_results_expire_and_current_ones_do_not() {
    let dir = project();
    dir.write(
        "pipeline.yml",
        &format!("retention: {{done: 1ms}}\n{PIPELINE}").replace(", publish: texts", ""),
    );
    make(&dir, &[], 0, &["a", "b", "report"]);
    let stored_blobs = || {
        let found = testing::needs::command("find")
            .arg(dir.path(".workqueue"))
            .args(["-path", "*/blobs/*", "-size", "+100k"])
            .output();
        String::from_utf8(found.unwrap().stdout)
            .unwrap()
            .lines()
            .count()
    };

    let mut counts = Vec::new();
    for letter in ["x", "y", "z", "x"] {
        let content = letter.repeat(200_000);
        dir.write("in/a", &content);
        make(&dir, &[], 0, &["a", "report"]);
        assert!(dir.files("out")["all"] == content.to_uppercase() + "B");
        counts.push(stored_blobs());
    }
    assert!(counts[0] > 0);
    assert_eq!(counts, [counts[0]; 4]);
    make(&dir, &[], 0, &[]);
}

#[test]
fn the_first_attempt_shows_its_whole_output_and_the_flag_limits_the_attempts() {
    let dir = project();
    write_stages(
        &dir,
        &[("job", "echo cause; echo usage; false", "retry: {base: 1ms}")],
    );
    let output = make(
        &dir,
        &["--include", "a", "--max-attempts", "2"],
        1,
        &["job", "job"],
    );
    assert_says(&output, "retrying\ncause\nusage\n");
}

#[test]
fn results_from_before_a_forced_call_do_not_return() {
    for flags in [&["--again"][..], &["--from", "text"]] {
        let dir = project();
        dir.write("pipeline.yml", &PIPELINE.replace(", publish: texts", ""));
        dir.write("other/a", "o");
        call(&dir, "other", 0);
        make(&dir, &[], 0, &["a", "b", "report"]);
        dir.write("text.sh", &SCRIPT.replace("A-Z", "b-z"));
        dir.write("in/a", "x");
        fs::remove_file(dir.path("in/b")).unwrap();
        make(&dir, flags, 0, &["a", "report"]);

        dir.write("in/a", "a");
        dir.write("in/b", "b");
        make(&dir, &[], 0, &["a", "b", "report"]);
        assert_eq!(dir.files("out")["all"], "bc");
        assert_says(&call(&dir, "other", 0), "text: 0 ran");
        make(&dir, &[], 0, &["report"]);
    }
}

#[test]
fn a_changed_input_that_overwrites_the_output_of_an_unchanged_one_fails() {
    let dir = Dir::new();
    // Each input names its output in its first line.
    write_stages(
        &dir,
        &[("job", "cp {in} {out_dir}/$(head -1 {in})", "publish: out")],
    );
    dir.write("in/a", "x\nfrom a");
    dir.write("in/b", "y\nfrom b");
    call(&dir, "in", 0);

    dir.write("in/b", "y\nedited");
    dir.write("in/c", "z\nadded");
    let output = call(&dir, "in", 0);
    assert_says(&output, "job: 2 ran");
    assert!(output.stdout.starts_with(b"done=3 "), "{output:?}");

    dir.write("in/b", "x\nfrom b");
    assert_says(&call(&dir, "in", 1), "overwritten during this call");
    dir.write("in/b", "y\nfrom b");
    call(&dir, "in", 0);
    assert_eq!(dir.files("out")["x"], "x\nfrom a");
}
