//! After random edits of files and stages, each front end has published what a call on an empty queue publishes.

use testing::rng::Rng;

use super::client::{Client, FrontEnd, Waiting};
use super::edits::{Project, step};
use super::random_edits::{check_seeds, edit};
use super::*;
use crate::call::{CallResult, Pruning, Repeat, SettledOutputs};
use crate::id::{ItemId, input_id};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// There are few contents, so that earlier ones are put back.
const CONTENTS: usize = 3;
const ROUNDS: usize = 16;

/// A user's directory, and the queue that processes it.
struct World {
    project: Project,
    stages: Vec<Stage>,
    front_end: FrontEnd,
    /// Whether the stages lack the key `replace`.
    protects_outputs: bool,
    /// Whether the next call has `--run`.
    names_calls: bool,
    /// The id of each file's current version.
    files: BTreeMap<&'static str, ItemId>,
    /// The versions that the running watcher has submitted.
    watched: BTreeMap<&'static str, ItemId>,
    rng: Rng,
}

impl World {
    fn new(front_end: FrontEnd, seed: u64) -> Self {
        eprintln!("TEST_SEED={seed}");
        let mut stages = vec![step("p", &[])];
        if front_end != FrontEnd::Each {
            stages.extend([step("q", &[]), step("r", &["q"])]);
        }
        let mut world = Self {
            project: Project::new(&stages),
            stages,
            front_end,
            protects_outputs: false,
            names_calls: false,
            files: BTreeMap::from([("a", input_id("a", "0"))]),
            watched: BTreeMap::new(),
            rng: Rng::new(seed),
        };
        world
            .project
            .edit(&world.stages, front_end == FrontEnd::Make);
        world
    }

    fn ids(&self) -> Vec<ItemId> {
        self.files.values().cloned().collect()
    }

    fn edit_files(&mut self) {
        for _ in 0..self.rng.below(3) {
            let name = *self.rng.pick(&NAMES);
            if name != "a" && self.rng.one_in(5) {
                self.files.remove(name);
                self.watched.remove(name);
            } else {
                let content = self.rng.below(CONTENTS).to_string();
                self.files.insert(name, input_id(name, &content));
            }
        }
        eprintln!("files {:?}", self.ids());
    }

    fn edit_stages(&mut self) {
        let mut stages = self.stages.clone();
        edit(&mut stages, &mut self.rng);
        let has_outputs = stages.iter().any(Stage::replaces);
        if has_outputs && self.adopt(&stages) {
            eprintln!("{}", script::pipeline_action(&stages));
            self.stages = stages;
        }
    }

    fn adopt(&mut self, stages: &[Stage]) -> bool {
        let mut stages = stages.to_vec();
        for run in stages.iter_mut().filter_map(|it| it.run.as_mut()) {
            run.replace = !self.protects_outputs;
        }
        self.project.edit(&stages, self.front_end == FrontEnd::Make)
    }

    /// Makes commands fail, or cancels an unfinished item.
    fn disturb(&mut self) {
        self.work_a_little();
        if self.rng.one_in(2) {
            self.project.failing = Some(self.rng.pick(&self.stages).name.clone());
            eprintln!("fail {:?}", self.project.failing);
            return;
        }
        let mut items = self.project.ask(ask::List(Choice::default())).items;
        items.retain(|item| !item.state.is_final());
        if !items.is_empty() {
            let ids = vec![self.rng.pick(&items).id.clone()];
            eprintln!("cancel {ids:?}");
            self.project.ask(ask::Cancel(Choice {
                ids,
                ..Choice::default()
            }));
        }
    }

    fn work_a_little(&mut self) {
        let limit = self.rng.below(6);
        eprintln!("work {limit}");
        self.project.work(limit);
    }

    fn expire(&mut self) {
        eprintln!("expire");
        self.project.bench.now += Duration::from_secs(1);
        match self.front_end {
            FrontEnd::Each => {}
            FrontEnd::Make => drop(self.project.ask(ask::ForgetReplaced(Duration::ZERO))),
            _ => drop(self.project.ask(ask::Forget(Duration::ZERO))),
        }
    }

    fn begin(&mut self, front_end: FrontEnd, repeat: Repeat) -> Waiting {
        eprintln!("call {front_end:?} {repeat:?}");
        let ids = self.ids();
        let mut client = Client::new(&mut self.project, front_end, ids, repeat);
        client.request.prunes = !self.protects_outputs;
        client.restores_blobs = self.rng.one_in(8);
        if self.names_calls {
            client.request.chosen_name =
                Some(format!("named-{}", client.request.unique_name).into());
        }
        client.begin()
    }

    /// Submits the files that the watcher has not submitted in their current version.
    fn scan(&mut self) {
        let mut due = self.files.clone();
        due.retain(|name, id| self.watched.get(name) != Some(id));
        eprintln!("scan {due:?}");
        if due.is_empty() {
            return;
        }
        let ids = due.values().cloned().collect();
        let mut client = Client::new(&mut self.project, FrontEnd::Watch, ids, Repeat::Nothing);
        for (name, id) in due {
            if self.watched.insert(name, id.clone()).is_some() {
                client.changed.insert(id);
            }
        }
        client.begin();
    }

