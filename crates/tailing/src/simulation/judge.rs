//! Reads back what the store has at the end, and compares it with what applications wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use super::world::World;
use crate::generation::{Compression, GenerationId, Origin};
use crate::object::Label;
use crate::seal;

/// The text of each log: its scope, its first generation, and its content.
type Logs = BTreeMap<(String, GenerationId), Vec<u8>>;

/// Panics if a line is missing in the store, is there twice, or was never written.
pub(super) fn check_store(worlds: &[Arc<World>]) {
    let logs = read_logs(&worlds[worlds.len() - 1]);
    let saved = count_lines(&logs);

    let mut written = BTreeSet::new();
    let mut may_be_lost = BTreeSet::new();
    let mut may_be_twice = BTreeSet::new();
    for world in worlds {
        may_be_twice.extend(world.may_be_twice());
        written.extend(world.written());
        may_be_lost.extend(world.may_be_lost());
    }

    let never_written: Vec<&String> = saved
        .keys()
        .filter(|line| !written.contains(*line))
        .collect();
    let missing: Vec<&String> = written
        .difference(&may_be_lost)
        .filter(|line| !saved.contains_key(*line))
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
        .filter(|(line, count)| **count > 1 && !may_be_twice.contains(*line))
        .map(|(line, _)| line)
        .collect();
    let places = duplicates.first().map(|line| places_of(&logs, line));
    assert!(
        duplicates.is_empty(),
        "{} twice: {:?} in {places:?}",
        duplicates.len(),
        first_few(&duplicates)
    );

    assert!(
        never_written.is_empty(),
        "{} never written: {:?}",
        never_written.len(),
        first_few(&never_written)
    );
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
        let mut text = Compression::Zstd.unpack(&object[..]).unwrap();
        text.read_to_end(log).expect("an object can be read");
    }
    logs
}

/// The objects among which the id of a generation is unique: those of a stream. If each day has a folder, another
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
    let few = lines.iter().take(5);
    few.map(|line| line.replace('x', "")).collect()
}
