//! Tests that objects end at the end of a line, so that query engines can read each object alone.

use super::*;

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    }
}

/// The text of each object with lines, in the order of the uploads.
fn texts(store: &Objects) -> Vec<String> {
    let objects = store.0.lock();
    let with_lines = objects.iter().filter(|it| Label::parse(it).is_some());
    let decompress =
        |object: &Bytes| io::read_to_string(Compression::Zstd.decompress(&object[..])?);
    with_lines
        .map(|object| decompress(object).unwrap())
        .collect()
}

#[test]
fn an_incomplete_line_waits_for_its_end_and_is_not_overdue() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    // The second name must not make the first log look rotated.
    files.write("worker-1.log", "one\ntw", 0);
    files.write("worker-2.log", "other\n", 1);
    for second in [1, 2, 4, 60, 3600] {
        save(&mut tail, &store, at(second));
    }
    assert_eq!(texts(&store), ["one\n", "other\n"]);

    files.write("worker-1.log", "o\n", 3_600_500);
    tail.poll(at(3601));
    assert_eq!(tail.lag(at(3601)).overdue, Duration::ZERO);
    save(&mut tail, &store, at(3602));
    assert_eq!(texts(&store), ["one\n", "other\n", "two\n"]);
}

#[test]
fn the_classic_layout_saves_an_incomplete_line_once_it_stops_growing() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    tail.known
        .reschedule(|it| it.policy.partial_line = PartialLine::AfterAge);
    tail.known
        .reschedule(|it| it.policy.age = Duration::from_secs(10));
    files.write("a.log", "ha", 0);
    save(&mut tail, &store, at(1));
    files.write("a.log", "lf", 9_000);
    save(&mut tail, &store, at(9));
    save(&mut tail, &store, at(18));
    assert!(texts(&store).is_empty());

    save(&mut tail, &store, at(19));
    assert_eq!(texts(&store), ["half"]);
}

#[test]
fn a_long_silence_saves_an_incomplete_line() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    tail.known
        .reschedule(|it| it.policy.idle = Duration::from_mins(10));
    files.write("a.log", "half", 0);
    save(&mut tail, &store, at(1));
    save(&mut tail, &store, at(600));
    assert!(texts(&store).is_empty());
    save(&mut tail, &store, at(601));
    assert_eq!(texts(&store), ["half"]);
}

#[test]
fn a_rotation_saves_an_incomplete_line() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    files.write("a.log.1", "old half", 0);
    files.write("a.log", "new half", 500);
    (1..30).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(texts(&store), ["old half"]);
}

#[test]
fn an_application_may_end_its_line_just_after_a_rotation() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    files.write("a.log.1", "one\ntw", 0);
    (1..30).for_each(|second| save(&mut tail, &store, at(second)));
    files.write("a.log", "three\n", 29_500);
    tail.known
        .reschedule(|it| it.policy.age = Duration::from_secs(5));
    (30..33).for_each(|second| save(&mut tail, &store, at(second)));

    files.write("a.log.1", "o\n", 32_500);
    (33..60).for_each(|second| save(&mut tail, &store, at(second)));
    let mut texts = texts(&store);
    texts.sort();
    assert_eq!(texts, ["one\n", "three\n", "two\n"]);
}

#[test]
fn only_a_line_that_is_longer_than_an_object_is_cut() {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    tail.known.reschedule(|it| it.policy.raw = 16_384);
    // The read buffer of these tests has 4,096 bytes.
    let line = "x".repeat(9_999) + "\n";
    files.write("a.log", &line.repeat(3), 0);
    files.write("a.log", &line[..9_000], 0);
    (1..5).for_each(|second| save(&mut tail, &store, at(second)));
    let lengths = || -> Vec<usize> { texts(&store).iter().map(String::len).collect() };
    assert_eq!(lengths(), [10_000; 3]);

    files.write("a.log", &line, 5000);
    (5..9).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(lengths()[3..], [16_384, 2_616]);
}
