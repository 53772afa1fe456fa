//! Runs checks with small steps in real repositories. Each run is a process of its own, so that a step can kill it.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};

use tempfile::TempDir;
use testing::python::checked;

use super::plan::{Role, Step};
use super::*;
use crate::target::{ALL, Target};

/// Variable that makes a copy of a test run a check. It has the names of the selected steps.
const SELECTED: &str = "RELEASE_CHECK_STEPS";
const RECORD: &str = "dist/record";
const ALL_STEPS: &str = "unit x86_64 aarch64 gate cluster dry-run";
/// `build ARCH` writes a candidate of the image `app`, whose bytes depend on the file `dist/compiler`.
const FUNCTIONS: &str = r#"
    commit() { git add -A; git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change; }
    build() {
        dir=dist/candidate/$1
        mkdir -p $dir/images/app/program
        echo $1 $(cat dist/compiler) | tee $dir/app > $dir/images/app/program/app
        echo $(git rev-parse HEAD) $(sha256sum < $dir/app | cut -c 1-64) > $dir/app.stamp
    }
"#;

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("{FUNCTIONS}{script}")]);
    shell.env("GIT_CONFIG_GLOBAL", "/dev/null");
    shell
}

/// Each step logs its name, and runs the commands of [`Machine::once_in`].
fn small_plan() -> Vec<Step> {
    let step = |name: &str, role, work: &str| {
        let script = format!(
            "echo {name} >> dist/log; if mv dist/{name}.sh dist/once; then . dist/once; fi; {work}"
        );
        Step {
            name: name.to_owned(),
            role,
            command: Box::new(move || shell(&script)),
        }
    };
    let build = |it: Target| step(it.arch, Role::Builds(it), &format!("build {}", it.arch));
    let test = |name, targets: &[Target]| step(name, Role::Tests(targets.to_vec()), "");
    vec![
        test("unit", &[]),
        build(ALL[0]),
        build(ALL[1]),
        test("gate", &ALL[..1]),
        test("cluster", &ALL[..1]),
        test("dry-run", &ALL),
    ]
}

fn progress(root: &Path) -> Result<Progress> {
    Progress::open(root, vec!["app".to_owned()], &root.join(RECORD))
}

fn check_current_dir(selected: &str) {
    let plan = small_plan();
    let names: Vec<String> = selected.split_whitespace().map(String::from).collect();
    let selected = plan::select(&plan, &names).unwrap();
    let mut runner = Runner::new(&plan, progress(&std::env::current_dir().unwrap()).unwrap());
    runner.run(&selected).unwrap();
    println!("{}", runner.table());
    assert!(runner.have_passed(&selected));
}

/// A checkout.
struct Machine(TempDir);

struct Run {
    status: ExitStatus,
    /// The names of the steps that have started.
    started: String,
    /// The output, with single spaces between its words.
    printed: String,
}

impl Machine {
    fn new() -> Self {
        testing::needs::program("git");
        let machine = Self(tempfile::tempdir().unwrap());
        machine.run(
            "git init -q; echo /dist > .gitignore; commit; mkdir dist; echo usual > dist/compiler",
        );
        machine
    }

    /// A clone with a copy of the record, and without binaries.
    fn move_to_another(&self, compiler: &str) -> Self {
        let source = self.0.path().display();
        let machine = Self(tempfile::tempdir().unwrap());
        machine.run(&format!(
            "git clone -q '{source}' .; mkdir dist; cp '{source}/{RECORD}' dist; echo {compiler} > dist/compiler"
        ));
        machine
    }

    fn run(&self, script: &str) {
        checked(shell(script).current_dir(&self.0)).unwrap();
    }

    /// Makes the next run of a step begin with these commands.
    fn once_in(&self, step: &str, script: &str) {
        fs::write(self.0.path().join(format!("dist/{step}.sh")), script).unwrap();
    }

    fn check(&self, selected: &str) -> Run {
        const TEST: &str =
            "release_check::tests::a_killed_check_continues_and_a_new_commit_starts_again";
        self.run(": > dist/log");
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture", TEST])
            .env(SELECTED, selected)
            .current_dir(&self.0)
            .output()
            .unwrap();
        let words = |bytes: &[u8]| {
            Vec::from_iter(String::from_utf8_lossy(bytes).split_whitespace()).join(" ")
        };
        Run {
            status: output.status,
            started: words(&fs::read(self.0.path().join("dist/log")).unwrap()),
            printed: words(&[output.stdout, output.stderr].concat()),
        }
    }

    #[track_caller]
    fn assert_passes_after(&self, steps: &str) -> Run {
        let run = self.check("");
        run.assert_printed("can be tagged");
        assert!(run.status.success());
        assert_eq!(run.started, steps);
        run
    }

    fn publish(&self) -> Result<()> {
        progress(self.0.path())?.require_publishable(&small_plan())
    }
}

impl Run {
    #[track_caller]
    fn assert_printed(&self, text: &str) {
        assert!(self.printed.contains(text), "{}", self.printed);
    }
}

#[test]
fn a_killed_check_continues_and_a_new_commit_starts_again() {
    if let Some(selected) = std::env::var_os(SELECTED) {
        return check_current_dir(&selected.to_string_lossy());
    }
    let machine = Machine::new();
    machine.once_in("cluster", "kill -KILL $PPID");
    let killed = machine.check("");
    assert_eq!(killed.status.signal(), Some(9));
    assert_eq!(killed.started, "unit x86_64 aarch64 gate cluster");

    machine
        .assert_passes_after("cluster dry-run")
        .assert_printed("gate passed earlier");
    machine.assert_passes_after("");

    machine.run("commit");
    machine.assert_passes_after(ALL_STEPS);
}

