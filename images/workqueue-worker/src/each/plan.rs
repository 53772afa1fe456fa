//! Finds the inputs of `run --each`, and checks their commands before any of them runs.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::hash::BuildHasher;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use command_quoting::NameInProgram;
use queue::call::{Batch, InputKeys};
use queue::id::shortened_input_id;
use queue::name::{decoded_path, encoded_path, hash};
use queue::{Again, Content, File, Item, ItemId, Meta, Submitted};

use super::Each;
use super::own_edits::{Author, Edit};
use super::rows::NOTHING;
use crate::inputs::fingerprint::{FileContent, Fingerprint};
use crate::inputs::rows::{Row, check_columns};
use crate::inputs::walk::{self, FileStatus, FoundFile, Skipped, Stamp, walk};
use crate::rerun::named::{self, NamedOutputs};

/// A file that has not changed for this time is complete.
const AT_REST: Duration = Duration::from_secs(1);

/// A file or a row. A run keeps all of them in memory, so items and paths are derived on demand.
pub(crate) struct Planned {
    pub(crate) id: ItemId,
    input: Input,
    /// The file has not changed for a while, so no other program is writing it.
    pub(crate) at_rest: bool,
    /// The file is done and unchanged, so the call does not submit it.
    pub(crate) is_settled: bool,
    /// The plain id and the record of a file that is as the command of the item `id` has left it.
    pub(super) edit: Option<Box<(ItemId, Edit)>>,
}

enum Input {
    File {
        name: Box<str>,
        size: u64,
        content: FileContent,
    },
    Row {
        index: usize,
    },
}

impl Planned {
    /// Whether a user may have saved the file while its command ran.
    pub(crate) fn is_doubtful(&self) -> bool {
        matches!(self.edit.as_deref(), Some((_, edit)) if edit.author == Author::Unknown)
    }

    pub(super) fn row_index(&self) -> Option<usize> {
        match self.input {
            Input::Row { index } => Some(index),
            Input::File { .. } => None,
        }
    }

    /// `None` for a row.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        match &self.input {
            Input::File { content, .. } => Some(content.stamp),
            Input::Row { .. } => None,
        }
    }

    /// How many bytes must be read for the input's fingerprint.
    pub(crate) fn unread_bytes(&self) -> u64 {
        match &self.input {
            Input::File { size, content, .. } if content.is_unread() => *size,
            _ => 0,
        }
    }
}

impl Each {
    /// Finds all files that are to be processed, in the order of their names.
    ///
    /// # Errors
    /// The directory cannot be read, or two files would have the same output.
    pub(crate) fn plan(&self) -> Result<Vec<Planned>> {
        let mut planned = match &self.rows {
            Some(rows) => self.plan_rows(rows)?,
            None => self.plan_dir()?,
        };
        self.check_commands(&planned)?;

        if self.only_missing {
            let outputs_of = |planned: &Planned| self.named_outputs(&self.item(planned));
            let outputs: Vec<_> = planned.iter().map(outputs_of).collect();
            let existing = named::existing(outputs.iter());
            planned.retain(|it| !outputs_of(it).are_among(&existing));
            self.count_skipped(outputs.len() - planned.len());
        }
        Ok(planned)
    }

    fn plan_rows(&self, rows: &[Row]) -> Result<Vec<Planned>> {
        let columns = rows.iter().map(|row| (row, row.meta()));
        let used = self.used_keys.iter().map(String::as_str).collect();
        for warning in check_columns(&used, columns).context(NOTHING)? {
            self.display.message(&warning);
        }
        Ok((0..rows.len()).map(|index| self.plan_row(index)).collect())
    }

    pub(super) fn plan_row(&self, index: usize) -> Planned {
        let row = self.row(index);
        Planned {
            id: self.register(self.plain_id(row.name_in_id(), &row.text)),
            input: Input::Row { index },
            at_rest: true,
            is_settled: false,
            edit: None,
        }
    }

