//! Tests the lock of the state folder, and journals that a newer version has left.

use tailing::journal::{Entry, Journal};
use tailing::store::Fencing;

use super::*;

fn store(url: &str) -> Entry {
    Entry::Store {
        url: url.to_owned(),
        fencing: Fencing::Atomic,
    }
}

/// Replaces the journal in a folder by one with a single entry.
fn write_journal(path: &Path, entry: Entry) {
    let (folder, _) = Folder::open(path).unwrap().unwrap();
    let journal = Journal::new(Box::new(folder), [entry].into_iter());
    assert_eq!(journal.last_error(), None);
}

#[test]
fn a_state_folder_is_locked_and_keeps_its_entries() {
    let folder = tempfile::tempdir().unwrap();
    let (first, recorded) = Folder::open(folder.path()).unwrap().unwrap();
    assert!(recorded.stores.is_empty());
    assert!(Folder::open(folder.path()).unwrap().is_none());
    let journal = Journal::new(Box::new(first), [store("a")].into_iter());
    journal.write_safely(&store("b"));
    assert_eq!(journal.last_error(), None);
    let stores = || {
        Folder::read(folder.path())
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
    let folder = tempfile::tempdir().unwrap();
    write_journal(folder.path(), Entry::Format(FORMAT));
    assert_eq!(Folder::read(folder.path()).unwrap().format, FORMAT);
    write_journal(folder.path(), Entry::Format(FORMAT + 1));
    let error = Folder::read(folder.path()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    assert!(
        error.to_string().starts_with("a newer log-sidecar"),
        "{error}"
    );
}
