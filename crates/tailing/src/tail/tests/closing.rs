//! Tests which files are closed, and what happens when a closed file is deleted.

use super::*;

fn at(second: u64) -> Now {
    Now {
        ms: DAY_MS + second * 1000,
        wall_ms: second * 1000,
    }
}

fn open_names(tail: &Tail<Files>) -> Vec<&str> {
    let open_logs = tail
        .logs
        .values()
        .filter(|log| log.closing_rank().is_some());
    let mut names: Vec<&str> = open_logs.map(|log| &*log.generation.name).collect();
    names.sort_unstable();
    names
}

#[test]
fn a_saved_rotated_file_is_closed_and_its_late_lines_are_saved() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    for name in ["a.log.1", "a.log", "worker-1.log", "worker-2.log"] {
        files.write(name, &format!("{name}\n"), 0);
    }
    (1..20).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(open_names(&tail), ["a.log", "worker-1.log", "worker-2.log"]);

    files.write("a.log.1", "late\n", 20_000);
    (20..23).for_each(|second| save(&mut tail, &store, at(second)));
    assert!(lines(&store).contains(&"late".to_owned()));
}

#[test]
fn the_quietest_file_is_closed_when_descriptors_run_out() {
    let files = Files::default();
    let store = Objects::default();
    lock(&files.0).open_max = Some(2);
    let mut tail = tail(&files, None);
    for (second, name) in [(1, "a.log"), (4, "b.log"), (7, "a.log"), (10, "c.log")] {
        files.write(name, &format!("{name}\n"), second * 1000);
        (second..second + 3).for_each(|second| save(&mut tail, &store, at(second)));
    }
    assert_eq!(open_names(&tail), ["a.log", "c.log"]);
}

#[test]
fn the_deletion_of_a_closed_file_is_counted_with_its_unsaved_bytes() {
    let files = Files::default();
    let store = Objects::default();
    lock(&files.0).open_max = Some(1);
    let mut tail = tail(&files, None);
    files.write("a.log", "seen, and not saved\n", 0);
    files.write("b.log", "", 1);
    files.write("c.log", "open\n", 2);
    tail.scan(at(1));
    assert_eq!(open_names(&tail), ["c.log"]);

    files.write("b.log", "never seen\n", 1500);
    lock(&files.0)
        .texts
        .retain(|path, _| path.ends_with("c.log"));
    (2..20).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(lines(&store), ["open"]);
    assert_eq!(tail.lost(Cause::Gone), 20);
    assert_eq!(tail.deleted_while_closed(), 2);
}
