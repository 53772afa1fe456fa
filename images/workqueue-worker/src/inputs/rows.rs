//! Makes items of the lines of lists, and of the rows of CSV and JSON Lines files.
//!
//! An item has its row twice: as metadata, which commands use as `{meta.COLUMN}`, and as a small file. Name and id
//! come from the content, so the other rows stay known when rows are added, removed or sorted.

mod cells;
mod table;
#[cfg(test)]
mod tests;
mod text;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use clap::ArgGroup;
use encoding_rs::Encoding;
use queue::Meta;
use queue::exact::{SPELLING, keep_spelling, quote_long_numbers};
use queue::name::{encoded, hash, is_inside};
use serde_json::Value;

use super::named_files::Compared;

/// The name that stands for standard input.
pub(crate) const STDIN: &str = "-";
/// Longest row, which is the limit for metadata.
const ROW_BYTES_MAX: usize = 64 * 1024;
/// How much of a row is repeated in its default name.
const READABLE_CHARS_MAX: usize = 40;
/// Length of the checksum in a default name.
pub(crate) const CHECKSUM_DIGITS: usize = 12;
/// Longest name that file systems allow.
const NAME_BYTES_MAX: usize = 255;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Format {
    Lines,
    Csv,
    JsonLines,
}

/// Reads the files of one call.
pub(crate) struct RowReader {
    format: Format,
    delimiter: Option<u8>,
    encoding: Option<&'static Encoding>,
    /// Value of `--name`.
    name_template: Option<String>,
    rows: Vec<Row>,
    /// The columns of the table that is being read.
    columns: BTreeSet<String>,
    /// For the hash of each name: the index of its first row, and how many rows have it.
    names: HashMap<u64, (usize, u64)>,
}

/// A file with rows.
#[derive(Debug)]
pub(crate) struct Table {
    /// The name in messages.
    label: String,
    /// The absolute path or the URL. Empty for a pipe.
    pub(crate) source: String,
    format: Format,
    /// The columns of all rows, once these are read.
    columns: OnceLock<BTreeSet<String>>,
}

/// A line or row that becomes an item.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// Encoded file name that no other row of the call has.
    pub(crate) name: String,
    /// The name with numbers as a JSON writer spells them, if that differs. Stored ids have this form.
    normalized_name: Option<Box<str>>,
    /// Content of the item's file: the line, or the row as a JSON object.
    pub(crate) text: String,
    pub(crate) table: Arc<Table>,
    line: usize,
    /// The state of the files that the cells name, once the call has compared them.
    pub(crate) files: Compared,
}

/// A row as it stands in a file.
struct Record {
    /// Number of the line on which the row begins.
    line: usize,
    /// The text by which people recognise the row.
    label: String,
    text: String,
    meta: Meta,
}

/// The flags that choose a format and say how it is read.
#[derive(clap::Args, Clone, Debug, Default)]
#[group(skip)]
#[command(group = ArgGroup::new("rows").args(["lines", "csv", "jsonl"]))]
pub(crate) struct RowArgs {
    /// Create one item per line of the file, or of standard input for `-`. Commands get the line as {meta.line}
    #[arg(long, num_args = 0)]
    pub(crate) lines: bool,
    /// Create one item per row of a CSV file with a header. Commands get the columns as {meta.COLUMN}
    #[arg(long, num_args = 0)]
    csv: bool,
    /// Create one item per object of a JSON Lines file. Commands get its members as {meta.NAME}
    #[arg(long, num_args = 0)]
    jsonl: bool,
    /// File name for the item of a row, such as '{meta.id}.txt' or 'row-{number}' [default: the start of the row and a
    /// checksum]
    #[arg(long, value_name = "TEMPLATE", requires = "rows")]
    name: Option<String>,
    /// Character between the columns of --csv, or `tab` [default: a comma, semicolon or tab, as in the first row]
    #[arg(long, value_name = "CHARACTER", value_parser = table::parse_delimiter)]
    #[arg(requires = "rows", conflicts_with_all = ["lines", "jsonl"])]
    delimiter: Option<u8>,
    /// Encoding of a list or table without a byte order mark, such as windows-1252 [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = text::parse_encoding, requires = "rows")]
    encoding: Option<&'static Encoding>,
}

