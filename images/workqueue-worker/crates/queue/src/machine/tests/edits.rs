//! Edits of the pipeline between calls: what runs again, what is kept, and what stays visible.

use std::time::Duration;

use super::client::{Client, FrontEnd};
use super::*;
use crate::call::Repeat;
use crate::id::StageName;
use crate::name::hash;
use crate::pipeline::DepDigest;

/// A queue with a worker whose outputs are a function of its stage and its inputs.
pub(super) struct Project {
    pub(super) bench: Bench,
    /// The published files by their paths.
    pub(super) disk: BTreeMap<String, String>,
    /// The stage whose command fails, except for the input `a`.
    pub(super) failing: Option<StageName>,
    /// The content of each stage's `deps`. A missing entry stands for 0.
    pub(super) deps: BTreeMap<StageName, u64>,
}

/// A stage that publishes to a directory of its own.
pub(super) fn step(name: &str, needs: &[&str]) -> Stage {
    let run = Command {
        publish: Some(name.to_owned()),
        replace: true,
        ..Command::default()
    };
    Stage {
        run: Some(run),
        ..stage(name, needs)
    }
}

fn reduce(name: &str, needs: &[&str], on_dead: OnDead) -> Stage {
    let kind = Kind::Gather {
        per: Scope::Run,
        on_dead,
        fan: None,
    };
    Stage {
        kind,
        ..step(name, needs)
    }
}

/// Notes in a worker's copy of a stage which content its command has found in the `deps`.
pub(super) fn read_deps(stage: &mut Stage, content: u64) {
    if let Some(run) = stage.run.as_mut().filter(|run| !run.deps.is_empty()) {
        run.env.insert("DEPS".to_owned(), content.to_string());
    }
}

impl Project {
    pub(super) fn new(stages: &[Stage]) -> Self {
        Self {
            bench: Bench::new(stages),
            disk: BTreeMap::new(),
            failing: None,
            deps: BTreeMap::new(),
        }
    }

    /// Returns whether the queue has accepted the stages.
    pub(super) fn edit(&mut self, stages: &[Stage], discards_unfinished: bool) -> bool {
        let pipeline = Pipeline {
            discards_unfinished,
            ..Pipeline::new("test", stages.to_vec())
        };
        let reply = self.bench.ask(Request::Adopt(pipeline));
        self.bench.agrees();
        matches!(reply, Reply::Changed(_))
    }

    /// Tells the queue the content of the `deps`, if the pipeline has any.
    pub(super) fn announce_deps(&mut self) {
        let stages = self.bench.queue.pipeline().stages.iter();
        let digests: BTreeMap<_, _> = stages
            .filter(|stage| stage.run.iter().any(|run| !run.deps.is_empty()))
            .map(|stage| (stage.name.clone(), DepDigest(self.deps_of(stage))))
            .collect();
        if !digests.is_empty() {
            self.ask(ask::SetDeps(digests));
        }
    }

    fn deps_of(&self, stage: &Stage) -> u64 {
        self.deps.get(&stage.name).copied().unwrap_or(0)
    }

    pub(super) fn ask<A: ask::Ask>(&mut self, request: A) -> A::Reply {
        match self.bench.ask(request.into()) {
            Reply::Refused(reason) => panic!("{reason}"),
            reply => ask::FromReply::from_reply(reply).unwrap(),
        }
    }

    pub(super) fn known(&mut self, ids: &[&str]) -> Vec<KnownItem> {
        self.ask(ask::Known(ids.iter().map(|&id| id.into()).collect()))
            .submitted
    }

    /// Submits as `submit --wait` does, but leaves failed items alone.
    pub(super) fn submit(&mut self, ids: &[&str], from: Option<&str>) {
        let ids = ids.iter().map(|&id| id.into()).collect();
        let repeat = from.map_or(Repeat::Nothing, |stage| Repeat::From(stage.into()));
        let mut client = Client::new(self, FrontEnd::SubmitAndWait, ids, repeat);
        client.retries = false;
        client.begin();
    }

