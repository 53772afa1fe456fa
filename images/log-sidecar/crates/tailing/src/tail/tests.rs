//! Tests how often the disk is accessed, which files are deleted, and clocks that jump.

mod buffer;
mod checks;
mod closing;
mod copytruncate;
mod full_volume;
mod growth;
mod line_ends;
mod renames;
pub(super) mod scene;
mod shred;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::Mutex;
use redaction::Redaction;
use timestamps::WallNs;

use super::*;
use crate::digest::Digest;
use crate::disk::{File, Found, Inode, Neighbour, Stat, Writers};
use crate::generation::Compression;
use crate::journal::NullMedium;
use crate::object::{Encoder, Label};
use crate::save::Saver;
use crate::seal::Layout;
use crate::store::{Failure, Store, Stored};

const DAY_MS: u64 = 86_400_000;
/// A file that no configuration names.
const UNNAMED: &str = "a.log.copy";

/// Files in memory.
#[derive(Clone, Default)]
pub(super) struct Files(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Text and time of the last write.
    texts: BTreeMap<PathBuf, (Vec<u8>, u64)>,
    /// Number of `stat` calls on single files.
    stat_calls: usize,
    open_max: Option<usize>,
    is_full: bool,
    writers: Writers,
    deleted: Vec<PathBuf>,
    /// Deleted by others, and still open.
    unlinked: Vec<PathBuf>,
    /// A change that another program makes after this many further accesses.
    interference: Option<(usize, Change)>,
}

type Change = Box<dyn FnOnce(&Files) + Send>;

pub(super) struct Open(Files, PathBuf);

/// A store that takes everything.
#[derive(Default)]
struct Objects(Mutex<Vec<Bytes>>, Mutex<BTreeSet<String>>);

impl Files {
    /// Counts an access to the disk, and lets another program change the files if it is its turn.
    fn count_access(&self) {
        let interference = self.0.lock().interference.take();
        match interference {
            Some((0, change)) => change(self),
            Some((left, change)) => self.0.lock().interference = Some((left - 1, change)),
            None => {}
        }
    }

    fn write(&self, name: &str, text: &str, wall_ms: u64) {
        let mut state = self.0.lock();
        let file = state
            .texts
            .entry(Path::new("/logs").join(name))
            .or_default();
        file.0.extend(text.as_bytes());
        file.1 = wall_ms * 1_000_000;
    }

    fn copy_and_empty(&self, name: &str, copy: &str, wall_ms: u64) {
        let text = self
            .0
            .lock()
            .texts
            .remove(&Path::new("/logs").join(name))
            .unwrap_or_default()
            .0;
        self.write(copy, str::from_utf8(&text).unwrap(), wall_ms);
        self.write(name, "", wall_ms);
    }
}

fn stat(path: &Path, (text, modified_ns): &(Vec<u8>, u64)) -> Stat {
    let number = Digest::of(path.as_os_str().as_encoded_bytes()).short();
    let inode = Inode {
        device: 1,
        number,
        born_at: WallNs::new(1),
    };
    let size = text.len() as u64;
    Stat {
        inode,
        size,
        modified_at: WallNs::new(*modified_ns),
        // Each file looks as if it was renamed a second after its last write.
        changed_at: WallNs::new(*modified_ns + 1_000_000_000),
        links: 1,
        ..Stat::default()
    }
}

impl Disk for Files {
    type File = Open;

    fn find(&self) -> (Vec<Found>, Vec<(PathBuf, String)>) {
        self.count_access();
        let found = |(path, file): (&PathBuf, _)| {
            let stream = "web".into();
            let dir = "{date}/web".into();
            Found {
                path: path.clone(),
                stat: stat(path, file),
                stream,
                dir,
            }
        };
        let state = self.0.lock();
        let texts = &state.texts;
        let there = |path: &PathBuf| !path.ends_with(UNNAMED) && !state.unlinked.contains(path);
        let named = texts.iter().filter(|(path, _)| there(path));
        (named.map(found).collect(), Vec::new())
    }

    fn neighbours(&self, _: &Path) -> Vec<Neighbour> {
        let state = self.0.lock();
        let there = state
            .texts
            .iter()
            .filter(|(path, _)| !state.unlinked.contains(path));
        let neighbour = |(path, file): (&PathBuf, &(Vec<u8>, u64))| Neighbour {
            path: path.clone(),
            number: stat(path, file).inode.number,
        };
        there.map(neighbour).collect()
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let mut state = self.0.lock();
        state.stat_calls += 1;
        let file = state
            .texts
            .get(path)
            .filter(|_| !state.unlinked.iter().any(|it| it == path));
        Ok(stat(path, file.ok_or(io::ErrorKind::NotFound)?))
    }

    fn open_max(&self) -> usize {
        self.0.lock().open_max.unwrap_or(usize::MAX)
    }

