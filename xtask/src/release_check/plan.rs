//! The steps of a release check. On two cores, a step with tests should not take much more than 20 minutes.

use std::process::Command;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::gate::Part;
use crate::process::cargo;
use crate::target::{self, Target};
use crate::{ci, dist};

const KUBERNETES_SHARDS: u32 = 2;
/// Prefixes of the variables that would change what a step builds, runs or accepts.
const OVERRIDES: [&str; 7] = [
    dist::COMMIT,
    "CARGO_PROFILE_",
    "DOCS_WRITE",
    "NEXTEST_",
    "PROPTEST_",
    "TEST_",
    "UPDATE_EXPECT",
];

pub(super) struct Step {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) command: Box<dyn Fn() -> Command>,
}

/// Whether a step builds or tests the [candidate](crate::candidate).
#[derive(PartialEq, Eq)]
pub(super) enum Role {
    Builds(Target),
    /// Tests the binaries of these architectures. The list is empty for a step that uses debug builds.
    Tests(Vec<Target>),
}

/// All steps, in the order in which they run.
pub(super) fn steps() -> Result<Vec<Step>> {
    let native = [Target::of_this_machine()?];
    let mut steps = steps_of_ci();
    steps.push(Step::test("compat", &[], "xtask compat"));

    steps.extend(target::ALL.map(Step::build));
    steps.push(Step::test(
        "reproduce",
        &native,
        "xtask candidate --reproduce",
    ));
    for part in Part::value_variants() {
        let targets: &[Target] = match part {
            Part::Slow | Part::Sweeps => &[],
            Part::Binaries | Part::Images | Part::Routine | Part::Host => &native,
        };
        let value = part.to_possible_value().expect("no part is hidden");
        let name = value.get_name();
        steps.push(Step::test(
            &format!("gate-{name}"),
            targets,
            &format!("xtask gate --part {name}"),
        ));
    }
    for number in 1..=KUBERNETES_SHARDS {
        let command = format!(
            "xtask kubernetes --require-node --profile dist --shard {number}/{KUBERNETES_SHARDS}"
        );
        steps.push(Step::test(
            &format!("kubernetes-{number}"),
            &native,
            &command,
        ));
    }
    steps.push(Step::test(
        "dry-run",
        &target::ALL,
        "xtask release --dry-run",
    ));

    // Each build comes directly before its tests, so that a move to another machine rarely repeats it.
    steps.sort_by_key(|step| match step.targets() {
        [] => 0,
        targets if targets == native => 1,
        _ => 2,
    });
    Ok(steps)
}

fn steps_of_ci() -> Vec<Step> {
    let mut steps = vec![Step::test("ci-cargo-test", &[], "test --no-fail-fast")];
    for arguments in ci::COMPLETE {
        let task = arguments.split(' ').next().unwrap_or_default();
        let mut command = format!("xtask {arguments}");
        if task == "kubernetes" {
            // CI may skip these tests, and takes whichever images Docker has.
            command += " --require-node --profile test";
        }
        steps.push(Step::test(&format!("ci-{task}"), &[], &command));
    }
    steps
}

/// The steps with these names, or all steps if there is no name.
pub(super) fn select<'p>(plan: &'p [Step], names: &[String]) -> Result<Vec<&'p Step>> {
    if names.is_empty() {
        return Ok(plan.iter().collect());
    }
    let find = |name: &String| {
        plan.iter()
            .find(|step| step.name == *name)
            .with_context(|| {
                let all: Vec<&str> = plan.iter().map(|step| step.name.as_str()).collect();
                format!("there is no step {name}; choose from: {}", all.join(", "))
            })
    };
    names.iter().map(find).collect()
}

// === impl Step ===

impl Step {
    fn build(target: Target) -> Self {
        Self {
            name: format!("build-{}", target.arch),
            role: Role::Builds(target),
            command: Box::new(move || strict_cargo(&format!("xtask candidate {}", target.arch))),
        }
    }

    /// A step that runs cargo with these arguments.
    fn test(name: &str, targets: &[Target], arguments: &str) -> Self {
        let arguments = arguments.to_owned();
        Self {
            name: name.to_owned(),
            role: Role::Tests(targets.to_vec()),
            command: Box::new(move || strict_cargo(&arguments)),
        }
    }

    /// The architectures whose digests are recorded with this step.
    pub(super) fn targets(&self) -> &[Target] {
        match &self.role {
            Role::Builds(target) => std::slice::from_ref(target),
            Role::Tests(targets) => targets,
        }
    }
}

/// A command of cargo in which a skipped test fails, and which the caller's [`OVERRIDES`] do not reach.
fn strict_cargo(arguments: &str) -> Command {
    let mut command = cargo(&[]);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text != testing::skip::UNDER_XTASK
            && OVERRIDES.iter().any(|prefix| text.starts_with(prefix))
        {
            command.env_remove(&name);
        }
    }
    command.args(arguments.split(' ')).env("CI", "true");
    command
}
