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

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use super::world::{REPORT, World};
use crate::disk::Inode;
use crate::generation::{Compression, GenerationId, Origin};
use crate::object::Label;
use crate::seal;

/// The text of each log: its scope, its first generation, and its content.
type Logs = BTreeMap<(String, GenerationId), Vec<u8>>;

/// The fate of the lines of a world, and the reports of its process.
#[derive(Clone, Default)]
pub(super) struct Record {
    /// All lines of applications, each with the files that have held it.
    written: BTreeMap<String, Vec<Inode>>,
    /// The files that have held a report.
    reports: BTreeSet<Inode>,
    /// The lines of reports that were written before the last crash.
    report_lines_before_crash: BTreeSet<String>,
    /// The lines of reports whose loss may have been counted for another report.
    confusable: BTreeSet<String>,
    /// Lines that were erased before the running process had checked them.
    pub(super) erased_unchecked: BTreeSet<String>,
    /// Lines that were erased without a copy after a check, or were written to a deleted file, and when that happened.
    pub(super) endangered: BTreeMap<String, u64>,
    /// Lines of a file that cannot be distinguished from a rewritten one.
    pub(super) ambiguous: BTreeSet<String>,
    /// Whether there are fewer descriptors than files, which puts all lines outside ordinary rotation.
    pub(super) lacks_descriptors: bool,
    /// The files for which the process has counted a loss.
    pub(super) counted_losses: BTreeSet<Inode>,
    /// The files that the process has counted as saved again.
    pub(super) counted_duplicates: BTreeSet<Inode>,
}

impl Record {
    /// Notes that a file holds these lines.
    pub(super) fn note_text(&mut self, inode: Inode, text: &[u8]) {
        if text.starts_with(b"=") {
            self.reports.insert(inode);
        }
        for line in str::from_utf8(text)
            .unwrap()
            .lines()
            .filter(|line| !line.starts_with('='))
        {
            self.written.entry(line.to_owned()).or_default().push(inode);
        }
    }

    /// Notes that the process has crashed, and knows the reports so far only from its journal.
    pub(super) fn note_crash(&mut self) {
        let lines = self.written.keys().filter(|line| line.starts_with(REPORT));
        self.report_lines_before_crash = lines.cloned().collect();
    }

    /// Notes that the running process has counted a loss for a file.
    pub(super) fn note_counted_loss(&mut self, inode: Inode) {
        self.counted_losses.insert(inode);
        if self.reports.contains(&inode) {
            self.confusable.clone_from(&self.report_lines_before_crash);
        }
    }

    fn was_in_any(&self, line: &str, files: &BTreeSet<Inode>) -> bool {
        self.written[line].iter().any(|file| files.contains(file))
    }

    fn excuses_loss(&self, line: &str) -> bool {
        let is_extraordinary = self.lacks_descriptors || self.endangered.contains_key(line);
        let is_counted =
            self.was_in_any(line, &self.counted_losses) || self.confusable.contains(line);
        self.erased_unchecked.contains(line) || is_extraordinary && is_counted
    }

    fn excuses_duplicate(&self, line: &str) -> bool {
        let is_extraordinary = self.lacks_descriptors || self.ambiguous.contains(line);
        is_extraordinary && self.was_in_any(line, &self.counted_duplicates)
    }
}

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

#[test]
fn a_counted_loss_excuses_only_its_own_file() {
    let file = |number| Inode {
        number,
        ..Inode::default()
    };
    let mut record = Record {
        lacks_descriptors: true,
        ..Record::default()
    };
    record.note_text(file(1), b"/logs/a.log-1");
    record.note_text(file(2), b"/logs/a.log-2");
    record.note_counted_loss(file(1));

    assert!(record.excuses_loss("/logs/a.log-1"));
    assert!(!record.excuses_loss("/logs/a.log-2"));
}

#[test]
fn a_counted_loss_excuses_another_report_only_across_a_crash() {
    let file = |number| Inode {
        number,
        ..Inode::default()
    };
    let mut record = Record {
        lacks_descriptors: true,
        ..Record::default()
    };
    record.note_text(file(1), b"=\n/logs/r.log-1");
    record.note_text(file(2), b"=\n/logs/r.log-2");
    record.note_counted_loss(file(1));
    record.note_crash();
    assert!(!record.excuses_loss("/logs/r.log-2"));

    record.note_text(file(3), b"=\n/logs/r.log-3");
    record.note_counted_loss(file(1));
    assert!(record.excuses_loss("/logs/r.log-2"));
    assert!(!record.excuses_loss("/logs/r.log-3"));
}
