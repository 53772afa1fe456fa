//! Disk failures: power loss, a full disk, and a second process on the same files.

use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use queue::pipeline::{Pipeline, Stage};
use queue::{
    Checked, Claim, Content, File, Outcome, Page, Queue, Reply, Report, Request, Submission,
    Submitted,
};
use redb::BackendError;
use testing::Rng;
use timestamps::WallMs;

use super::*;

/// Largest log, bytes: it is full after a few items.
const LOG: usize = 20_000;

/// A disk that keeps what was synced, and of later writes some, or halves of them. After so many more
/// writes it fails.
#[derive(Clone, Debug, Default)]
struct FaultyDisk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
    left: usize,
}

impl FaultyDisk {
    /// The content after a power failure.
    fn after_crash(&self, rng: &mut Rng) -> Self {
        let state = self.0.lock();
        let mut bytes = state.synced.clone();
        for (offset, data) in &state.unsynced {
            let kept = match rng.below(3) {
                0 => 0,
                1 => data.len() / 2,
                _ => data.len(),
            };
            if bytes.len() < offset + kept {
                bytes.resize(offset + kept, 0);
            }
            bytes[*offset..offset + kept].copy_from_slice(&data[..kept]);
        }
        let synced = bytes.clone();
        Self(Arc::new(Mutex::new(State {
            bytes,
            synced,
            unsynced: Vec::new(),
            left: usize::MAX,
        })))
    }

    fn works(&self) -> io::Result<()> {
        let mut state = self.0.lock();
        state.left = state.left.checked_sub(1).ok_or(ErrorKind::StorageFull)?;
        Ok(())
    }
}

