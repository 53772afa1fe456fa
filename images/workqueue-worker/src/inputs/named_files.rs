//! Finds out whether the files that commands name with the cells of a row have changed since the row was processed.
//!
//! The queue stores the state of these files as the row's fingerprint. Commands may write such files too, which must
//! cause no rerun. So a fingerprint is *open* until a call has seen the files after the commands.

mod paths;
mod record;

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use queue::Meta;
use queue::name::hash;
use queue::pipeline::Pipeline;
use timestamps::WallMs;

use self::paths::RowPath;
use self::record::{Cell, Record};
use super::fingerprint::{Digest, Fingerprint};
use super::walk::{FileStatus, Stamp};
use crate::clock;
use crate::print::{NAMED_MAX, count, explain};

/// Compares the rows of one call with their earlier fingerprints.
#[derive(Clone, Default)]
pub(crate) struct NamedFiles {
    paths: Arc<BTreeSet<RowPath>>,
    rules: Rules,
    /// Many rows may name one file.
    digests: HashMap<Stamp, Digest>,
    /// The files that were missing when the call began, although a row has depended on them.
    missing: BTreeSet<PathBuf>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Rules {
    /// Whether another modification time counts as a change, as for the front end's input files.
    pub(crate) compares_times: bool,
    /// Whether the commands run in this directory. Otherwise a missing directory may be mounted only in the workers.
    pub(crate) sees_all_files: bool,
    /// Whether all rows run again anyway.
    pub(crate) repeats: bool,
}

/// Until when the commands of a known row may have written files.
#[derive(Clone, Copy)]
pub(crate) enum Commands {
    Unfinished,
    EndedAt(WallMs),
    /// The items have expired.
    EndedLongAgo,
}

/// The result of a comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compared {
    pub(crate) fingerprint: Box<str>,
    /// Whether the row must run again.
    pub(crate) has_changed: bool,
}

impl NamedFiles {
    pub(crate) fn new(pipeline: &Pipeline, rules: Rules) -> Self {
        Self {
            paths: Arc::new(RowPath::all_of(pipeline)),
            rules,
            ..Self::default()
        }
    }

    /// Whether no command uses a cell.
    pub(crate) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// The stamp of each file that a row names. While these stay the same, no comparison finds a change.
    pub(crate) fn stamps(&self, meta: &Meta) -> impl Iterator<Item = Option<Stamp>> {
        let files = self.paths.iter().map(|path| file_at(&path.of(meta)));
        files.map(|file| file.map(|it| FileStatus::from(&it).stamp))
    }

    /// Compares a row with the fingerprint that the queue has, if it knows the row.
    pub(crate) fn compare(&mut self, meta: &Meta, known: Option<(&str, Commands)>) -> Compared {
        let (fingerprint, commands) = known.unwrap_or(("", Commands::Unfinished));
        let earlier = Record::parse(fingerprint);
        let mut record = Record::default();
        let mut has_changed = false;
        for row_path in Arc::clone(&self.paths).iter() {
            let path = row_path.of(meta);
            let before = earlier
                .get(&row_path.key)
                .filter(|it| !self.rules.repeats || *it == Cell::Written);
            let (cell, is_change) = self.follow(&path, before, earlier.is_open.then_some(commands));
            record.set(&row_path.key, cell);
            has_changed |= is_change;
        }

        let may_run = has_changed || self.rules.repeats || matches!(commands, Commands::Unfinished);
        record.is_open = may_run || record.may_stay_open(&earlier);
        Compared {
            fingerprint: record.to_string().into(),
            has_changed,
        }
    }

