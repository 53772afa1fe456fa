//! `shred` overwrites and deletes a saved log between any two accesses of log-sidecar to the disk.

use super::*;

const LINE: &str = "a line that is saved before the log is shredded\n";
const LINES: usize = 40;
/// Each step comes before one of this many accesses. That is more than a poll and a search need.
const ACCESSES_MAX: usize = 25;

#[derive(Clone, Copy, Debug)]
struct Case {
    /// The last random byte. A zero looks like space that the application has reserved.
    last_byte: u8,
    /// Whether the file is emptied before it is deleted, as by `shred -u`.
    is_emptied: bool,
    accesses_before_overwriting: usize,
    accesses_before_deletion: usize,
}

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(second * 1000),
    }
}

/// Writes `a.log` and saves it in the first three seconds.
fn saved_log() -> (Files, Objects, Tail<Files>) {
    let files = Files::default();
    let store = Objects::default();
    let mut tail = tail(&files, None);
    files.write("a.log", &LINE.repeat(LINES), 0);
    (0..3).for_each(|second| save(&mut tail, &store, at(second)));
    assert_eq!(saved_bytes(&store), LINE.len() * LINES);
    (files, store, tail)
}

fn overwrite(files: &Files, name: &str, last_byte: u8) {
    let mut rng = testing::Rng::new(1);
    let mut noise: Vec<u8> = (1..LINE.len() * LINES).map(|_| rng.draw() as u8).collect();
    noise.push(last_byte);
    let path = Path::new("/logs").join(name);
    files.0.lock().texts.insert(path, (noise, 3_000_000_000));
}

fn saved_bytes(store: &Objects) -> usize {
    let objects = store.0.lock();
    let labels = objects.iter().filter_map(|object| Label::parse(object));
    labels.map(|label| (label.end - label.start) as usize).sum()
}

/// Returns a description of the result if it is wrong.
fn play(case: Case) -> Option<String> {
    let (files, store, mut tail) = saved_log();
    let delete = move |files: &Files| {
        let path = PathBuf::from("/logs/a.log");
        let mut state = files.0.lock();
        if case.is_emptied {
            state.texts.get_mut(&path).unwrap().0.clear();
        }
        state.unlinked.push(path);
    };
    let shred = move |files: &Files| {
        overwrite(files, "a.log", case.last_byte);
        files.0.lock().interference = Some((case.accesses_before_deletion, Box::new(delete)));
    };
    files.0.lock().interference = Some((case.accesses_before_overwriting, Box::new(shred)));
    while files.0.lock().interference.is_some() {
        save(&mut tail, &store, at(3));
    }
    (4..30).for_each(|second| save(&mut tail, &store, at(second)));

    let random_bytes = saved_bytes(&store) - LINE.len() * LINES;
    let lost_bytes = tail.lost(Cause::Gone) + tail.lost(Cause::Overwritten);
    (random_bytes > 0 || lost_bytes > 0)
        .then(|| format!("{case:?}: {random_bytes} bytes saved, {lost_bytes} lost"))
}

#[test]
fn random_bytes_are_neither_saved_nor_counted_as_lost() {
    let mut wrong = Vec::new();
    for (last_byte, is_emptied) in [(1, true), (1, false), (0, true), (0, false)] {
        for accesses_before_overwriting in 0..ACCESSES_MAX {
            for accesses_before_deletion in 0..ACCESSES_MAX {
                wrong.extend(play(Case {
                    last_byte,
                    is_emptied,
                    accesses_before_overwriting,
                    accesses_before_deletion,
                }));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn random_bytes_that_stay_are_saved_only_if_a_pattern_matches_their_file() {
    for (name, log_count) in [("a.log.1", 2), (UNNAMED, 1)] {
        let (files, store, mut tail) = saved_log();
        files.copy_and_empty("a.log", name, 2_500);
        save(&mut tail, &store, at(3));

        overwrite(&files, name, b'\n');
        (4..30).for_each(|second| save(&mut tail, &store, at(second)));
        assert_eq!(
            saved_bytes(&store),
            log_count * LINE.len() * LINES,
            "{name}"
        );
    }
}

#[test]
fn a_truncated_log_with_binary_records_is_saved_while_it_grows() {
    const RECORD: &[u8] = b"\x01\x02\xff\x03 a record\n\0";
    let (files, store, mut tail) = saved_log();
    for second in 3..30 {
        let file = (RECORD.repeat(second as usize), second * 1_000_000_000);
        files.0.lock().texts.insert("/logs/a.log".into(), file);
        save(&mut tail, &store, at(second));
    }
    assert!(saved_bytes(&store) >= LINE.len() * LINES + 20 * RECORD.len());
}

#[test]
fn a_growing_log_of_any_bytes_is_saved_before_it_is_deleted() {
    let mut rng = testing::Rng::from_environment();
    for round in 0..120 {
        let (files, store, mut tail) = saved_log();
        // `a.log` is truncated and refilled between two polls.
        let path = Path::new("/logs").join(["a.log", "new.log"][round % 2]);
        let mut text = Vec::new();
        for second in 3..12 {
            let length = 200 + rng.below(2000);
            match round % 3 {
                0 => text.extend((0..length).map(|_| rng.draw() as u8)),
                1 => text.extend(
                    "ошибка "
                        .encode_utf16()
                        .cycle()
                        .take(length)
                        .flat_map(u16::to_le_bytes),
                ),
                _ => text.extend(
                    (" ".repeat(length % 7) + &"\x1b[1m订单\x1b[0m".repeat(length)).bytes(),
                ),
            }
            text.push(b'\n');
            files
                .0
                .lock()
                .texts
                .insert(path.clone(), (text.clone(), second * 1_000_000_000));
            save(&mut tail, &store, at(second));
        }
        assert!(saved_bytes(&store) > LINE.len() * LINES, "round {round}");
        files.0.lock().unlinked.push(path);
        (12..40).for_each(|second| save(&mut tail, &store, at(second)));
        assert_eq!(
            saved_bytes(&store),
            LINE.len() * LINES + text.len(),
            "round {round}"
        );
    }
}
