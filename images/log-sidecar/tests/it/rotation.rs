//! Files that are renamed, copied, emptied, compressed and deleted, by hand and by `logrotate`.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::thread;
use std::time::{Duration, SystemTime};

use testing::file_system::{self, Property};
use testing::{http, wait};

use crate::harness::{Rig, assert_same, lines};

const QUICK: &str = "cut: {age: 1s}";

#[test]
fn renamed_files_are_read_to_their_end() {
    let rig = Rig::new(QUICK);
    let log = rig.logs().join("a.log");
    rig.write("a.log", &lines(0..3));
    let child = rig.start();
    fs::rename(&log, rig.logs().join("a.log.1")).unwrap();
    rig.write("a.log", &lines(5..8));
    // Its writer has not noticed yet.
    rig.write("a.log.1", &lines(3..5));
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &lines(0..8), "");
}

/// No line is lost, whichever steps of the rotation the process sees.
#[test]
fn copytruncate_right_after_a_write_loses_no_line() {
    let rig = Rig::new("cut: {age: 10s}");
    rig.configure("*.log*");
    rig.write("a.log", "");
    let child = rig.start();
    rig.write("a.log", &lines(0..100));
    let log = rig.logs().join("a.log");
    fs::copy(&log, rig.logs().join("a.log.1")).unwrap();
    File::create(&log).unwrap();
    rig.write("a.log", &lines(100..110));
    rig.finish(child, 110);
}

/// A drain waits until the content of each file is known.
#[test]
fn a_log_compressed_just_before_a_drain_is_saved() {
    let rig = Rig::new("");
    rig.configure("*.log*");
    rig.write("a.log", &lines(0..10));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    for round in 1..4 {
        rig.write("a.log", &lines(round * 10..round * 10 + 10));
        let rotated = rig.logs().join(format!("a.log.{round}"));
        fs::rename(rig.logs().join("a.log"), &rotated).unwrap();
        assert!(
            testing::needs::command("gzip")
                .arg(&rotated)
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
        assert_same(&rig.text(), &lines(0..round * 10 + 10), "all is saved");
    }
}

#[test]
fn copytruncate_between_two_starts_loses_no_line() {
    let rig = Rig::new("");
    rig.configure("*.log*");
    let log = rig.logs().join("a.log");
    let rotated = |number: u32| rig.logs().join(format!("a.log.{number}"));
    for round in 0..4 {
        rig.write("a.log", &lines(round * 10..round * 10 + 5));
        for number in (1..=round).rev() {
            fs::rename(rotated(number), rotated(number + 1)).unwrap();
        }
        fs::copy(&log, rotated(1)).unwrap();
        File::create(&log).unwrap();
        // log-sidecar may or may not see the file while it is empty.
        if round % 2 == 0 {
            assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
        }
        rig.write("a.log", &lines(round * 10 + 5..round * 10 + 10));
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    }
    assert_same(&rig.text(), &lines(0..40), "in order");
}

#[test]
fn copies_are_not_saved_again() {
    for pattern in ["*.log", "*.log*"] {
        let rig = Rig::new(QUICK);
        rig.configure(pattern);
        let log = rig.logs().join("a.log");
        let mut written = 0;
        rig.write("a.log", &lines(0..50));
        let child = rig.start();
        for round in 1..6 {
            written += 50;
            let copy = rig.logs().join(format!("a.log.{round}"));
            fs::copy(&log, copy).unwrap();
            File::options()
                .write(true)
                .open(&log)
                .unwrap()
                .set_len(0)
                .unwrap();
            // The file gets longer than before, so its size does not reveal the truncation.
            rig.write("a.log", &lines(written..written + 50));
            rig.until_saved(lines(0..written + 50).len() as u64);
        }
        assert_eq!(rig.stop(child), 0);
        assert_same(&rig.text(), &lines(0..written + 50), pattern);
        let verified = rig.verify(&["--deep"]);
        assert_eq!((verified.code, verified.gaps), (0, 0), "{pattern}");
    }
}

#[test]
fn logs_rotated_and_compressed_between_two_starts_are_saved() {
    let rig = Rig::new(QUICK);
    rig.write("a.log", &lines(0..3));
    let mut child = rig.start();
    rig.until_saved(lines(0..3).len() as u64);
    child.kill();
    drop(child);
    rig.write("a.log", &lines(3..6));
    fs::rename(rig.logs().join("a.log"), rig.logs().join("a.log.1")).unwrap();
    let compressed = testing::needs::command("gzip")
        .arg(rig.logs().join("a.log.1"))
        .status()
        .unwrap();
    assert!(compressed.success());
    rig.write("a.log", &lines(6..9));
    let child = rig.start();
    // A file that is being compressed is left alone for a moment.
    rig.until_saved(lines(0..9).len() as u64);
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &lines(0..9), "");
}

