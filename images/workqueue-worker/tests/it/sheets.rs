//! Calls that a table drives, in all three front ends.

use std::fs;
use std::process::Output;

use testing::{Child, child};

use crate::harness::{Served, assert_says, program};

const COMMANDS: [&str; 3] = ["run", "submit", "make"];
const COUNT: &str = "echo {meta.id} >> starts; wc -l < {meta.file} > {out_dir}/{meta.id}";
const SHEET: &str = "id,file\nS1,data/1\nS2,data/2\n";

/// A directory with `sheet.csv`, two data files, and a pipeline that publishes to `out`.
struct Project {
    _queue: Option<Child>,
    served: Served,
    command: &'static str,
    script: &'static str,
}

impl Project {
    fn new(command: &'static str, script: &'static str) -> Self {
        let pipeline =
            format!("stages: {{job: {{run: [sh, -c, '{script}'], publish: out, replace: true}}}}");
        Self::with_pipeline(command, script, &pipeline)
    }

    fn with_pipeline(command: &'static str, script: &'static str, pipeline: &str) -> Self {
        let served = Served::new(pipeline);
        for (name, text) in [
            ("sheet.csv", SHEET),
            ("data/1", "a\n"),
            ("data/2", "a\nb\n"),
        ] {
            served.dir.write(name, text);
        }
        let queue = (command == "submit").then(|| {
            let listen = served.at.to_string();
            let mut run = program(&[
                "run",
                "--config=pipeline.yaml",
                "--state=state",
                "--listen",
                &listen,
            ]);
            run.current_dir(served.dir.path(""))
                .env("PATH", "/usr/bin:/bin");
            let queue = Child::start(run);
            testing::wait::until("the queue is served", || {
                testing::http::get(served.at, "/v1/status").is_ok()
            });
            queue
        });
        Self {
            _queue: queue,
            served,
            command,
            script,
        }
    }

