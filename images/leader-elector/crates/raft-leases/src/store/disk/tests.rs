//! Tests of failing disks.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::BackendError;
use redb::backends::InMemoryBackend;

use super::super::tests::{entries, state};
use super::*;

/// A disk with room for only this number of bytes.
#[derive(Clone, Debug)]
struct FullDisk {
    disk: Arc<InMemoryBackend>,
    left: Arc<AtomicU64>,
}

impl FullDisk {
    fn take(&self, bytes: u64) -> io::Result<()> {
        let left = self.left.load(Ordering::Relaxed);
        let rest = left.checked_sub(bytes).ok_or(ErrorKind::StorageFull)?;
        self.left.store(rest, Ordering::Relaxed);
        Ok(())
    }
}

impl StorageBackend for FullDisk {
    fn len(&self) -> Result<u64, BackendError> {
        self.disk.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.disk.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.take(len.saturating_sub(self.len()?))?;
        self.disk.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.take(0)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.take(data.len() as u64)?;
        self.disk.write(offset, data)
    }
}

fn write(index: u64) -> Write {
    let entries = entries(1, index..=index);
    let hard_state = state(1, 1, index);
    Write {
        entries,
        hard_state,
        sync: true,
        ..Write::default()
    }
}

#[test]
fn a_full_disk_is_an_error_and_loses_nothing() {
    // The disk becomes full at different points of a commit.
    for budget in (0..80).map(|step| step * 1111) {
        let disk = Arc::new(InMemoryBackend::new());
        let left = Arc::new(AtomicU64::new(u64::MAX));
        let full = FullDisk {
            disk,
            left: Arc::clone(&left),
        };
        let mut store = DiskStore::with_backend(full.clone()).unwrap();
        store.save(&write(1)).unwrap();
        left.store(budget, Ordering::Relaxed);
        let mut index = 1;
        let failure = loop {
            match store.save(&write(index + 1)) {
                Ok(()) => index += 1,
                Err(error) => break error,
            }
        };
        assert!(
            format!("{failure:#}").starts_with("cannot write this member's Raft log to its disk: ")
        );
        drop(store);
        left.store(u64::MAX, Ordering::Relaxed);
        let saved_state = DiskStore::with_backend(full).unwrap().load().unwrap();
        let last = saved_state.entries.last().unwrap().index;
        assert!(
            last == index || last == index + 1,
            "the last write is there or not, as a whole"
        );
        assert_eq!(saved_state.hard_state.commit, last);
        assert_eq!(saved_state.entries.len() as u64, last);
    }
}

#[test]
fn a_second_process_gets_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let first = DiskStore::open(directory.path()).unwrap();
    let error = format!("{:#}", DiskStore::open(directory.path()).unwrap_err());
    assert!(
        error.ends_with("is using the data directory; give each member a --data-dir of its own"),
        "{error}"
    );
    drop(first);
    DiskStore::open(directory.path()).unwrap();
}

#[test]
fn an_unknown_format_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let store = DiskStore::open(directory.path()).unwrap();
    put_meta(&store.database, "format", &[2]).unwrap();
    drop(store);
    let error = format!("{:#}", DiskStore::open(directory.path()).unwrap_err());
    assert!(
        error.contains("has format 2, and this version reads format 1"),
        "{error}"
    );
}

#[test]
fn a_damaged_file_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(FILE), vec![b'x'; 4096]).unwrap();
    assert!(DiskStore::open(directory.path()).is_err());
    assert!(DiskStore::open(&directory.path().join(FILE)).is_err());
}

#[test]
fn a_file_whose_creation_was_interrupted_is_created_again() {
    // redb sets the length, and then writes the header without its first bytes.
    for header_bytes in [0, 300] {
        let directory = tempfile::tempdir().unwrap();
        let mut bytes = vec![0; 1 << 20];
        bytes[9..9 + header_bytes].fill(1);
        std::fs::write(directory.path().join(FILE), bytes).unwrap();
        let store = DiskStore::open(directory.path()).unwrap();
        assert_eq!(store.load().unwrap(), SavedState::default());
    }
}

#[test]
fn a_damaged_file_with_votes_stays_and_its_error_names_the_remedy() {
    let damages: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes[..8].fill(0),
        |bytes| bytes[..4096].fill(0),
        |bytes| bytes.truncate(4096),
    ];
    for damage in damages {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        DiskStore::open(directory.path())
            .unwrap()
            .save(&write(1))
            .unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        damage(&mut bytes);
        std::fs::write(&path, &bytes).unwrap();

        let error = format!("{:#}", DiskStore::open(directory.path()).unwrap_err());
        assert!(error.contains("move the file away"), "{error}");
        assert!(
            std::fs::read(&path).unwrap() == bytes,
            "the file has changed"
        );
    }
}

#[test]
fn other_users_cannot_read_the_state() {
    let directory = tempfile::tempdir().unwrap();
    let inner = directory.path().join("state");
    drop(DiskStore::open(&inner).unwrap());
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&inner), mode(&inner.join(FILE))), (0o700, 0o600));
}

#[test]
fn the_file_stays_small_while_the_log_is_compacted() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = DiskStore::open(directory.path()).unwrap();
    let size = || {
        std::fs::metadata(directory.path().join(FILE))
            .unwrap()
            .len()
    };
    let round = |store: &mut DiskStore, round: u64| {
        let first = round * 100 + 1;
        for index in first..first + 100 {
            store.save(&write(index)).unwrap();
        }
        let snapshot = super::super::tests::snapshot(1, first + 99);
        store
            .save(&Write {
                snapshot,
                sync: true,
                ..Write::default()
            })
            .unwrap();
    };
    (0..3).for_each(|number| round(&mut store, number));
    let before = size();
    (3..12).for_each(|number| round(&mut store, number));
    assert!(size() <= 2 * before, "{} grew to {}", before, size());
}
