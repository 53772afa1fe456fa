//! What `submit` does about known inputs and their outputs if no stage has `replace: true`.

use std::fs;
use std::process::Output;

use testing::{Child, http, wait};

use crate::harness::{Served, assert_says};

/// Each run writes other bytes, as `gzip` does with its timestamp. An input with the text `bad` fails until `fixed`
/// exists.
const PIPELINE: &str = "retention: {done: RETENTION}
stages:
  job:
    run: [sh, -c, 'echo >> DIR/starts; ! grep -q bad {in} || test -e DIR/fixed || exit 65; echo old $$ > {out}']
    publish: out
";

struct Job {
    queue: Served,
    server: Child,
    pipeline: String,
    expires: bool,
}

impl Job {
    /// If the job `expires`, its items are removed after each call.
    fn new(keys: &str, expires: bool) -> Self {
        let queue = Served::new("");
        let pipeline = format!("{PIPELINE}{keys}")
            .replace("RETENTION", if expires { "1ms" } else { "1h" })
            .replace("DIR", queue.dir.path("").to_str().unwrap());
        queue.dir.write("pipeline.yaml", &pipeline);
        queue.dir.write("in/a", "a");
        queue.dir.write("in/b", "b");
        let server = queue.start("run", "state", &[]);
        Self {
            queue,
            server,
            pipeline,
            expires,
        }
    }

    #[track_caller]
    fn call(&self, flags: &[&str], code: i32) -> Output {
        let output = self.queue.submit("in", &[&["--wait"], flags].concat());
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        if self.expires {
            wait::until("the items have expired", || {
                self.queue.ask(&["gc"]);
                self.queue
                    .items()
                    .values()
                    .all(|item| item["state"] != "done")
            });
        }
        output
    }

    fn edit_command(&self) {
        self.queue
            .dir
            .write("pipeline.yaml", &self.pipeline.replace("old", "new"));
    }

    fn reload(&self) {
        let response = http::post(self.server.address("admin"), "/mgmt/v1/reload", "").unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
    }

    fn delete(&self, name: &str) {
        fs::remove_file(self.queue.dir.path(name)).unwrap();
    }

    /// The first word of each output.
    fn outputs(&self) -> Vec<String> {
        let texts = self.queue.dir.files("out").into_values();
        texts
            .map(|text| text.split(' ').next().unwrap().to_owned())
            .collect()
    }

    fn starts(&self) -> usize {
        fs::read(self.queue.dir.path("starts")).unwrap().len()
    }
}

#[test]
fn outdated_and_deleted_outputs_are_renewed_and_nothing_else_runs() {
    for expires in [false, true] {
        let job = Job::new("", expires);
        job.call(&[], 0);
        job.call(&[], 0);
        assert!(
            job.queue
                .submit("in", &[])
                .stdout
                .ends_with(b"new=0 known=2\n")
        );
        assert_eq!(job.starts(), 2);

        job.delete("out/a");
        job.call(&[], 0);
        assert_eq!(job.outputs(), ["old", "old"]);
        assert_eq!(job.starts(), 3);

        job.edit_command();
        assert_says(&job.call(&[], 1), "ctl reload");
        job.reload();
        job.call(&[], 0);
        assert_eq!(job.outputs(), ["new", "new"]);

        job.call(&["--again"], 0);
        job.call(&[], 0);
        assert_eq!(job.starts(), 7);
    }
}

#[test]
fn an_edited_output_and_that_of_another_version_are_not_overwritten() {
    for expires in [false, true] {
        let job = Job::new("", expires);
        job.call(&[], 0);
        job.queue.dir.write("out/a", "mine");
        job.queue.dir.write("in/b", "another version");
        job.edit_command();
        job.reload();
        assert_says(&job.call(&[], 1), "already exists with different content");
        assert_eq!(job.outputs(), ["mine", "old"]);

        job.delete("out/a");
        job.delete("out/b");
        job.call(&[], 0);
        assert_eq!(job.outputs(), ["new", "new"]);
    }
}

#[test]
fn with_replace_false_a_consumer_gets_each_output_once() {
    for expires in [false, true] {
        let job = Job::new("    replace: false\n", expires);
        job.call(&[], 0);
        job.delete("out/a");
        job.call(&[], 0);

        job.edit_command();
        job.reload();
        job.queue.dir.write("in/c", "c");
        assert_says(&job.call(&[], 1), "`replace: false`");
        assert_eq!(job.outputs(), ["old", "new"]);
        assert_eq!(job.starts(), 3);
    }
}

#[test]
fn only_a_call_that_waits_retries_a_failed_input() {
    let job = Job::new("", false);
    job.queue.dir.write("in/b", "bad");
    job.call(&[], 1);
    job.queue.dir.write("fixed", "");
    assert_says(&job.queue.submit("in", &[]), "dead-lettered earlier");
    job.queue.until_count("dead", 1);
    job.call(&[], 0);
    assert_eq!(job.outputs(), ["old", "old"]);
    assert_eq!(job.starts(), 3);
}

#[test]
fn rows_are_remembered_and_lines_are_not() {
    for (format, starts) in [("--csv", 1), ("--lines", 4)] {
        let job = Job::new("", true);
        job.queue.dir.write("list", "id\n1\n");
        for _ in 0..2 {
            // The second run of a line may find the output of the first one.
            job.queue.submit("list", &["--wait", format]);
            wait::until("the items have expired", || {
                job.queue.ask(&["gc"]);
                job.queue
                    .items()
                    .values()
                    .all(|item| item["state"] == "dead")
            });
        }
        assert_eq!(job.starts(), starts, "{format}");
    }
}

#[test]
fn a_report_is_renewed_only_for_the_same_inputs() {
    let report = "  all: {kind: reduce, needs: [job], publish: out, run: [sh, -c, 'echo old $$ > {out_dir}/z']}";
    for expires in [false, true] {
        let job = Job::new(report, expires);
        job.call(&[], 0);
        job.edit_command();
        job.reload();
        job.call(&[], 0);
        assert_eq!(job.outputs(), ["new"; 3]);

        let before = job.queue.dir.files("out")["z"].clone();
        assert_says(&job.call(&["--exclude=b"], 1), "already exists");
        assert_eq!(job.queue.dir.files("out")["z"], before);
    }
}
