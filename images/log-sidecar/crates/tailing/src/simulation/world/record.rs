//! Notes what has happened to each line of a world, so that the judge knows which losses and duplicates are excused.

use std::collections::{BTreeMap, BTreeSet};

use super::REPORT;
use crate::disk::Inode;

/// The fate of the lines of a world, and the reports of its process.
#[derive(Clone, Default)]
pub(in crate::simulation) struct Record {
    /// All lines of applications, each with the files that have held it.
    pub(in crate::simulation) written: BTreeMap<String, Vec<Inode>>,
    /// The files that have held a report.
    reports: BTreeSet<Inode>,
    /// The lines of reports that were written before the last crash.
    report_lines_before_crash: BTreeSet<String>,
    /// The lines of reports whose loss may have been counted for another report.
    confusable: BTreeSet<String>,
    /// Lines that were erased before the running process had checked them.
    pub(in crate::simulation) erased_unchecked: BTreeSet<String>,
    /// Lines that were erased without a copy after a check, or were written to a deleted file, and when that happened.
    pub(in crate::simulation) endangered: BTreeMap<String, u64>,
    /// Lines of a file that cannot be distinguished from a rewritten one.
    pub(in crate::simulation) ambiguous: BTreeSet<String>,
    /// Whether there are fewer descriptors than files, which puts all lines outside ordinary rotation.
    pub(in crate::simulation) lacks_descriptors: bool,
    /// The files for which the process has counted a loss.
    pub(in crate::simulation) counted_losses: BTreeSet<Inode>,
    /// The files that the process has counted as saved again.
    pub(in crate::simulation) counted_duplicates: BTreeSet<Inode>,
}

impl Record {
    /// Notes that a file holds these lines.
    pub(in crate::simulation) fn note_text(&mut self, inode: Inode, text: &[u8]) {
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
    pub(in crate::simulation) fn note_crash(&mut self) {
        let lines = self.written.keys().filter(|line| line.starts_with(REPORT));
        self.report_lines_before_crash = lines.cloned().collect();
    }

    /// Notes that the running process has counted a loss for a file.
    pub(in crate::simulation) fn note_counted_loss(&mut self, inode: Inode) {
        self.counted_losses.insert(inode);
        if self.reports.contains(&inode) {
            self.confusable.clone_from(&self.report_lines_before_crash);
        }
    }

    pub(in crate::simulation) fn was_in_any(&self, line: &str, files: &BTreeSet<Inode>) -> bool {
        self.written[line].iter().any(|file| files.contains(file))
    }

    pub(in crate::simulation) fn excuses_loss(&self, line: &str) -> bool {
        let is_extraordinary = self.lacks_descriptors || self.endangered.contains_key(line);
        let is_counted =
            self.was_in_any(line, &self.counted_losses) || self.confusable.contains(line);
        self.erased_unchecked.contains(line) || is_extraordinary && is_counted
    }

    pub(in crate::simulation) fn excuses_duplicate(&self, line: &str) -> bool {
        let is_extraordinary = self.lacks_descriptors || self.ambiguous.contains(line);
        is_extraordinary && self.was_in_any(line, &self.counted_duplicates)
    }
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
