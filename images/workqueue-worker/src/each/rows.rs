//! `run --each` for the lines of a list or the rows of a table.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use queue::Item;

use super::{Each, quoted};
use crate::inputs::rows::{Row, RowArgs, RowReader};
use crate::own_files::STATE_DIR;

pub(super) const NOTHING: &str = "nothing was run";
/// Directory in that of the queue to which the commands of `--dry-run` and `--joblog` write their rows.
const SHOWN_ROWS: &str = "rows";

/// Reads the rows of IN. Returns `None` if no flag selects a row format.
pub(super) fn read(args: &RowArgs, input: &Path) -> Result<Option<Vec<Row>>> {
    let Some(mut reader) = RowReader::new(args) else {
        ensure!(
            !input.is_file(),
            "{} is not a directory; to run the command for each of its lines or rows, add --lines, --csv or --jsonl",
            input.display()
        );
        return Ok(None);
    };
    reader.add_file(input).context(NOTHING)?;
    Ok(Some(reader.into_rows()))
}

impl Each {
    /// The command of a row as one would type it. The file of a row exists only while the worker runs its command, so
    /// a command that reads this file begins by writing it.
    pub(super) fn shown_for_row(&self, item: &Item, name: &Path, text: &str) -> String {
        let path = self.output.join(STATE_DIR).join(SHOWN_ROWS).join(name);
        let command = self.shown_for_file(item, &path);
        let reads_file = command != self.shown_for_file(item, &self.input.join(name));
        if !reads_file {
            return command;
        }

        let dir = quoted(path.parent().unwrap_or(&path).as_os_str());
        let text = quoted(OsStr::new(&escaped_for_printf(text)));
        let path = quoted(path.as_os_str());
        format!("mkdir -p {dir} && printf %b {text} > {path} && {command}")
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
