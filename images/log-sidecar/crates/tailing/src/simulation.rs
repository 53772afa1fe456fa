//! Runs log-sidecar's core in a simulated world, one world for each seed. Applications write, rotate, copy, compress
//! and delete logs. The process crashes at any step, the disk loses what was not synced, and the store loses
//! responses or carries out requests late. Further worlds have quiet periods and the file times of logrotate, have
//! quiet workers with numbered logs, have fewer descriptors than files, end with a stop during an outage of the
//! store, or recover beside an old archive that is partly unreadable.
//!
//! `judge` defines which lines must be in the store exactly once. `TEST_SEEDS=100000` runs that many worlds, and
//! `TEST_SEED=7` begins with seed 7. A single seed prints every event.

mod dates;
mod judge;
mod world;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use redaction::Redaction;
use testing::rng::{amount, seeds};
use timestamps::{MonotonicMs, WallMs};

use crate::generation::Compression;
use crate::journal::{Journal, JournalState};
use crate::object::{Encoder, Label};
use crate::period::Timestamps;
use crate::recovery::{self, Encoding, KnownFiles};
use crate::save::{Outcome, Saver};
use crate::seal::Layout;
use crate::store::Failure;
use crate::store::pause::Pause;
use crate::tail::{Incident, Job, Now, PartialLine, Policy, Tail};
use world::{Bug, SimDisk, SimFile, SimMedium, SimStore, World};

const SEEDS: u64 = 24;
const LONG_LIFE: Life = Life {
    busy_turns: 300,
    turns_max: 5_000,
    extra: None,
};
/// Most worlds are short, so that more of them can be tried.
const SHORT_LIFE: Life = Life {
    busy_turns: 100,
    ..LONG_LIFE
};
/// The last life ends after this many turns with nothing to save.
const QUIET_TURNS: u32 = 40;
/// During the final drain, the number of turns between two looks and between two searches.
const LOOK_TURNS: u32 = 4;
const SEARCH_TURNS: u32 = 15;

/// How long the simulated process runs.
#[derive(Clone, Copy)]
struct Life {
    /// Number of turns in the last life after which applications stop writing and a drain begins.
    busy_turns: u32,
    /// A life that takes longer than this hangs.
    turns_max: u32,
    extra: Option<Extra>,
}

/// An event that only some worlds have. Other worlds draw no random numbers for it, so their seeds keep their meaning.
#[derive(Clone, Copy, PartialEq)]
enum Extra {
    /// Workers keep `w-1.log` and `w-2.log` open and rarely write, while `delete-after` is set.
    Workers,
    /// The process receives a stop request shortly before or after the end of a long outage.
    Outage,
    /// The process may keep only one to four files open.
    FewDescriptors,
    /// Lines are saved in the directory of their own day.
    Dates,
    /// Logs are quiet for long, and archives get the time of their log's last write, as with logrotate.
    Logrotate,
    /// The store has old objects of another machine, most of them unreadable. Each start runs a recovery, and the last
    /// one has no journal.
    OldArchive,
}

/// A step of the simulated process. Each turn has one.
enum Action {
    Search,
    Look,
    BeginUpload,
    FinishUpload,
}

/// Runs the world of a seed. Panics if a line is missing in the store, or there twice.
fn play(seed: u64, life: Life, bug: Option<Bug>, prints_events: bool) {
    let mut worlds = vec![World::new(seed, bug, prints_events, 'm', BTreeMap::new())];
    if life.extra == Some(Extra::Workers) {
        worlds[0].start_workers();
    }
    if life.extra == Some(Extra::FewDescriptors) {
        worlds[0].set_open_max(1 + worlds[0].below(4));
    }
    if life.extra == Some(Extra::Logrotate) {
        worlds[0].act_like_logrotate();
    }
    let has_dates = life.extra == Some(Extra::Dates);
    if has_dates {
        worlds[0].use_date_dirs();
    }
    play_lives(&worlds[0], life);
    if has_dates {
        dates::check_dirs(&worlds[0]);
    }
    let has_old_archive = life.extra == Some(Extra::OldArchive);
    if has_old_archive || seed.is_multiple_of(8) {
        // Another machine saves its logs to the same place. Its files have the same names, and where the file
        // system knows no times of birth, the same numbers.
        let objects = worlds[0].objects();
        worlds.push(World::new(seed + 1, bug, prints_events, 'n', objects));
        if has_old_archive {
            worlds[1].age_archive(200);
        }
        play_lives(&worlds[1], life);
    }
    judge::check_store(&worlds);
    if has_old_archive {
        check_lost_journal(&worlds[1], life);
    }
}