    /// Runs the command of a leased item. The word `twice` makes two outputs, and `nothing` none.
    pub(super) fn execute(&mut self, item: &Item, stage: &Stage) {
        let fails = self.failing.as_ref() == Some(&item.stage) && item.root != "a";
        let Some(run) = stage.run.as_ref().filter(|_| !fails) else {
            return self.fail(item);
        };
        let numbers = item.files.iter().map(|file| file.size);
        let deps = run.env.get("DEPS").map_or(0, |content| hash(content));
        let size = if run.command == ["sum"] {
            // Each addition counts the `deps` once, so the sum does not depend on the intermediate steps.
            let add = |sum: u64, number| sum.wrapping_add(number).wrapping_add(deps);
            numbers.reduce(add).unwrap_or(0)
        } else {
            let origin = item.root.rsplit('>').next();
            deps ^ hash(&format!(
                "{:?}",
                (&stage.name, &run.command, Vec::from_iter(numbers), origin)
            ))
        };
        let base = match item.root.split_once('>') {
            _ if stage.kind == Kind::Run => item.input_name(),
            Some((_, reduce)) => reduce,
            None => &item.root,
        };
        let count = match run
            .command
            .first()
            .filter(|_| stage.kind == Kind::Run)
            .map(String::as_str)
        {
            Some("twice") => 2,
            Some("nothing") => 0,
            _ => 1,
        };
        let output = |at| File {
            size: size ^ at,
            ..file(&format!("{base}-{}{at}", stage.name))
        };
        let files: Vec<File> = (0..count).map(output).collect();

        let plan = |file: &File| PlannedOutput {
            name: file.name.clone(),
            digest: file.size.to_string().into(),
            unchanged: false,
        };
        let publishes: Vec<_> = files.iter().filter(|_| !item.partial).map(plan).collect();
        if !run.replace && !publishes.iter().all(|it| self.may_write(item, it)) {
            return self.fail(item);
        }
        let beat = Beat {
            publishes: publishes.clone(),
            ..Beat::new(item.id.clone(), item.epoch)
        };
        if self.ask(ask::Beat(vec![beat])).held == [true] {
            self.disk.extend(
                publishes
                    .into_iter()
                    .map(|it| (it.name, it.digest.to_string())),
            );
            self.bench.report(item, Outcome::Done(files));
        }
    }

    fn fail(&mut self, item: &Item) {
        let failure = Failure {
            verdict: Verdict::Dead,
            ..Failure::default()
        };
        self.bench.report(item, Outcome::Failed(failure));
    }

    /// Whether a stage without `replace` may write an output.
    fn may_write(&mut self, item: &Item, output: &PlannedOutput) -> bool {
        let Some(content) = self
            .disk
            .get(&output.name)
            .filter(|it| output.digest != it.as_str())
        else {
            return true;
        };
        let found = PlannedOutput {
            digest: content.as_str().into(),
            ..output.clone()
        };
        let beat = Beat {
            found: Some(found),
            ..Beat::new(item.id.clone(), item.epoch)
        };
        self.ask(ask::Beat(vec![beat])).own.contains(&item.id)
    }

    pub(super) fn claim(&mut self) -> Option<(Item, Stage)> {
        self.bench.now += Duration::from_millis(1);
        let item = self.bench.claim(1).pop()?;
        let pipeline = self.bench.queue.pipeline();
        let mut stage = pipeline[pipeline.position(&item.stage)?].clone();
        let content = self.deps_of(&stage);
        read_deps(&mut stage, content);
        Some((item, stage))
    }

    /// Runs at most `limit` commands, and returns the sorted names of their stages.
    pub(super) fn work(&mut self, limit: usize) -> Vec<StageName> {
        let mut stages = Vec::new();
        while stages.len() < limit
            && let Some((item, stage)) = self.claim()
        {
            self.execute(&item, &stage);
            stages.push(stage.name);
        }
        self.bench.agrees();
        stages.sort();
        stages
    }

