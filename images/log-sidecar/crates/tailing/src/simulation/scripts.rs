//! One script for each kind of failure that the simulation has found. Add a script when a seed fails.
//!
//! Each script runs with and without birth times, and with every choice for each [`Step::Any`]. It ends with a drain,
//! and with a start without the journal.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use self::Step::{
    Any, App, CrashAt, Nothing, Outage, Poll, PowerFailure, Rest, Restart, Save, Search,
};
use super::judge;
use super::process::{self, Action, Process, Start};
use super::world::Change::{
    self, Compress, CompressAgain, CopyFile, DeleteRotated, Rename, RewriteReport, RotateReport,
    Truncate, Write, WriteMuch, WriteOtherLog,
};
use super::world::{Crash, World};
use crate::tail::{PartialLine, Policy};

const START: Start = Start {
    policy: Policy {
        raw: 2048,
        age: Duration::from_secs(5),
        idle: Duration::from_secs(30),
        daily: true,
        delete_after: None,
        pinned_max: None,
        ignore_older: None,
        uploads_early: true,
        partial_line: PartialLine::AfterIdle,
    },
    has_dates: false,
    recovers: false,
};
const CHOICES: [Step; 5] = [
    Nothing,
    Search,
    Save,
    CrashAt(Crash::BeforeUpload),
    CrashAt(Crash::AfterUpload),
];
const SAVE_TURNS: u32 = 15;
const LONG_TURNS: u32 = 100;
const DRAIN_TURNS_MAX: u32 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Step {
    App(Change),
    /// One of [`CHOICES`].
    Any,
    Nothing,
    Search,
    /// The process checks its known files, and finds no new one.
    Poll,
    /// The process works until the present lines are saved.
    Save,
    /// The process works until its logs are sealed for being idle.
    Rest,
    /// The process checks its files for as long, but no upload ends.
    Outage,
    CrashAt(Crash),
    Restart,
    PowerFailure,
}

fn play(script: &[Step]) {
    play_choices(script, None);
}

fn play_with_few_descriptors(script: &[Step]) {
    for open_max in [None, Some(1), Some(2)] {
        play_choices(script, open_max);
    }
}

fn play_choices(script: &[Step], open_max: Option<usize>) {
    if let Some(index) = script.iter().position(|step| matches!(step, Any)) {
        let mut script = script.to_vec();
        for choice in CHOICES {
            script[index] = choice;
            play_choices(&script, open_max);
        }
        return;
    }
    for has_birth_times in [true, false] {
        let play = |prints_events| play_once(script, has_birth_times, open_max, prints_events);
        if catch_unwind(AssertUnwindSafe(|| play(false))).is_err() {
            println!("{script:?}, birth times: {has_birth_times}, descriptors: {open_max:?}");
            play(true);
            panic!("the failure does not repeat");
        }
    }
}

fn play_once(script: &[Step], has_birth_times: bool, open_max: Option<usize>, prints_events: bool) {
    let worlds = [World::scripted(has_birth_times, prints_events)];
    let world = &worlds[0];
    if let Some(open_max) = open_max {
        world.set_open_max(open_max);
    }

    let mut rest = script;
    while let Some(end) = rest
        .iter()
        .position(|step| matches!(step, CrashAt(_) | Restart | PowerFailure))
    {
        process::run(world, START, |process| {
            follow(world, process, &rest[..=end])
        });
        world.start_again(matches!(rest[end], PowerFailure));
        rest = &rest[end + 1..];
    }
    process::run(world, START, |process| {
        follow(world, process, rest);
        process.drain(DRAIN_TURNS_MAX);
    });
    judge::check_store(&worlds).unwrap();

    let before = judge::saved_lines(world);
    world.start_over();
    process::run(
        world,
        Start {
            recovers: true,
            ..START
        },
        |process| process.drain(DRAIN_TURNS_MAX),
    );
    judge::check_repeats(world, &before).unwrap();
}

