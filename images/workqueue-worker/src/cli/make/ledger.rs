//! Records which path has had which content.
//!
//! The ids of `make` cover only name and content, so that a moved file reruns nothing. They cannot tell an earlier
//! version of `february/export.csv` from `january/export.csv`, nor whether an input still exists.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::id::split_input_id;
use queue::name::{decoded_path, encoded_path, hash};
use queue::{ItemId, PublishedFile, Variant};

use crate::cli::inputs::{Input, Origin};
use crate::rerun::obsolete::Obsolete;
use crate::rerun::protected::ResolvedDirs;
use crate::rerun::requests::Queue;
use crate::side_files;

pub(super) struct Ledger {
    /// File with one [`Entry`] per line.
    path: PathBuf,
    /// The current directory, without symlinks. Paths below it are relative, so that the project may be moved.
    project: PathBuf,
    /// Hash of the call's `--meta`.
    variant: Variant,
}

/// One version of an input.
#[derive(Clone)]
struct Entry {
    /// Whether the input had this version in its last call.
    is_latest: bool,
    is_row: bool,
    variant: Variant,
    id: ItemId,
    /// Encoded path of the file or table. Empty for a pipe.
    path: String,
}

/// The inputs of this call, to compare entries with.
struct Present {
    identities: HashSet<u64>,
    /// The variants and paths of the tables.
    tables: HashSet<(Variant, String)>,
}

// === impl Ledger ===

impl Ledger {
    /// Opens the ledger, and gives the inputs identities that are the same in every checkout.
    pub(super) fn open(state: &Path, variant: Variant, files: &mut [Input]) -> Result<Self> {
        let project = std::env::current_dir().context("reading the current directory failed")?;
        let ledger = Self {
            path: state.join(side_files::INPUT_LEDGER),
            project,
            variant,
        };
        let identities: Vec<u64> = ledger
            .entries_of(files)
            .map(|entry| entry.identity())
            .collect();
        for (input, identity) in files.iter_mut().zip(identities) {
            input.identity = identity;
        }
        Ok(ledger)
    }

    fn entries_of(&self, files: &[Input]) -> impl Iterator<Item = Entry> {
        let mut dirs = ResolvedDirs::default();
        files.iter().map(move |input| {
            let path = match &input.origin {
                Origin::File(path, _) => {
                    self.in_project(&dirs.resolve(path).unwrap_or_else(|_| path.to_path_buf()))
                }
                Origin::Row(row) => self.in_project(Path::new(&row.table.source)),
                Origin::Object(..) => PathBuf::new(),
            };
            Entry {
                is_latest: true,
                is_row: matches!(input.origin, Origin::Row(_)),
                variant: self.variant.clone(),
                id: input.id.clone(),
                path: encoded_path(&path),
            }
        })
    }

    fn in_project(&self, path: &Path) -> PathBuf {
        path.trim_prefix(&self.project).to_owned()
    }

    /// Records these versions as the latest ones of their inputs.
    pub(super) fn record(&self, files: &[Input]) -> Result<()> {
        let latest: HashMap<u64, &ItemId> = files
            .iter()
            .map(|input| (input.identity, &input.id))
            .collect();
        let keep = |entry: &mut Entry| {
            let id = latest.get(&entry.identity()).copied();
            entry.is_latest &= id.is_none();
            id != Some(&entry.id)
        };
        self.rewrite(keep, self.entries_of(files))
    }

    /// Narrows `obsolete` to the files that an earlier version of the same path wrote, and that nothing else needs.
    ///
    /// For state from before the ledger existed, `had_same_path` says whether the queue's own records are a proof.
    pub(super) async fn narrow(
        &self,
        obsolete: &mut Obsolete,
        queue: &impl Queue,
        files: &[Input],
        had_same_path: impl Fn(&PublishedFile) -> bool,
    ) -> Result<()> {
        if obsolete.is_empty() {
            return Ok(());
        }
        let present = self.present(files);
        // For each version that has written such a file: the inputs that have had it.
        let mut owners: HashMap<ItemId, Vec<u64>> = obsolete
            .files()
            .map(|file| (file.written_for.clone(), Vec::new()))
            .collect();
        let mut others = Vec::new();
        self.each_entry(|entry| {
            let identity = entry.identity();
            if let Some(owners) = owners.get_mut(&entry.id) {
                owners.push(identity);
            }
            if entry.is_latest && !present.identities.contains(&identity) && !present.lacks(&entry)
            {
                others.push(entry);
            }
        })?;

        let ids: HashSet<&ItemId> = obsolete.files().map(|file| &file.input).collect();
        let inputs = self
            .entries_of(files)
            .filter(|entry| ids.contains(&entry.id));
        let inputs: HashMap<ItemId, Entry> =
            inputs.map(|entry| (entry.id.clone(), entry)).collect();
        let mut proven = Vec::new();
        obsolete.retain(|file| {
            // The output of a `reduce` has no input, and the queue has compared the arguments of its call.
            let Some(input) = inputs.get(&file.input) else {
                return file.input.is_empty();
            };
            let owners = owners.entry(file.written_for.clone()).or_default();
            if owners.is_empty() && had_same_path(file) {
                owners.push(input.identity());
                proven.push(Entry {
                    is_latest: false,
                    id: file.written_for.clone(),
                    ..input.clone()
                });
            }
            owners.contains(&input.identity())
        });
        if !proven.is_empty() {
            self.rewrite(|_| true, proven.into_iter())?;
        }

        obsolete.spare(others.iter().map(|entry| decoded_path(&entry.path)));
        obsolete
            .spare_outputs_of(queue, &Vec::from_iter(others.iter().map(|entry| &entry.id)))
            .await
    }

