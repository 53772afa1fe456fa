//! After any sequence of calls, inputs and the user's other files have their bytes, and no current result is pruned.

#![expect(
    clippy::print_stderr,
    reason = "a failed test shows its seed and its steps"
)]

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use testing::rng::{Rng, seeds};
use testing::{Child, wait};

use crate::harness::{Dir, program};

const DIRECTORIES: [&str; 2] = ["jan", "feb"];
const NAMES: [&str; 2] = ["a.in", "b.in"];
/// Both pipeline files publish to the same directory.
const PIPELINES: [&str; 2] = ["final", "draft"];
/// Shell commands that a stage runs besides writing its report. The last two write a file named like the input.
const EXTRAS: [&str; 4] = [
    ":",
    "echo > {out}.extra",
    "cp {in} {out}",
    "echo lost > {out}",
];
const CALLS: usize = 7;

struct Project {
    dir: Dir,
    publish: &'static str,
    /// The inputs and the bystanders, with their content.
    own: BTreeMap<String, String>,
    /// For each pipeline, metadata and input: the path and the content of the report from its last call.
    reports: BTreeMap<(&'static str, &'static str, String), (String, String)>,
}

impl Project {
    fn new(rng: &mut Rng) -> Self {
        let publish = *rng.pick(&["out", "jan", "jan/out", "."]);
        let mut project = Self {
            dir: Dir::new(),
            publish,
            own: BTreeMap::new(),
            reports: BTreeMap::new(),
        };
        for directory in ["jan", "feb", publish] {
            // The second name looks like that of a report.
            for name in ["notes", "a.in.final.s.9"] {
                project.write(format!("{directory}/{name}"), "mine".to_owned());
            }
        }
        for directory in DIRECTORIES {
            for name in NAMES {
                project.write(format!("{directory}/{name}"), rng.below(3).to_string());
            }
        }
        project
    }

    fn write(&mut self, path: String, text: String) {
        self.dir.write(&path, &text);
        self.own.insert(path, text);
    }

    fn write_pipeline(&self, name: &str, extra: &str, has_successor: bool) {
        let publish = self.publish;
        let report =
            format!("cp {{in}} {{out}}.{name}.{{meta.size}}.$(cat {{in}}); {extra}; touch started");
        let mut text =
            format!("stages:\n  report: {{run: [sh, -c, '{report}'], publish: {publish}}}\n");
        if has_successor {
            text += "  spoil: {needs: [report], run: [sh, -c, 'rm {in_dir}/*; echo > {out}'], publish: last}\n";
        }
        self.dir.write(name, &text);
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut call = program(&["make", "--include=*.in", "--max-attempts=1"]);
        call.args(arguments)
            .current_dir(self.dir.path(""))
            .env("PATH", "/usr/bin:/bin");
        call
    }

    fn call(&mut self, rng: &mut Rng) {
        let pipeline = PIPELINES[usize::from(rng.one_in(4))];
        let size = if rng.one_in(4) { "l" } else { "s" };
        let directories: &[&str] =
            rng.pick::<&[&str]>(&[&["jan"], &["feb"], &["jan"], &["feb"], &["feb", "jan"]]);
        // `make` may overwrite the files that are not inputs of its call.
        let may_write_names = self.publish != "jan" || directories.contains(&"jan");
        let extra = rng.below(if may_write_names { EXTRAS.len() } else { 2 });
        self.write_pipeline(pipeline, EXTRAS[extra], rng.one_in(3));

        let meta = format!("--meta=size={size}");
        let mut arguments = [&["--config", pipeline, &meta], directories].concat();
        arguments.extend((!rng.one_in(4)).then_some("--prune"));
        arguments.extend(rng.one_in(6).then_some("--again"));
        eprintln!("{arguments:?} with `{}`", EXTRAS[extra]);
        if rng.one_in(8) {
            let _ = fs::remove_file(self.dir.path("started"));
            let mut killed = Child::start(self.command(&arguments));
            wait::until("a command has run", || {
                self.dir.path("started").exists() || !killed.is_running()
            });
            killed.kill();
        }
        let output = self.command(&arguments).output().unwrap();
        eprintln!("{}", String::from_utf8_lossy(&output.stderr));
        let may_conflict = extra >= 2 && (self.publish == "jan" || directories.len() > 1);
        assert!(output.status.success() || (may_conflict && output.status.code() == Some(1)));

        for directory in directories {
            for name in NAMES {
                let input = format!("{directory}/{name}");
                let text = self.own[&input].clone();
                let key = (pipeline, size, input);
                self.reports.remove(&key);
                if output.status.success() {
                    let path = format!("{}/{name}.{pipeline}.{size}.{text}", self.publish);
                    self.reports.insert(key, (path, text));
                }
            }
        }
    }

    fn assert_intact(&self) {
        let reports = self.reports.values().map(|(path, text)| (path, text));
        for (path, text) in self.own.iter().chain(reports) {
            assert_eq!(
                fs::read_to_string(self.dir.path(path)).ok().as_ref(),
                Some(text),
                "{path}"
            );
        }
    }
}

fn check(seed: u64) {
    let mut rng = Rng::new(seed);
    let mut project = Project::new(&mut rng);
    eprintln!(
        "TEST_SEED={seed}: publish: {}, {:?}",
        project.publish, project.own
    );
    for _ in 0..CALLS {
        let input = format!("{}/{}", rng.pick(&DIRECTORIES), rng.pick(&NAMES));
        let version = rng.below(3).to_string();
        eprintln!("{input} becomes {version}");
        project.write(input, version);
        project.call(&mut rng);
        project.assert_intact();
    }
}

#[test]
fn no_sequence_of_calls_harms_a_file() {
    let fails = |seed: &u64| std::panic::catch_unwind(|| check(*seed)).is_err();
    assert_eq!(Vec::from_iter(seeds(3).filter(fails)), [0; 0]);
}
