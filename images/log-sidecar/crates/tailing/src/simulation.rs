//! Runs log-sidecar's core in a simulated world, one world for each seed. Applications write, rotate, copy, compress
//! and delete logs. The process crashes at any step, the disk loses what was not synced, and the store loses
//! responses or carries out requests late. Further worlds have quiet periods and the file times of logrotate, have
//! quiet workers with numbered logs, have fewer descriptors than files, fill their volume, end with a stop during an
//! outage of the store, or recover beside an old archive that is partly unreadable.
//!
//! `judge` defines which lines must be in the store exactly once. `TEST_SEEDS=100000` runs that many worlds, and
//! `TEST_SEED=7` begins with seed 7. A single seed prints every event. `scripts` keeps the failures that seeds have found.

mod dates;
mod judge;
mod process;
mod scripts;
mod world;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use testing::rng::seeds;

use crate::tail::{PartialLine, Policy};
use judge::Duplicates;
use process::{Action, Start};
use world::{Bug, World};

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
/// Without birth times, a copy is sometimes indistinguishable from a new log. One world of this many may repeat lines.
const WORLDS_PER_DUPLICATE: u64 = 1_000;

/// How long the simulated process runs.
#[derive(Clone, Copy)]
struct Life {
    /// Number of turns in the last life after which applications stop writing and a drain begins.
    busy_turns: u32,
    /// A life that takes longer than this hangs.
    turns_max: u32,
    extra: Option<Extra>,
}

/// An event that only some worlds have.
#[derive(Clone, Copy, PartialEq)]
enum Extra {
    /// Workers keep `w-1.log` and `w-2.log` open and rarely write, while `delete-after` is set.
    Workers,
    /// The process receives a stop request shortly before or after the end of a long outage.
    Outage,
    /// The process may keep only one to four files open.
    FewDescriptors,
    /// The log volume is full from time to time, so that appends fail.
    FullVolume,
    /// Lines are saved in the directory of their own day.
    Dates,
    /// Logs are quiet for long, and archives get the time of their log's last write, as with logrotate.
    Logrotate,
    /// The store has old objects of another machine, most of them unreadable. Each start runs a recovery, and the last
    /// one has no journal.
    OldArchive,
}

/// Runs the world of a seed. Panics if a line is missing in the store.
fn play(seed: u64, life: Life, bug: Option<Bug>, prints_events: bool) -> Result<(), Duplicates> {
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
    if life.extra == Some(Extra::FullVolume) {
        worlds[0].use_small_volume();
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
    judge::check_store(&worlds)?;
    if has_old_archive {
        check_lost_journal(&worlds[1], life)?;
    }
    Ok(())
}

/// Starts without a journal when everything is saved. Fails if lines are uploaded again without being counted.
fn check_lost_journal(world: &Arc<World>, life: Life) -> Result<(), Duplicates> {
    let before = judge::saved_lines(world);
    world.start_over();
    live(world, Some(0), life);
    judge::check_repeats(world, &before)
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
    let mut policy = random_policy(world);
    if life.extra == Some(Extra::Workers) {
        policy.delete_after = Some(Duration::from_secs(2));
    }
    let has_dates = life.extra == Some(Extra::Dates);
    policy.daily &= !has_dates;
    let start = Start {
        policy,
        has_dates,
        recovers: life.extra == Some(Extra::OldArchive),
    };

    process::run(world, start, |process| {
        for _ in 0..busy_turns.unwrap_or(life.turns_max) {
            if world.has_crashed() {
                return;
            }
            world.pass_time();
            process.act(random_action(world, process.uploads()));
        }
        if life.extra == Some(Extra::Outage) {
            world.begin_outage();
        }
        process.drain(life.turns_max);
    });
}

/// Chooses what the process does next. Two parts may be uploaded at the same time.
fn random_action(world: &World, uploads: usize) -> Action {
    match world.below(6) {
        0 | 1 => Action::Search,
        2 => Action::Poll,
        3 if uploads < 2 => Action::BeginUpload,
        _ if uploads == 0 => Action::BeginUpload,
        _ => Action::FinishUpload,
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
fn failed_appends_on_a_full_volume_repeat_no_line() {
    play_seeds(SEEDS / 2, Some(Extra::FullVolume));
}

#[test]
fn every_line_is_saved_once_in_the_dir_of_its_day() {
    play_seeds(SEEDS / 4, Some(Extra::Dates));
}

#[test]
fn beside_old_and_unreadable_objects_every_line_is_saved_once() {
    play_seeds(SEEDS / 4, Some(Extra::OldArchive));
}

/// A power failure leaves only the header of a report. It is compressed together with the whole report before it.
#[test]
fn the_longest_copy_takes_over_a_deleted_log() {
    let seed = 6_031_018;
    play(seed, life_of(seed, None), None, false).unwrap();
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

    let allowed = (seeds.end - seeds.start) / WORLDS_PER_DUPLICATE;
    let mut red_seeds = Vec::new();
    let mut ambiguous_seeds = Vec::new();
    for seed in seeds {
        let life = life_of(seed, extra);
        match catch_unwind(AssertUnwindSafe(|| play(seed, life, None, prints_events))) {
            Ok(Ok(())) => continue,
            Ok(Err(duplicates)) => {
                println!("{}", duplicates.description);
                if duplicates.have_birth_times {
                    red_seeds.push(seed);
                } else {
                    ambiguous_seeds.push(seed);
                }
            }
            Err(_) => red_seeds.push(seed),
        }
        println!("replay with TEST_SEED={seed}");
    }
    println!("seeds with duplicates without birth times: {ambiguous_seeds:?}");
    assert!(red_seeds.is_empty(), "red seeds: {red_seeds:?}");
    assert!(
        ambiguous_seeds.len() as u64 <= allowed,
        "more than {allowed} worlds have duplicates"
    );
}

#[test]
fn further_disk_calls_do_not_change_the_scenario_of_a_seed() {
    for seed in 1..=4 {
        let [plain, doubled] = [false, true].map(|doubles_calls| {
            let world = World::new(seed, None, false, 'm', BTreeMap::new());
            if doubles_calls {
                world.double_calls();
            }
            play_lives(&world, SHORT_LIFE);
            world.scenario()
        });
        assert!(plain.len() > 100);
        assert_eq!(plain, doubled, "seed {seed}");
    }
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
            Bug::NeverFull => Some(Extra::FullVolume),
            Bug::LongPause => Some(Extra::Outage),
            _ => None,
        };
        let life = Life { extra, ..life };
        let is_red =
            |seed, bug| !matches!(catch_unwind(|| play(seed, life, bug, false)), Ok(Ok(())));
        let seed = (1..60).find(|seed| is_red(*seed, Some(bug)) && !is_red(*seed, None));
        println!("{bug:?} is found by seed {seed:?}");
        assert!(seed.is_some(), "no seed finds {bug:?}");
    }
}