#[test]
fn logs_from_before_the_first_start_are_restored_in_order() {
    let rig = Rig::new(QUICK);
    rig.configure("*.log*");
    for (age, name) in [(3, "a.log.3"), (2, "a.log.2"), (1, "a.log.1"), (0, "a.log")] {
        rig.write(name, &lines(30 - age * 10..40 - age * 10));
        let written = SystemTime::now() - Duration::from_hours(24 * u64::from(age));
        let file = File::options()
            .append(true)
            .open(rig.logs().join(name))
            .unwrap();
        file.set_modified(written).unwrap();
        if age > 1 {
            let compressed = testing::needs::command("gzip")
                .arg(rig.logs().join(name))
                .status()
                .unwrap();
            assert!(compressed.success());
        }
    }
    let torn = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 1, 2, 3];
    fs::write(rig.logs().join("b.log.1.gz"), torn).unwrap();
    let child = rig.start();
    rig.until_saved(lines(0..40).len() as u64);
    // No text, but a name.
    fs::write(rig.logs().join(OsStr::from_bytes(b"\xff.log")), "odd\n").unwrap();
    assert_eq!(rig.stop(child), 3, "one is broken off");
    assert_same(&rig.text(), &(lines(0..40) + "odd\n"), "");
    let status = String::from_utf8(rig.run(&["status"]).stdout).unwrap();
    assert!(
        status.contains("unsaved_bytes=0")
            && status.contains("b.log.1.gz: this compressed file is damaged")
    );
}

#[test]
fn a_new_log_may_begin_as_the_deleted_one_did() {
    let rig = Rig::new(QUICK);
    rig.write("a.log", &lines(0..200));
    let child = rig.start();
    rig.until_saved(lines(0..200).len() as u64);
    fs::remove_file(rig.logs().join("a.log")).unwrap();
    rig.write("a.log", &lines(0..60));
    rig.until_saved((lines(0..200) + &lines(0..60)).len() as u64);
    rig.write("a.log", &lines(60..220));
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &(lines(0..200) + &lines(0..220)), "");
}

/// A log may have any content and any name.
#[test]
fn binary_content_is_restored_unchanged() {
    let rig = Rig::new("");
    rig.configure("*.log*");
    let any: Vec<u8> = (0..=255)
        .cycle()
        .take(3 << 20)
        .filter(|byte| *byte != b'\n')
        .collect();
    let text = [b"a line\r\n\0\xff\xfe\n\n", &any[..], b"\nthe end\n"].concat();
    fs::write(rig.logs().join("a.log"), &text).unwrap();
    fs::hard_link(rig.logs().join("a.log"), rig.logs().join("b.log")).unwrap();
    let compressed = zstd::encode_all(lines(0..20).as_bytes(), 3).unwrap();
    fs::write(rig.logs().join("c.log.1.zst"), compressed).unwrap();
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    let mut all: Vec<_> = rig.restored().into_values().collect();
    all.sort_by_key(Vec::len);
    assert!(
        all == [lines(0..20).into_bytes(), text],
        "{:?}",
        rig.restored().keys()
    );
}

#[test]
fn an_emptied_file_loses_nothing_that_was_seen() {
    let rig = Rig::new("cut: {age: 1h}");
    rig.write("a.log", &lines(0..3));
    let child = rig.start();
    let unsaved = || String::from_utf8(rig.run(&["status"]).stdout).unwrap();
    wait::until("it was looked at", || unsaved().contains("files=1"));
    // An application that reopens its log does the same.
    fs::write(rig.logs().join("a.log"), lines(3..4)).unwrap();
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &lines(0..4), "");
}

#[test]
fn lost_bytes_are_reported() {
    let rig = Rig::new("cut: {age: 1h, raw: 1GiB}");
    let text = lines(0..500_000);
    rig.write("a.log", &text);
    let child = rig.start();
    let unsaved = || String::from_utf8(rig.run(&["status"]).stdout).unwrap();
    wait::until("it was looked at", || unsaved().contains("files=1"));
    // More than is kept in memory, and no copy exists.
    fs::write(rig.logs().join("a.log"), "new\n").unwrap();
    assert_eq!(rig.stop(child), 0);
    let verified = rig.verify(&[]);
    assert_eq!((verified.code, verified.gaps), (0, 1));
    assert_eq!(rig.text(), "new\n");
    assert!(
        unsaved().contains(&format!("lost_bytes={}", text.len())),
        "{}",
        unsaved()
    );
}