/// Starts without a journal when everything is saved. Panics if lines are uploaded again without being counted.
fn check_lost_journal(world: &Arc<World>, life: Life) {
    let before = world.objects();
    world.start_over();
    live(world, Some(0), life);

    let counted = world.record().counted_duplicates;
    for (key, object) in world.objects() {
        if let Some(label) = Label::parse(&object).filter(|_| !before.contains_key(&key)) {
            assert!(
                counted.contains(&judge::stream_of(&label.origin.stream)),
                "{key} is not counted"
            );
        }
    }
}

fn play_lives(world: &Arc<World>, life: Life) {
    while world.crashes_left() > 0 {
        live(world, None, life);
        world.restart();
    }
    live(world, Some(life.busy_turns), life);
}

/// One life of the process: until it crashes or, in its last life, until everything is saved. `busy_turns` is
/// given for the last life alone.
fn live(world: &Arc<World>, busy_turns: Option<u32>, life: Life) {
    let recorded = JournalState::parse(&world.journal());
    let medium = Box::new(SimMedium(Arc::clone(world)));
    let journal = Arc::new(Journal::new(medium, recorded.entries()));
    let mut policy = random_policy(world);
    if life.extra == Some(Extra::Workers) {
        policy.delete_after = Some(Duration::from_secs(2));
    }
    let has_dates = life.extra == Some(Extra::Dates);
    policy.daily &= !has_dates;
    let disk = SimDisk(Arc::clone(world));
    let known = KnownFiles::new(&recorded);
    let mut tail = Tail::new(disk, policy, Arc::clone(&journal), recorded, now(world));
    if life.extra == Some(Extra::OldArchive) {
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
    let mut saver = Saver {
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

    let mut jobs: Vec<Job<SimFile>> = Vec::new();
    let mut turns = 0;
    let mut quiet_turns = 0;
    while !world.has_crashed() && quiet_turns < QUIET_TURNS {
        turns += 1;
        assert!(
            turns < life.turns_max,
            "these files are never saved:\n{}",
            tail.describe_unsaved()
        );
        let is_exiting = busy_turns.is_some_and(|busy_turns| turns > busy_turns);
        if is_exiting {
            if life.extra == Some(Extra::Outage) {
                world.begin_outage();
            }
            world.calm_down();
            tail.drain(now(world));
        }
        world.pass_time();

        let action = if !is_exiting {
            random_action(world, jobs.len())
        } else if turns.is_multiple_of(LOOK_TURNS) {
            // Looks take most of the test's time, so they are rare once no more faults can happen.
            Action::Look
        } else if !jobs.is_empty() {
            Action::FinishUpload
        } else if turns.is_multiple_of(SEARCH_TURNS) || !tail.is_due(now(world)) {
            Action::Search
        } else {
            Action::BeginUpload
        };
        let is_check = matches!(action, Action::Search | Action::Look) && jobs.is_empty();
        match action {
            Action::Search => tail.scan(now(world)),
            Action::Look => {
                tail.look(now(world));
            }
            Action::BeginUpload => jobs.extend(tail.next(now(world))),
            Action::FinishUpload => {
                let job = jobs.swap_remove(world.below(jobs.len()));
                save(world, &mut saver, &mut tail, &job);
            }
        }

        if is_check {
            world.note_check();
        }

        tail.assert_lists_are_right(now(world));
        let is_quiet = is_exiting && jobs.is_empty() && tail.lag(now(world)).unsaved_bytes == 0;
        quiet_turns = if is_quiet { quiet_turns + 1 } else { 0 };
    }

    world.note_reports(tail.reported());
    if busy_turns.is_some() {
        let has_store_alone = world.host() == 'm';
        assert!(
            !has_store_alone || !tail.incidents().contains_key(&Incident::Conflict),
            "no other machine writes to the store"
        );
        assert!(tail.unread().is_empty());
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

/// Chooses what the process does next. Two parts may be uploaded at the same time.
fn random_action(world: &World, uploads: usize) -> Action {
    match world.below(6) {
        0 | 1 => Action::Search,
        2 => Action::Look,
        3 if uploads < 2 => Action::BeginUpload,
        _ if uploads == 0 => Action::BeginUpload,
        _ => Action::FinishUpload,
    }
}

fn now(world: &World) -> Now {
    Now {
        monotonic: MonotonicMs::new(world.now_ms()),
        wall: WallMs::new(world.now_ms()),
    }
}

fn random_policy(world: &World) -> Policy {
    Policy {
        raw: 2048,
        age: Duration::from_secs(5),
        idle: Duration::from_secs([5, 60][world.below(2)]),
        daily: world.below(3) == 0,
        delete_after: (world.below(3) == 0).then_some(Duration::from_secs(2)),
        pinned_max: None,
        ignore_older: None,
        uploads_early: true,
        partial_line: match world.below(4) {
            1 => PartialLine::AtEndOfLog,
            3 => PartialLine::AfterAge,
            _ => PartialLine::AfterIdle,
        },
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

#[test]
fn every_line_is_saved_once() {
    play_seeds(SEEDS, None);
}

#[test]
fn logrotate_on_quiet_logs_saves_every_line_once() {
    play_seeds(SEEDS / 2, Some(Extra::Logrotate));
}

#[test]
fn quiet_workers_with_numbered_logs_lose_no_line_uncounted() {
    play_seeds(SEEDS / 4, Some(Extra::Workers));
}

#[test]
fn a_stop_during_an_outage_loses_no_line() {
    play_seeds(SEEDS / 4, Some(Extra::Outage));
}

#[test]
fn with_fewer_descriptors_than_files_every_loss_and_duplicate_is_counted() {
    play_seeds(SEEDS / 4, Some(Extra::FewDescriptors));
}

#[test]
fn every_line_is_saved_once_in_the_dir_of_its_day() {
    play_seeds(SEEDS / 4, Some(Extra::Dates));
}

#[test]
fn beside_old_and_unreadable_objects_every_line_is_saved_once() {
    play_seeds(SEEDS / 4, Some(Extra::OldArchive));
}

fn life_of(seed: u64, extra: Option<Extra>) -> Life {
    let life = if seed.is_multiple_of(4) {
        LONG_LIFE
    } else {
        SHORT_LIFE
    };
    Life { extra, ..life }
}

fn play_seeds(count: u64, extra: Option<Extra>) {
    let seeds = seeds(count);
    let prints_events = seeds.end - seeds.start == 1;
    if prints_events {
        let log = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::DEBUG)
            .without_time();
        log.with_ansi(false).init();
    }

    let mut red_seeds = Vec::new();
    for seed in seeds {
        let life = life_of(seed, extra);
        let result = catch_unwind(AssertUnwindSafe(|| play(seed, life, None, prints_events)));
        if result.is_err() {
            println!("replay with TEST_SEED={seed}");
            red_seeds.push(seed);
        }
    }
    assert!(red_seeds.is_empty(), "red seeds: {red_seeds:?}");
}

#[test]
fn seeds_that_found_bugs_pass() {
    let red_seeds = [
        4, 7, 89, 112, 313, 427, 498, 638, 1_052, 1_288, 1_199, 1_282, 1_391, 1_408, 31_311,
        40_144, 41_702, 2_071, 4_145, 4_147, 702_127, 805_358, 812_344, 1_001_134, 1_001_503,
        1_002_254, 1_002_711, 1_003_042, 1_003_437, 1_006_832, 2_003_965, 2_007_130, 2_007_274,
        2_008_895, 2_009_011, 2_010_507, 3_011_976, 3_014_252,
    ];
    for seed in red_seeds.into_iter().step_by(amount(8, 1)) {
        play(seed, LONG_LIFE, None, false);
        play(seed, SHORT_LIFE, None, false);
    }
}

#[test]
fn seeds_that_found_duplicates_pass() {
    for (seed, extra) in [
        (89, Some(Extra::OldArchive)),
        (120, None),
        (220, Some(Extra::Logrotate)),
        (374, Some(Extra::Dates)),
        (534, Some(Extra::OldArchive)),
        (660, Some(Extra::OldArchive)),
        (575, Some(Extra::Dates)),
        (1_116, Some(Extra::OldArchive)),
        (1_141, Some(Extra::Outage)),
        (2_336, Some(Extra::OldArchive)),
        (2_590, Some(Extra::OldArchive)),
        (2_820, Some(Extra::Outage)),
        (3_038, Some(Extra::Logrotate)),
        (8_236, Some(Extra::OldArchive)),
        (9_562, Some(Extra::OldArchive)),
        (9_905, Some(Extra::OldArchive)),
        (13_995, Some(Extra::OldArchive)),
        (700_499, Some(Extra::Logrotate)),
        (700_797, Some(Extra::Logrotate)),
        (703_365, Some(Extra::FewDescriptors)),
        (703_445, Some(Extra::Logrotate)),
    ] {
        play(seed, life_of(seed, extra), None, false);
    }
}

#[test]
fn a_drain_waits_for_the_comparison_of_a_rotated_copy() {
    let seed = 1_212;
    play(seed, life_of(seed, Some(Extra::Logrotate)), None, false);
}

#[test]
fn a_deleted_copy_that_holds_the_only_descriptor_gets_its_original() {
    let seed = 163;
    let life = life_of(seed, Some(Extra::FewDescriptors));
    play(seed, life, None, false);
}

#[test]
fn a_copy_never_waits_for_a_file_that_needs_its_descriptor() {
    let seed = 100;
    let life = life_of(seed, Some(Extra::FewDescriptors));
    play(seed, life, None, false);
}

#[test]
fn an_archive_that_is_compressed_again_twice_in_a_row_is_saved_once() {
    let seed = 645;
    let life = life_of(seed, Some(Extra::FewDescriptors));
    play(seed, life, None, false);
}

/// Shows that the simulation notices mistakes in the core.
#[test]
fn planted_bugs_are_found() {
    // Some bugs make each turn slower than the one before, so a hang must be noticed early.
    let life = Life {
        turns_max: 700,
        ..SHORT_LIFE
    };
    for bug in Bug::ALL {
        let extra = match bug {
            Bug::NameAlone => Some(Extra::Workers),
            Bug::LongPause => Some(Extra::Outage),
            _ => None,
        };
        let life = Life { extra, ..life };
        let is_red = |seed, bug| catch_unwind(|| play(seed, life, bug, false)).is_err();
        // The search begins at a seed that has found the bug before. Changes of the simulation may move it.
        let first = match bug {
            Bug::NoWindow | Bug::EarlyResponse | Bug::TimeInKey => 3,
            Bug::NameAlone | Bug::LongPause => 1,
            Bug::NoSync => 6,
            Bug::EndsAlone => 10,
        };
        let seed =
            (first..first + 60).find(|seed| is_red(*seed, Some(bug)) && !is_red(*seed, None));
        println!("{bug:?} is found by seed {seed:?}");
        assert!(seed.is_some(), "no seed finds {bug:?}");
    }
}
