//! A log is copied and emptied at each possible moment: between any two accesses of log-sidecar to the disk.

use super::*;

const OLD_LINE: &str = "a line from before the rotation\n";
const NEW_LINE: &str = "a longer line, which was written after the rotation\n";
/// The log is emptied before one of this many accesses. That is more than a search and a poll need.
const ACCESSES_MAX: usize = 60;

/// How log-sidecar knows the log when the application writes the old line.
#[derive(Clone, Copy, Debug)]
enum Known {
    NotAtAll,
    AsEmptyFile,
    /// The file was emptied by an earlier rotation, so a log has begun in it.
    AsEmptyLog,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    known: Known,
    /// Whether the copy is made before the first access, or just before the log is emptied.
    is_copied_early: bool,
    /// Whether the application writes the new line before the next access.
    is_refilled_at_once: bool,
    accesses_before: usize,
}

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    }
}

/// Empties the log. Linux changes the length first and the time of the last write a moment later, so that stays.
fn truncate(files: &Files) {
    let mut state = files.0.lock();
    let (text, _) = state.texts.get_mut(Path::new("/logs/a.log")).unwrap();
    text.clear();
}

/// Lets log-sidecar know the log as the case specifies. Returns the lines that were written for that.
fn prepare(known: Known, files: &Files, tail: &mut Tail<Files>, store: &Objects) -> &'static str {
    match known {
        Known::NotAtAll => "",
        Known::AsEmptyFile => {
            files.write("a.log", "", 0);
            save(tail, store, at(0));
            ""
        }
        Known::AsEmptyLog => {
            files.write("a.log", "first\n", 0);
            (0..3).for_each(|second| save(tail, store, at(second)));
            truncate(files);
            (3..30).for_each(|second| save(tail, store, at(second)));
            "first\n"
        }
    }
}

/// Acts as the thread that watches files: it searches if it is notified of a new file, or if a poll requests a search.
/// Returns a description of the result if it is wrong.
fn play(case: Case) -> Option<String> {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    let earlier_lines = prepare(case.known, &files, &mut tail, &store);

    files.write("a.log", OLD_LINE, 30_000);
    if case.is_copied_early {
        files.write("a.log.1", OLD_LINE, 30_100);
    }
    let rotate = move |files: &Files| {
        if !case.is_copied_early {
            files.write("a.log.1", OLD_LINE, 30_100);
        }
        truncate(files);
        if case.is_refilled_at_once {
            files.write("a.log", NEW_LINE, 30_100);
        }
    };
    files.0.lock().interference = Some((case.accesses_before, Box::new(rotate)));

    tail.poll(at(31));
    if case.is_copied_early || tail.wants_scan(at(31)) {
        tail.scan(at(31));
    }
    upload(&mut tail, &store, at(31));

    while files.0.lock().interference.is_some() {
        files.count_access();
    }
    if !case.is_refilled_at_once {
        files.write("a.log", NEW_LINE, 31_500);
    }
    (32..37).for_each(|second| save(&mut tail, &store, at(second)));

    let expected = [earlier_lines, OLD_LINE, NEW_LINE].concat();
    let saved = restored(&store);
    (saved != expected).then(|| format!("{case:?}: {saved:?}"))
}

#[test]
fn lines_are_saved_once_and_in_order_whenever_the_log_is_emptied() {
    let mut wrong = Vec::new();
    for known in [Known::NotAtAll, Known::AsEmptyFile, Known::AsEmptyLog] {
        for is_copied_early in [true, false] {
            for is_refilled_at_once in [true, false] {
                for accesses_before in 0..ACCESSES_MAX {
                    wrong.extend(play(Case {
                        known,
                        is_copied_early,
                        is_refilled_at_once,
                        accesses_before,
                    }));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A poll sees the first line of a file, which is emptied before a search can confirm that it is a new log.
fn empty_before_identification(copy: Option<&str>) -> (String, u64) {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    prepare(Known::AsEmptyFile, &files, &mut tail, &store);
    let old_lines = OLD_LINE.repeat(40);
    files.write("a.log", &old_lines, 30_000);
    tail.poll(at(31));

    if let Some(copy) = copy {
        files.write(copy, &old_lines, 31_100);
    }
    truncate(&files);
    files.write("a.log", &NEW_LINE.repeat(40), 31_200);
    (32..60).for_each(|second| save(&mut tail, &store, at(second)));
    (restored(&store), tail.lost(Cause::Overwritten))
}

#[test]
fn the_copy_of_an_unidentified_file_is_saved_under_any_name() {
    for copy in [UNNAMED, "a.log.1"] {
        let expected = OLD_LINE.repeat(40) + &NEW_LINE.repeat(40);
        assert_eq!(empty_before_identification(Some(copy)), (expected, 0));
    }
}

#[test]
fn erased_lines_of_an_unidentified_file_count_as_lost() {
    let expected = (NEW_LINE.repeat(40), 40 * OLD_LINE.len() as u64);
    assert_eq!(empty_before_identification(None), expected);
}

#[test]
fn an_unsent_log_keeps_its_place_when_it_is_compressed() {
    // gzip gives an archive the time of its original. After `copytruncate`, logrotate gives it an earlier one.
    for archive_ms in [30_000, 29_900] {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail(&files, None);
        files.write("a.log.1", OLD_LINE, 30_000);
        tail.scan(at(30));
        files.write("a.log", NEW_LINE, 30_100);
        tail.scan(at(31));

        files.write("a.log.1.gz", OLD_LINE, archive_ms);
        save(&mut tail, &store, at(32));
        assert_eq!(restored(&store), [OLD_LINE, NEW_LINE].concat());
    }
}

#[test]
fn lines_that_are_later_than_the_archive_of_their_file_come_after_it() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    files.write("a.log", NEW_LINE, 30_000);
    tail.scan(at(31));

    files.write("a.log.gz", OLD_LINE, 28_000);
    (32..37).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(restored(&store), [OLD_LINE, NEW_LINE].concat());
}