    pub(super) fn call(&mut self, ids: &[&str], from: Option<&str>) -> Vec<StageName> {
        self.submit(ids, from);
        self.work(usize::MAX)
    }

    pub(super) fn left_over(&mut self, ids: &[&str]) -> Vec<String> {
        let ids = ids.iter().map(|&id| id.into()).collect();
        let files = self
            .ask(ask::Published(PublishedQuery {
                ids,
                ..PublishedQuery::default()
            }))
            .published;
        files.into_iter().map(|file| file.name).collect()
    }
}

fn report() -> Vec<Stage> {
    vec![
        step("ocr", &[]),
        step("archive", &[]),
        step("count", &["ocr"]),
        reduce("total", &["count"], OnDead::Wait),
    ]
}

#[test]
fn an_edit_runs_only_the_stages_that_it_affects() {
    type Edit = fn(&mut Vec<Stage>);
    let cases: [(Edit, &[&str]); 11] = [
        (|it| it[0].lease_ms = 5000, &[]),
        (|it| it[3] = reduce("total", &["count"], OnDead::Skip), &[]),
        (|it| drop(it.remove(1)), &[]),
        (|it| it[1] = step("backup", &[]), &["backup"]),
        (|it| it[3].kind = Kind::Run, &["total"]),
        (
            |it| it[2] = reduce("count", &["ocr"], OnDead::Wait),
            &["count", "total"],
        ),
        (|it| it.push(step("mail", &["total"])), &["mail"]),
        (|it| it.push(step("index", &["ocr"])), &["index"]),
        (|it| it.push(step("plot", &["count"])), &["plot"]),
        (|it| it[3].name = "sum".into(), &["sum"]),
        (
            |it| {
                it[2] = step("count", &["spell"]);
                it.insert(2, step("spell", &["ocr"]));
            },
            &["count", "spell", "total"],
        ),
    ];
    for (edit, expected) in cases {
        let mut stages = report();
        let mut project = Project::new(&stages);
        project.call(&["a"], None);
        edit(&mut stages);
        assert!(project.edit(&stages, false));

        // A call without a version only reports the edit.
        project.bench.submit(&["a"]);
        assert!(project.claim().is_none());
        assert_eq!(project.known(&["a"])[0].outdated > 0, !expected.is_empty());
        assert_eq!(project.call(&["a"], None), expected);
    }
}

#[test]
fn again_from_keeps_all_other_stages() {
    let mut project = Project::new(&[report(), vec![step("mail", &["total"])]].concat());
    project.call(&["a", "b"], None);
    for (from, expected) in [
        ("ocr", "count count mail ocr ocr total"),
        ("archive", "archive archive"),
        ("count", "count count mail total"),
        ("total", "mail total"),
        ("mail", "mail"),
    ] {
        assert_eq!(project.call(&["a", "b"], Some(from)).join(" "), expected);
    }
}

#[test]
fn a_reduce_that_expired_before_its_inputs_is_outdated_and_not_left_over() {
    let mut project = Project::new(&report());
    project.call(&["a"], None);
    project.bench.now += Duration::from_secs(1);
    project.call(&["a"], Some("archive"));
    assert_eq!(
        project.ask(ask::Forget(Duration::from_millis(500))).changed,
        1
    );
    assert_eq!(project.left_over(&["a"]), [""; 0]);
    assert_eq!(project.known(&["a"])[0].outdated, 1);
}

