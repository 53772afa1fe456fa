//! Tests that truncation loses no line that was readable for 5 seconds, and when uploads are early.

use super::*;
use crate::tail::buffer::BUFFER_BYTES;

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    }
}

fn tail_with_defaults(files: &Files) -> Tail<Files> {
    let mut tail = tail(files, None);
    tail.known.reschedule(|it| it.policy.raw = 64 << 20);
    tail.known
        .reschedule(|it| it.policy.age = Duration::from_mins(1));
    tail
}

/// Lets a second pass in which the process looks at its files, and searches only if it has a reason.
fn run(tail: &mut Tail<Files>, store: &Objects, second: u64) {
    tail.poll(at(second));
    if tail.wants_scan(at(second)) {
        tail.scan(at(second));
    }
    upload(tail, store, at(second));
    assert!(tail.known.view(at(second)).logs.sum(List::Buffered) <= BUFFER_BYTES);
}

fn saved_bytes(store: &Objects) -> u64 {
    let objects = store.0.lock();
    objects
        .iter()
        .filter_map(|object| Label::parse(object))
        .map(|label| label.end - label.start)
        .sum()
}

fn kilobytes(count: usize) -> String {
    format!("{}\n", "x".repeat(999)).repeat(count)
}

#[test]
fn truncation_loses_no_line_that_was_readable_for_5_seconds() {
    for (quiet_seconds, busy_seconds, kilobytes_per_second) in
        [(1, 5, 200), (1, 6, 3_000), (1, 1, 18_000), (601, 1, 1)]
    {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail_with_defaults(&files);
        files.write("a.log", &kilobytes(1), 0);
        let writing = quiet_seconds..quiet_seconds + busy_seconds;
        for second in 0..writing.end + 3 {
            if writing.contains(&second) {
                files.write("a.log", &kilobytes(kilobytes_per_second), second * 1000);
            }
            run(&mut tail, &store, second);
        }

        files.0.lock().texts.clear();
        files.write("a.log", "", 700_000);
        (writing.end + 3..writing.end + 8).for_each(|second| run(&mut tail, &store, second));
        let written = 1000 + 1000 * busy_seconds * kilobytes_per_second as u64;
        assert_eq!(saved_bytes(&store), written, "{kilobytes_per_second} KB/s");
    }
}

#[test]
fn logs_below_100_kilobytes_per_second_get_one_object_a_minute() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail_with_defaults(&files);
    for second in 0..130 {
        files.write("a.log", &kilobytes(90), second * 1000);
        files.write("b.log", &kilobytes(10), second * 1000);
        run(&mut tail, &store, second);
    }
    assert_eq!(store.0.lock().len(), 4);
}

#[test]
fn an_explicit_age_is_not_undercut() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail_with_defaults(&files);
    tail.known.reschedule(|it| it.policy.uploads_early = false);
    files.write("a.log", &kilobytes(18_000), 0);
    (0..10).for_each(|second| run(&mut tail, &store, second));
    assert_eq!(saved_bytes(&store), 0);
}

#[test]
fn each_version_of_a_file_is_saved_if_only_its_middle_changes_between_uploads() {
    for (half_kilobytes, added_kilobytes) in [(50, 0), (50, 1), (400, 0), (400, 1)] {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail_with_defaults(&files);
        for version in 0..3 {
            let before = kilobytes(half_kilobytes);
            let after = kilobytes(half_kilobytes + version * added_kilobytes);
            let start = 1 + 5 * version as u64;
            files.0.lock().texts.clear();
            files.write(
                "a.log",
                &format!("{before}version {version}\n{after}"),
                start * 1000,
            );
            (start..start + 5).for_each(|second| run(&mut tail, &store, second));
        }
        (16..90).for_each(|second| run(&mut tail, &store, second));

        let mut versions = lines(&store);
        versions.retain(|line| line.starts_with("version"));
        assert_eq!(
            versions,
            ["version 0", "version 1", "version 2"],
            "{half_kilobytes} KB, {added_kilobytes} KB more"
        );
    }
}

#[test]
fn one_changed_byte_is_found_among_pieces_of_any_size() {
    let files = Files::default();
    let text = kilobytes(100);
    files.write("a.log", &format!("saved\n{text}more\n"), 0);
    let file = files.open(Path::new("/logs/a.log")).unwrap();
    for piece_bytes in [1, 700, 32_768, 40_000, 100_000] {
        for changed_index in [None, Some(0), Some(32_767), Some(32_768), Some(99_999)] {
            let mut bytes = text.clone().into_bytes();
            if let Some(index) = changed_index {
                bytes[index] = b'!';
            }
            let pieces = Vec::from_iter(bytes.chunks(piece_bytes).map(Bytes::copy_from_slice));
            let is_found = crate::disk::has_bytes_at(&file, 6, &pieces).unwrap();
            assert_eq!(
                is_found,
                changed_index.is_none(),
                "{piece_bytes}, {changed_index:?}"
            );
        }
    }
}