// === impl RowArgs ===

impl RowArgs {
    pub(crate) fn has_format(&self) -> bool {
        self.format().is_some()
    }

    /// Whether the call has rows of a table.
    pub(crate) fn has_table(&self) -> bool {
        self.csv || self.jsonl
    }

    /// Whether names depend on the order of the rows. Another row can then have the name of an earlier one.
    pub(crate) fn has_numbered_names(&self) -> bool {
        self.name.as_ref().is_some_and(|it| it.contains("{number}"))
    }

    fn format(&self) -> Option<Format> {
        let formats = [
            (self.lines, Format::Lines),
            (self.csv, Format::Csv),
            (self.jsonl, Format::JsonLines),
        ];
        formats
            .into_iter()
            .find_map(|(is_chosen, format)| is_chosen.then_some(format))
    }
}

// === impl RowReader ===

impl RowReader {
    /// Returns `None` if the flags choose no format.
    pub(crate) fn new(args: &RowArgs) -> Option<Self> {
        Some(Self {
            format: args.format()?,
            delimiter: args.delimiter,
            encoding: args.encoding,
            name_template: args.name.clone(),
            rows: Vec::new(),
            columns: BTreeSet::new(),
            names: HashMap::new(),
        })
    }

    /// Adds the rows of a file, or of standard input.
    pub(crate) fn add_file(&mut self, path: &Path) -> Result<()> {
        if path == Path::new(STDIN) {
            let mut bytes = Vec::new();
            io::stdin()
                .read_to_end(&mut bytes)
                .context("reading rows from standard input failed")?;
            return self.add("standard input", "", &bytes);
        }
        let file = path.display().to_string();
        let bytes =
            std::fs::read(path).with_context(|| format!("reading rows from {file} failed"))?;
        let source = std::fs::canonicalize(path).unwrap_or_default();
        self.add(&file, &source.to_string_lossy(), &bytes)
    }

    /// Adds the rows of the content of a file. Messages call the file `label`.
    pub(crate) fn add(&mut self, label: &str, source: &str, bytes: &[u8]) -> Result<()> {
        let table = Arc::new(Table {
            label: label.to_owned(),
            source: source.to_owned(),
            format: self.format,
            columns: OnceLock::new(),
        });
        let result = self.add_table(&table, bytes);
        table
            .columns
            .get_or_init(|| std::mem::take(&mut self.columns));
        result.with_context(|| label.to_owned())
    }

    pub(crate) fn into_rows(mut self) -> Vec<Row> {
        self.rows.shrink_to_fit();
        self.rows
    }

    fn add_table(&mut self, table: &Arc<Table>, bytes: &[u8]) -> Result<()> {
        let text = text::decode(bytes, self.encoding)?;
        if self.format == Format::Csv {
            return table::read(&text, self.delimiter, |record| self.add_row(table, record));
        }
        let lines = (1..).zip(text.lines());
        for (number, line) in lines.filter(|(_, line)| !line.trim().is_empty()) {
            let record = match self.format {
                Format::Lines => Record::of_line(number, line),
                _ => Record::of_json(number, line)?,
            };
            self.add_row(table, record)?;
        }
        Ok(())
    }

    fn add_row(&mut self, table: &Arc<Table>, mut record: Record) -> Result<()> {
        let line = record.line;
        let name = self.name(&record).with_context(|| format!("line {line}"))?;
        ensure!(
            record.text.len() <= ROW_BYTES_MAX,
            "line {line} has more than 64 KiB; put such texts into files of their own"
        );

        let has_spelling = record.meta.remove(SPELLING).is_some();
        let normalized_name = self
            .name_template
            .as_ref()
            .filter(|_| has_spelling)
            .and_then(|it| record.name_from(it, self.rows.len() + 1).ok());
        self.columns
            .extend(record.meta.into_iter().map(|(column, _)| column));
        self.rows.push(Row {
            // The copies have no spare capacity.
            name: name.as_str().to_owned(),
            normalized_name: normalized_name.map(Into::into),
            text: record.text.as_str().to_owned(),
            table: Arc::clone(table),
            line,
            files: Compared::default(),
        });
        Ok(())
    }