    /// The files of a call on an empty queue. `None` if they depend on timing, because two items have the same output.
    fn fresh_outputs(&self) -> Option<BTreeMap<String, String>> {
        let mut project = Project::new(&self.stages);
        let client = Client::new(
            &mut project,
            FrontEnd::SubmitAndWait,
            self.ids(),
            Repeat::Nothing,
        );
        let call = client.begin();
        project.work(usize::MAX);
        (call.end(&mut project).result == CallResult::Success).then_some(project.disk)
    }

    #[track_caller]
    fn assert_published(&self, expected: &BTreeMap<String, String>) {
        let mut outputs = self.project.disk.clone();
        outputs.retain(|name, _| expected.contains_key(name));
        assert_eq!(&outputs, expected);
    }
}

/// Plays calls that wait. Some are interrupted, fail or are cancelled, and the user deletes outputs between them.
fn check_calls(mut world: World) {
    let front_end = world.front_end;
    for _ in 0..ROUNDS {
        world.edit_files();
        if front_end != FrontEnd::Each && world.rng.one_in(2) {
            world.edit_stages();
        }
        let Some(expected) = world.fresh_outputs() else {
            continue;
        };
        if world.rng.one_in(4) {
            eprintln!("delete {:?}", world.project.disk.pop_last());
        }

        let repeat = match world.rng.one_in(6) {
            true => Repeat::Again,
            false => Repeat::Nothing,
        };
        world.names_calls = front_end == FrontEnd::SubmitAndWait && world.rng.one_in(4);
        let mut call = world.begin(front_end, repeat);
        world.names_calls = false;
        if world.rng.one_in(3) {
            world.work_a_little();
            continue;
        }
        let is_disturbed = world.rng.one_in(3);
        if is_disturbed {
            world.disturb();
        }
        world.project.work(usize::MAX);
        world.project.failing = None;

        // Without `replace`, the `reduce` of an interrupted call can take the path of the report once more.
        for _ in 0..=usize::from(world.protects_outputs) {
            if call.end(&mut world.project).result == CallResult::Success {
                break;
            }
            assert!(is_disturbed || world.protects_outputs);
            if world.rng.one_in(3) {
                world.expire();
            }
            if world.protects_outputs {
                eprintln!("delete the outputs of other versions");
                world
                    .project
                    .disk
                    .retain(|name, content| expected.get(name) == Some(content));
            }
            call = world.begin(front_end, Repeat::Nothing);
            world.project.work(usize::MAX);
        }
        let conclusion = call.end(&mut world.project);
        assert_eq!(conclusion.result, CallResult::Success, "{conclusion:?}");
        assert_eq!(
            conclusion.pruning == Pruning::Delete,
            !world.protects_outputs
        );
        let ids = world.ids();
        for name in world
            .project
            .left_over(&Vec::from_iter(ids.iter().map(ItemId::as_str)))
        {
            world.project.disk.remove(&name);
        }
        world.assert_published(&expected);

        let has_expired = world.rng.one_in(3);
        if has_expired {
            world.expire();
        }
        if !has_expired || !world.stages.iter().any(Stage::is_reduce) {
            world.begin(front_end, Repeat::Nothing);
            assert_eq!(world.project.work(usize::MAX), [""; 0]);
        }
    }
}

/// Plays a watcher that is restarted. While it is down, the user may run `submit`.
fn check_watcher(seed: u64) {
    let mut world = World::new(FrontEnd::Watch, seed);
    for _ in 0..ROUNDS {
        world.edit_files();
        if world.rng.one_in(3) {
            eprintln!("restart");
            world.watched.clear();
            if world.rng.one_in(2) {
                world.begin(FrontEnd::SubmitAndWait, Repeat::Nothing);
                world.work_a_little();
                world.edit_files();
            }
        }
        world.scan();
        if world.rng.one_in(3) {
            world.work_a_little();
            continue;
        }
        world.project.work(usize::MAX);
        world.assert_published(&world.fresh_outputs().unwrap());

        if world.rng.one_in(2) {
            world.expire();
        }
        let watched = std::mem::take(&mut world.watched);
        world.scan();
        assert_eq!(world.watched, watched);
        assert_eq!(world.project.work(usize::MAX), [""; 0]);
    }
}

#[test]
fn submit_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| {
        check_calls(World::new(FrontEnd::SubmitAndWait, seed))
    });
}

#[test]
fn submit_without_replace_publishes_the_results_of_a_fresh_call_or_fails() {
    check_seeds(20, |seed| {
        let mut world = World::new(FrontEnd::SubmitAndWait, seed);
        world.protects_outputs = true;
        assert!(world.adopt(&world.stages.clone()));
        check_calls(world);
    });
}

#[test]
fn make_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| check_calls(World::new(FrontEnd::Make, seed)));
}

