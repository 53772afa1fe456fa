//! Reads back what the store has at the end, and compares it with what applications wrote.
//!
//! Each line must be in the store exactly once, with these exceptions:
//!
//! - A line that was written and erased between two checks may be missing. So may a line whose erasure the process
//!   could not record, because it crashed before its next checks, or the power failed.
//! - Outside ordinary rotation, a line may be missing or repeated if the process has counted that for a file
//!   that has held the line. Reports all have the same first kilobyte, which is all that the journal knows of a file
//!   without saved lines. A loss that is counted for one report after a crash therefore also excuses the other
//!   reports from before that crash.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use super::world::{Record, World};
use crate::generation::{Compression, GenerationId, Origin};
use crate::object::Label;
use crate::seal;

/// The text of each log: its scope, its first generation, and its content.
type Logs = BTreeMap<(String, GenerationId), Vec<u8>>;

/// Lines that are in the store twice without an excuse.
#[derive(Debug)]
pub(super) struct Duplicates {
    pub(super) description: String,
    /// Whether the file system of any of them has birth times.
    pub(super) have_birth_times: bool,
}

/// How often the store has each line.
pub(super) fn saved_lines(world: &World) -> BTreeMap<String, usize> {
    count_lines(&read_logs(world))
}

/// Fails if a line was saved again since `before`, although none of its files was counted.
pub(super) fn check_repeats(
    world: &World,
    before: &BTreeMap<String, usize>,
) -> Result<(), Duplicates> {
    let record = world.record();
    let is_uncounted = |(line, count): &(String, usize)| {
        before.get(line).is_some_and(|before| count > before)
            && !record.was_in_any(line, &record.counted_duplicates)
    };
    match saved_lines(world).into_iter().find(is_uncounted) {
        Some((line, _)) => Err(Duplicates {
            description: format!("{:?} is saved again, and not counted", first_few(&[&line])),
            have_birth_times: world.has_birth_times(),
        }),
        None => Ok(()),
    }
}

/// Panics if a line is missing in the store, or was never written.
pub(super) fn check_store(worlds: &[Arc<World>]) -> Result<(), Duplicates> {
    let logs = read_logs(&worlds[worlds.len() - 1]);
    let saved = count_lines(&logs);

    let records: Vec<Record> = worlds.iter().map(|world| world.record()).collect();
    let written: BTreeMap<&String, &Record> = records
        .iter()
        .flat_map(|record| record.written.keys().map(move |line| (line, record)))
        .collect();

    let never_written: Vec<&String> = saved
        .keys()
        .filter(|line| !written.contains_key(*line))
        .collect();
    let missing: Vec<&String> = written
        .iter()
        .filter(|(line, record)| !saved.contains_key(**line) && !record.excuses_loss(line))
        .map(|(line, _)| *line)
        .collect();
    assert!(
        missing.is_empty(),
        "{} missing: {:?}, never written: {:?}",
        missing.len(),
        first_few(&missing),
        first_few(&never_written)
    );

    let duplicates: Vec<&String> = saved
        .iter()
        .filter(|(line, count)| {
            **count > 1
                && !written
                    .get(line)
                    .is_some_and(|it| it.excuses_duplicate(line))
        })
        .map(|(line, _)| line)
        .collect();
    assert!(
        never_written.is_empty(),
        "{} never written: {:?}",
        never_written.len(),
        first_few(&never_written)
    );

    let Some(first) = duplicates.first() else {
        return Ok(());
    };
    let has_duplicate = |record: &Record| {
        duplicates
            .iter()
            .any(|line| record.written.contains_key(*line))
    };
    Err(Duplicates {
        description: format!(
            "{} twice: {:?} in {:?}",
            duplicates.len(),
            first_few(&duplicates),
            places_of(&logs, first)
        ),
        have_birth_times: worlds
            .iter()
            .zip(&records)
            .any(|(world, record)| world.has_birth_times() && has_duplicate(record)),
    })
}

/// Puts the objects of the store together again. Panics if there is a gap between two of them.
fn read_logs(world: &World) -> Logs {
    let mut objects = Vec::new();
    for (key, object) in world.objects() {
        if !seal::NAMES.iter().any(|name| key.ends_with(name)) {
            let label = Label::parse(&object).expect("each object has a label");
            objects.push((key, label, object));
        }
    }
    objects.sort_by_key(|(_, label, _)| (label.origin.generation, label.start));

    let mut logs = Logs::new();
    let mut ends = BTreeMap::new();
    let mut first_generations = BTreeMap::new();
    for (key, label, object) in objects {
        let scope = scope(&key, &label.origin);
        let Origin {
            generation,
            follows,
            ..
        } = label.origin;
        let previous_end = ends
            .insert((scope.clone(), generation), label.end)
            .unwrap_or(label.start);
        assert_eq!(previous_end, label.start, "{key} follows the one before");

        // A line may continue in the next object, and in the next generation. Two streams can have the same
        // names of generations.
        let first = match follows {
            Some(previous) => *first_generations
                .get(&(scope.clone(), previous))
                .unwrap_or(&previous),
            None => generation,
        };
        first_generations.insert((scope.clone(), generation), first);
        let log = logs.entry((scope, first)).or_default();
        let mut text = Compression::Zstd.decompress(&object[..]).unwrap();
        text.read_to_end(log).expect("an object can be read");
    }
    logs
}

/// The objects among which the id of a generation is unique: those of a stream. If each day has a directory, another
/// log may have the same id on another day, so the number of the log counts too, as it does for `restore`.
fn scope(key: &str, origin: &Origin) -> String {
    if key.starts_with("p/") {
        origin.stream.clone()
    } else {
        format!("{} {}", origin.stream, origin.sequence)
    }
}

/// How often the store has each line.
fn count_lines(logs: &Logs) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for log in logs.values() {
        for line in log.split(|byte| *byte == b'\n') {
            // Reports begin and end with the same lines.
            if !line.is_empty() && !line.starts_with(b"=") {
                let line = String::from_utf8_lossy(line).into_owned();
                *counts.entry(line).or_default() += 1;
            }
        }
    }
    counts
}

/// The generations that have a line.
fn places_of(logs: &Logs, line: &str) -> Vec<String> {
    let has_line = |text: &[u8]| String::from_utf8_lossy(text).contains(line);
    logs.iter()
        .filter(|(_, text)| has_line(text))
        .map(|((_, id), _)| id.to_string())
        .collect()
}

fn first_few(lines: &[&String]) -> Vec<String> {
    lines
        .iter()
        .take(5)
        .map(|line| line.replace('x', ""))
        .collect()
}
