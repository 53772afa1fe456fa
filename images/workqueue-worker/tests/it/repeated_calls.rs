//! The rules that `run --each`, `submit` and `make` share when a call is repeated.

use std::fs::{self, File};
use std::process::{Command, Output};
use std::time::{Duration, UNIX_EPOCH};

use testing::{Child, wait};

use crate::harness::{Served, assert_says, program};

const COMMANDS: [&str; 3] = ["run", "submit", "make"];
const PIPELINE: &str =
    "stages:\n  job: {run: [sh, SCRIPT, '{in}', '{out}'], publish: in/out, replace: true}\n";
const COPY: &str = r#"cp "$1" "$2"; echo >> "$0.starts""#;

/// A script that turns the files in `in` into those in `in/out`.
struct Job {
    _queue: Option<Child>,
    served: Served,
    command: &'static str,
}

impl Job {
    fn new(command: &'static str, script: &str) -> Self {
        let served = Served::new("");
        let dir = &served.dir;
        dir.write("job.sh", script);
        dir.write(
            "pipeline.yaml",
            &PIPELINE.replace("SCRIPT", dir.path("job.sh").to_str().unwrap()),
        );
        let queue = (command == "submit")
            .then(|| served.start("run", "state", &["--watch-interval", "1h"]));
        Self {
            _queue: queue,
            served,
            command,
        }
    }

    /// Replaces an input by a new file with a fixed time, as an archive does.
    fn write(&self, name: &str, text: &str) {
        let dir = &self.served.dir;
        dir.write("new", text);
        let time = UNIX_EPOCH + Duration::from_secs(1_000_000);
        File::open(dir.path("new"))
            .unwrap()
            .set_modified(time)
            .unwrap();
        fs::rename(dir.path("new"), dir.path("in").join(name)).unwrap();
    }

    fn edit_pipeline(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.served.dir.path("pipeline.yaml")).unwrap();
        self.served
            .dir
            .write("pipeline.yaml", &text.replace(from, to));
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut call = program(&[&[self.command], flags].concat());
        call.current_dir(self.served.dir.path(""))
            .env("PATH", "/usr/bin:/bin");
        call
    }

    #[track_caller]
    fn call(&self, flags: &[&str], code: i32) -> Output {
        let mut call = self.command(flags);
        match self.command {
            "run" => call.args([
                "--each", "in", "in/out", "--", "sh", "job.sh", "{in}", "{out}",
            ]),
            "submit" => call.args(["--wait", "--url", &self.served.url(), "in"]),
            _ => call.args(["--config", "pipeline.yaml", "in"]),
        };
        let output = call.output().unwrap();
        assert_eq!(
            output.status.code(),
            Some(code),
            "{}: {output:?}",
            self.command
        );
        output
    }

    fn outputs(&self) -> Vec<String> {
        self.served
            .dir
            .files("in/out")
            .into_iter()
            .map(|(name, text)| format!("{name}={}", text.trim()))
            .collect()
    }

    fn starts(&self) -> usize {
        fs::read(self.served.dir.path("job.sh.starts"))
            .unwrap()
            .len()
    }
}

#[test]
fn files_with_equal_size_and_time_are_compared_by_content() {
    for command in COMMANDS {
        let job = Job::new(command, COPY);
        for (text, starts) in [("1", 1), ("1", 1), ("2", 2), ("2", 2), ("1", 3)] {
            job.write("a", text);
            job.call(&[], 0);
            assert_eq!(job.outputs(), [format!("a={text}")], "{command}");
            assert_eq!(job.starts(), starts, "{command}");
        }
        job.served.dir.write("in/a", "1");
        job.call(&[], 0);
        assert_eq!(job.starts(), if command == "make" { 3 } else { 4 });
    }
}