    /// Gives a row a name that no other row has.
    fn name(&mut self, record: &Record) -> Result<String> {
        let name = match &self.name_template {
            Some(template) => record.name_from(template, self.rows.len() + 1)?,
            None => record.default_name(),
        };
        let key = self.names.hasher().hash_one(&name);
        let (first, count) = self.names.entry(key).or_insert((self.rows.len(), 0));
        *count += 1;
        if self.name_template.is_some() {
            ensure!(
                *count == 1,
                "--name gives this row the same name {name} as {}; use a column whose values differ, or \
                 add {{number}}",
                self.rows[*first].place()
            );
            return Ok(name);
        }

        let extension = if self.format == Format::Lines {
            "txt"
        } else {
            "json"
        };
        Ok(match count {
            1 => format!("{name}.{extension}"),
            _ => format!("{name}-{count}.{extension}"),
        })
    }
}

// === impl Table ===

impl Table {
    fn has_column(&self, name: &str) -> bool {
        self.columns.get().is_some_and(|it| it.contains(name))
    }
}

// === impl Row ===

impl Row {
    /// The columns. They are not stored, because a map needs many times the memory of the text.
    pub(crate) fn meta(&self) -> Meta {
        let line = self.text.trim_suffix('\n');
        match self.table.format {
            Format::Lines => Record::of_line(self.line, line).meta,
            Format::Csv => serde_json::from_str(line).unwrap_or_default(),
            Format::JsonLines => Record::of_json(self.line, line).map_or_default(|it| it.meta),
        }
    }

    /// The `used` columns that only other rows of the table have. `None` for a line.
    pub(crate) fn absent_columns(
        &self,
        meta: &Meta,
        used: &BTreeSet<String>,
    ) -> Option<Vec<String>> {
        let is_absent = |it: &&String| !meta.contains_key(*it) && self.table.has_column(it);
        self.is_in_table()
            .then(|| used.iter().filter(is_absent).cloned().collect())
    }

    fn is_in_table(&self) -> bool {
        self.table.format != Format::Lines
    }

    /// For the row of a table that has its default name: the readable start of that name, and its checksum.
    pub(crate) fn default_name_parts(&self) -> Option<(&str, String)> {
        let checksum = checksum_in_name(&self.text);
        let (start, _) = self.name.split_once(&format!("-{checksum}"))?;
        self.is_in_table().then_some((start, checksum))
    }

    pub(crate) fn name_in_id(&self) -> &str {
        self.normalized_name.as_deref().unwrap_or(&self.name)
    }

    /// The file and the line, for messages.
    pub(crate) fn place(&self) -> String {
        format!("{}: line {}", self.table.label, self.line)
    }
}

// === impl Record ===

impl Record {
    fn of_line(number: usize, line: &str) -> Self {
        Self {
            line: number,
            label: line.to_owned(),
            text: format!("{line}\n"),
            meta: Meta::from_iter([("line".to_owned(), line.into())]),
        }
    }

    fn of_json(number: usize, line: &str) -> Result<Self> {
        const EXPECTED: &str =
            "--jsonl needs a whole JSON object on each line, as `jq -c '.[]'` writes them";
        let mut meta = match serde_json::from_slice(&quote_long_numbers(line.as_bytes())) {
            Ok(Value::Object(meta)) => meta,
            Ok(_) => bail!("line {number} is not an object; {EXPECTED}"),
            Err(error) => bail!(
                "line {number} is not valid JSON at column {}; {EXPECTED}",
                error.column()
            ),
        };
        let label = meta
            .keys()
            .next()
            .map(|name| queue::pipeline::text(&meta, name));
        keep_spelling(&mut meta, line);
        Ok(Self {
            line: number,
            label: label.unwrap_or_default(),
            text: format!("{}\n", line.trim()),
            meta,
        })
    }

