//! Tests the counting with the events of the real kernel.

use std::io::Write;

use tempfile::TempDir;

use super::*;

/// A watched folder.
struct Folder {
    folder: TempDir,
    openings: Openings,
}

/// A file as log-sidecar has it open, with its watch.
struct Followed(fs::File, i32);

impl Folder {
    fn new() -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
            openings: Openings::new().unwrap(),
        }
    }

    fn watch(&mut self) {
        self.openings.watch_folders(&[self.folder.path().into()]);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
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
    let mut folder = Folder::new();
    folder.watch();
    let first = folder.writer("a.log");
    let log = folder.follow("a.log");
    let second = folder.writer("a.log");
    assert_eq!(folder.writers(&log), Writers::Likely);

    drop(second);
    fs::remove_file(folder.path("a.log")).unwrap();
    drop(folder.writer("a.log"));
    assert_eq!(folder.writers(&log), Writers::Likely);

    drop(first);
    assert_eq!(folder.writers(&log), Writers::Closed);
}

#[test]
fn a_rotation_before_the_first_look_is_followed() {
    let mut folder = Folder::new();
    folder.watch();
    drop(folder.writer("a.log"));
    fs::rename(folder.path("a.log"), folder.path("a.log.1")).unwrap();
    let _application = folder.writer("a.log");

    let rotated = folder.follow("a.log.1");
    let live = folder.follow("a.log");
    assert_eq!(folder.writers(&rotated), Writers::Closed);
    assert_eq!(folder.writers(&live), Writers::Likely);
}

#[test]
fn a_writer_from_before_the_start_is_known_by_its_writes() {
    let mut folder = Folder::new();
    let mut application = folder.writer("a.log");
    folder.watch();
    let log = folder.follow("a.log");
    assert_eq!(folder.writers(&log), Writers::Unknown);

    // Other programs that come and go say nothing about the application.
    drop(folder.writer("a.log"));
    fs::read(folder.path("a.log")).unwrap();
    assert_eq!(folder.writers(&log), Writers::Unknown);

    application.write_all(b"another line\n").unwrap();
    assert_eq!(folder.writers(&log), Writers::Likely);

    // Further writers from before the start may exist.
    drop(application);
    assert_eq!(folder.writers(&log), Writers::Unknown);
}

#[test]
fn nothing_is_known_after_events_were_dropped() {
    let mut folder = Folder::new();
    folder.watch();
    drop(folder.writer("a.log"));
    let log = folder.follow("a.log");
    assert_eq!(folder.writers(&log), Writers::Closed);

    folder.openings.counts.begin_again();
    assert_eq!(folder.writers(&log), Writers::Unknown);
}