    fn open(&self, path: &Path) -> io::Result<Open> {
        self.count_access();
        let state = self.0.lock();
        let exists = state.texts.contains_key(path) && !state.unlinked.iter().any(|it| it == path);
        exists
            .then(|| Open(self.clone(), path.to_owned()))
            .ok_or(io::ErrorKind::NotFound.into())
    }

    fn remove(&self, path: &Path, _: Inode) -> io::Result<bool> {
        let mut state = self.0.lock();
        state.texts.remove(path);
        state.deleted.push(path.to_owned());
        Ok(true)
    }
}

impl File for Open {
    fn sync(&self) {}

    fn is_on_full_volume(&self) -> bool {
        self.0.0.lock().is_full
    }

    fn writers(&self) -> Writers {
        self.0.0.lock().writers
    }

    fn stat(&self) -> io::Result<Stat> {
        self.0.count_access();
        let mut state = self.0.0.lock();
        state.stat_calls += 1;
        let there = state.texts.get(&self.1).map(|file| stat(&self.1, file));
        let links = u32::from(there.is_some() && !state.unlinked.contains(&self.1));
        let text = state.texts.get(&self.1).map_or(&[][..], |file| &file.0);
        let zeros = text.iter().rev().take_while(|byte| **byte == 0).count();
        Ok(Stat {
            links,
            size: (text.len() - zeros) as u64,
            has_padding: zeros > 0,
            ..there.unwrap_or_default()
        })
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.count_access();
        let state = self.0.0.lock();
        let text = state
            .texts
            .get(&self.1)
            .map_or_default(|file| file.0.as_slice());
        let rest = text
            .get(usize::try_from(offset).unwrap()..)
            .unwrap_or_default();
        let length = rest.len().min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }
}

impl Store for Objects {
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure> {
        self.0.lock().push(object.clone());
        self.1.lock().insert(key.to_owned());
        Ok(())
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        Ok(self.1.lock().contains(key).then_some(Stored {
            label: None,
            bytes: 1,
        }))
    }
}

fn policy(delete_after: Option<Duration>) -> Policy {
    Policy {
        raw: 1 << 20,
        age: Duration::from_secs(1),
        idle: Duration::from_hours(24),
        ignore_older: None,
        daily: true,
        delete_after,
        pinned_max: None,
        uploads_early: true,
        partial_line: PartialLine::AtEndOfLog,
    }
}

fn tail<D: Disk + Clone>(files: &D, delete_after: Option<Duration>) -> Tail<D> {
    let journal = Arc::new(Journal::new(Box::new(NullMedium), std::iter::empty()));
    Tail::new(
        files.clone(),
        policy(delete_after),
        journal,
        JournalState::default(),
        Now::default(),
    )
}

/// Looks for files and saves what is due.
fn save<D: Disk>(tail: &mut Tail<D>, store: &Objects, now: Now) {
    tail.scan(now);
    upload(tail, store, now);
}

/// Saves what is due.
fn upload<D: Disk>(tail: &mut Tail<D>, store: &Objects, now: Now) {
    let journal = Arc::clone(tail.known.journal());
    let redaction = Redaction::default();
    let encoder = Encoder {
        piece: vec![0; 4096],
        ..Encoder::new(&redaction, tail.policy().raw, &|_| ())
    };
    let compression = Compression::Zstd;
    let wait = |_, _: &Failure| false;
    let mut saver = Saver {
        span_reader: None,
        store,
        journal: &journal,
        compression,
        layout: Layout::Classic,
        timestamps: None,
        encoder,
        wait: &wait,
    };
    while let Some(job) = tail.next(now) {
        let outcome = saver.save(&job.part, now.wall);
        tail.finished(job.slot, outcome, now);
    }
}

/// The content of the store, in the order in which `restore` and `cat` give it.
fn restored(store: &Objects) -> String {
    let mut parts = BTreeMap::new();
    for object in store.0.lock().iter() {
        if let Some(label) = Label::parse(object) {
            let mut text = String::new();
            let mut content = Compression::Zstd.decompress(&object[..]).unwrap();
            content.read_to_string(&mut text).unwrap();
            parts.insert((label.origin.sequence, label.start), text);
        }
    }
    parts.into_values().collect()
}

