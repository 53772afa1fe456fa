//! Tests which files `delete-after` deletes, and for how long deleted files stay open.

use std::io::Write;

use tailing::tail::Incident;
use testing::file_system::{self, Property};

use super::volume::Volume;

const DELETE: &str = "delete-after: 2s";

#[test]
fn open_logs_stay_whatever_their_names_suggest() {
    for [quiet, other] in [
        ["worker-1.log", "worker-2.log"],
        ["app-2026-01-30.log", "app-2026-01-31.log"],
        ["app.log.8080", "app.log"],
    ] {
        for is_opened_before_start in [true, false] {
            let mut volume = Volume::new("*.log*", DELETE);
            if !is_opened_before_start {
                volume.run(1);
            }
            let _worker = volume.open(quiet, "first\n");
            volume.append(other, "second\n");
            volume.run(5);
            volume.skip_days(30);
            volume.run(5);
            assert_eq!(volume.names().len(), 2, "{quiet} {is_opened_before_start}");
        }
    }
}

#[test]
fn a_log_of_a_series_is_deleted_after_it_was_closed_even_after_a_restart() {
    let mut volume = Volume::new("*.log", "delete-after: 7d");
    volume.run(1);
    let first_day = volume.open("app-01.log", "first\n");
    volume.run(3);
    drop(first_day);
    let _second_day = volume.open("app-02.log", "second\n");
    volume.append("errors.log", "third\n");
    volume.run(3);
    assert_eq!(volume.names().len(), 3);

    volume.stop();
    volume.skip_days(8);
    volume.run(8);
    assert_eq!(volume.names(), ["app-02.log", "errors.log"]);
    assert_eq!(volume.saved(), ["first", "second", "third"]);
}

#[test]
fn a_renamed_log_is_deleted_and_closed_without_waiting_for_cut_idle() {
    for pattern in ["*.log*", "*.log"] {
        let mut volume = Volume::new(pattern, DELETE);
        volume.append("app.log", "old\n");
        volume.run(3);
        volume.rename("app.log", "app.log.1");
        volume.append("app.log", "new\n");
        volume.run(25);
        assert_eq!(volume.names(), ["app.log"], "{pattern}");
        assert_eq!(volume.lag().files, 1, "{pattern}");
        assert_eq!(volume.saved(), ["new", "old"]);
    }
}

#[test]
fn a_log_whose_objects_are_missing_is_uploaded_again_and_then_deleted() {
    for (lost_objects, expected) in [
        (1..2, &["1", "1", "2", "3", "3", "new"][..]),
        (0..3, &["1", "2", "3", "new"]),
    ] {
        for is_compressed in [false, true] {
            for is_restarted in [false, true] {
                let mut volume = Volume::new("*.log*", "delete-after: 1h");
                for line in ["1\n", "2\n", "3\n"] {
                    volume.append("app.log", line);
                    volume.run(3);
                }
                volume.rename("app.log", "app.log.1");
                volume.append("app.log", "new\n");
                volume.run(3);
                if is_compressed {
                    volume.compress("app.log.1", "app.log.1.gz");
                    volume.run_until_decompressed();
                    volume.run(30);
                }
                if is_restarted {
                    volume.stop();
                }

                volume.store.lose(lost_objects.clone());
                volume.skip_days(1);
                testing::wait::until("the rotated file is deleted", || {
                    volume.run(1);
                    volume.names() == ["app.log"]
                });
                assert_eq!(volume.saved(), expected, "{is_compressed} {is_restarted}");
                assert_eq!(volume.count(Incident::SavedAgain), 1);
            }
        }
    }
}

#[test]
fn a_log_that_was_renamed_before_the_first_start_is_deleted() {
    let mut volume = Volume::new("*.log*", DELETE);
    volume.append("app.log", "old\n");
    volume.rename("app.log", "app.log.1");
    volume.append("app.log", "new\n");
    volume.run(10);
    assert_eq!(volume.names(), ["app.log"]);
}

#[test]
fn a_renamed_log_stays_until_its_writer_has_moved_on() {
    let mut volume = Volume::new("*.log*", DELETE);
    volume.run(1);
    let mut slow_worker = volume.open("app.log", "1\n");
    volume.run(3);
    volume.rename("app.log", "app.log.1");
    volume.append("app.log", "2\n");
    volume.run(20);
    assert_eq!(volume.names(), ["app.log", "app.log.1"]);

    slow_worker.write_all(b"3\n").unwrap();
    drop(slow_worker);
    volume.run(10);
    assert_eq!(volume.names(), ["app.log"]);
    assert_eq!(volume.saved(), ["1", "2", "3"]);
}

