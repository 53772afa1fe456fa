//! Tests the counting with the events of the real kernel.

use std::io::Write;

use tempfile::TempDir;

use super::*;

/// A watched directory.
struct Dir {
    dir: TempDir,
    openings: OpenCounter,
}

/// A file as log-sidecar has it open, with its watch.
struct Followed(fs::File, i32);

impl Dir {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            openings: OpenCounter::new().unwrap(),
        }
    }

    fn watch(&mut self) {
        self.openings.watch_dirs(&[self.dir.path().into()]);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Opens a log as an application does, and writes a line.
    fn writer(&self, name: &str) -> fs::File {
        let mut options = fs::File::options();
        options.create(true).append(true);
        let mut file = options.open(self.path(name)).unwrap();
        file.write_all(b"a line\n").unwrap();
        file
    }

    fn follow(&mut self, name: &str) -> Followed {
        // The kernel merges equal events that follow each other. A search lies between them in the real process.
        self.openings.read_events();
        let path = self.path(name);
        let file = fs::File::open(&path).unwrap();
        let number = self.openings.watch_file(&path, &file).unwrap();
        Followed(file, number)
    }

    fn writers(&mut self, followed: &Followed) -> Writers {
        self.openings.writers(followed.1, &followed.0)
    }
}

#[test]
fn a_file_is_in_use_until_its_last_writer_closes_it() {
    let mut dir = Dir::new();
    dir.watch();
    let first = dir.writer("a.log");
    let log = dir.follow("a.log");
    let second = dir.writer("a.log");
    assert_eq!(dir.writers(&log), Writers::Likely);

    drop(second);
    fs::remove_file(dir.path("a.log")).unwrap();
    drop(dir.writer("a.log"));
    assert_eq!(dir.writers(&log), Writers::Likely);

    drop(first);
    assert_eq!(dir.writers(&log), Writers::Closed);
}

#[test]
fn a_rotation_before_the_first_look_is_followed() {
    let mut dir = Dir::new();
    dir.watch();
    drop(dir.writer("a.log"));
    fs::rename(dir.path("a.log"), dir.path("a.log.1")).unwrap();
    let _application = dir.writer("a.log");

    let rotated = dir.follow("a.log.1");
    let live = dir.follow("a.log");
    assert_eq!(dir.writers(&rotated), Writers::Closed);
    assert_eq!(dir.writers(&live), Writers::Likely);
}

#[test]
fn a_writer_from_before_the_start_is_known_by_its_writes() {
    let mut dir = Dir::new();
    let mut application = dir.writer("a.log");
    dir.watch();
    let log = dir.follow("a.log");
    assert_eq!(dir.writers(&log), Writers::Unknown);

    // Other programs that open and close the file prove nothing about the application.
    drop(dir.writer("a.log"));
    fs::read(dir.path("a.log")).unwrap();
    assert_eq!(dir.writers(&log), Writers::Unknown);

    application.write_all(b"another line\n").unwrap();
    assert_eq!(dir.writers(&log), Writers::Likely);

    // Further writers from before the start may exist.
    drop(application);
    assert_eq!(dir.writers(&log), Writers::Unknown);
}

#[test]
fn nothing_is_known_after_events_were_dropped() {
    let mut dir = Dir::new();
    dir.watch();
    drop(dir.writer("a.log"));
    let log = dir.follow("a.log");
    assert_eq!(dir.writers(&log), Writers::Closed);

    dir.openings.counts.begin_again();
    assert_eq!(dir.writers(&log), Writers::Unknown);
}