/// All lines in the store, sorted.
fn lines(store: &Objects) -> Vec<String> {
    let mut text = String::new();
    for object in store
        .0
        .lock()
        .iter()
        .filter(|object| Label::parse(object).is_some())
    {
        Compression::Zstd
            .decompress(&object[..])
            .unwrap()
            .read_to_string(&mut text)
            .unwrap();
    }
    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn quiet_files_are_checked_rarely() {
    let files = Files::default();
    let store = Objects::default();
    for number in 0..100 {
        files.write(&format!("{number}.log"), "a line\n", 0);
    }
    let mut tail = tail(&files, None);
    let at = |second: u64| Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    };
    (0..40).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(tail.lag(at(40)).unsaved_bytes, 0);
    let before = files.0.lock().stat_calls;
    for second in 40..70 {
        tail.poll(at(second));
    }
    let stat_calls = files.0.lock().stat_calls - before;
    assert!(stat_calls < 1200, "100 files in 30 seconds: {stat_calls}");
    // So a line is seen a little later.
    files.write("7.log", "another\n", 70_000);
    save(&mut tail, &store, at(70));
    assert_eq!(store.0.lock().len(), 101);
}

/// A search finds most new files while they are still empty.
#[test]
fn logs_come_in_the_order_in_which_they_were_written() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    let at = |second: u64| Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    };

    files.write("12-00-01.log", "", 1000);
    tail.scan(at(1));
    files.write("12-00-01.log", "first\n", 1500);
    files.write("12-00-02.log", "second\n", 2000);
    (2..10).for_each(|second| save(&mut tail, &store, at(second)));

    let places: BTreeMap<&str, u32> = tail
        .known
        .logs
        .values()
        .map(|log| (&*log.generation.name, log.generation.sequence))
        .collect();
    assert_eq!(places, [("12-00-01.log", 1), ("12-00-02.log", 2)].into());
}

#[test]
fn a_quiet_file_may_be_copied_and_emptied() {
    for copy in ["a.log.1", UNNAMED] {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail(&files, None);
        let at = |second: u64| Now {
            monotonic: MonotonicMs::new(DAY_MS + second * 1000),
            wall: WallMs::new(second * 1000),
        };
        files.write("a.log", "one\n", 0);
        for second in 0..80 {
            if second == 42 {
                files.write("a.log", "two\n", 42_000);
                files.copy_and_empty("a.log", copy, 42_000);
                files.write("a.log", "three, which is longer than all before\n", 42_000);
            }
            match second % 10 {
                0 => save(&mut tail, &store, at(second)),
                _ => {
                    tail.poll(at(second));
                }
            }
        }
        assert_eq!(
            lines(&store),
            ["one", "three, which is longer than all before", "two"],
            "{copy}"
        );
    }
}

#[test]
fn a_drain_waits_for_an_incomplete_line() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    files.write("a.log", "half a line", 0);
    let at = |ms| Now {
        monotonic: MonotonicMs::new(DAY_MS + ms),
        wall: WallMs::new(ms),
    };
    let waits = |tail: &mut Tail<Files>, ms| {
        let lag = tail.lag(at(ms));
        lag.unsaved_bytes - lag.unfinished_bytes
    };
    save(&mut tail, &store, at(0));
    tail.drain(at(100));
    save(&mut tail, &store, at(100));
    assert_eq!(waits(&mut tail, 999), 11);
    save(&mut tail, &store, at(1100));
    assert_eq!((waits(&mut tail, 1100), store.0.lock().len()), (0, 1));
}

#[test]
fn a_drain_notices_the_first_line_of_a_file_that_was_empty_for_long() {
    let files = Files::default();
    let mut tail = tail(&files, None);
    let at = |second: u64| Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    };
    files.write("errors.log", "", 0);
    tail.scan(at(0));
    tail.scan(at(600));

    files.write("errors.log", "fatal\n", 601_000);
    tail.drain(at(601));
    tail.scan(at(601));
    assert_eq!(tail.lag(at(601)).unsaved_bytes, 6);
}

#[test]
fn a_drain_waits_until_a_loss_is_recorded_in_the_store() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    let at = |ms| Now {
        monotonic: MonotonicMs::new(DAY_MS + ms),
        wall: WallMs::new(ms),
    };
    // The text is too long to be kept in memory, so it is lost when the file is emptied.
    files.write("a.log", &"a line\n".repeat(3_000_000), 0);
    tail.scan(at(0));
    files.0.lock().texts.clear();
    files.write("a.log", "", 100);
    tail.drain(at(100));

    // No upload runs, as on a busy machine.
    for ms in (200..20_000).step_by(200) {
        tail.scan(at(ms));
        let lag = tail.lag(at(ms));
        assert!(lag.unsaved_bytes + lag.unrecorded_losses > 0, "at {ms} ms");
    }
    let lost_bytes: u64 = Cause::ALL.map(|cause| tail.lost(cause)).iter().sum();
    assert_eq!(lost_bytes, 21_000_000);
    assert_eq!(tail.lag(at(20_000)).unsaved_bytes, 0);

    save(&mut tail, &store, at(20_000));
    assert_eq!(tail.lag(at(20_000)).unrecorded_losses, 0);
}