    /// The first words of the row, and a checksum of all of it.
    fn default_name(&self) -> String {
        let words: Vec<&str> = self
            .label
            .split(|c: char| !c.is_alphanumeric())
            .filter(|word| !word.is_empty())
            .collect();
        let start: String = words.join("-").chars().take(READABLE_CHARS_MAX).collect();
        let start = if start.is_empty() {
            "row"
        } else {
            start.trim_end_matches('-')
        };
        format!("{start}-{}", checksum_in_name(&self.text))
    }

    fn name_from(&self, template: &str, number: usize) -> Result<String> {
        let empty_column = RefCell::new(None);
        let name = command_quoting::fill_argument(template, &|placeholder| {
            if placeholder == "number" {
                return Some(number.to_string().into());
            }
            let column = placeholder.strip_prefix("meta.");
            let value = column.map(|column| queue::pipeline::text(&self.meta, column));
            let value = value.filter(|value| !value.is_empty());
            if value.is_none() {
                empty_column.replace(Some(placeholder.to_owned()));
            }
            value.map(Into::into)
        });
        if let Some(placeholder) = empty_column.take() {
            bail!(
                "--name has {{{placeholder}}}, but the row has no such value; there are {{number}}, {}",
                placeholders(self.meta.keys())
            );
        }

        let is_usable = |part: &[u8]| !matches!(part, b"" | b".") && part.len() <= NAME_BYTES_MAX;
        let has_usable_parts = name.as_bytes().split(|byte| *byte == b'/').all(is_usable);
        let name = encoded(name.as_bytes());
        ensure!(
            has_usable_parts && is_inside(&name) && name.len() <= 3 * NAME_BYTES_MAX,
            "--name gives {name:?}, which is too long or not a relative file name; use another column, or {{number}}"
        );
        Ok(name)
    }
}

fn checksum_in_name(text: &str) -> String {
    format!("{:0CHECKSUM_DIGITS$x}", hash(text) & 0xffff_ffff_ffff)
}

/// Returns a warning for each file in which rows lack a column that a stage has `used`.
///
/// # Errors
/// No row of a table has the column, as after a typing error or in a table without its header.
pub(crate) fn check_columns<'a>(
    used: &BTreeSet<&str>,
    rows: impl Iterator<Item = (&'a Row, Meta)>,
) -> Result<Vec<String>> {
    let mut gaps: BTreeMap<(&str, &str), Vec<&Row>> = BTreeMap::new();
    for (row, meta) in rows {
        for column in used.iter().filter(|column| !meta.contains_key(**column)) {
            if !row.table.has_column(column) {
                let columns = meta
                    .keys()
                    .chain(row.table.columns.get().into_iter().flatten());
                bail!(
                    "{{meta.{column}}} is used, but the rows have only {}; correct that name or the header of {}",
                    placeholders(BTreeSet::from_iter(columns).into_iter()),
                    row.table.label
                );
            }
            gaps.entry((&row.table.label, column))
                .or_default()
                .push(row);
        }
    }

    let mut warnings = Vec::new();
    for ((_, column), rows) in gaps {
        let others = match rows.len() - 1 {
            0 => String::new(),
            1 => format!(" (so does line {})", rows[1].line),
            count => format!(" (so do {count} later rows)"),
        };
        warnings.push(format!(
            "warning: {} lacks the column {column:?}{others}; the command gets an empty text for {{meta.{column}}}",
            rows[0].place()
        ));
    }
    Ok(warnings)
}

fn placeholders<'a>(columns: impl Iterator<Item = &'a String>) -> String {
    let placeholders: Vec<String> = columns
        .filter(|column| *column != SPELLING)
        .map(|column| format!("{{meta.{column}}}"))
        .collect();
    placeholders.join(", ")
}
