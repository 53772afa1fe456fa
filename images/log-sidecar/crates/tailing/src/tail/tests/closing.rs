//! Tests which files are closed, and what happens when a closed file is deleted.

use super::*;

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    }
}

fn open_names(tail: &Tail<Files>) -> Vec<&str> {
    let mut names: Vec<&str> = tail
        .known
        .logs
        .values()
        .filter(|log| log.closing_rank().is_some())
        .map(|log| &*log.generation.name)
        .collect();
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
    files.0.lock().open_max = Some(2);
    let mut tail = tail(&files, None);
    for (second, name) in [(1, "a.log"), (4, "b.log"), (7, "a.log"), (10, "c.log")] {
        files.write(name, &format!("{name}\n"), second * 1000);
        (second..second + 3).for_each(|second| save(&mut tail, &store, at(second)));
    }
    assert_eq!(open_names(&tail), ["a.log", "c.log"]);
}

#[test]
fn a_file_with_unsaved_lines_stays_open_and_the_others_wait() {
    let files = Files::default();
    let store = Objects::default();
    files.0.lock().open_max = Some(1);
    let mut tail = tail(&files, None);
    for name in ["a.log", "b.log", "c.log"] {
        files.write(name, &format!("{name}\n"), 0);
    }
    (1..20).for_each(|second| tail.scan(at(second)));
    assert_eq!(open_names(&tail), ["a.log"]);
    assert_eq!(tail.lag(at(20)).waiting_files, 2);

    files.0.lock().texts.remove(Path::new("/logs/b.log"));
    (20..23).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(lines(&store), ["a.log", "c.log"]);
    assert_eq!(tail.lost(Cause::Gone), 6);
    assert_eq!(tail.lag(at(23)).waiting_files, 0);
}

#[test]
fn the_deletion_of_a_closed_file_is_counted() {
    let files = Files::default();
    let store = Objects::default();
    files.0.lock().open_max = Some(1);
    let mut tail = tail(&files, None);
    files.write("a.log", "saved\n", 0);
    files.write("b.log", "open\n", 1);
    (1..4).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(open_names(&tail), ["b.log"]);

    files.0.lock().texts.remove(Path::new("/logs/a.log"));
    (4..20).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(tail.incidents()[&Incident::DeletedWhileClosed], 1);
}

#[test]
fn logs_that_grow_all_the_time_take_turns() {
    let files = Files::default();
    let store = Objects::default();
    files.0.lock().open_max = Some(1);
    let mut tail = tail(&files, None);
    for second in 1..20 {
        for name in ["a.log", "b.log", "c.log"] {
            files.write(name, &format!("{name} {second}\n"), second * 1000);
        }
        save(&mut tail, &store, at(second));
    }
    let saved = lines(&store);
    for line in ["a.log 10", "b.log 10", "c.log 10"] {
        assert!(saved.iter().any(|it| it == line), "{line}");
    }
}

#[test]
fn a_file_that_vanishes_before_it_is_opened_is_lost_unless_it_was_compressed() {
    for (archive_ms, lost_bytes) in [(500, 0), (400, 5)] {
        let files = Files::default();
        let mut tail = tail(&files, None);
        files.write("a.log", "line\n", 500);
        let rotate = move |files: &Files| {
            files.write("a.log.1.gz", "line\n", archive_ms);
            files.0.lock().unlinked.push("/logs/a.log".into());
        };
        // The scan lists a new file twice, and then opens it.
        files.0.lock().interference = Some((2, Box::new(rotate)));
        (1..4).for_each(|second| tail.scan(at(second)));
        assert_eq!(tail.lost(Cause::Gone), lost_bytes);
    }
}