    fn plan_dir(&self) -> Result<Vec<Planned>> {
        if let Some(key) = self.used_keys.first() {
            bail!(
                "{NOTHING}: the command has {{meta.{key}}}, but files have no metadata; add --lines, --csv or --jsonl"
            );
        }
        let found = walk(&self.input, &self.filter, &[&self.output])
            .with_context(|| format!("reading the directory {} failed", self.input.display()))?;
        walk::print_skipped(&found.skipped);
        if found.files.is_empty() && self.filter.has_include() {
            let input = self.input.display();
            self.display
                .message(&format!("no file in {input} matches --include"));
        }
        let has_errors = found.skipped.iter().any(Skipped::is_error);
        self.has_unreadable.store(has_errors, Ordering::Relaxed);

        let plan = |file: FoundFile| self.plan_file(&encoded_path(&file.name), file.status);
        Ok(found.files.into_iter().map(plan).collect())
    }

    /// Describes a file again that was being written before. There is no value if the file is gone.
    pub(crate) fn plan_again(&self, planned: &Planned) -> Option<Planned> {
        let metadata = fs::metadata(self.path(planned)).ok()?;
        Some(self.plan_file(self.name(planned), FileStatus::from(&metadata)))
    }

    fn plan_file(&self, name: &str, status: FileStatus) -> Planned {
        let plain_id = self.plain_id(name, &status.version());
        let mut content = FileContent::unread(status.stamp);
        let edit = self.own_edits.get(&plain_id).filter(|edit| {
            let path = self.input.join(decoded_path(name));
            content.distinguish(&path, &plain_id, edit.result).is_none()
        });
        let (id, edit) = match edit {
            Some(edit) => (edit.item.clone(), Some(Box::new((plain_id, edit.clone())))),
            None => (plain_id, None),
        };
        Planned {
            id: self.register(id),
            input: Input::File {
                name: name.into(),
                size: status.size,
                content,
            },
            // A modification time in the future is ignored.
            at_rest: edit.is_some() || status.age().is_none_or(|age| age >= AT_REST),
            is_settled: false,
            edit,
        }
    }

    /// Gives a file another id if its content differs from that of the known file with its id.
    pub(super) fn distinguish(&self, planned: &mut Planned, known: Fingerprint) {
        let path = self.path(planned);
        if planned.edit.is_none()
            && let Input::File { content, .. } = &mut planned.input
            && let Some(id) = content.distinguish(&path, &planned.id, known)
        {
            self.known.lock().remove(&hash(&planned.id));
            planned.id = self.register(id);
        }
    }

    /// Notes that this version of an input exists.
    fn register(&self, id: ItemId) -> ItemId {
        self.known.lock().insert(hash(&id));
        id
    }

    pub(super) fn plain_id(&self, name: &str, version: &str) -> ItemId {
        // Another command makes other outputs.
        shortened_input_id(name, &format!("{version} {}", self.command_in_ids))
    }

    fn row(&self, index: usize) -> &Row {
        &self.rows.as_deref().unwrap_or_default()[index]
    }

    fn name<'a>(&'a self, planned: &'a Planned) -> &'a str {
        match &planned.input {
            Input::File { name, .. } => name,
            Input::Row { index } => &self.row(*index).name,
        }
    }

    /// For a row, only messages show this path. The file of a row is written when its command starts.
    pub(crate) fn path(&self, planned: &Planned) -> PathBuf {
        self.input.join(decoded_path(self.name(planned)))
    }

    pub(crate) fn file_name(&self, planned: &Planned) -> String {
        let path = self.path(planned);
        path.file_name().unwrap_or_default().display().to_string()
    }

    pub(crate) fn submitted(&self, planned: &Planned, batch: &Batch) -> Submitted {
        let keys = InputKeys {
            source: None,
            identity: hash(&format!("{} {}", self.command_in_ids, self.name(planned))),
            variant: None,
        };
        let mut submitted = batch.complete(self.without_fingerprint(planned), keys);
        if batch.has_fingerprints
            && let Input::File { content, .. } = &planned.input
        {
            submitted.fingerprint = content.fingerprint(&self.path(planned));
        }
        if let Some(row) = planned.row_index().map(|index| self.row(index)) {
            submitted.absent_columns = row.absent_columns(&submitted.meta, &self.used_keys);
            submitted.fingerprint = row.files.fingerprint.to_string();
            submitted.again = row.files.has_changed.then_some(Again::All);
        }
        submitted
    }