fn follow(world: &World, process: &mut Process<'_>, steps: &[Step]) {
    for step in steps {
        match *step {
            App(change) => world.change(change),
            Search => {
                world.pass_time();
                process.act(Action::Search);
            }
            Poll => {
                world.pass_time();
                process.act(Action::Poll);
            }
            Save => work(world, process, SAVE_TURNS, true),
            Rest => work(world, process, LONG_TURNS, true),
            Outage => work(world, process, LONG_TURNS, false),
            CrashAt(crash) => {
                world.crash_at_next_upload(crash);
                work(world, process, SAVE_TURNS, true);
            }
            Any | Nothing | Restart | PowerFailure => {}
        }
    }
}

fn work(world: &World, process: &mut Process<'_>, turns: u32, has_store: bool) {
    for _ in 0..turns {
        if world.has_crashed() {
            return;
        }
        world.pass_time();
        process.act(Action::Search);
        if process.uploads() == 0 {
            process.act(Action::BeginUpload);
        }
        if has_store && process.uploads() > 0 {
            process.act(Action::FinishUpload);
        }
    }
}

#[test]
fn a_copy_is_recognised_after_an_upload_from_memory() {
    play(&[
        App(WriteMuch),
        Search,
        App(CopyFile),
        App(Truncate),
        Any,
        App(Write),
        Any,
        App(Compress),
        Any,
    ]);
}

#[test]
fn a_new_log_is_followed_beside_an_interrupted_upload() {
    play(&[
        App(Write),
        Any,
        App(Rename),
        App(Write),
        Any,
        App(Rename),
        App(Write),
        Any,
    ]);
}

#[test]
fn files_with_equal_ends_are_not_taken_for_copies() {
    play(&[
        App(RotateReport),
        Any,
        App(RotateReport),
        Any,
        App(RotateReport),
        App(Compress),
        Any,
    ]);
}

#[test]
fn a_lost_upload_proves_no_copy() {
    play(&[
        App(RotateReport),
        Any,
        App(RotateReport),
        App(Compress),
        App(RotateReport),
        Any,
        App(RewriteReport),
        Any,
    ]);
}

#[test]
fn a_copy_is_recognised_after_two_renames() {
    play(&[
        App(WriteMuch),
        Any,
        App(CopyFile),
        App(Truncate),
        App(Write),
        Any,
        App(Rename),
        App(Write),
        App(Rename),
        Any,
    ]);
}

#[test]
fn a_log_prefers_its_own_file_to_a_copy() {
    play(&[
        App(WriteMuch),
        Any,
        App(Write),
        Restart,
        App(CopyFile),
        Search,
        Search,
        App(Truncate),
        App(Write),
        Any,
    ]);
}

#[test]
fn an_archive_of_a_past_day_is_saved_once() {
    play(&[
        App(Write),
        Save,
        App(Rename),
        Any,
        Save,
        Rest,
        App(Compress),
        Any,
    ]);
}

#[test]
fn a_drain_compares_the_copy_of_a_log_that_has_rested() {
    play(&[
        App(WriteMuch),
        Any,
        Save,
        Rest,
        App(Write),
        App(CopyFile),
        App(Truncate),
        Any,
    ]);
}

#[test]
fn a_drain_compares_the_archive_of_a_truncated_log() {
    play(&[
        App(WriteMuch),
        Any,
        App(Write),
        Search,
        App(CopyFile),
        App(Truncate),
        App(Compress),
        Any,
    ]);
}

#[test]
fn a_copy_that_waits_through_an_outage_is_saved_once() {
    play(&[
        App(WriteMuch),
        Any,
        App(Write),
        Search,
        App(CopyFile),
        Search,
        App(Truncate),
        Outage,
        App(Compress),
        Outage,
        Any,
    ]);
}

