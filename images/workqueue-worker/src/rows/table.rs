//! Reads a CSV file whose first row names the columns. A file that can be read in two ways is refused.

use anyhow::{Result, bail, ensure};
use csv::ReaderBuilder;
use queue::Meta;
use serde_json::Value;

use super::Record;

const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// A last row that is added to the text. The parser accepts a quotation mark that is never closed, and then this row
/// becomes a part of a value.
const END: &str = "\0";

/// The values of a row, and the line on which the row begins.
struct Cells {
    line: usize,
    values: Vec<String>,
}

/// Reads the value of `--delimiter`.
pub(super) fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one character, such as ';', or `tab`"),
    }
}

pub(super) fn read(text: &str, delimiter: Option<u8>) -> Result<Vec<Record>> {
    let (announced, text) = announced_delimiter(text);
    let text = format!("{text}\n{END}");
    let delimiter = match delimiter.or(announced) {
        Some(delimiter) => delimiter,
        None => find_delimiter(&text)?,
    };

    let mut rows: Vec<Cells> = cells(&text, delimiter).collect();
    if let Some(last) = rows.pop().filter(|last| last.values != [END]) {
        bail!(
            "line {} has a quotation mark that is never closed; inside of quotation marks, write \"\" for one",
            last.line
        );
    }
    let Some((header, rows)) = rows.split_first() else {
        return Ok(Vec::new());
    };
    let columns = columns(header)?;
    // People who type a table put a space after each comma.
    let has_spaces =
        header.values.len() > 1 && header.values[1..].iter().all(|name| name.starts_with(' '));
    rows.iter()
        .map(|row| record(row, &columns, has_spaces))
        .collect()
}

/// Reads Excel's first line `sep=;`. The rest keeps the numbers of its lines.
fn announced_delimiter(text: &str) -> (Option<u8>, &str) {
    let first_line = text.lines().next().unwrap_or_default();
    match first_line.trim_matches('"').as_bytes() {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter] => {
            (Some(*delimiter), &text[first_line.len()..])
        }
        _ => (None, text),
    }
}

/// The rows that are not empty.
fn cells(text: &str, delimiter: u8) -> impl Iterator<Item = Cells> {
    let mut builder = ReaderBuilder::new();
    builder
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true);
    // Text in memory with rows of any length cannot cause an error.
    let records = builder
        .from_reader(text.as_bytes())
        .into_records()
        .flatten();
    let rows = records.map(|record| {
        // The position of a row is that of the empty lines before it.
        let (line, byte) = record
            .position()
            .map_or((1, 0), |at| (at.line(), at.byte()));
        let empty_lines = text
            .bytes()
            .skip(byte as usize)
            .take_while(|byte| *byte == b'\n');
        Cells {
            line: line as usize + empty_lines.count(),
            values: record.iter().map(str::to_owned).collect(),
        }
    });
    rows.filter(|row| row.values.iter().any(|value| !value.trim().is_empty()))
}

/// The only delimiter that divides the first row.
fn find_delimiter(text: &str) -> Result<u8> {
    const ROWS_COMPARED: usize = 50;
    let widths = |delimiter: u8| -> Vec<usize> {
        let rows = cells(text, delimiter).filter(|row| row.values != [END]);
        rows.take(ROWS_COMPARED)
            .map(|row| row.values.len())
            .collect()
    };
    let mut candidates: Vec<(u8, Vec<usize>)> = DELIMITERS.map(|it| (it, widths(it))).into();

    let divides_header = |widths: &[usize]| widths.first().is_some_and(|width| *width > 1);
    if !candidates.iter().any(|(_, widths)| divides_header(widths)) {
        let divides_last = |widths: &[usize]| widths.last().is_some_and(|width| *width > 1);
        let is_below_title = |widths: &[usize]| {
            divides_last(widths) || widths.iter().filter(|it| **it > 1).count() * 2 > widths.len()
        };
        if let Some((delimiter, _)) = candidates[1..]
            .iter()
            .find(|(_, widths)| is_below_title(widths))
        {
            bail!(
                "the first row has one column, but other rows have the delimiter {:?}; remove any title above the \
                 header. If the table has only one column, add `--delimiter ,`",
                char::from(*delimiter)
            );
        }
        return Ok(b',');
    }

    candidates.retain(|(_, widths)| divides_header(widths));
    if candidates.len() > 1 {
        candidates.retain(|(_, widths)| widths.iter().all(|width| *width == widths[0]));
    }
    match candidates[..] {
        [(delimiter, _)] => Ok(delimiter),
        _ => bail!(
            "the first row has several kinds of delimiters; name the right one, as in `--delimiter ';'`"
        ),
    }
}

/// The names of the columns. Columns without a name are allowed as long as they are empty.
fn columns(header: &Cells) -> Result<Vec<&str>> {
    let names: Vec<&str> = header.values.iter().map(|name| name.trim()).collect();
    for (index, name) in names.iter().enumerate() {
        ensure!(
            name.is_empty() || !names[..index].contains(name),
            "line {} has the name {name:?} twice; the first row must give each column a name of its own",
            header.line
        );
    }
    Ok(names)
}

fn record(row: &Cells, columns: &[&str], has_spaces: bool) -> Result<Record> {
    let Cells { line, values } = row;
    let width = columns
        .iter()
        .rposition(|name| !name.is_empty())
        .map_or(0, |last| last + 1);
    ensure!(
        values.len() >= width,
        "line {line} has {} of the {width} columns of the first row; add the missing ones, or remove the line",
        values.len()
    );
    ensure!(
        !values
            .iter()
            .map(|value| value.trim())
            .eq(columns.iter().copied()),
        "line {line} repeats the names of the columns; remove the line"
    );

    let mut meta = Meta::new();
    let mut label = None;
    for (index, value) in values.iter().enumerate() {
        let value = value
            .strip_prefix(' ')
            .filter(|_| has_spaces && index > 0)
            .unwrap_or(value);
        match columns.get(index) {
            Some(name) if !name.is_empty() => {
                label.get_or_insert(value);
                meta.insert((*name).to_owned(), value.into());
            }
            _ => ensure!(
                value.trim().is_empty(),
                "line {line} has {value:?} in column {}, which has no name in the first row; name the column, remove \
                 any title above the header, or put values that have the delimiter into quotation marks",
                index + 1
            ),
        }
    }
    Ok(Record {
        line: *line,
        label: label.unwrap_or_default().to_owned(),
        text: format!("{}\n", Value::Object(meta.clone())),
        meta,
    })
}