    pub(super) fn without_fingerprint(&self, planned: &Planned) -> Submitted {
        let (size, content, meta) = match planned.input {
            Input::File { size, .. } => {
                let path = encoded_path(&self.path(planned));
                (size, Content::Path(path), Meta::new())
            }
            Input::Row { index } => {
                let row = self.row(index);
                let size = row.text.len() as u64;
                (size, Content::Text(row.text.clone()), row.meta())
            }
        };
        Submitted {
            id: planned.id.clone(),
            files: vec![File {
                name: self.name(planned).to_owned(),
                size,
                content,
                ..File::default()
            }],
            meta,
            ..Submitted::default()
        }
    }

    /// The parts of an input's item that placeholders use.
    pub(super) fn item(&self, planned: &Planned) -> Item {
        let submitted = self.without_fingerprint(planned);
        Item {
            id: submitted.id,
            files: submitted.files.into(),
            meta: submitted.meta,
            ..Item::default()
        }
    }

    pub(super) fn named_outputs(&self, item: &Item) -> NamedOutputs {
        let path = self.input.join(decoded_path(item.input_name()));
        self.with_paths(item, &path, |paths| NamedOutputs::new(&self.command, paths))
    }

    /// Fails if two inputs have the same output, or if the name of a file would change the command.
    fn check_commands(&self, planned: &[Planned]) -> Result<()> {
        let mut inputs_by_output: HashMap<u64, &Planned> = HashMap::new();
        for input in planned {
            let path = self.path(input);
            let item = self.item(input);
            let command = match self.filled(&item, &path) {
                Ok(command) => command,
                // Only this item fails, when its turn comes.
                Err(error) if error.is_sqlite() && !self.dry_run => continue,
                Err(error) => bail!(
                    "{NOTHING}, because the command is not safe with the name of the file {}: {error}",
                    path.display()
                ),
            };

            let arguments = self.output_arguments(&command).into_iter();
            let together = self.with_paths(&item, &path, |paths| paths.outputs(&self.command));
            for mut outputs in arguments.map(|output| vec![output]).chain(together) {
                let key = inputs_by_output.hasher().hash_one(&outputs);
                if let Some(other) = inputs_by_output.insert(key, input)
                    && other.id != input.id
                {
                    bail!(
                        "{NOTHING}: {} and {} would both become {}; {}",
                        self.path(other).display(),
                        path.display(),
                        outputs.pop().unwrap_or_default().display(),
                        self.advice_for_names()
                    );
                }
            }
        }
        Ok(())
    }

    /// Explains how to write the command so that `a.png` and `a.jpg` have different outputs.
    fn advice_for_names(&self) -> String {
        const WITHOUT_EXTENSION: &str = "{out.}";
        const WORD_ENDS: [char; 8] = [' ', '\'', '"', ';', '|', '&', ')', '\n'];
        let mut outputs = self
            .command
            .iter()
            .filter_map(|word| Some(&word[word.find(WITHOUT_EXTENSION)?..]))
            .filter_map(|rest| rest.split(WORD_ENDS).next());
        match outputs.find(|output| *output != WITHOUT_EXTENSION) {
            Some(output) => {
                let longer = output.replace(WITHOUT_EXTENSION, "{out}");
                format!("write {longer} instead of {output} to get different names")
            }
            None => "put the new extension after {out}, as in {out}.jpg, to get different names"
                .to_owned(),
        }
    }

    /// The command of a file.
    pub(super) fn filled(&self, item: &Item, path: &Path) -> Result<Vec<OsString>, NameInProgram> {
        self.with_paths(item, path, |paths| paths.command(&self.command))
    }

    /// The arguments that are paths of outputs.
    fn output_arguments(&self, filled: &[OsString]) -> Vec<PathBuf> {
        self.command
            .iter()
            .zip(filled)
            .filter(|(word, path)| word.starts_with("{out") && *path != self.output.as_os_str())
            .map(|(_, path)| path.into())
            .collect()
    }
}