/// A power failure removes unsynced lines that log-sidecar had seen but not saved.
#[test]
fn a_log_that_a_power_failure_has_shortened_is_continued() {
    let rig = Rig::new(QUICK);
    rig.write("a.log", &lines(0..100));
    let mut child = rig.start();
    rig.until_saved(lines(0..100).len() as u64);
    rig.write("a.log", &lines(100..110));
    child.kill();
    drop(child);
    let log = File::options()
        .write(true)
        .open(rig.logs().join("a.log"))
        .unwrap();
    log.set_len(lines(0..100).len() as u64).unwrap();
    rig.write("a.log", &lines(200..210));
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &(lines(0..100) + &lines(200..210)), "");
}

/// Apache's, MariaDB's and rsyslog's directives, one that names files by time, and what the packages have brought
/// that tests need.
#[test]
fn logrotate_as_debian_uses_it() {
    let mut ways = vec![
        "daily\nmissingok\nrotate 14\ncompress\ndelaycompress\nnotifempty\ncreate 640".to_owned(),
        "daily\nrotate 7\nmissingok\ncreate 640\ncompress\nsharedscripts".to_owned(),
        "weekly\nrotate 4\nmissingok\nnotifempty\ncompress\ndelaycompress\nsharedscripts"
            .to_owned(),
        "daily\nrotate 3\ncompress\ndateext\ndateformat -%s\ncreate".to_owned(),
    ];
    let packages = ["nginx", "postgresql-common", "prometheus", "redis-server"];
    ways.extend(packages.iter().filter_map(|package| shipped(package)));
    if ways.len() <= 5 {
        return testing::skip::because(
            "/etc/logrotate.d lacks the files of nginx, PostgreSQL and Redis",
        );
    }
    thread::scope(|scope| {
        for way in &ways {
            scope.spawn(|| rotated_by(way));
        }
    });
}

/// The directives that a package has, without the scripts, which signal its service.
fn shipped(package: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/etc/logrotate.d/{package}")).ok()?;
    let (mut directives, mut script) = (String::new(), false);
    for line in text.split_once('{')?.1.split_once('}')?.0.lines() {
        script |= matches!(line.trim(), "prerotate" | "postrotate");
        if !script {
            directives.push_str(line);
            directives.push('\n');
        }
        script &= line.trim() != "endscript";
    }
    Some(directives)
}

