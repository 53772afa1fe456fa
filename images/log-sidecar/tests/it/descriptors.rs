//! More files than the process may have open.

use std::fs;

use crate::harness::Rig;

const DESCRIPTORS: u32 = 96;
const FILES: usize = 150;

#[test]
fn more_files_than_descriptors_are_saved_through_rotation_and_restart() {
    // The pattern does not match rotated names, so closed files must be found by their inodes.
    let rig = Rig::new("cut: {age: 1s}").with_descriptors(DESCRIPTORS);
    let mut written = Vec::new();
    let mut write_to_all = |word: &str| {
        for number in 0..FILES {
            let line = format!("{word} line of log {number}");
            rig.write(&format!("{number}.log"), &format!("{line}\n"));
            written.push(line);
        }
    };

    write_to_all("first");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));

    let child = rig.start();
    write_to_all("second");
    for number in 0..FILES {
        let path = rig.logs().join(format!("{number}.log"));
        fs::rename(&path, path.with_extension("log.1")).unwrap();
    }
    write_to_all("third");
    assert_eq!(rig.stop(child), 0);

    let text = rig.text();
    let mut saved: Vec<&str> = text.lines().collect();
    saved.sort_unstable();
    written.sort_unstable();
    assert_eq!(saved, written);
}

#[test]
fn only_a_limit_at_which_nothing_can_be_saved_is_refused() {
    for (limit, code) in [(40, 1), (41, 0)] {
        let rig = Rig::new("").with_descriptors(limit);
        for number in 0..30 {
            rig.write(&format!("{number}.log"), &format!("line of log {number}\n"));
        }
        let output = rig.run(&["drain"]);
        let log = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{log}");
        assert_eq!(
            log.contains("needs 41 file descriptors"),
            code == 1,
            "{log}"
        );
    }
}
