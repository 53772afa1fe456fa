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
