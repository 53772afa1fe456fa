//! Tests kills at any moment, a lost journal, and a takeover by a second process.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use testing::{Rng, wait};

use crate::harness::{Rig, assert_same, lines};

/// Set `TEST_SEEDS=100` for a longer run.
const KILLS: u64 = 10;

#[test]
fn kills_during_writes_and_rotations_lose_no_line() {
    let rig = Rig::new("cut: {raw: 64KiB, age: 50ms}");
    rig.configure("*.log*");
    let mut rng = Rng::from_environment();
    let (done, mut written) = (AtomicBool::new(false), 0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let log = rig.logs().join("a.log");
            let mut number = 0;
            while !done.load(Ordering::Relaxed) {
                rig.write("a.log", &lines(number..number + 500));
                number += 500;
                // The rate of lines is that of a busy server.
                #[expect(clippy::disallowed_methods, reason = "paces the writer")]
                std::thread::sleep(Duration::from_millis(8));
                if number % 50_000 == 0 {
                    fs::rename(&log, rig.logs().join(format!("a.log.{number}"))).unwrap();
                }
            }
            number
        });
        for _ in testing::rng::seeds(KILLS) {
            let mut child = rig.start();
            let before = rig.verify(&[]).bytes;
            wait::until("it saves", || rig.verify(&[]).bytes > before);
            // At any step of the next object.
            #[expect(clippy::disallowed_methods, reason = "chooses a random moment")]
            std::thread::sleep(Duration::from_millis(rng.draw() % 50));
            child.kill();
        }
        done.store(true, Ordering::Relaxed);
        written = writer.join().unwrap();
    });
    let child = rig.start();
    rig.finish(child, written);
}

#[test]
fn a_lost_journal_is_recovered_from_the_store() {
    let rig = Rig::new("cut: {raw: 1KiB, age: 1s}");
    rig.write("a.log", &lines(0..100));
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    let objects = || String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let before = objects();
    // Half a line more, half the journal gone, then all of it.
    for lost in [true, false] {
        let journal = rig.state().join("journal");
        let text = fs::read(&journal).unwrap();
        match lost {
            true => fs::remove_dir_all(rig.state()).unwrap(),
            false => fs::write(&journal, &text[..text.len() / 2]).unwrap(),
        }
        let child = rig.start();
        assert_eq!(rig.stop(child), 0);
        assert_eq!(objects(), before);
    }
    rig.write("a.log", &lines(100..110));
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &lines(0..110), "");
}

#[test]
fn a_second_process_waits_for_the_state_dir() {
    let rig = Rig::new("cut: {age: 1s}");
    rig.write("a.log", &lines(0..10));
    let first = rig.start();
    let second = std::thread::scope(|scope| {
        let second = scope.spawn(|| rig.start());
        rig.until_saved(1);
        assert_eq!(rig.stop(first), 0);
        second.join().unwrap()
    });
    rig.write("a.log", &lines(10..20));
    assert_eq!(rig.stop(second), 0);
    assert_same(&rig.text(), &lines(0..20), "");
}