#[test]
fn lines_that_come_long_after_a_deletion_are_saved() {
    for first_text in ["early\n", ""] {
        for is_opened_before_start in [true, false] {
            let mut volume = Volume::new("*.log*", "");
            if !is_opened_before_start {
                volume.run(1);
            }
            let mut application = volume.open("app.log", first_text);
            volume.run(3);
            volume.remove("app.log");
            // Without evidence of a writer, a successor would end the wait.
            let other = if is_opened_before_start {
                "other.log"
            } else {
                "app.log"
            };
            volume.append(other, "of another program\n");
            volume.run(70);
            assert_eq!(volume.lag().held_bytes, first_text.len() as u64);

            application.write_all(b"late\n").unwrap();
            volume.run(15);
            assert!(volume.saved().contains(&"late".to_owned()));
            drop(application);
            if is_opened_before_start {
                // Further writers from before the start may exist.
                volume.skip_days(1);
            }
            volume.run(620);
            assert_eq!(volume.lag().files, 1, "the deleted file is closed");
        }
    }
}

#[test]
fn a_deleted_file_without_a_known_writer_is_held_for_a_day_within_max_pinned() {
    for (settings, held_bytes) in [("", 7), ("max-pinned: 3", 0)] {
        let mut volume = Volume::new("*.log", settings);
        volume.append("app.log", "a line\n");
        volume.run(3);
        volume.remove("app.log");
        volume.run(20);
        assert_eq!(volume.lag().held_bytes, held_bytes);

        volume.skip_days(1);
        volume.run(3);
        assert_eq!(volume.lag().files, 0);
    }
}

#[test]
fn a_log_stays_when_one_of_its_writers_from_before_the_start_ends() {
    let mut volume = Volume::new("*.log", DELETE);
    let _worker = volume.open("worker-1.log", "first\n");
    let helper = volume.open("worker-1.log", "");
    volume.append("worker-2.log", "second\n");
    volume.run(3);
    drop(helper);
    volume.run(20);
    assert_eq!(volume.names().len(), 2);
}

#[test]
fn a_log_that_is_opened_again_between_two_starts_stays() {
    let mut volume = Volume::new("*.log", "delete-after: 15s");
    volume.run(1);
    volume.append("worker-1.log", "first\n");
    volume.append("worker-2.log", "second\n");
    volume.run(5);
    volume.stop();
    let _worker = volume.open("worker-1.log", "");
    volume.run(30);
    assert_eq!(volume.names().len(), 2);
}

#[test]
fn an_open_compressed_log_stays() {
    let mut volume = Volume::new("*.log*", DELETE);
    volume.run(1);
    let worker = volume.open_compressed("worker-1.log.zst", "first\n");
    volume.run(1);
    volume.open_compressed("worker-2.log.zst", "second\n");
    volume.run_until_decompressed();
    volume.run(20);
    assert_eq!(volume.names().len(), 2);

    drop(worker);
    volume.run(10);
    assert_eq!(volume.names(), ["worker-2.log.zst"]);
}

/// The kernel reports the two openings as one, so the log seems to be closed.
#[test]
fn late_lines_of_an_uncounted_writer_are_saved() {
    for (settings, quiet_seconds) in [(DELETE, 700), ("", 60)] {
        let mut volume = Volume::new("*.log", settings);
        volume.run(1);
        let mut worker = volume.open("worker-1.log", "first\n");
        volume.append("worker-1.log", "");
        let other = if settings.is_empty() {
            "other.log"
        } else {
            "worker-2.log"
        };
        volume.append(other, "second\n");
        volume.run(10);
        if settings.is_empty() {
            volume.remove("worker-1.log");
        }
        volume.run(quiet_seconds);

        worker.write_all(b"late\n").unwrap();
        volume.run(20);
        assert_eq!(volume.saved(), ["first", "late", "second"], "{settings}");

        drop(worker);
        volume.skip_days(1);
        volume.run(20);
        assert_eq!(volume.lag().files, 1, "the deleted file is closed");
    }
}

#[test]
fn a_deleted_log_with_a_successor_is_closed_within_a_minute() {
    if file_system::lacks(Property::Unlinking) {
        return;
    }
    for [old, new] in [
        ["app-2026-01-30.log", "app-2026-01-31.log"],
        ["app.log.1", "app.log"],
    ] {
        let mut volume = Volume::with_config("*.log*", "");
        volume.append(old, "old\n");
        volume.append(new, "new\n");
        volume.run(65);
        volume.remove(old);
        volume.run(1);
        assert_eq!(volume.lag().held_bytes, 4, "{old}");

        volume.run(45);
        assert_eq!(volume.lag().held_bytes, 0, "{old}");
        assert_eq!(volume.lag().files, 1, "{old}");
        assert_eq!(volume.count(Incident::ClosedWithUnknownWriters), 0);
    }
}
