//! Tests failed appends and deleted logs on a full volume.

use super::*;
use crate::journal::Medium;

/// A journal that outlives its process.
#[derive(Clone, Default)]
struct JournalFile(Arc<Mutex<Vec<u8>>>);

/// A running process that has saved `a.log` and `b.log`.
struct Machine {
    files: Files,
    store: Objects,
    journal: JournalFile,
    tail: Tail<Files>,
    now: Now,
}

impl Medium for JournalFile {
    fn append(&self, lines: &[u8]) -> io::Result<()> {
        self.0.lock().extend(lines);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn replace(&self, lines: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()> {
        *self.0.lock() = lines.flatten().collect();
        Ok(())
    }
}

impl Machine {
    fn new() -> Self {
        let files = Files::default();
        let mut machine = Self {
            tail: tail(&files, None),
            files,
            store: Objects::default(),
            journal: JournalFile::default(),
            now: Now {
                monotonic: MonotonicMs::new(DAY_MS),
                wall: WallMs::new(DAY_MS),
            },
        };
        machine.restart();
        machine.files.write("a.log", "a\n", DAY_MS);
        machine.files.write("b.log", "b\n", DAY_MS);
        machine.run(5);
        machine
    }

    fn restart(&mut self) {
        let recorded = JournalState::parse(&self.journal.0.lock());
        let journal = Arc::new(Journal::new(
            Box::new(self.journal.clone()),
            recorded.entries(),
        ));
        self.tail = Tail::new(
            self.files.clone(),
            *self.tail.policy(),
            journal,
            recorded,
            self.now,
        );
    }

    /// Lets a second pass, and checks the files without uploading.
    fn check(&mut self) {
        let second = Duration::from_secs(1);
        self.now = Now {
            monotonic: self.now.monotonic + second,
            wall: self.now.wall + second,
        };
        self.tail.scan(self.now);
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.check();
            upload(&mut self.tail, &self.store, self.now);
        }
    }

    fn set_full(&self, is_full: bool) {
        self.files.0.lock().is_full = is_full;
    }

    /// A failed append has the same effect as writing the same bytes again.
    fn write_without_change(&self) {
        self.files.write("a.log", "", self.now.wall.ticks());
    }

    fn delete(&self, name: &str) {
        self.files
            .0
            .lock()
            .unlinked
            .push(Path::new("/logs").join(name));
    }

    fn deleted_bytes(&mut self) -> u64 {
        self.tail.lag(self.now).deleted_bytes
    }
}

#[test]
fn a_failed_append_is_not_a_rewrite_whenever_the_volume_is_freed() {
    for (quiet_seconds, checks_while_full) in [(1, 0), (1, 3), (60, 0), (60, 3)] {
        let mut machine = Machine::new();
        machine.run(quiet_seconds);
        machine.set_full(true);
        machine.run(1);
        machine.write_without_change();
        machine.run(checks_while_full);
        machine.set_full(false);
        machine.run(5);
        machine.restart();
        machine.run(5);
        assert_eq!(lines(&machine.store), ["a", "b"]);
    }
}

#[test]
fn a_restart_repeats_a_log_only_if_its_volume_was_freed_meanwhile() {
    for (is_full, expected, count) in [(true, "ab", None), (false, "aab", Some(&1))] {
        let mut machine = Machine::new();
        machine.write_without_change();
        machine.set_full(is_full);
        machine.restart();
        machine.run(5);
        assert_eq!(lines(&machine.store).concat(), expected);
        assert_eq!(machine.tail.incidents().get(&Incident::SavedAgain), count);
    }
}

#[test]
fn a_rewrite_with_the_same_bytes_is_saved_when_the_volume_has_room_again() {
    let mut machine = Machine::new();
    machine.set_full(true);
    machine.write_without_change();
    machine.run(3);
    machine.set_full(false);
    machine.run(1);
    machine.write_without_change();
    machine.run(5);
    assert_eq!(lines(&machine.store), ["a", "a", "b"]);
}

#[test]
fn a_rewrite_with_other_bytes_is_saved_on_a_full_volume() {
    let mut machine = Machine::new();
    machine.set_full(true);
    machine
        .files
        .0
        .lock()
        .texts
        .remove(Path::new("/logs/a.log"));
    machine
        .files
        .write("a.log", "c\n", machine.now.wall.ticks());
    machine.run(5);
    assert_eq!(lines(&machine.store), ["a", "b", "c"]);
}

#[test]
fn failed_appends_do_not_grow_the_journal() {
    let mut machine = Machine::new();
    machine.set_full(true);
    let length = machine.journal.0.lock().len();
    for _ in 0..10 {
        machine.write_without_change();
        machine.run(2);
    }
    assert_eq!(machine.journal.0.lock().len(), length);
}

#[test]
fn a_deleted_log_is_closed_at_once_only_on_a_full_volume_and_without_a_writer() {
    for (is_full, writers, deleted_bytes) in [
        (true, Writers::Unknown, 0),
        (true, Writers::Closed, 0),
        (true, Writers::Likely, 2),
        (true, Writers::Present, 2),
        (false, Writers::Unknown, 2),
    ] {
        let mut machine = Machine::new();
        machine.set_full(is_full);
        machine.files.0.lock().writers = writers;
        machine.delete("a.log");
        machine.run(2);
        assert_eq!(
            machine.deleted_bytes(),
            deleted_bytes,
            "{is_full}, {writers:?}"
        );
    }
}

#[test]
fn a_cleanup_frees_all_its_logs_but_saves_their_lines_first() {
    let mut machine = Machine::new();
    machine
        .files
        .write("a.log", "c\n", machine.now.wall.ticks());
    machine.set_full(true);
    machine.delete("a.log");
    (0..100).for_each(|_| machine.check());
    assert_eq!(machine.deleted_bytes(), 4);

    machine.run(2);
    machine.set_full(false);
    machine.run(2);
    machine.delete("b.log");
    machine.run(2);
    assert_eq!(machine.deleted_bytes(), 0);
    machine.run(60);
    assert_eq!(lines(&machine.store), ["a", "b", "c"]);
    assert!(machine.tail.incidents.lost_bytes().is_empty());
}

#[test]
fn a_log_that_was_empty_for_long_is_saved_if_it_vanishes_right_after_its_first_line() {
    for quiet_seconds in 60..63 {
        let mut machine = Machine::new();
        machine.files.0.lock().writers = Writers::Gone;
        machine.files.write("c.log", "", machine.now.wall.ticks());
        machine.run(quiet_seconds);
        machine
            .files
            .write("c.log", "c\n", machine.now.wall.ticks());
        machine.delete("c.log");
        machine.run(10);
        assert_eq!(lines(&machine.store), ["a", "b", "c"]);
    }
}
