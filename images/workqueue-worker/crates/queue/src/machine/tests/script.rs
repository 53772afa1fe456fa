//! Plays scripts of pipeline edits and calls, and compares the published files with those of a run from scratch.
//!
//! A script has one action per line, and begins with a pipeline.
//!
//! | Action | Meaning |
//! | --- | --- |
//! | `pipeline STAGE; STAGE` | Offers these stages to the queue. [`parse_stage`] lists the words for a stage |
//! | `discard-unfinished` | Later pipelines cancel the unfinished items of rewired stages, as in `make` |
//! | `write STAGE NUMBER` | Gives the `deps` of a stage this content. The first content is 0 |
//! | `submit a,b [from STAGE]` | Submits inputs, as `submit --wait [--again-from STAGE]` does |
//! | `work [LIMIT [failing STAGE]]` | Runs commands. The failing stage succeeds only for the input `a` |
//! | `claim`, `report` | Starts one command, and ends it |
//! | `forget-replaced` | Removes replaced results, after which the last call must still have nothing to do |
//! | `expire MILLISECONDS` | Removes the results that are older |
//! | `sleep DAYS` | Lets time pass |
//! | `cancel-old`, `requeue-old` | Cancels or retries the dead-lettered items that the last call does not have |
//! | `finish` | Finishes the last call and retries its failures, but leaves other items dead-lettered |
//! | `compare` | Compares the files with a run of the last call from scratch |
//! | `check` | Finishes the last call, and compares its files with a run from scratch |

use std::collections::BTreeMap;
use std::time::Duration;

use super::edits::{Project, read_deps, step};
use super::*;
use crate::pipeline::Dep;

/// A project, and what the actions so far have left for the next ones.
pub(super) struct Player {
    pub(super) project: Project,
    /// The last pipeline that the queue has accepted.
    pub(super) stages: Vec<Stage>,
    discards_unfinished: bool,
    /// The inputs of the last call, separated by commas.
    inputs: String,
    running: Option<(Item, Stage)>,
}

/// Whether an item belongs to the last call.
#[derive(Clone, Copy, PartialEq)]
enum Age {
    Current,
    Old,
}

impl Player {
    /// Plays a script on an empty queue. Each action is printed, so the output of a failed test ends with its script.
    pub(super) fn start(script: &str) -> Self {
        let script = script.trim();
        let (first, rest) = script.split_once('\n').unwrap_or((script, ""));
        eprintln!("{first}");
        let stages = parse_pipeline(first.strip_prefix("pipeline ").unwrap());
        let mut player = Self {
            project: Project::new(&stages),
            stages,
            discards_unfinished: false,
            inputs: String::new(),
            running: None,
        };
        player.project.announce_deps();
        player.play(rest);
        player
    }

    pub(super) fn play(&mut self, script: &str) {
        for action in script.trim().lines().map(str::trim) {
            eprintln!("{action}");
            self.act(action);
        }
    }

    fn act(&mut self, action: &str) {
        let project = &mut self.project;
        match Vec::from_iter(action.split(' ')).as_slice() {
            ["pipeline", words @ ..] => self.edit(parse_pipeline(&words.join(" "))),
            ["discard-unfinished"] => self.discards_unfinished = true,
            ["write", stage, content] => self.write(stage, content.parse().unwrap()),
            ["submit", inputs] => self.submit(inputs, None),
            ["submit", inputs, "from", stage] => self.submit(inputs, Some(stage)),
            ["work"] => drop(project.work(usize::MAX)),
            ["work", limit] => drop(project.work(limit.parse().unwrap())),
            ["work", limit, "failing", stage] => {
                project.failing = Some((*stage).into());
                project.work(limit.parse().unwrap());
                project.failing = None;
            }
            ["claim"] => self.running = project.claim(),
            ["report"] => {
                let (item, stage) = self.running.take().expect("no command is running");
                project.execute(&item, &stage);
            }
            ["forget-replaced"] => {
                project.bench.ask(Request::ForgetReplaced(Duration::ZERO));
                assert_eq!(project.call(&list(&self.inputs), None), [""; 0]);
            }
            ["expire", age_ms] => {
                let age = Duration::from_millis(age_ms.parse().unwrap());
                project.bench.ask(Request::Forget(age));
            }
            ["sleep", days] => {
                project.bench.now += Duration::from_hours(24 * days.parse::<u64>().unwrap())
            }
            ["cancel-old"] => self.change_dead(Age::Old, Request::Cancel),
            ["requeue-old"] => self.change_dead(Age::Old, Request::Requeue),
            ["finish"] => {
                project.work(usize::MAX);
                self.change_dead(Age::Current, Request::Requeue);
                self.project.work(usize::MAX);
            }
            ["compare"] => drop(self.compare()),
            ["check"] => self.check(),
            _ => panic!("unknown action: {action}"),
        }
    }