#[test]
fn obsolete_outputs_are_named_and_only_unchanged_ones_are_pruned() {
    for command in COMMANDS {
        let job = Job::new(command, r#"split -l1 -d "$1" "$2""#);
        job.write("a", "1\n2\n3\n");
        job.call(&[], 0);
        job.write("a", "4\n");
        assert_says(&job.call(&[], 0), "in/out/a01");
        assert_eq!(job.outputs(), ["a00=4", "a01=2", "a02=3"], "{command}");

        job.served.dir.write("in/out/a02", "x\n");
        job.served.dir.write("in/out/own", "y");
        if command != "submit" {
            let listed = String::from_utf8(job.call(&["--dry-run", "--prune"], 0).stdout).unwrap();
            let doomed: Vec<_> = listed
                .lines()
                .filter(|line| line.starts_with("would delete: "))
                .collect();
            assert!(
                matches!(doomed[..], [line] if line.ends_with("in/out/a01")),
                "{listed}"
            );
            assert_eq!(job.outputs().len(), 4);
        }
        assert_says(
            &job.call(&["--prune"], 0),
            "a02 is obsolete, but has changed",
        );
        assert_eq!(job.outputs(), ["a00=4", "a02=x", "own=y"], "{command}");
    }
}

#[test]
fn a_failed_file_shows_its_last_line_and_does_not_narrow_again() {
    for command in COMMANDS {
        let job = Job::new(
            command,
            r#"echo first; grep odd "$1" && exit 65; echo old > "$2""#,
        );
        job.write("a", "good");
        job.write("b", "odd");
        assert_says(&job.call(&[], 1), "exit 65: odd");
        job.served.dir.write("job.sh", r#"echo new > "$2""#);
        job.call(&["--again"], 0);
        assert_eq!(job.outputs(), ["a=new", "b=new"], "{command}");
    }
}

#[test]
fn a_restored_output_is_not_reported_as_skipped() {
    for command in COMMANDS {
        let job = Job::new(command, COPY);
        job.write("a", "1");
        job.call(&[], 0);
        fs::remove_file(job.served.dir.path("in/out/a")).unwrap();
        let output = job.call(&[], 0);
        assert_eq!(job.outputs(), ["a=1"], "{command}");
        assert!(
            !String::from_utf8_lossy(&output.stderr).contains("already"),
            "{output:?}"
        );
    }
}

#[test]
fn submit_follows_edits_of_the_pipeline_and_fails_after_a_rejected_one() {
    let job = Job::new("submit", COPY);
    job.write("a", "1");
    job.call(&[], 0);
    job.write("b", "2");
    job.edit_pipeline("[sh,", "[sh, -e,");
    job.call(&["--include", "b"], 0);
    job.call(&["--again"], 0);
    assert_eq!(job.starts(), 4);
    job.call(&["--from", "job"], 0);
    assert_eq!(job.starts(), 6);

    job.edit_pipeline("replace:", "timout: 1m, replace:");
    assert_says(&job.call(&[], 1), "timout");
}

#[test]
fn submit_and_status_name_a_reduce_that_waits() {
    let job = Job::new("submit", "exit 65");
    job.edit_pipeline(
        "stages:\n",
        "stages:\n  sum: {kind: reduce, needs: [job], run: [echo]}\n",
    );
    job.write("a", "1");
    assert_says(&job.call(&[], 1), "stage sum waits");
    assert_says(
        &job.served.ask(&["status"]),
        "stage sum waits for 1 dead-lettered item",
    );
}

#[test]
fn outputs_are_inputs_only_if_their_directory_is_named() {
    let job = Job::new("submit", r#"cp "$1" "$2.bak""#);
    job.write("a", "1");
    job.served.dir.write("in/out/old", "2");
    let url = job.served.url();
    let _watch = Child::start(job.command(&["--url", &url, "--watch", "in"]));
    wait::until("the file is processed", || {
        job.served.dir.path("in/out/a.bak").exists()
    });
    assert_eq!(job.served.items().len(), 1);

    job.command(&["--url", &url, "in/out"]).output().unwrap();
    assert_eq!(job.served.items().len(), 3);
}

#[test]
fn a_timeout_fails_the_attempt_and_reruns_no_finished_file() {
    let job = Job::new("run", COPY);
    job.write("a", "1");
    job.call(&[], 0);
    job.write("b", "2");
    job.served.dir.write("job.sh", "exec sleep 60");
    let output = job.call(&["--timeout", "100ms", "--max-attempts", "2"], 1);
    assert_says(
        &output,
        "b failed: stopped after the timeout of 100ms; retrying\n",
    );
    assert_says(&output, "b failed: stopped after the timeout of 100ms\n");
    assert_says(&output, "1 ran, 1 skipped");
}

#[test]
fn a_changed_output_is_named_and_stays_until_again() {
    for command in COMMANDS {
        let job = Job::new(command, COPY);
        job.write("a", "1");
        job.write("b", "2");
        job.call(&[], 0);
        // The first call of `run --each` records no digests.
        let edited = if command == "run" { "xx" } else { "x" };
        job.served.dir.write("in/out/a", edited);
        job.served.dir.write("in/out/b", "2");
        let output = job.call(&[], 0);
        assert_says(
            &output,
            "in/out/a\nleft as found: 1 changed output. To restore",
        );
        assert_eq!(job.outputs()[0], format!("a={edited}"));
        job.call(&["--again"], 0);
        assert_eq!(job.outputs(), ["a=1", "b=2"]);
    }
}

#[test]
fn a_command_without_an_output_causes_a_warning_in_every_call() {
    for command in COMMANDS {
        let job = Job::new(command, "true");
        job.write("a", "1");
        for _ in 0..2 {
            let output = job.call(&[], 0);
            assert_says(&output, "the command has succeeded, but did not write ");
            assert_says(&output, "in/out/a\n");
        }
    }
}

#[test]
fn a_reverted_input_does_not_keep_its_result_from_before_again() {
    for command in COMMANDS {
        let job = Job::new(command, r#"echo old > "$2$(cat "$1")""#);
        job.write("a", "1");
        job.call(&[], 0);
        job.served.dir.write(
            "job.sh",
            r#"echo new > "$2$(cat "$1")"; echo >> "$0.starts""#,
        );
        job.write("a", "2");
        job.call(&["--again"], 0);
        job.write("a", "1");
        job.call(&[], 0);
        job.call(&[], 0);
        assert_eq!(job.outputs(), ["a1=new", "a2=new"], "{command}");
        assert_eq!(job.starts(), 2, "{command}");
    }
}

#[test]
fn submit_does_not_prune_the_outputs_for_other_metadata() {
    let job = Job::new("submit", COPY);
    job.edit_pipeline("{out}", "{out}{meta.size}");
    job.write("a", "1");
    job.call(&["--meta", "size=S"], 0);
    job.call(&["--meta", "size=L", "--prune"], 0);
    assert_eq!(job.outputs(), ["aL=1", "aS=1"]);
}

#[test]
fn unrecorded_files_among_the_outputs_are_reported_or_taken() {
    for (command, replace) in [("make", "true"), ("submit", "true"), ("submit", "false")] {
        let job = Job::new(command, r#"cp "$1" "$2.bak""#);
        job.edit_pipeline("true", replace);
        job.write("a", "1");
        job.call(&[], 0);
        job.write("out/mine", "2");
        let output = job.call(&[], 0);
        assert_says(&output, "left out: in/out/mine");
        assert_says(&output, "not recorded as outputs: 1 file.");
        if command == "submit" {
            job.call(&["--include-unrecorded"], 0);
            job.call(&["--include-unrecorded"], 0);
            assert_eq!(job.outputs(), ["a.bak=1", "mine=2", "out/mine.bak=2"]);
        }
    }
}

#[test]
fn a_command_that_edits_its_input_runs_once_for_each_version() {
    let job = Job::new(
        "run",
        r#"cp -p "$1" "$2"; tr 1-8 2-9 < "$2" > "$1"; touch -r "$2" "$1""#,
    );
    for (text, edited) in [("1", "2"), ("5", "6")] {
        job.write("a", text);
        for _ in 0..3 {
            job.call(&[], 0);
            assert_eq!(job.served.dir.files("in")["a"], edited);
        }
    }
}

const HALVE: &str = r#"value=$(cat "$1"); echo $((value / 2)) > "$1""#;

#[test]
fn a_command_without_an_output_edits_each_original_once() {
    let job = Job::new("run", HALVE);
    let call = || {
        let mut call = job.command(&["--each", "in", "out", "--", "sh", "job.sh", "{in}"]);
        assert!(call.output().unwrap().status.success());
        job.served.dir.files("in")["a"].clone()
    };
    // The second original is put back before any call has seen the edit, and the third one afterwards.
    for calls in [1, 3, 2] {
        job.write("a", "400\n");
        for _ in 0..calls {
            assert_eq!(call(), "200\n");
        }
    }
}

#[test]
fn a_change_during_a_command_with_an_output_fails_later_calls_until_it_is_accepted() {
    let job = Job::new("run", &format!("{COPY}; {HALVE}"));
    job.write("a", "400\n");
    assert_says(&job.call(&[], 0), "in/a changed while its command ran");
    for _ in 0..2 {
        assert_says(&job.call(&[], 1), "--accept-edits");
    }
    job.call(&["--accept-edits"], 0);
    job.call(&[], 0);
    assert_eq!(job.served.dir.files("in")["a"], "200\n");
    assert_eq!(job.starts(), 1);

    job.write("a", "60\n");
    job.call(&["--accept-edits"], 0);
    job.call(&[], 0);
    assert_eq!(job.served.dir.files("in")["a"], "30\n");
}

#[test]
fn prune_works_after_the_output_directory_was_moved() {
    let job = Job::new("run", r#"split -l1 -d "$1" "$2""#);
    for text in ["1\n2\n", "3\n"] {
        job.write("a", text);
        job.call(&[], 0);
    }
    let dir = &job.served.dir;
    fs::rename(dir.path("in/out"), dir.path("moved")).unwrap();
    let mut call = job.command(&[
        "--prune", "--each", "in", "moved", "--", "sh", "job.sh", "{in}", "{out}",
    ]);
    assert_says(&call.output().unwrap(), "0 ran");
    assert_eq!(Vec::from_iter(dir.files("moved").into_keys()), ["a00"]);
}
