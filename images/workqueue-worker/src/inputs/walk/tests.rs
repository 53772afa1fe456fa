use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;

use super::filter::tests::filter;
use super::{Skipped, Walk, walk};

/// Makes files, with the directories around them.
fn write(root: &Path, names: &[&str]) {
    for name in names {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
}

fn names(found: &Walk) -> Vec<&str> {
    found
        .files
        .iter()
        .map(|file| file.name.to_str().unwrap())
        .collect()
}

fn skipped(root: &Path, found: &Walk) -> BTreeSet<String> {
    let relative = |entry: &Skipped| entry.path.strip_prefix(root).unwrap().to_owned();
    found
        .skipped
        .iter()
        .map(relative)
        .map(|name| name.to_str().unwrap().to_owned())
        .collect()
}

#[test]
fn links_in_a_circle_lead_to_each_file_once() {
    let dir = tempfile::tempdir().unwrap();
    let root = &dir.path().join("in");
    write(root, &["x", "a/y", "c/z"]);
    write(dir.path(), &["beside", "outside/v"]);
    let links = [
        (".", "self"),
        ("..", "parent"),
        ("/", "everything"),
        ("../c", "a/to-c"),
        ("../a", "c/to-a"),
        ("../outside", "outside"),
        ("../outside", "outside-again"),
    ];
    for (target, link) in links {
        symlink(target, root.join(link)).unwrap();
    }
    symlink("../in", dir.path().join("outside/back")).unwrap();

    let found = walk(root, &filter(&[]), &[]).unwrap();
    assert_eq!(names(&found).len(), 4, "{found:?}");
    let outside = names(&found)
        .into_iter()
        .filter(|name| name.ends_with("/v"));
    assert_eq!(outside.count(), 1);
    assert_eq!(found.skipped.len(), 7, "{found:?}");
    assert!(!found.skipped.iter().any(Skipped::is_error));
}

#[test]
fn a_bad_entry_is_named_and_does_not_hide_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    write(root, &["a", "sub/b", "z"]);
    symlink("nowhere", root.join("dangling")).unwrap();
    symlink("loop", root.join("loop")).unwrap();
    symlink("a", root.join("link-to-a")).unwrap();
    let _listener = UnixListener::bind(root.join("socket")).unwrap();

    let found = walk(root, &filter(&[]), &[]).unwrap();
    assert_eq!(names(&found), ["a", "link-to-a", "sub/b", "z"]);
    let expected = ["dangling", "loop", "socket"].map(str::to_owned);
    assert_eq!(skipped(root, &found), BTreeSet::from(expected));
}

#[test]
fn queues_and_results_are_no_inputs() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    write(
        root,
        &["a", ".workqueue/queue.redb", "out/a", "sub/.workqueue/b"],
    );
    let found = walk(root, &filter(&[]), &[&root.join("out")]).unwrap();
    assert_eq!(names(&found), ["a"]);
    assert!(found.skipped.is_empty());
}

#[test]
fn a_directory_that_is_missing_is_an_error() {
    assert!(walk(Path::new("/nowhere"), &filter(&[]), &[]).is_err());
}
