//! Tests journals that a crash or a full disk has left.

use std::sync::Arc;

use super::*;

fn store(url: &str) -> Entry {
    Entry::Store {
        url: url.to_owned(),
        fencing: Fencing::Atomic,
    }
}

#[test]
fn a_damaged_line_does_not_affect_other_lines() {
    let lines = [line(&store("a")), line(&store("b")), line(&store("c"))].concat();
    for end in 0..lines.len() {
        let recorded = JournalState::parse(&lines[..end]);
        let whole = lines[..end].iter().filter(|byte| **byte == b'\n').count();
        assert!(
            recorded.stores.len() >= whole && recorded.damaged_lines <= 1,
            "cut at {end}"
        );
    }
    let mut damaged = lines.clone();
    damaged[line(&store("a")).len() + 12] ^= 1;
    let recorded = JournalState::parse(&damaged);
    assert_eq!((recorded.stores.len(), recorded.damaged_lines), (2, 1));
}

/// A disk with a limited number of free bytes.
#[derive(Clone, Default)]
struct Small(Arc<Mutex<(usize, Vec<u8>)>>);

impl Medium for Small {
    fn append(&self, lines: &[u8]) -> io::Result<()> {
        let (free_bytes, written) = &mut *self.0.lock();
        let length = lines.len().min(*free_bytes);
        *free_bytes -= length;
        written.extend(&lines[..length]);
        if length < lines.len() {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn replace(&self, _: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_full_disk_loses_only_the_entry_that_did_not_fit() {
    let disk = Small::default();
    let journal = Journal::new(Box::new(disk.clone()), std::iter::empty());
    disk.0.lock().0 = line(&store("a")).len() + 20;
    journal.write(&store("a"));
    assert_eq!(journal.last_error(), None);
    journal.write_safely(&store("b"));
    assert!(journal.last_error().is_some(), "part of it is not written");
    disk.0.lock().0 = 1000;
    journal.write(&store("c"));
    assert_eq!(journal.last_error(), None);
    let recorded = JournalState::parse(&disk.0.lock().1);
    assert!(
        recorded.stores.keys().eq(["a", "c"]),
        "{:?}",
        recorded.stores
    );
}