#[test]
fn one_run_shows_all_failures_and_a_missing_architecture_is_no_pass() {
    let machine = Machine::new();
    for step in ["unit", "aarch64", "gate"] {
        machine.once_in(step, "exit 1");
    }
    let run = machine.check("");
    assert!(!run.status.success());
    assert_eq!(run.started, "unit x86_64 aarch64 gate cluster");
    for text in [
        "unit FAILED",
        "gate FAILED",
        "cluster passed",
        "dry-run BLOCKED",
        "cannot be tagged: 4 of 6",
    ] {
        run.assert_printed(text);
    }

    machine.once_in("aarch64", "exit 0");
    machine.check("").assert_printed("aarch64 FAILED");
    machine.assert_passes_after("aarch64 dry-run");
}

#[test]
fn another_machine_builds_what_it_needs_and_repeats_steps_only_for_other_digests() {
    let first = Machine::new();
    let run = first.check("unit gate dry-run");
    assert_eq!(run.started, "unit x86_64 gate aarch64 dry-run");
    assert!(run.status.success());
    run.assert_printed("cannot be tagged: 1 of 6");

    let equal = first.move_to_another("usual");
    equal.assert_passes_after("x86_64 cluster");
    equal.move_to_another("newer").assert_passes_after("");
    first
        .move_to_another("newer")
        .assert_passes_after("x86_64 gate cluster aarch64 dry-run");
}

#[test]
fn a_step_does_not_count_if_its_sources_or_binaries_change() {
    for (change, error) in [
        ("touch new.rs", "uncommitted changes"),
        ("commit", "has moved"),
        ("echo newer > dist/compiler; build x86_64", "were replaced"),
    ] {
        let machine = Machine::new();
        machine.once_in("gate", change);
        let run = machine.check("");
        run.assert_printed(error);
        run.assert_printed("gate FAILED");
        machine.run(&format!("! grep gate {RECORD}"));
    }
}

#[test]
fn only_the_tested_binaries_are_published() {
    for (change, expected) in [
        (
            "echo newer > dist/compiler; build aarch64",
            ": aarch64, dry-run;",
        ),
        (
            "echo >> dist/candidate/x86_64/images/app/program/app",
            "x86_64 lacks",
        ),
        (
            "cd dist/candidate/x86_64; echo | tee app images/app/program/app",
            "x86_64 lacks",
        ),
        ("rm -r dist/candidate/aarch64", "aarch64 lacks"),
        ("sed -i /cluster/d dist/record", ": cluster;"),
        ("sed -i '/gate/s/ x86_64=.*//' dist/record", ": gate;"),
        ("commit", ": unit, x86_64,"),
        ("touch new.rs", "uncommitted changes"),
    ] {
        let machine = Machine::new();
        machine.assert_passes_after(ALL_STEPS);
        machine.publish().unwrap();

        machine.run(change);
        let error = machine.publish().unwrap_err().to_string();
        assert!(error.contains(expected), "{change}: {error}");
    }
}

#[test]
fn a_record_survives_an_editor_and_another_file_is_left_alone() {
    let machine = Machine::new();
    machine.check("unit gate");
    let path = machine.0.path().join(RECORD);
    let lines = fs::read_to_string(&path).unwrap();
    fs::write(
        &path,
        format!("\u{feff}{}", lines.trim_end().replace('\n', " \r\n\r\n  ")),
    )
    .unwrap();
    machine.assert_passes_after("aarch64 cluster dry-run");
    machine.assert_passes_after("");

    fs::write(&path, "\nbuy milk 2").unwrap();
    let run = machine.check("");
    run.assert_printed("dist/record:2: expected");
    assert_eq!(run.started, "");
    assert_eq!(fs::read_to_string(&path).unwrap(), "\nbuy milk 2");
}

#[test]
fn each_real_step_is_a_valid_command_that_may_skip_nothing() {
    use clap::Parser;

    for step in plan::steps().unwrap() {
        let command = (step.command)();
        let has = |word: &str| command.get_args().any(|it| it == word);
        if has("xtask") {
            assert!(
                crate::Args::try_parse_from(command.get_args()).is_ok(),
                "{command:?}"
            );
        }
        assert_eq!(has("kubernetes"), has("--require-node"), "{command:?}");
        assert!(
            command
                .get_envs()
                .any(|it| it == ("CI".as_ref(), Some("true".as_ref())))
        );
    }
}

#[test]
fn the_workflow_runs_each_step_once() {
    let text = fs::read_to_string(e2e::root().join(".github/workflows/release.yml")).unwrap();
    let workflow: serde_json::Value = serde_saphyr::from_str(&text).unwrap();
    let mut in_workflow = Vec::new();
    for job in workflow["jobs"].as_object().unwrap().values() {
        for entry in job["strategy"]["matrix"]["include"]
            .as_array()
            .into_iter()
            .flatten()
        {
            in_workflow.extend(entry["steps"].as_str().unwrap().split(' '));
        }
    }
    in_workflow.sort_unstable();

    let mut in_plan: Vec<String> = plan::steps()
        .unwrap()
        .into_iter()
        .map(|it| it.name)
        .collect();
    in_plan.sort();
    assert_eq!(in_workflow, in_plan);
}