    pub(super) fn has_running_command(&self) -> bool {
        self.running.is_some()
    }

    fn edit(&mut self, stages: Vec<Stage>) {
        if self.project.edit(&stages, self.discards_unfinished) {
            self.stages = stages;
            self.project.announce_deps();
        }
    }

    fn write(&mut self, name: &str, content: u64) {
        let previous = self.project.deps.insert(name.into(), content).unwrap_or(0);
        self.project.announce_deps();
        if let Some((_, stage)) = &mut self.running
            && stage.name == name
            && content != previous
        {
            // The running command has read a half-written file.
            read_deps(stage, u64::MAX);
        }
    }

    fn submit(&mut self, inputs: &str, from: Option<&str>) {
        self.project.submit(&list(inputs), from);
        inputs.clone_into(&mut self.inputs);
    }

    /// The files of a run from scratch. `None` if they depend on timing, because two items have the same output.
    pub(super) fn run_from_scratch(
        &self,
        stages: &[Stage],
        inputs: &str,
    ) -> Option<BTreeMap<String, String>> {
        let inputs = list(inputs);
        let mut project = Project::new(stages);
        project.deps.clone_from(&self.project.deps);
        project.announce_deps();
        project.call(&inputs, None);
        let has_conflict = project
            .known(&inputs)
            .iter()
            .any(|it| it.replaced + it.cancelled > 0);
        (!has_conflict).then_some(project.disk)
    }

    fn change_dead(&mut self, age: Age, request: fn(Choice) -> Request) {
        let inputs = list(&self.inputs);
        let known = self.project.known(&inputs);
        let is_current = |item: &Item| {
            known
                .iter()
                .any(|it| it.run == item.run && item.is_of_reduce())
                || inputs.contains(&item.root.as_str())
        };
        let bench = &mut self.project.bench;
        for id in bench.states().into_keys() {
            let item = bench.item(&id).filter(|it| it.state == State::Dead);
            if item.is_some_and(|it| is_current(&it) == (age == Age::Current)) {
                bench.ask(request(Choice {
                    ids: vec![id.into()],
                    ..Choice::default()
                }));
            }
        }
    }

    /// Returns the files of the last call, after checking that they equal those of a run from scratch.
    fn compare(&self) -> BTreeMap<String, String> {
        let expected = self
            .run_from_scratch(&self.stages, &self.inputs)
            .expect("two items have the same output");
        let mut outputs = self.project.disk.clone();
        outputs.retain(|name, _| expected.contains_key(name));
        assert_eq!(outputs, expected);
        expected
    }

    fn check(&mut self) {
        let inputs = list(&self.inputs);
        let project = &mut self.project;

        project.work(usize::MAX);
        project.bench.ask(Request::Requeue(Choice::default()));
        project.work(usize::MAX);
        let known = project.known(&inputs);
        let stale: Vec<_> = known.into_iter().flat_map(|it| it.stale).collect();
        assert_eq!(stale, []);

        let expected = self.compare();
        let project = &mut self.project;
        assert_eq!(project.call(&inputs, None), [""; 0]);
        for name in project.left_over(&inputs) {
            assert!(!expected.contains_key(&name), "{name} is needed");
        }
    }
}

