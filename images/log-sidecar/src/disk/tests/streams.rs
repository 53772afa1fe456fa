//! Tests to which stream lines go when a file's name or the configuration changes.

use std::fs;

use tailing::tail::Incident;

use super::volume::Volume;

fn with_placeholder() -> Volume {
    let mut volume = Volume::new("**/{service}.log*", "");
    volume.reconfigure("stream: web", "stream: '{service}'");
    fs::create_dir(volume.path("old")).unwrap();
    volume
}

#[test]
fn an_archive_stays_in_the_stream_of_its_log() {
    for archive in [
        "web-2026-01-31-1.log.zst",
        "web.2026-01-31.0.log.zst",
        "old/web-1.log.zst",
    ] {
        for (is_stopped, is_recreated) in
            [(false, true), (true, true), (false, false), (true, false)]
        {
            let mut volume = with_placeholder();
            volume.append("web.log", "1\n");
            volume.run(3);
            if is_stopped {
                volume.stop();
            }
            volume.append("web.log", "2\n");
            volume.compress("web.log", archive);
            if is_recreated {
                volume.append("web.log", "");
            }
            volume.run_until_decompressed();
            volume.run(30);

            let case = format!("{archive} {is_stopped} {is_recreated}");
            assert_eq!(volume.saved(), ["1", "2"], "{case}");
            assert_eq!(volume.saved_in("web"), ["1", "2"], "{case}");
        }
    }
}

#[test]
fn a_numbered_service_keeps_its_stream_and_a_dated_file_joins_its_log() {
    let mut volume = with_placeholder();
    volume.append("web-2026-01-31.log", "earlier\n");
    volume.append("web.log", "first\n");
    volume.append("web-2.log", "second\n");
    volume.run(3);
    volume.compress("web-2.log", "web-2.log.zst");
    volume.run_until_decompressed();
    volume.run(30);
    assert_eq!(volume.saved_in("web"), ["earlier", "first"]);
    assert_eq!(volume.saved_in("web-2"), ["second"]);
}

#[test]
fn a_changed_stream_gets_the_new_lines_after_a_restart_or_a_reload() {
    for is_stopped in [true, false] {
        let mut volume = Volume::new("*.log*", "");
        volume.append("app.log", "1\n");
        volume.run(3);
        for (old, new, line) in [("web", "access", "2\n"), ("access", "web", "3\n")] {
            if is_stopped {
                volume.stop();
            }
            volume.reconfigure(&format!("stream: {old}"), &format!("stream: {new}"));
            volume.append("app.log", line);
            volume.run(3);
        }
        assert_eq!(volume.saved_in("web"), ["1", "3"]);
        assert_eq!(volume.saved_in("access"), ["2"]);
    }
}

#[test]
fn rotation_during_a_change_of_the_stream_repeats_nothing() {
    for is_compressed in [true, false] {
        let mut volume = Volume::new("*.log*", "");
        volume.append("app.log", "1\n");
        volume.run(3);
        volume.stop();
        volume.reconfigure("stream: web", "stream: access");
        volume.append("app.log", "2\n");
        if is_compressed {
            volume.compress("app.log", "app.log.1.zst");
        } else {
            volume.append("app.log.1", "1\n2\n");
        }
        fs::write(volume.path("app.log"), "3\n").unwrap();
        volume.run_until_decompressed();
        volume.run(5);
        assert_eq!(volume.count(Incident::SavedAgain), 0);

        volume.stop();
        volume.append("app.log", "4\n");
        volume.run_until_decompressed();
        volume.run(30);
        assert_eq!(volume.saved_in("web"), ["1"]);
        assert_eq!(volume.saved_in("access"), ["2", "3", "4"]);
    }
}

fn records(numbers: std::ops::Range<u32>) -> String {
    numbers
        .map(|number| format!("request {number}\n"))
        .collect()
}

#[test]
fn a_copy_with_any_number_joins_the_log_whose_saved_bytes_it_repeats() {
    for name in [
        "web-1767225600.log",
        "web-1767225600.log.zst",
        "old/web-260131-101500.log",
    ] {
        for is_stopped in [false, true] {
            let mut volume = with_placeholder();
            volume.append("web.log", &records(0..20));
            volume.run(3);
            volume.append("web.log", &records(20..40));
            if name.ends_with(".zst") {
                volume.compress("web.log", name);
            } else {
                volume.append(name, &records(0..40));
            }
            if is_stopped {
                volume.stop();
            } else {
                volume.run(2);
            }
            fs::write(volume.path("web.log"), records(40..60)).unwrap();
            volume.run_until_decompressed();
            volume.run(30);
            assert_eq!(volume.saved().len(), 60, "{name} {is_stopped}");
            assert_eq!(volume.saved_in("web").len(), 60, "{name} {is_stopped}");
        }
    }
}

#[test]
fn another_customer_keeps_its_stream_in_spite_of_the_same_header() {
    let columns = "column,".repeat(250) + "\n";
    let banner = "a line of a banner\n".repeat(80);
    for (header, saved, next) in [
        (&columns, String::new(), String::new()),
        (&columns, records(0..20), String::new()),
        (&"#Fields: time\n".repeat(90), String::new(), String::new()),
        (&banner, String::new(), banner.clone()),
    ] {
        let mut volume = with_placeholder();
        volume.append("web.log", &format!("{header}{saved}"));
        volume.run(3);
        volume.stop();
        let text = format!("{header}{}", records(50..90));
        volume.append("web-73920458.log", &text);
        fs::write(volume.path("web.log"), next).unwrap();
        volume.run(30);
        assert_eq!(volume.saved_in("web-73920458").len(), text.lines().count());
    }
}

#[test]
fn a_hard_link_gives_a_file_its_stream_and_its_removal_is_no_loss() {
    let mut volume = with_placeholder();
    volume.append("web.log", "");
    volume.run(1);
    let names = [0, 1, 2].map(|it| format!("web-176722560{it}.log"));
    for (index, name) in names.iter().enumerate() {
        volume.append(name, "");
        volume.run(index as u64);
        volume.remove("web.log");
        fs::hard_link(volume.path(name), volume.path("web.log")).unwrap();
        volume.append(name, &format!("{index}\n"));
        volume.run(3);
    }
    for name in &names {
        volume.remove(name);
    }
    volume.run(3);
    assert_eq!(volume.count(Incident::Missed), 0);
    assert_eq!(volume.saved(), ["0", "1", "2"]);
    assert_eq!(volume.saved_in("web"), ["0", "1", "2"]);
}
