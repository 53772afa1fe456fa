//! After random edits of files and stages, each front end has published what a call on an empty queue publishes.

use testing::rng::Rng;

use super::client::Client;
use super::edits::{Project, step};
use super::random_edits::{check_seeds, edit};
use super::*;
use crate::call::{CallResult, FrontEnd, Pruning, Repeat};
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
        if has_outputs && self.project.edit(&stages, self.front_end == FrontEnd::Make) {
            eprintln!("{}", script::pipeline_action(&stages));
            self.stages = stages;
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

    fn begin(&mut self, front_end: FrontEnd, repeat: Repeat) -> Client {
        eprintln!("call {front_end:?} {repeat:?}");
        let ids = self.ids();
        let mut client = Client::new(&mut self.project, front_end, ids, repeat);
        client.call.request.prunes = front_end != FrontEnd::Submit;
        client.begin(&mut self.project);
        client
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
        client.begin(&mut self.project);
    }

    /// The files of a call on an empty queue. `None` if they depend on timing, because two items have the same output.
    fn fresh_outputs(&self) -> Option<BTreeMap<String, String>> {
        let mut project = Project::new(&self.stages);
        let mut client = Client::new(
            &mut project,
            FrontEnd::SubmitAndWait,
            self.ids(),
            Repeat::Nothing,
        );
        client.begin(&mut project);
        project.work(usize::MAX);
        (client.end(&mut project).result == CallResult::Success).then_some(project.disk)
    }

    #[track_caller]
    fn assert_published(&self, expected: &BTreeMap<String, String>) {
        let mut outputs = self.project.disk.clone();
        outputs.retain(|name, _| expected.contains_key(name));
        assert_eq!(&outputs, expected);
    }
}

/// Plays calls that wait. Some are interrupted, and the user deletes outputs between them.
fn check_calls(front_end: FrontEnd, seed: u64) {
    let mut world = World::new(front_end, seed);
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
        let mut client = world.begin(front_end, repeat);
        if world.rng.one_in(3) {
            world.work_a_little();
            continue;
        }
        world.project.work(usize::MAX);
        let conclusion = client.end(&mut world.project);
        assert_eq!(conclusion.result, CallResult::Success, "{conclusion:?}");
        assert_eq!(conclusion.pruning, Pruning::Delete);
        let ids = world.ids();
        for name in world
            .project
            .left_over(&Vec::from_iter(ids.iter().map(ItemId::as_str)))
        {
            world.project.disk.remove(&name);
        }
        world.assert_published(&expected);

        world.begin(front_end, Repeat::Nothing);
        assert_eq!(world.project.work(usize::MAX), [""; 0]);
        if world.rng.one_in(3) {
            world.expire();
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
    check_seeds(20, |seed| check_calls(FrontEnd::SubmitAndWait, seed));
}

#[test]
fn make_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| check_calls(FrontEnd::Make, seed));
}

#[test]
fn run_each_publishes_the_results_of_a_fresh_call() {
    check_seeds(20, |seed| check_calls(FrontEnd::Each, seed));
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