#[test]
fn a_deleted_file_is_left_out_if_its_archive_is_known_first() {
    play(&[
        App(Write),
        Any,
        App(CopyFile),
        App(Truncate),
        Search,
        App(Compress),
        App(Write),
        Any,
    ]);
}

#[test]
fn a_power_failure_shortens_a_log_without_harm() {
    play(&[
        App(WriteMuch),
        Any,
        App(Write),
        Search,
        PowerFailure,
        App(Write),
        Any,
        App(Rename),
        App(Write),
        Any,
    ]);
}

#[test]
fn a_reused_inode_number_continues_no_other_log() {
    play(&[
        App(Write),
        Any,
        App(Rename),
        App(Compress),
        Any,
        App(WriteOtherLog),
        App(Write),
        Any,
    ]);
}

#[test]
fn a_copy_may_reuse_the_number_of_an_empty_log() {
    play_with_few_descriptors(&[
        App(Write),
        App(CopyFile),
        App(Truncate),
        App(Rename),
        Any,
        App(Compress),
        App(WriteMuch),
        Any,
        App(CopyFile),
        App(Truncate),
        Any,
    ]);
}

#[test]
fn an_archive_that_is_compressed_again_twice_in_a_row_is_saved_once() {
    play_with_few_descriptors(&[
        App(WriteMuch),
        Any,
        App(Rename),
        App(Compress),
        Any,
        App(CompressAgain),
        Search,
        App(CompressAgain),
        Any,
    ]);
}

#[test]
fn a_deleted_copy_that_holds_the_only_descriptor_gets_its_original() {
    play_with_few_descriptors(&[
        App(WriteMuch),
        App(WriteOtherLog),
        Any,
        App(CopyFile),
        Search,
        Search,
        App(Truncate),
        App(DeleteRotated),
        Search,
    ]);
}

#[test]
fn a_copy_never_waits_for_a_file_that_needs_its_descriptor() {
    play_with_few_descriptors(&[
        App(WriteMuch),
        App(WriteOtherLog),
        Any,
        App(CopyFile),
        Search,
        App(Truncate),
        App(Write),
        Any,
    ]);
}

#[test]
fn a_new_file_with_the_same_header_does_not_hide_the_loss_of_an_unsaved_one() {
    let world = World::scripted(true, true);
    process::run(&world, START, |process| {
        follow(
            &world,
            process,
            &[
                App(RotateReport),
                Search,
                Search,
                App(Change::ReplaceReport),
            ],
        )
    });
    world.start_again(false);
    process::run(&world, START, |process| process.drain(DRAIN_TURNS_MAX));
    assert_eq!(world.record().counted_losses.len(), 1);
}

#[test]
fn a_short_copy_takes_over_after_a_crash_that_follows_the_truncation() {
    play(&[
        App(Write),
        Save,
        App(Write),
        App(CopyFile),
        App(Truncate),
        App(Write),
        Poll,
        Poll,
        Restart,
        Any,
    ]);
}

#[test]
fn a_drain_records_no_loss_of_lines_that_a_compressed_copy_has() {
    for interruption in [Search, CrashAt(Crash::BeforeUpload)] {
        let worlds = [World::scripted(true, false)];
        let world = &worlds[0];
        let script = [
            App(WriteMuch),
            Save,
            App(Write),
            App(Rename),
            Search,
            interruption,
            App(Compress),
        ];
        process::run(world, START, |process| follow(world, process, &script));
        world.start_again(false);

        process::run(world, START, |process| {
            process.request_stop();
            // A drain searches several times while a file is decompressed or an upload is looked up.
            for action in [
                Action::Search,
                Action::BeginUpload,
                Action::Search,
                Action::Search,
            ] {
                process.act(action);
            }
            process.drain(DRAIN_TURNS_MAX);
        });
        judge::check_store(&worlds).unwrap();
        assert!(world.record().counted_losses.is_empty(), "{interruption:?}");
    }
}