#[test]
fn a_clock_that_jumps_loses_nothing() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    let mut text = String::new();
    for (turn, hours) in (0..60).zip([0, 30, 7, 100, 99, 2].into_iter().cycle()) {
        let now = Now {
            monotonic: MonotonicMs::new(DAY_MS + turn * 2000),
            wall: WallMs::new(100 * DAY_MS + hours * 3_600_000),
        };
        let line = format!("line {turn}\n");
        files.write("a.log", &line, now.wall.ticks());
        text.push_str(&line);
        save(&mut tail, &store, now);
    }
    save(
        &mut tail,
        &store,
        Now {
            monotonic: MonotonicMs::new(2 * DAY_MS),
            wall: WallMs::new(0),
        },
    );
    let objects = store.0.lock();
    let mut parts: Vec<_> = objects
        .iter()
        .filter_map(|object| Some((Label::parse(object)?, object)))
        .collect();
    parts.sort_by_key(|(label, _)| label.start);
    let mut saved = String::new();
    for (label, object) in &parts {
        assert_eq!(
            label.start,
            saved.len() as u64,
            "one follows upon the other"
        );
        Compression::Zstd
            .decompress(&object[..])
            .unwrap()
            .read_to_string(&mut saved)
            .unwrap();
    }
    assert!(parts.len() > 10 && saved == text, "{saved}");
}

#[test]
fn files_rotated_before_the_start_are_deleted_too() {
    let files = Files::default();
    let store = Objects::default();
    // The last two are written to by different applications.
    let all = [
        "a.log.1",
        "b.log-20260101",
        "c.log.errors",
        "a.log",
        "b.log",
        "c.log",
        "x/d.log",
        "y/d.log",
    ];
    for (day, name) in (1..).zip(all) {
        files.write(name, "a line\n", day * DAY_MS);
    }
    let mut tail = tail(&files, Some(Duration::from_hours(7 * 24)));
    for turn in 0..10 {
        save(
            &mut tail,
            &store,
            Now {
                monotonic: MonotonicMs::new((1 + turn) * DAY_MS),
                wall: WallMs::new((30 + turn) * DAY_MS),
            },
        );
    }
    let deleted = &files.0.lock().deleted;
    assert_eq!(
        *deleted,
        ["/logs/a.log.1", "/logs/b.log-20260101"].map(PathBuf::from)
    );
}

#[test]
fn a_file_whose_objects_are_missing_is_not_deleted() {
    let files = Files::default();
    let store = Objects::default();
    files.write("a.log.1", "one\n", DAY_MS);
    files.write("a.log", "two\n", 2 * DAY_MS);
    let mut tail = tail(&files, Some(Duration::from_hours(7 * 24)));
    for turn in 0..10 {
        save(
            &mut tail,
            &store,
            Now {
                monotonic: MonotonicMs::new((1 + turn) * DAY_MS),
                wall: WallMs::new((30 + turn) * DAY_MS),
            },
        );
        store.1.lock().clear();
    }
    assert!(files.0.lock().deleted.is_empty());
}

#[test]
fn unsaved_deleted_files_stay_within_max_pinned() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    tail.known.reschedule(|it| it.policy.pinned_max = Some(10));
    let at = |second: u64| Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    };
    let names = ["a.log", "b.log", "c.log"];
    names
        .iter()
        .for_each(|name| files.write(name, &format!("{name}\n"), 0));
    tail.scan(at(0));
    tail.poll(at(0));
    files.0.lock().unlinked = names.map(|name| Path::new("/logs").join(name)).into();
    tail.poll(at(1));
    assert_eq!(
        (tail.lag(at(1)).pinned_bytes, tail.lost(Cause::Pinned)),
        (6, 0)
    );
    for second in 2..30 {
        save(&mut tail, &store, at(second));
        tail.poll(at(second));
    }
    // The last file was saved; the others are reported.
    assert_eq!(
        (tail.lag(at(30)).pinned_bytes, tail.lost(Cause::Pinned)),
        (0, 12)
    );
}

/// Programs that empty a log wait until the copy is on the disk.
#[test]
fn lines_written_between_copy_and_truncation_are_saved() {
    for copy in ["a.log.1", UNNAMED] {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail(&files, None);
        let at = |second: u64| Now {
            monotonic: MonotonicMs::new(DAY_MS + second * 1000),
            wall: WallMs::new(second * 1000),
        };
        files.write("a.log", "one\n", 0);
        for second in 0..60 {
            match second {
                10 => files.write(copy, "one\n", 10_000),
                12 => files.write("a.log", "two\n", 12_000),
                16 => {
                    files.0.lock().texts.remove(Path::new("/logs/a.log"));
                    files.write("a.log", "three\n", 16_000);
                }
                _ => {}
            }
            save(&mut tail, &store, at(second));
        }
        assert_eq!(lines(&store), ["one", "three", "two"], "{copy}");
    }
}
