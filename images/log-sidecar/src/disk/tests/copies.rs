//! Tests which files with the lines of another log are left out as copies.

use std::fs;
use std::io::Write;

use tailing::tail::Incident;
use testing::file_system::{self, Property};

use super::volume::Volume;

const TEXT: &str = "started\n";

#[test]
fn logs_with_similar_names_and_the_same_lines_are_all_saved() {
    for name in ["app-error.log", "app-2.log", "app.log.stderr", "myapp.log"] {
        for is_first_deleted in [false, true] {
            let mut volume = Volume::new("*.log*", "");
            volume.append("app.log", TEXT);
            volume.run(3);
            if is_first_deleted {
                volume.remove("app.log");
            }
            volume.append(name, TEXT);
            volume.run(1);
            assert!(volume.saved().len() == 2 || volume.lag().unsaved_bytes > 0);
            volume.run(15);
            assert_eq!(volume.saved().len(), 2, "{name} {is_first_deleted}");
        }
    }
}

#[test]
fn rotated_logs_with_the_lines_of_the_current_one_are_saved() {
    let mut renamed = Volume::new("*.log*", "");
    renamed.append("app.log", TEXT);
    renamed.rename("app.log", "app.log.1");
    renamed.append("app.log", TEXT);

    let mut copied = Volume::new("*.log*", "");
    copied.append("app.log", TEXT);
    copied.append("app.log.1", TEXT);
    fs::write(copied.path("app.log"), "").unwrap();
    copied.append("app.log", TEXT);

    for volume in [&mut renamed, &mut copied] {
        volume.run(15);
        assert_eq!(volume.saved().len(), 2);
    }
}

#[test]
fn a_copy_whose_original_is_emptied_is_left_out() {
    for name in ["app.log.1", "app-2026-01-31.log", "app.log.old"] {
        let mut volume = Volume::new("*.log*", "");
        volume.append("app.log", TEXT);
        volume.run(3);
        volume.append(name, TEXT);
        volume.run(3);
        fs::write(volume.path("app.log"), "next\n").unwrap();
        volume.run(20);
        assert_eq!(volume.saved(), ["next", "started"], "{name}");
    }
}

#[test]
fn a_copy_that_overwrites_the_previous_copy_is_left_out() {
    for pattern in ["*.log*", "*.log"] {
        for copy in ["app.log.1", "app.log.old"] {
            for is_stopped in [false, true] {
                let mut volume = Volume::new(pattern, "");
                volume.append(copy, "");
                for day in ["1", "2", "3"] {
                    volume.append("app.log", &format!("{day} early\n"));
                    volume.run(15);
                    if is_stopped {
                        volume.stop();
                    }
                    volume.append("app.log", &format!("{day} late\n"));
                    fs::copy(volume.path("app.log"), volume.path(copy)).unwrap();
                    fs::write(volume.path("app.log"), "").unwrap();
                    volume.run(15);
                }
                let lines = [
                    "1 early", "1 late", "2 early", "2 late", "3 early", "3 late",
                ];
                assert_eq!(volume.saved(), lines, "{pattern} {copy} {is_stopped}");
            }
        }
    }
}

#[test]
fn a_copy_from_before_the_first_start_may_be_overwritten() {
    let mut volume = Volume::new("*.log*", "");
    volume.append("app.log.old", "first\n");
    volume.append("app.log", "second\n");
    volume.run(15);
    fs::copy(volume.path("app.log"), volume.path("app.log.old")).unwrap();
    fs::write(volume.path("app.log"), "").unwrap();
    volume.run(15);
    assert_eq!(volume.saved(), ["first", "second"]);
}

#[test]
fn a_copy_with_the_lines_of_the_previous_copy_is_saved_once() {
    if file_system::lacks(Property::BirthTimes) {
        return;
    }
    for is_original_seen in [false, true] {
        let mut volume = Volume::new("*.log*", "");
        for _ in 0..3 {
            volume.append("app.log", TEXT);
            if is_original_seen {
                volume.run(15);
            }
            fs::copy(volume.path("app.log"), volume.path("app.log.1")).unwrap();
            fs::write(volume.path("app.log"), "").unwrap();
            volume.run(15);
        }
        assert_eq!(volume.saved().len(), 3, "{is_original_seen}");
    }
}

#[test]
fn new_lines_in_a_rotated_file_that_was_emptied_are_saved() {
    for pattern in ["*.log*", "*.log"] {
        let mut volume = Volume::new(pattern, "");
        volume.append("app.log", "first\n");
        volume.run(3);
        volume.rename("app.log", "app.log.1");
        volume.run(3);
        fs::write(volume.path("app.log.1"), "").unwrap();
        volume.run(3);
        volume.append("app.log.1", "second\n");
        volume.run(15);
        assert_eq!(volume.saved(), ["first", "second"], "{pattern}");
    }
}

