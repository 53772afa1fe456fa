//! Tests the lock of the state directory, and journals that a newer version has left.

use tailing::journal::{Entry, Journal};
use tailing::store::Fencing;

use super::*;

fn store(url: &str) -> Entry {
    Entry::Store {
        url: url.to_owned(),
        fencing: Fencing::Atomic,
    }
}

/// Replaces the journal in a directory by one with a single entry.
fn write_journal(path: &Path, entry: Entry) {
    let (dir, _) = StateDir::open(path).unwrap().unwrap();
    let journal = Journal::new(Box::new(dir), [entry].into_iter());
    assert_eq!(journal.last_error(), None);
}

#[test]
fn a_state_dir_is_locked_and_keeps_its_entries() {
    let dir = tempfile::tempdir().unwrap();
    let (first, recorded) = StateDir::open(dir.path()).unwrap().unwrap();
    assert!(recorded.stores.is_empty());
    assert!(StateDir::open(dir.path()).unwrap().is_none());
    let journal = Journal::new(Box::new(first), [store("a")].into_iter());
    journal.write_safely(&store("b"));
    assert_eq!(journal.last_error(), None);
    let stores = || {
        StateDir::read(dir.path())
            .unwrap()
            .stores
            .into_keys()
            .collect::<Vec<_>>()
    };
    assert_eq!(stores(), ["a", "b"]);
    journal.compact([store("c")].into_iter());
    journal.write(&store("d"));
    assert_eq!(stores(), ["c", "d"]);
}

#[test]
fn a_journal_of_a_newer_version_is_refused_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    write_journal(dir.path(), Entry::Format(FORMAT));
    assert_eq!(StateDir::read(dir.path()).unwrap().format, FORMAT);
    write_journal(dir.path(), Entry::Format(FORMAT + 1));
    let error = StateDir::read(dir.path()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    assert!(
        error.to_string().starts_with("a newer log-sidecar"),
        "{error}"
    );
}