    #[track_caller]
    fn call_for(&self, sheet: &str, flags: &[&str], code: i32) -> Output {
        let mut call = program(&[&[self.command, "--csv"], flags].concat());
        call.current_dir(self.served.dir.path(""))
            .env("PATH", "/usr/bin:/bin");
        match self.command {
            "run" => call.args(["--each", sheet, "out", "--", "sh", "-c", self.script]),
            "submit" => call.args(["--wait", "--url", &self.served.url(), sheet]),
            _ => call.args(["--config=pipeline.yaml", sheet]),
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

    #[track_caller]
    fn call(&self, code: i32) -> Output {
        self.call_for("sheet.csv", &[], code)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.served.dir.path(name)).unwrap()
    }

    fn starts(&self) -> Vec<String> {
        let mut starts: Vec<String> = self.read("starts").lines().map(str::to_owned).collect();
        starts.sort();
        starts
    }
}

#[test]
fn a_replaced_file_reruns_its_row_and_a_lost_one_fails_the_call() {
    for command in COMMANDS {
        let project = Project::new(command, COUNT);
        project.call(0);
        project.call(0);
        project.served.dir.write("data/2", "a\nb\nc\n");
        for _ in 0..2 {
            project.call(0);
            assert_eq!(project.read("out/S2"), "3\n", "{command}");
            assert_eq!(project.starts(), ["S1", "S2", "S2"], "{command}");
        }

        fs::remove_file(project.served.dir.path("data/1")).unwrap();
        for _ in 0..2 {
            assert_says(&project.call(1), "missing: data/1");
        }
        assert_eq!(project.read("out/S1"), "1\n");
        project.served.dir.write("data/1", "");
        project.call(0);
        assert_eq!(project.read("out/S1"), "0\n", "{command}");
    }
}

#[test]
fn a_row_depends_on_a_path_that_its_command_builds_from_a_cell() {
    let script = "echo {meta.id} >> starts; wc -l < data/{meta.id}.txt > {out_dir}/{meta.id} 2> {meta.id}.log";
    for command in COMMANDS {
        let project = Project::new(command, script);
        project.served.dir.write("data/S1.txt", "a\n");
        project.served.dir.write("data/S2.txt", "a\n");
        project.served.dir.write("S1.log", "an earlier log\n");
        project.call(0);

        project.served.dir.write("data/S2.txt", "a\nb\nc\n");
        fs::remove_file(project.served.dir.path("S1.log")).unwrap();
        for _ in 0..2 {
            project.call(0);
            assert_eq!(project.read("out/S2"), "3\n", "{command}");
            assert_eq!(project.starts(), ["S1", "S2", "S2"], "{command}");
        }
    }
}

#[test]
fn a_file_that_the_commands_write_move_or_create_causes_no_rerun() {
    let scripts = [
        "echo {meta.id} >> starts; echo more >> {meta.file}",
        "echo {meta.id} >> starts; mv {meta.file} {meta.file}.done",
        "echo {meta.id} >> starts; cp {meta.file} {meta.id}",
    ];
    for command in COMMANDS {
        for script in scripts {
            let project = Project::new(command, script);
            for _ in 0..3 {
                project.call(0);
            }
            assert_eq!(project.starts(), ["S1", "S2"], "{command}: {script}");
        }
    }
}

#[test]
fn a_filter_for_files_is_refused_with_a_table() {
    for (command, code) in [("run", 2), ("submit", 1), ("make", 2)] {
        let project = Project::new(command, COUNT);
        let output = project.call_for("sheet.csv", &["--exclude=S1"], code);
        assert_says(&output, "--exclude");
        assert!(!project.served.dir.path("starts").exists(), "{command}");
    }
}

#[test]
fn prune_keeps_the_result_of_another_row_with_the_same_number() {
    for command in COMMANDS {
        let project = Project::new(command, "echo > {out_dir}/{meta.id}");
        for sheet in [SHEET, "id\nS3\n"] {
            project.served.dir.write("sheet.csv", sheet);
            project.call_for("sheet.csv", &["--name=row-{number}", "--prune"], 0);
        }
        assert_eq!(
            Vec::from_iter(project.served.dir.files("out").into_keys()),
            ["S1", "S2", "S3"],
            "{command}"
        );
    }
}

#[test]
fn the_earlier_output_of_an_edited_row_is_named() {
    for command in COMMANDS {
        let project = Project::new(command, "echo {meta.file} > {out}");
        project.call(0);
        let first = project.served.dir.files("out").pop_first().unwrap().0;
        project
            .served
            .dir
            .write("sheet.csv", &SHEET.replace("data/1", "other"));
        let output = project.call(0);
        assert_says(&output, &format!("out/{first}\n"));
        assert_says(&output, "had other cells: 1 output.");
    }
}

const BOOKS: &str = r#"stages:
  lines: {run: [sh, -c, 'split -l1 {meta.file} {out_dir}/']}
  label: {needs: [lines], run: [sh, -c, 'echo {meta.site} $(cat {in}) > {out}']}
  sample: {kind: join, needs: [label], run: [sh, -c, 'cat {in_dir}/* > {out_dir}/{meta.id}'], publish: out, replace: true}
  report: {kind: reduce, needs: [sample], run: [sh, -c, 'cat {in_dir}/* > {out_dir}/report'], publish: out, replace: true}
"#;
const LOOP: &str =
    r#"tail -n +2 "$0" | while IFS=, read id file site; do sed "s/^/$site /" $file; done"#;

#[test]
fn a_pipeline_equals_a_shell_loop_after_each_change_of_its_sheet() {
    for command in ["submit", "make"] {
        let project = Project::with_pipeline(command, "", BOOKS);
        let dir = &project.served.dir;
        let compare = |name: &str, sheet: &str| {
            dir.write(name, sheet);
            project.call_for(name, &[], 0);
            let mut reference = child::command("sh", &["-c", LOOP, name]);
            let expected = reference
                .current_dir(dir.path(""))
                .env("PATH", "/usr/bin:/bin")
                .output()
                .unwrap()
                .stdout;
            assert_eq!(project.read("out/report").as_bytes(), expected, "{command}");
            assert_eq!(
                (project.read("out/S1") + &project.read("out/S2")).as_bytes(),
                expected,
                "{command}"
            );
        };
        let sheet = "id,file,site\nS1,data/1,Basel\nS2,data/2,Bern\n";
        compare("sheet.csv", sheet);
        dir.write("data/1", "x\ny\nz\n");
        compare("sheet.csv", sheet);
        let corrected = sheet.replace("Bern", "Chur");
        compare("sheet.csv", &corrected);

        let before = dir.files("out");
        dir.write("sheet.csv", &corrected.replace("site", "Site"));
        assert_says(
            &project.call(1),
            "uses meta.site, but the item has only Site, file, id",
        );
        assert_eq!(dir.files("out"), before);

        compare("sheet_v2.csv", &corrected.replace("Basel", "Thun"));
        compare("sheet_v2.csv", sheet);
    }
}