#[test]
fn a_log_that_is_created_again_between_two_starts_is_saved_again() {
    if file_system::lacks(Property::BirthTimes) {
        return;
    }
    for name in ["backup.log", "backup-2.log", "backup.log.2"] {
        let mut volume = Volume::new("*.log*", "");
        volume.append("backup.log", TEXT);
        volume.run(3);
        volume.stop();
        volume.remove("backup.log");
        volume.append(name, TEXT);
        volume.run(3);
        assert_eq!(volume.saved().len(), 2, "{name}");
    }
}

#[test]
fn a_numbered_file_beside_its_unchanged_original_is_a_copy_only_if_it_is_long() {
    for (line_count, saved_count) in [(1, 2), (200, 200)] {
        let mut volume = Volume::new("*.log*", "");
        volume.append("app.log", &TEXT.repeat(line_count));
        volume.append("app.log.1", &TEXT.repeat(line_count));
        volume.run(15);
        assert_eq!(volume.saved().len(), saved_count);
        assert_eq!(volume.lag().unsaved_bytes, 0);
    }
}

#[test]
fn the_log_of_another_program_is_saved_although_an_equal_log_is_emptied() {
    let mut volume = Volume::new("*.log*", "");
    volume.append("app.log", TEXT);
    volume.run(3);
    volume.append("app-worker.log", TEXT);
    volume.run(3);
    fs::write(volume.path("app.log"), "next\n").unwrap();
    volume.run(20);
    assert_eq!(volume.saved(), ["next", "started", "started"]);
}

#[test]
fn an_archive_with_an_unrelated_name_is_a_copy_only_if_it_is_long() {
    let cases = [
        ("web.log.zst", 1, 2),
        ("db2.log.zst", 1, 2),
        ("db1-2026-01-31.log.zst", 1, 1),
        ("backup.log.zst", 200, 200),
    ];
    // All archives are written first, so that the test waits for them only once.
    let volumes = cases.map(|(name, line_count, _)| {
        let mut volume = Volume::new("*.log*", "");
        volume.append("db1.log", &TEXT.repeat(line_count));
        volume.run(3);
        volume.stop();
        volume.open_compressed(name, &TEXT.repeat(line_count));
        volume.remove("db1.log");
        volume
    });
    for (mut volume, (name, _, saved_count)) in volumes.into_iter().zip(cases) {
        volume.run_until_decompressed();
        volume.run(30);
        assert_eq!(volume.saved().len(), saved_count, "{name}");
    }
}

#[test]
fn a_file_that_repeats_a_known_log_is_counted() {
    let mut volume = Volume::new("*.log*", "");
    volume.append("app.log", TEXT);
    volume.append("other.log", "other lines\n");
    volume.run(15);
    assert_eq!(volume.count(Incident::SavedAgain), 0);

    volume.append("backup.log", TEXT);
    volume.run(15);
    assert_eq!(volume.count(Incident::SavedAgain), 1);

    // The volume was copied, and the application has written to the copy.
    volume.stop();
    fs::copy(volume.path("other.log"), volume.path("copy")).unwrap();
    volume.rename("copy", "other.log");
    volume.append("other.log", "more\n");
    volume.run(15);
    assert_eq!(volume.count(Incident::SavedAgain), 1);
    assert_eq!(volume.saved().len(), 5);
}

#[test]
fn a_new_device_number_repeats_nothing() {
    let mut volume = Volume::new("*.log*", "");
    volume.append("app.log", TEXT);
    volume.run(3);
    volume.change_device_number();
    volume.append("app.log", "later\n");
    volume.run(15);
    assert_eq!(volume.saved(), ["later", "started"]);
    assert_eq!(volume.count(Incident::SavedAgain), 0);
}

#[test]
fn a_hole_after_copytruncate_is_not_saved() {
    let mut volume = Volume::new("*.log*", "");
    let mut application = fs::File::create(volume.path("app.log")).unwrap();
    let lines = [0, 1, 2].map(|round| format!("a line that was written in round {round}"));
    for (round, line) in lines.iter().enumerate() {
        writeln!(application, "{line}").unwrap();
        volume.run(3);
        let content = fs::read_to_string(volume.path("app.log")).unwrap();
        volume.open_compressed(&format!("app.log.{round}.zst"), &content);
        application.set_len(0).unwrap();
        volume.run_until_decompressed();
        volume.run(15);
    }
    assert_eq!(volume.saved(), lines);
}

#[test]
fn a_file_that_comes_and_goes_between_two_searches_is_counted() {
    let mut volume = Volume::new("*.log*", "");
    volume.run(1);
    volume.append("app.log", "kept\n");
    volume.rename("app.log", "app.log.1");
    volume.append("notes.txt", "no log\n");
    volume.remove("notes.txt");
    volume.append("app.log.2", "compressed\n");
    volume.open_compressed("app.log.2.zst", "compressed\n");
    volume.remove("app.log.2");
    volume.run(1);
    assert_eq!(volume.count(Incident::Missed), 0);

    volume.append("app.log", "replaced\n");
    volume.rename("app.log", "app.log.3");
    volume.append("app.log", "moved away\n");
    volume.rename("app.log", "app.log.3");
    volume.rename("app.log.3", "app.old");
    volume.run(1);
    assert_eq!(volume.count(Incident::Missed), 2);
}