impl StorageBackend for FaultyDisk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let from = usize::try_from(offset).unwrap();
        out.copy_from_slice(&self.0.lock().bytes[from..from + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.works()?;
        let mut state = self.0.lock();
        state.bytes.resize(usize::try_from(len).unwrap(), 0);
        state.synced.resize(usize::try_from(len).unwrap(), 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.works()?;
        let state = &mut *self.0.lock();
        for (offset, data) in state.unsynced.drain(..) {
            state.synced[offset..offset + data.len()].copy_from_slice(&data);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.works()?;
        let (state, from) = (&mut *self.0.lock(), usize::try_from(offset).unwrap());
        // Sizes are journalled.
        let length = state.bytes.len().max(from + data.len());
        state.bytes.resize(length, 0);
        state.synced.resize(length, 0);
        state.bytes[from..from + data.len()].copy_from_slice(data);
        state.unsynced.push((from, data.to_vec()));
        Ok(())
    }
}

fn open(disk: &mut Disk) -> Queue {
    let stage = Stage {
        name: "a".into(),
        lease_ms: 1000,
        ..Stage::default()
    };
    let pipeline = Pipeline::new("p", vec![stage]);
    disk.write(|records| Queue::open(records, pipeline, WallMs::new(1)))
        .unwrap()
}

fn ask(disk: &mut Disk, queue: &mut Queue, request: Request, now: WallMs) -> Result<Reply> {
    let done = disk.write(|records| queue.transact(records, vec![request], [], now));
    done.map(|mut done| done.replies.remove(0))
}

/// Submits, claims and finishes an item of so many bytes in three transactions; counts those that are
/// durable.
fn work(
    disk: &mut Disk,
    queue: &mut Queue,
    (id, size): (usize, usize),
    durable: &mut usize,
) -> Result<()> {
    let content = Content::Text("x".repeat(size));
    let files = vec![File {
        name: "x".to_owned(),
        content,
        ..File::default()
    }];
    let items = vec![Submitted {
        id: id.to_string().into(),
        files,
        ..Submitted::default()
    }];
    let mut asked = |request: Request| {
        let reply = ask(disk, queue, request, WallMs::new(1));
        *durable += usize::from(reply.is_ok());
        reply
    };
    asked(Request::Submit(Submission {
        run: "r".into(),
        more: true,
        items,
    }))?;
    let Reply::Items(Page { items, .. }) = asked(Request::Claim(Claim {
        max: 1,
        ..Claim::default()
    }))?
    else {
        panic!("no items")
    };
    let (id, epoch) = (items[0].id.clone(), items[0].epoch);
    let outcome = Outcome::Done(Vec::new());
    asked(Request::Report(vec![Report::of(id, epoch, outcome)])).map(drop)
}

#[test]
fn confirmed_transactions_survive_a_power_failure() {
    for seed in testing::rng::seeds(15) {
        println!("TEST_SEED={seed}");
        let mut rng = Rng::new(seed);
        let files = [FaultyDisk::default(), FaultyDisk::default()];
        let allow = |writes| files.iter().for_each(|file| file.0.lock().left = writes);
        allow(usize::MAX);
        let over = |[records, log]: [FaultyDisk; 2]| Disk::over(records, log, LOG).unwrap();
        let mut disk = over(files.clone());
        let mut queue = open(&mut disk);
        allow(20 + rng.below(800));
        let mut durable = 0;
        // Some are too large for the log.
        let mut size = || if rng.one_in(50) { LOG } else { 0 };
        let breaks = |id: &usize| work(&mut disk, &mut queue, (*id, size()), &mut durable).is_err();
        let broken = (0..).find(breaks).unwrap();
        let after = files.map(|file| file.after_crash(&mut rng));
        drop(disk);
        let mut disk = over(after);
        let mut queue = open(&mut disk);
        let reply = ask(&mut disk, &mut queue, Request::Check, WallMs::new(1)).unwrap();
        let Reply::Checked(Checked {
            checked: items,
            problems,
            ..
        }) = reply
        else {
            panic!("{reply:?}")
        };
        assert!(problems.is_empty(), "{problems:?}");
        let whole = broken as u64 + u64::from(durable % 3 > 0);
        assert!(
            items == whole || items == whole + 1,
            "{items} items, {durable} steps durable"
        );
    }
}

#[test]
fn a_second_process_and_a_newer_format_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(dir.path()).unwrap();
    let error = format!("{:#}", Disk::open(dir.path()).err().unwrap());
    assert!(error.contains("another process uses the queue"), "{error}");
    let transaction = disk.open.take().unwrap().transaction;
    transaction
        .open_table(META)
        .unwrap()
        .insert("format", b"3".as_slice())
        .unwrap();
    transaction.commit().unwrap();
    drop(disk);

    // A program that another test starts just then keeps the lock for a moment.
    let mut error = String::new();
    testing::wait::until("the lock is free", || {
        error = format!("{:#}", Disk::open(dir.path()).err().unwrap());
        !error.contains("another process uses the queue")
    });
    assert!(
        error
            .contains("the queue's database has format 3, and this version can only read format 2"),
        "{error}"
    );
}

#[test]
fn the_disk_space_of_removed_items_is_reused() {
    let files = [FaultyDisk::default(), FaultyDisk::default()];
    files
        .iter()
        .for_each(|file| file.0.lock().left = usize::MAX);
    let [records, log] = files.clone();
    let mut disk = Disk::over(records, log, LOG).unwrap();
    let mut queue = open(&mut disk);
    let rounds = (0..16).map(|round| {
        for id in 0..100 {
            work(&mut disk, &mut queue, (round * 100 + id, 1000), &mut 0).unwrap();
        }
        ask(
            &mut disk,
            &mut queue,
            Request::Forget(Duration::ZERO),
            WallMs::new(round as u64 + 2),
        )
        .unwrap();
        files[0].0.lock().bytes.len()
    });
    let lengths: Vec<_> = rounds.collect();
    // The database may double its file in any round, and shrinks it afterwards. A leak keeps the file large.
    let (first, last) = (&lengths[..4], &lengths[12..]);
    assert!(last.iter().min() <= first.iter().max(), "{lengths:?}");
}

#[test]
fn a_database_that_was_never_finished_is_created_again() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(DATABASE_FILE);
    // redb makes the file as long as it will be, and writes its first bytes last.
    fs::write(&file, vec![0; 64 * 1024]).unwrap();
    drop(Disk::open(dir.path()).unwrap());
    // Any other file is left alone.
    fs::write(&file, "something else").unwrap();
    assert!(Disk::open(dir.path()).is_err());
    assert_eq!(fs::read(&file).unwrap(), b"something else");
}