#[test]
fn a_join_waits_for_all_first_stages_if_one_has_no_command() {
    let mut stages = [
        step("any", &[]),
        step("ocr", &[]),
        step("both", &["any", "ocr"]),
    ];
    stages[0].run = None;
    stages[0].kind = Kind::Filter(Condition {
        of: Property::Name,
        not: true,
        patterns: Vec::new(),
    });
    stages[2].kind = Kind::Gather {
        per: Scope::Root,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let mut project = Project::new(&stages);
    project.call(&["a"], None);
    assert_eq!(project.bench.item("a>both").unwrap().files.len(), 2);
}

#[test]
fn a_join_without_needs_runs_beside_another_first_stage() {
    let mut stages = [step("ocr", &[]), step("pack", &[])];
    stages[1].kind = Kind::Gather {
        per: Scope::Root,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let mut project = Project::new(&stages);
    assert_eq!(project.call(&["a"], None), ["ocr", "pack"]);
    project.ask(ask::Requeue(Choice {
        ids: vec!["a".into()],
        ..Choice::default()
    }));
    assert_eq!(project.work(9), ["ocr", "pack"]);
}

#[test]
fn a_requeued_part_is_joined_with_the_output_of_the_first_stage() {
    let mut stages = [
        step("one", &[]),
        step("two", &[]),
        step("both", &["one", "two"]),
    ];
    stages[2].kind = Kind::Gather {
        per: Scope::Root,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let mut project = Project::new(&stages);
    project.call(&["a"], None);
    project.ask(ask::Requeue(Choice {
        ids: vec!["a>two".into()],
        ..Choice::default()
    }));
    assert_eq!(project.work(9), ["both", "two"]);
    assert_eq!(project.bench.item("a>both").unwrap().files.len(), 2);
}

fn blocked_project() -> Project {
    let mut project = Project::new(&report());
    project.failing = Some("count".into());
    project.call(&["a", "b"], None);
    assert_eq!(project.ask(ask::Status).stages[3].blocked_by, 1);
    project
}

#[test]
fn on_dead_skip_releases_a_waiting_reduce() {
    let mut project = blocked_project();
    let mut stages = report();
    stages[3] = reduce("total", &["count"], OnDead::Skip);
    assert!(project.edit(&stages, false));
    assert_eq!(project.call(&["a", "b"], None), ["total"]);
    assert_eq!(project.ask(ask::Status).stages[3].blocked_by, 0);
}

#[test]
fn items_of_a_renamed_stage_stay_while_dead_lettered_and_then_expire() {
    let mut project = blocked_project();
    let mut stages = report();
    stages[2] = step("lines", &["ocr"]);
    stages[3] = reduce("total", &["lines"], OnDead::Wait);
    assert!(project.edit(&stages, false));
    project.bench.now += Duration::from_millis(10);
    project.ask(ask::Forget(Duration::ZERO));

    assert!(project.claim().is_none());
    assert_eq!(
        project.bench.states(),
        [("b>count".to_owned(), State::Dead)].into()
    );
    assert_eq!(project.ask(ask::Causes).causes[0].stage, "count");
    let status = project.ask(ask::Status);
    assert!(status.stages[4].removed && status.stages[3].blocked_by == 1);
    assert!(matches!(
        project.bench.ask(Request::Requeue(Choice::default())),
        Reply::Refused(_)
    ));

    assert_eq!(project.ask(ask::Cancel(Choice::default())).changed, 1);
    assert_eq!(project.work(9), ["total"]);
    project.ask(ask::Forget(Duration::ZERO));
    assert_eq!(project.bench.agrees(), 0);
    assert_eq!(project.ask(ask::Status).stages.len(), 4);
}

#[test]
fn outputs_that_are_not_written_again_are_left_over() {
    let mut stages = report();
    let mut project = Project::new(&stages);
    project.call(&["a"], None);
    assert_eq!(project.left_over(&["a"]), [""; 0]);

    stages[2].run.as_mut().unwrap().command = vec!["nothing".to_owned()];
    project.edit(&stages, false);
    project.submit(&["a"], None);
    assert_eq!(project.left_over(&["a"]), [""; 0]);
    project.work(9);
    assert_eq!(project.left_over(&["a"]), ["a-ocr0-count0", "total-total0"]);
}
