//! The simulated process: the core of log-sidecar, driven one action at a time.

use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use redaction::Redaction;
use timestamps::{MonotonicMs, WallMs};

use super::dates;
use super::world::{SimDisk, SimFile, SimMedium, SimStore, World};
use crate::generation::Compression;
use crate::journal::{Journal, JournalState};
use crate::object::Encoder;
use crate::period::Timestamps;
use crate::recovery::{self, Encoding, KnownFiles};
use crate::save::{Outcome, Saver};
use crate::seal::Layout;
use crate::store::Failure;
use crate::store::pause::Pause;
use crate::tail::{Incident, Job, Now, Policy, Tail};

/// The last life ends after this many turns with nothing to save.
const QUIET_TURNS: u32 = 40;
/// During the final drain, the number of turns between two polls and between two searches.
const POLL_TURNS: u32 = 4;
const SEARCH_TURNS: u32 = 15;

/// A step of the simulated process. Each turn has one.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Search,
    Poll,
    BeginUpload,
    FinishUpload,
}

/// The configuration of one life.
#[derive(Clone, Copy)]
pub(super) struct Start {
    pub(super) policy: Policy,
    pub(super) has_dates: bool,
    pub(super) recovers: bool,
}

pub(super) struct Process<'a> {
    world: &'a World,
    tail: Tail<SimDisk>,
    saver: Saver<'a, SimStore>,
    jobs: Vec<Job<SimFile>>,
}

/// Starts a process from the world's journal, and lets `drive` use it.
pub(super) fn run(world: &Arc<World>, start: Start, drive: impl FnOnce(&mut Process<'_>)) {
    let Start {
        policy,
        has_dates,
        recovers,
    } = start;
    let recorded = JournalState::parse(&world.journal());
    let medium = Box::new(SimMedium(Arc::clone(world)));
    let journal = Arc::new(Journal::new(medium, recorded.entries()));
    let disk = SimDisk(Arc::clone(world));
    let known = KnownFiles::new(&recorded);
    let mut tail = Tail::new(disk, policy, Arc::clone(&journal), recorded, now(world));
    if recovers {
        tail.scan(now(world));
        recover(world, &mut tail, &known, policy.raw);
    }

    let store = SimStore(Arc::clone(world));
    let redaction = Redaction::default();
    let encoder = Encoder {
        piece: vec![0; 512],
        ..Encoder::new(&redaction, policy.raw, &|_| ())
    };
    let wait = |attempt, failure: &Failure| {
        assert!(attempt < 1_000, "the store always fails: {failure}");
        world.pause(Pause::after(attempt, failure, now(world).wall));
        !world.has_crashed()
    };
    let saver = Saver {
        span_reader: None,
        store: &store,
        journal: &journal,
        compression: Compression::Zstd,
        layout: if has_dates {
            Layout::Lines
        } else {
            Layout::Classic
        },
        timestamps: has_dates.then_some(&dates::Numbers as &dyn Timestamps),
        encoder,
        wait: &wait,
    };

    let mut process = Process {
        world,
        tail,
        saver,
        jobs: Vec::new(),
    };
    world.end_turn();
    drive(&mut process);
    world.note_reports(process.tail.reported());
}

impl Process<'_> {
    pub(super) fn uploads(&self) -> usize {
        self.jobs.len()
    }

    /// Begins a drain, but leaves the further actions to the caller.
    pub(super) fn request_stop(&mut self) {
        self.tail.drain(now(self.world));
    }

    /// Carries out the action of a turn.
    pub(super) fn act(&mut self, action: Action) {
        let Self {
            world,
            tail,
            saver,
            jobs,
        } = self;
        let is_check = matches!(action, Action::Search | Action::Poll) && jobs.is_empty();
        match action {
            Action::Search => tail.scan(now(world)),
            Action::Poll => {
                tail.poll(now(world));
            }
            Action::BeginUpload => jobs.extend(tail.next(now(world))),
            Action::FinishUpload => {
                let job = jobs.swap_remove(world.below(jobs.len()));
                save(world, saver, tail, &job);
            }
        }
        if is_check {
            world.note_check();
        }
        tail.assert_lists_are_right(now(world));
        world.end_turn();
    }

    /// Stops the applications, and saves everything.
    pub(super) fn drain(&mut self, turns_max: u32) {
        let world = self.world;
        world.calm_down();
        let mut turns = 0;
        let mut quiet_turns = 0;
        while !world.has_crashed() && quiet_turns < QUIET_TURNS {
            turns += 1;
            assert!(
                turns < turns_max,
                "these files are never saved:\n{}",
                self.tail.describe_unsaved()
            );
            self.tail.drain(now(world));
            world.pass_time();

            let action = if turns.is_multiple_of(POLL_TURNS) {
                // Polls take most of the test's time, so they are rare once no more faults can happen.
                Action::Poll
            } else if !self.jobs.is_empty() {
                Action::FinishUpload
            } else if turns.is_multiple_of(SEARCH_TURNS) || !self.tail.is_due(now(world)) {
                Action::Search
            } else {
                Action::BeginUpload
            };
            self.act(action);

            let is_quiet = self.jobs.is_empty() && self.tail.lag(now(world)).unsaved_bytes == 0;
            quiet_turns = if is_quiet { quiet_turns + 1 } else { 0 };
        }

        let has_store_alone = world.host() == 'm';
        assert!(
            !has_store_alone || !self.tail.incidents().contains_key(&Incident::Conflict),
            "no other machine writes to the store"
        );
        assert!(self.tail.unread().is_empty());
    }
}

/// Searches the store for the files that the journal does not know, as the process does before its first upload.
fn recover(world: &Arc<World>, tail: &mut Tail<SimDisk>, known: &KnownFiles, raw: u64) {
    let store = SimStore(Arc::clone(world));
    let disk = SimDisk(Arc::clone(world));
    let encoding = Encoding {
        redaction: &Redaction::default(),
        raw,
        timestamps: None,
    };
    world.set_saving(true);
    let held = tail.held_files(now(world));
    let recovered = (0..1_000).find_map(|_| {
        let mut request = pin!(recovery::recover(
            &store,
            &disk,
            &held,
            encoding,
            known,
            &|_| None
        ));
        std::iter::repeat_with(|| request.as_mut().now_or_never())
            .flatten()
            .next()?
            .ok()
    });
    world.set_saving(false);
    if !world.has_crashed() {
        recovered
            .expect("the recovery ends")
            .apply(tail, now(world));
    }
}

fn now(world: &World) -> Now {
    Now {
        monotonic: MonotonicMs::new(world.now_ms()),
        wall: WallMs::new(world.now_ms()),
    }
}

/// Uploads a part of a log, and reports the outcome to the core.
fn save(
    world: &World,
    saver: &mut Saver<'_, SimStore>,
    tail: &mut Tail<SimDisk>,
    job: &Job<SimFile>,
) {
    world.set_saving(true);
    let outcome = saver.save(&job.part, now(world).wall);
    world.set_saving(false);

    world.print(|| {
        let result = match &outcome {
            Outcome::Saved(generation) => format!("saved to {}", generation.saved),
            other => format!("{other:?}"),
        };
        let generation = &job.part.generation;
        format!("{} from {}: {result}", generation.dir(), generation.saved)
    });
    if !world.has_crashed() {
        tail.finished(job.slot, outcome, now(world));
    }
}