fn rotated_by(way: &str) {
    let rig = Rig::new(QUICK);
    rig.configure("*.log*");
    let (config, state) = (rig.path("logrotate.conf"), rig.path("logrotate.state"));
    fs::write(
        &config,
        format!("{}/*.log {{\n{way}\n}}\n", rig.logs().display()),
    )
    .unwrap();
    let child = rig.start();
    for round in 0..4 {
        rig.write("a.log", &lines(round * 20..round * 20 + 20));
        rig.until_saved(lines(0..round * 20 + 20).len() as u64);
        let mut rotate = testing::needs::command("logrotate");
        let rotate = rotate.args(["--force", "--state"]).args([&state, &config]);
        let output = rotate.output().expect("logrotate is installed");
        assert!(
            output.status.success(),
            "{way}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    assert_eq!(rig.stop(child), 0);
    assert_same(&rig.text(), &lines(0..80), way);
    assert_eq!(rig.verify(&["--deep"]).code, 0, "{way}");
}

/// Returns a text whose beginning and end never vary, and are longer than the windows that log-sidecar compares.
fn report(middle: &str) -> String {
    let banner = "=".repeat(2000);
    format!("{banner}\n{middle}\n{banner}\n")
}

/// How often a line is in the store.
fn times_saved(rig: &Rig, line: &str) -> usize {
    let text = rig.text();
    text.lines().filter(|saved| *saved == line).count()
}

/// A file is rewritten while log-sidecar is stopped, and only its middle differs.
#[test]
fn a_rewritten_file_with_the_same_first_and_last_bytes_is_saved_again() {
    // Long files are compared on a thread of their own.
    for padding in [0, 3_000_000] {
        let rig = Rig::new("");
        let log = rig.logs().join("report.log");
        let padding = "-".repeat(padding);
        let text = |night: u32| report(&format!("orders of night {night}\n{padding}"));
        let drain = || assert_eq!(rig.run(&["drain"]).status.code(), Some(0));

        fs::write(&log, text(1)).unwrap();
        drain();
        fs::write(&log, text(2)).unwrap();
        drain();
        // Another file by the same name.
        let new = rig.path("new");
        fs::write(&new, text(3)).unwrap();
        fs::rename(&new, &log).unwrap();
        drain();
        // The old content is unchanged, and new lines follow.
        fs::write(&log, text(4) + "and more\n").unwrap();
        drain();
        // Nothing was written.
        File::options()
            .append(true)
            .open(&log)
            .unwrap()
            .set_modified(SystemTime::now())
            .unwrap();
        drain();

        for night in 1..=4 {
            assert_eq!(
                times_saved(&rig, &format!("orders of night {night}")),
                1,
                "night {night}"
            );
        }
        assert_eq!(times_saved(&rig, "and more"), 1);
        assert_eq!(rig.verify(&["--deep"]).code, 0);
    }
}

/// A file is rewritten while log-sidecar runs, before anything is saved.
#[test]
fn a_file_that_is_written_anew_loses_nothing() {
    let rig = Rig::new("cut: {age: 1h}");
    let log = rig.logs().join("report.log");
    let child = rig.start();
    let probes = child.address("probe");
    for night in 1..=4 {
        let text = report(&format!("orders of night {night}"));
        fs::write(&log, &text).unwrap();
        let saved = format!(
            "log_sidecar_saved_bytes_total {}\n",
            (night - 1) * text.len()
        );
        let unsaved = format!("log_sidecar_unsaved_bytes {}\n", text.len());
        wait::until(
            "this report is seen, and the earlier ones are saved",
            || {
                let metrics = http::get(probes, "/metrics").unwrap().text();
                metrics.contains(&saved) && metrics.contains(&unsaved)
            },
        );
    }
    assert_eq!(rig.stop(child), 0);
    for night in 1..=4 {
        assert_eq!(
            times_saved(&rig, &format!("orders of night {night}")),
            1,
            "night {night}"
        );
    }
}

#[test]
fn a_file_that_is_overwritten_with_the_same_lines_is_saved_again_and_counted() {
    if file_system::lacks(Property::BirthTimes) {
        return;
    }
    let rig = Rig::new("cut: {age: 100ms}");
    let log = rig.logs().join("report.log");
    let text = report("no orders");
    fs::write(&log, &text).unwrap();
    let child = rig.start();
    rig.until_saved(text.len() as u64);

    // The file is not emptied first, so that log-sidecar never sees other content.
    let file = File::options().write(true).open(&log).unwrap();
    file.write_all_at(text.as_bytes(), 0).unwrap();
    let probes = child.address("probe");
    wait::until("the file is counted", || {
        let metrics = http::get(probes, "/metrics").unwrap().text();
        metrics.contains("log_sidecar_saved_again_total 1\n")
    });
    assert_eq!(rig.stop(child), 0);
    assert_eq!(times_saved(&rig, "no orders"), 2);
}

#[test]
fn only_saved_files_are_deleted() {
    let rig = Rig::new("cut: {age: 100ms, idle: 1s}\ndelete-after: 1s");
    rig.configure("report-*.log");
    let child = rig.start();
    let log = |day: u32| rig.logs().join(format!("report-{day}.log"));
    for day in 1..=4 {
        fs::write(log(day), report(&format!("orders of day {day}"))).unwrap();
        if day > 1 {
            // The previous file may be deleted at any moment while log-sidecar finds this one.
            wait::until("the last one is deleted", || !log(day - 1).exists());
        }
    }
    assert_eq!(rig.stop(child), 0);
    for day in 1..=4 {
        assert_eq!(
            times_saved(&rig, &format!("orders of day {day}")),
            1,
            "day {day}"
        );
    }
}

/// Without the journal, a file is compared with all that is in the store.
#[test]
fn a_changed_file_is_saved_again_after_the_journal_is_lost() {
    let rig = Rig::new("cut: {raw: 4KiB}");
    let log = rig.logs().join("report.log");
    let text = |night: u32| format!("orders of night {night}\n{}", lines(0..300));
    let drain = || assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    fs::write(&log, text(1)).unwrap();
    drain();
    fs::remove_dir_all(rig.state()).unwrap();
    drain();
    assert_eq!(
        times_saved(&rig, "orders of night 1"),
        1,
        "it is known again"
    );
    fs::remove_dir_all(rig.state()).unwrap();
    fs::write(&log, text(2)).unwrap();
    drain();
    for night in 1..=2 {
        assert_eq!(
            times_saved(&rig, &format!("orders of night {night}")),
            1,
            "night {night}"
        );
    }
}

/// Java writes the first bytes of a zip archive one at a time, and may be held up after each of them.
#[test]
fn an_archive_that_is_seen_at_its_first_bytes_is_not_saved_as_text() {
    let sources = tempfile::tempdir().unwrap();
    fs::write(sources.path().join("a.log"), lines(0..3)).unwrap();
    let mut zip = testing::needs::command("python3");
    zip.args(["-m", "zipfile", "-c", "a.zip", "a.log"]);
    assert!(zip.current_dir(&sources).status().unwrap().success());
    let archive = fs::read(sources.path().join("a.zip")).unwrap();

    for length in 1..4 {
        let rig = Rig::new("");
        rig.configure("*.log*");
        let mut file = File::create(rig.logs().join("a.log.1.zip")).unwrap();
        file.write_all(&archive[..length]).unwrap();
        let incomplete = rig.run(&["drain"]);
        assert_eq!(rig.verify(&[]).bytes, 0, "{incomplete:?}");

        file.write_all(&archive[length..]).unwrap();
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
        assert_same(&rig.text(), &lines(0..3), "only the lines");
    }
}

#[test]
fn a_log_that_has_only_the_first_letter_of_a_signature_is_saved() {
    let rig = Rig::new("");
    rig.write("a.log", "P");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    assert_eq!(rig.text(), "P");
}

/// logrotate renames, compresses and shreds a log within milliseconds, perhaps before log-sidecar has seen the new
/// name.
#[test]
fn a_log_that_is_renamed_and_shredded_between_two_looks_adds_no_random_bytes() {
    let rig = Rig::new(QUICK);
    rig.configure("*.log*");
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    rig.until_saved(lines(0..10).len() as u64);

    child.freeze();
    let rotated = rig.logs().join("a.log.1");
    fs::rename(rig.logs().join("a.log"), &rotated).unwrap();
    let mut rng = testing::Rng::new(1);
    let noise: Vec<u8> = (0..4096).map(|_| rng.draw() as u8).collect();
    let mut file = File::options().write(true).open(&rotated).unwrap();
    file.write_all(&noise).unwrap();
    // Random bytes are saved if they stay for some seconds, which must not depend on the speed of this test.
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    file.set_modified(tomorrow).unwrap();
    rig.write("a.log", &lines(10..20));
    child.signal(testing::Signal::SIGCONT);

    rig.until_saved(lines(0..20).len() as u64);
    fs::remove_file(&rotated).unwrap();
    rig.finish(child, 20);
}

/// The worker has been quiet since before the start, so only `/proc` shows that it has its log open.
#[test]
fn a_renamed_log_stays_while_a_visible_process_has_it_open() {
    let rig = Rig::new("cut: {age: 100ms}\ndelete-after: 100ms");
    rig.configure("*.log*");
    let log = rig.logs().join("a.log");
    let rotated = rig.logs().join("a.log.1");
    let mut worker = File::create(&log).unwrap();
    worker.write_all(lines(0..5).as_bytes()).unwrap();
    let child = rig.start();

    fs::rename(&log, &rotated).unwrap();
    rig.write("a.log", &lines(10..15));
    child.logged(
        "keeping a saved log in spite of `delete-after`: a program may still have it open. The file is deleted when \
         its writer is seen to close it",
    );
    worker.write_all(lines(5..10).as_bytes()).unwrap();
    drop(worker);
    wait::until("the closed log is deleted", || !rotated.exists());
    rig.finish(child, 15);
}

#[test]
fn with_default_settings_a_truncated_megabyte_is_saved() {
    let rig = Rig::new("");
    let child = rig.start();
    let text = lines(0..30_000);
    rig.write("a.log", &text);
    let unsaved = format!("log_sidecar_unsaved_bytes {}\n", text.len());
    wait::until("the lines are seen", || {
        let metrics = http::get(child.address("probe"), "/metrics").unwrap();
        metrics.text().contains(&unsaved)
    });
    fs::write(rig.logs().join("a.log"), lines(30_000..30_001)).unwrap();
    rig.finish(child, 30_001);
}

#[test]
fn a_drain_fails_if_the_directory_of_the_logs_cannot_be_read() {
    let Some(rig) = Rig::unprivileged("") else {
        return;
    };
    rig.write("a.log", &lines(0..10));
    // The second mode shows the names of the files, and nothing else.
    for mode in [0o700, 0o744] {
        fs::set_permissions(rig.logs(), Permissions::from_mode(mode)).unwrap();
        assert_eq!(rig.run(&["drain"]).status.code(), Some(3), "{mode:o}");
    }
}
