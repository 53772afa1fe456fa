//! The binary runs a command for each file of a directory.

use std::fs;

use testing::{Child, child};

const BINARY: &str = env!("CARGO_BIN_EXE_workqueue-worker");
/// Doubles a number, and records each run in the file `$2`.
const DOUBLE: &str = r#"read -r number < "$0"; echo $((number * 2)) > "$1"; echo run >> "$2""#;

#[test]
fn each_file_is_processed_once_across_two_calls() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let run = || {
        let mut worker = child::image(BINARY, &["run", "--each", "in", "out", "--"]);
        worker
            .args(["/bin/sh", "-c", DOUBLE, "{in}", "{out}"])
            .arg(path("runs"))
            .current_dir(&dir);
        let mut worker = Child::start(worker);
        assert_eq!(worker.end().code(), Some(0));
    };

    fs::create_dir(path("in")).unwrap();
    fs::write(path("in/a"), "1\n").unwrap();
    fs::write(path("in/b"), "20\n").unwrap();
    run();
    fs::write(path("in/c"), "300\n").unwrap();
    run();

    let read = |name| fs::read_to_string(path(name)).unwrap();
    assert_eq!(
        ["out/a", "out/b", "out/c"].map(read),
        ["2\n", "40\n", "600\n"]
    );
    assert_eq!(read("runs").lines().count(), 3);
}