fn list(text: &str) -> Vec<&str> {
    text.split(',').collect()
}

fn parse_pipeline(text: &str) -> Vec<Stage> {
    text.split("; ").map(parse_stage).collect()
}

/// Parses a name and settings, such as `total needs=p,q reduce=wait fan=2 run=sum`.
fn parse_stage(text: &str) -> Stage {
    let mut words = text.split(' ');
    let mut stage = step(words.next().unwrap(), &[]);
    for word in words {
        match word.split_once('=').unwrap_or((word, "")) {
            ("needs", names) => stage.needs = step("", &list(names)).needs,
            ("join", on_dead) => stage.kind = gather(Scope::Root, on_dead),
            ("reduce", on_dead) => stage.kind = gather(Scope::Run, on_dead),
            ("fan", size) => match &mut stage.kind {
                Kind::Gather { fan, .. } => *fan = Some(size.parse().unwrap()),
                _ => panic!("`fan` must follow `join` or `reduce`"),
            },
            ("drop", pattern) => stage.kind = filter_out(pattern),
            ("concurrency", limit) => stage.concurrency = Some(limit.parse().unwrap()),
            ("run", command) => stage.run.as_mut().unwrap().command = vec![command.to_owned()],
            ("no-command", "") => stage.run = None,
            ("deps", "") => toggle_deps(&mut stage),
            _ => panic!("unknown setting: {word}"),
        }
    }
    stage
}

fn gather(per: Scope, on_dead: &str) -> Kind {
    Kind::Gather {
        per,
        on_dead: serde_json::from_value(on_dead.into()).unwrap(),
        fan: None,
    }
}

/// A filter that drops the files whose names match.
pub(super) fn filter_out(pattern: &str) -> Kind {
    Kind::Filter(Condition {
        of: Property::Name,
        not: true,
        patterns: vec![pattern.to_owned()],
    })
}

/// Adds the key `deps` to the command of a stage, or removes it.
pub(super) fn toggle_deps(stage: &mut Stage) {
    let Some(run) = &mut stage.run else {
        return;
    };
    if run.deps.is_empty() {
        run.deps.push(Dep {
            base: "/project".to_owned(),
            pattern: "script".to_owned(),
        });
    } else {
        run.deps.clear();
    }
}

/// The action that offers these stages to the queue.
pub(super) fn pipeline_action(stages: &[Stage]) -> String {
    let text = Vec::from_iter(stages.iter().map(describe)).join("; ");
    assert_eq!(parse_pipeline(&text), stages, "scripts lack a setting");
    format!("pipeline {text}")
}

fn describe(stage: &Stage) -> String {
    let mut words = vec![stage.name.to_string()];
    if !stage.needs.is_empty() {
        let names = Vec::from_iter(stage.needs.iter().map(|it| it.stage.as_str()));
        words.push(format!("needs={}", names.join(",")));
    }
    match &stage.kind {
        Kind::Filter(condition) => words.push(format!("drop={}", condition.patterns[0])),
        Kind::Gather { per, on_dead, fan } => {
            let kind = if *per == Scope::Run { "reduce" } else { "join" };
            words.push(format!("{kind}={on_dead:?}").to_lowercase());
            words.extend(fan.map(|size| format!("fan={size}")));
        }
        _ => {}
    }
    words.extend(stage.concurrency.map(|it| format!("concurrency={it}")));
    if let Some(run) = &stage.run {
        words.extend(run.command.first().map(|word| format!("run={word}")));
        if !run.deps.is_empty() {
            words.push("deps".to_owned());
        }
    } else {
        words.push("no-command".to_owned());
    }
    words.join(" ")
}