    /// The versions that only inputs have had which no longer exist.
    pub(super) fn orphans(&self, files: &[Input]) -> Result<HashSet<ItemId>> {
        let present = self.present(files);
        let mut orphans = HashSet::new();
        let mut needed: HashSet<u64> = files.iter().map(|input| hash(&input.id)).collect();
        self.each_entry(|entry| {
            if present.lacks(&entry) {
                orphans.insert(entry.id);
            } else {
                needed.insert(hash(&entry.id));
            }
        })?;
        orphans.retain(|id| !needed.contains(&hash(id)));
        Ok(orphans)
    }

    pub(super) fn forget(&self, ids: &HashSet<ItemId>) -> Result<()> {
        self.rewrite(|entry| !ids.contains(&entry.id), std::iter::empty())
    }

    fn present(&self, files: &[Input]) -> Present {
        let rows = self.entries_of(files).take_while(|entry| entry.is_row);
        Present {
            identities: files.iter().map(|input| input.identity).collect(),
            tables: rows.map(|row| (row.variant, row.path)).collect(),
        }
    }

    fn each_entry(&self, mut visit: impl FnMut(Entry)) -> Result<()> {
        let read = self
            .entries()
            .and_then(|mut entries| entries.try_for_each(|entry| entry.map(&mut visit)));
        read.with_context(|| format!("reading {} failed", self.path.display()))
    }

    /// A damaged line is skipped, so its version proves nothing.
    fn entries(&self) -> io::Result<impl Iterator<Item = io::Result<Entry>>> {
        let file = match File::open(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        let lines = file
            .into_iter()
            .flat_map(|file| BufReader::new(file).split(b'\n'));
        Ok(lines.filter_map(|line| line.map(|line| Entry::parse(&line)).transpose()))
    }

    fn rewrite(
        &self,
        keep: impl Fn(&mut Entry) -> bool,
        added: impl Iterator<Item = Entry>,
    ) -> Result<()> {
        let new_path = self.path.with_extension("new");
        self.write_to(&new_path, keep, added)
            .and_then(|file| durable_files::replace(file, &new_path, &self.path))
            .with_context(|| format!("writing {} failed", self.path.display()))
    }

    fn write_to(
        &self,
        path: &Path,
        keep: impl Fn(&mut Entry) -> bool,
        added: impl Iterator<Item = Entry>,
    ) -> io::Result<File> {
        let mut file = BufWriter::new(File::create(path)?);
        for entry in self.entries()? {
            let mut entry = entry?;
            if keep(&mut entry) {
                entry.write(&mut file)?;
            }
        }
        for entry in added {
            entry.write(&mut file)?;
        }
        Ok(file.into_inner()?)
    }
}

// === impl Entry ===

impl Entry {
    fn identity(&self) -> u64 {
        let (name, _) = split_input_id(&self.id).unwrap_or_default();
        hash(&[self.variant.as_str(), name, &self.path].join("\t"))
    }

    fn parse(line: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(line).ok()?.split('\t');
        Some(Self {
            is_latest: fields.next()? == "latest",
            is_row: fields.next()? == "row",
            variant: fields.next()?.into(),
            id: fields.next()?.into(),
            path: fields.next()?.to_owned(),
        })
    }

    /// Ids and encoded paths have no control characters.
    fn write(&self, file: &mut impl Write) -> io::Result<()> {
        let age = if self.is_latest { "latest" } else { "earlier" };
        let kind = if self.is_row { "row" } else { "file" };
        writeln!(
            file,
            "{age}\t{kind}\t{}\t{}\t{}",
            self.variant, self.id, self.path
        )
    }
}

// === impl Present ===

impl Present {
    /// Whether the input of an entry is known not to exist any more.
    fn lacks(&self, entry: &Entry) -> bool {
        if entry.path.is_empty() || self.identities.contains(&entry.identity()) {
            return false;
        }
        let is_removed_row = entry.is_row
            && self
                .tables
                .contains(&(entry.variant.clone(), entry.path.clone()));
        is_removed_row
            || decoded_path(&entry.path)
                .try_exists()
                .is_ok_and(|exists| !exists)
    }
}
