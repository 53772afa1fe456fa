//! `run --each` for the lines of a list or the rows of a table.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use management::lock;
use queue::name::decoded;
use queue::{Content, File, Submitted};

use super::results::NamedOutputs;
use super::{Each, Planned, STATE, item_id, quoted};
use crate::rows::{Row, RowReader, ensure_columns};

const NOTHING: &str = "nothing was run";
/// Folder in that of the queue to which the commands of `--dry-run` and `--joblog` write their rows.
const SHOWN_ROWS: &str = "rows";

/// Reads the rows of IN. Returns `None` if no flag asks for rows.
pub(super) fn read(matches: &ArgMatches, input: Option<&PathBuf>) -> Result<Option<Vec<Row>>> {
    let Some(input) = input else { return Ok(None) };
    let Some(mut reader) = RowReader::new(matches) else {
        ensure!(
            !input.is_file(),
            "{} is not a folder; to run the command for each of its lines or rows, add --lines, --csv or --jsonl",
            input.display()
        );
        return Ok(None);
    };
    reader.add_file(input).context(NOTHING)?;
    Ok(Some(reader.into_rows()))
}

impl Each {
    pub(super) fn plan_rows(&self, rows: &[Row]) -> Result<Vec<Planned>> {
        ensure_columns(&self.command, rows.iter().map(|row| &row.meta)).context(NOTHING)?;
        Ok(rows.iter().map(|row| self.plan_row(row)).collect())
    }

    /// The command of a row as one would type it. The file of a row exists only while the worker runs its command, so
    /// a command that reads this file begins by writing it.
    pub(super) fn shown_for_row(&self, submitted: &Submitted, name: &str, text: &str) -> String {
        let name = decoded(name);
        let name = Path::new(OsStr::from_bytes(&name));
        let path = self.output.join(STATE).join(SHOWN_ROWS).join(name);
        let command = self.shown_for_file(submitted, &path);
        let reads_file = command != self.shown_for_file(submitted, &self.input.join(name));
        if !reads_file {
            return command;
        }

        let folder = quoted(path.parent().unwrap_or(&path).as_os_str());
        let text = quoted(OsStr::new(&escaped_for_printf(text)));
        let path = quoted(path.as_os_str());
        format!("mkdir -p {folder} && printf %b {text} > {path} && {command}")
    }

    fn plan_row(&self, row: &Row) -> Planned {
        // Another command makes other outputs.
        let version = format!("{} {:?}", row.text, self.command);
        let submitted = Submitted {
            id: item_id(&row.name, &version),
            files: vec![File {
                name: row.name.clone(),
                size: row.text.len() as u64,
                content: Content::Text(row.text.clone()),
                ..File::default()
            }],
            meta: row.meta.clone(),
            ..Submitted::default()
        };
        lock(&self.known).insert(submitted.id.clone());

        // Only messages show this path. The file of a row is written when its command starts.
        let path = self.input.join(OsStr::from_bytes(&decoded(&row.name)));
        let outputs = self.with_paths(&submitted, &path, |item_paths| {
            NamedOutputs::new(&self.command, item_paths)
        });
        Planned {
            submitted,
            outputs,
            path,
            at_rest: true,
        }
    }
}

/// A text as `printf %b` reads it, without the line breaks and tabs that a job log cannot hold.
fn escaped_for_printf(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\\' => escaped.push_str(r"\\"),
            '\n' => escaped.push_str(r"\n"),
            '\0'..='\x1f' => escaped.push_str(&format!(r"\0{:03o}", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    escaped
}