    /// The state of a cell now, and whether the user has changed its file. `commands` is set if these may have.
    fn follow(
        &mut self,
        path: &Path,
        before: Option<Cell>,
        commands: Option<Commands>,
    ) -> (Cell, bool) {
        let file = file_at(path);
        let is_by_command = |file: &Metadata| match commands {
            None => false,
            Some(Commands::Unfinished) => true,
            Some(Commands::EndedAt(time)) => clock::changed_at(file) <= time,
            // A new file is most likely an output, but a changed one may be a new delivery.
            Some(Commands::EndedLongAgo) => before == Some(Cell::NoFile),
        };
        match (before, &file) {
            (Some(Cell::Written), _) => (Cell::Written, false),
            (None | Some(Cell::NoFile), None) => (Cell::NoFile, false),
            (None, Some(file)) => (self.read(path, file), false),
            (Some(Cell::NoFile), Some(file)) if is_by_command(file) => (Cell::Written, false),
            (Some(Cell::NoFile), Some(file)) => {
                let cell = self.read(path, file);
                (cell, cell != Cell::NoFile)
            }
            (Some(_), None)
                if commands.is_some() && !self.missing.contains(path) && self.can_see(path) =>
            {
                (Cell::NoFile, false)
            }
            (Some(before), None) => {
                self.missing.insert(path.to_owned());
                (before, false)
            }
            (Some(before), Some(file)) if before.has_stamp(FileStatus::from(file).stamp) => {
                (before, false)
            }
            (Some(before), Some(file)) => {
                let cell = self.read(path, file);
                let differs = !cell.is_same_version(before, self.rules.compares_times);
                (cell, differs && !is_by_command(file))
            }
        }
    }

    /// A file that this process may not read is no file.
    fn read(&mut self, path: &Path, file: &Metadata) -> Cell {
        let status = FileStatus::from(file);
        let cached = self.digests.get(&status.stamp).copied();
        let Some(digest) = cached.or_else(|| Digest::read(path).ok()) else {
            return Cell::NoFile;
        };
        self.digests.insert(status.stamp, digest);
        Cell::File {
            version: hash(&status.version()),
            content: Fingerprint {
                stamp: status.stamp,
                digest,
            },
        }
    }

    fn can_see(&self, path: &Path) -> bool {
        self.rules.sees_all_files
            || path
                .parent()
                .is_some_and(|dir| Path::new(".").join(dir).is_dir())
    }

    /// The fingerprints of rows after the commands of this call have ended, if they differ from those that were sent.
    /// Names the files that have changed meanwhile.
    pub(crate) fn after_commands<T>(
        &self,
        rows: impl Iterator<Item = (T, Meta, Box<str>)>,
    ) -> Vec<(T, Box<str>)> {
        let mut files = self.clone();
        let mut changed = BTreeSet::new();
        let mut updates = Vec::new();
        for (row, meta, fingerprint) in rows {
            let earlier = Record::parse(&fingerprint);
            let mut record = Record::default();
            for row_path in self.paths.iter() {
                let path = row_path.of(&meta);
                let before = earlier.get(&row_path.key);
                let (cell, _) = files.follow(&path, before, Some(Commands::Unfinished));
                if before.is_some_and(|it| {
                    it.is_file() && cell.is_file() && !cell.is_same_version(it, false)
                }) {
                    changed.insert(path);
                }
                record.set(&row_path.key, cell);
            }
            record.is_open = record.may_stay_open(&earlier);
            if record != earlier {
                updates.push((row, record.to_string().into()));
            }
        }
        name_files(
            &changed,
            "changed during this call",
            "taken for the work of the commands",
            "If you have changed one, add --again",
        );
        updates
    }

    /// Names the files that rows depend on, and that are gone. Returns whether there are any.
    pub(crate) fn explain_lost(&self) -> bool {
        let mut lost = self.missing.clone();
        lost.retain(|path| self.can_see(path) && file_at(path).is_none());
        name_files(
            &lost,
            "missing",
            "named in rows whose results are kept",
            "Put them back, or correct or remove these rows",
        );
        !lost.is_empty()
    }
}

fn file_at(path: &Path) -> Option<Metadata> {
    fs::metadata(path).ok().filter(Metadata::is_file)
}

fn name_files(paths: &BTreeSet<PathBuf>, label: &str, consequence: &str, remedy: &str) {
    for path in paths.iter().take(NAMED_MAX) {
        explain(&format!("{label}: {}", path.display()));
    }
    if !paths.is_empty() {
        explain(&format!(
            "{consequence}: {}. {remedy}",
            count(paths.len() as u64, "file")
        ));
    }
}