/// Plays calls with only the inputs that have changed since the last success, among them some with the same output.
fn check_calls_without_settled_inputs(front_end: FrontEnd, seed: u64) {
    let mut world = World::new(front_end, seed);
    if front_end == FrontEnd::Make {
        for _ in 0..world.rng.below(4) {
            world.edit_stages();
        }
    }
    let mut settled: Vec<ItemId> = Vec::new();
    for _ in 0..ROUNDS {
        world.edit_files();
        let ids = world.ids();
        settled.retain(|id| ids.contains(id));
        let Some(mut outputs) = SettledOutputs::new(world.project.bench.queue.pipeline()) else {
            return;
        };
        let items = world.project.ask(ask::List(Choice::default())).items;
        for item in items.iter().filter(|item| settled.contains(&item.root)) {
            outputs.add(item);
        }

        let mut changed = ids.clone();
        changed.retain(|id| !settled.contains(id));
        let mut call = Client::new(
            &mut world.project,
            front_end,
            changed.clone(),
            Repeat::Nothing,
        )
        .begin();
        world.project.work(usize::MAX);
        let query = PublishedQuery {
            ids: changed,
            current: true,
            ..PublishedQuery::default()
        };
        if outputs.may_be_overwritten_by(&world.project.ask(ask::Published(query)).published) {
            call.ids.clone_from(&ids);
        }
        let is_success = call.end(&mut world.project).result == CallResult::Success;

        let expected = world.fresh_outputs();
        assert_eq!(is_success, expected.is_some());
        settled.clear();
        if let Some(expected) = expected {
            world.assert_published(&expected);
            settled = ids;
        }
        if world.rng.one_in(3) {
            world.expire();
        }
    }
}

#[test]
fn make_without_its_settled_inputs_publishes_the_results_of_a_fresh_call() {
    check_seeds(40, |seed| {
        check_calls_without_settled_inputs(FrontEnd::Make, seed)
    });
}

#[test]
fn run_each_without_its_settled_inputs_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| {
        check_calls_without_settled_inputs(FrontEnd::Each, seed)
    });
}

#[test]
fn run_each_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| check_calls(World::new(FrontEnd::Each, seed)));
}

#[test]
fn a_watcher_publishes_the_results_of_a_fresh_call_and_repeats_nothing() {
    check_seeds(20, check_watcher);
}

/// A project whose first stages are these, and its file `a` in the version `0`.
fn world_with(stages: Vec<Stage>) -> World {
    let mut world = World::new(FrontEnd::SubmitAndWait, 0);
    world.project = Project::new(&stages);
    world.stages = stages;
    world
}

fn first_stage_that_collects(per: Scope) -> Stage {
    let on_dead = OnDead::Wait;
    Stage {
        kind: Kind::Gather {
            per,
            on_dead,
            fan: None,
        },
        ..step("q", &[])
    }
}

#[test]
fn a_file_that_is_put_back_counts_once_in_a_reduce_of_submitted_files() {
    let mut world = world_with(vec![step("p", &[]), first_stage_that_collects(Scope::Run)]);
    world.begin(FrontEnd::SubmitAndWait, Repeat::Nothing);
    world.project.work(usize::MAX);
    world.stages.reverse();
    world.stages.push(step("r", &["q"]));
    assert!(world.project.edit(&world.stages, false));

    for content in ["0", "1", "0"] {
        world.files.insert("a", input_id("a", content));
        world.files.insert(
            "b",
            input_id("b", &world.project.bench.now.ticks().to_string()),
        );
        world.begin(FrontEnd::SubmitAndWait, Repeat::Nothing);
        world.project.work(usize::MAX);
        world.assert_published(&world.fresh_outputs().unwrap());
    }
}

#[test]
fn a_file_whose_output_is_restored_counts_once_in_an_unfinished_reduce_with_fan() {
    let mut sum = first_stage_that_collects(Scope::Run);
    sum.run.as_mut().unwrap().command = vec!["sum".to_owned()];
    if let Kind::Gather { fan, .. } = &mut sum.kind {
        *fan = Some(2);
    }
    let mut world = world_with(vec![step("p", &[]), sum]);
    for name in ["b", "c"] {
        world.files.insert(name, input_id(name, "0"));
        world.project.disk.clear();
        world.begin(FrontEnd::SubmitAndWait, Repeat::Nothing);
        world.project.work(usize::MAX);
        world.assert_published(&world.fresh_outputs().unwrap());
    }
}

#[test]
fn again_reruns_the_stages_after_a_first_stage_that_only_collects() {
    let join = Stage {
        run: None,
        ..first_stage_that_collects(Scope::Root)
    };
    let mut world = world_with(vec![step("p", &[]), join, step("r", &["q"])]);
    for repeat in [Repeat::Nothing, Repeat::Again] {
        world.begin(FrontEnd::SubmitAndWait, repeat);
        assert_eq!(world.project.work(usize::MAX), ["p", "r"]);
    }
}
