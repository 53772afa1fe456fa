//! Reads a CSV file whose first row names the columns. A file that can be read in two ways is refused.

use anyhow::{Result, bail, ensure};
use queue::Meta;
use serde_json::Value;

use super::Record;
use super::cells::{Cells, Dialect, Quoting};

const DELIMITERS: [u8; 4] = *b",;\t|";

/// Reads the value of `--delimiter`.
pub(super) fn parse_delimiter(text: &str) -> Result<u8> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => bail!("expected one character, such as ';', or `tab`"),
    }
}

/// Calls `add` with each row after the header.
pub(super) fn read(
    text: &str,
    delimiter: Option<u8>,
    mut add: impl FnMut(Record) -> Result<()>,
) -> Result<()> {
    let (announced, text) = announced_delimiter(text);
    let delimiter = match delimiter.or(announced) {
        Some(delimiter) => delimiter,
        None => find_delimiter(text)?,
    };
    let dialect = Dialect::detect(text, delimiter);
    let mut rows = dialect.rows(text);
    let Some(header) = rows.next() else {
        return Ok(());
    };
    ensure_closed(&header)?;

    let mut columns = columns(&header)?;
    if has_row_names(text, dialect, &header) {
        columns.insert(0, "");
    }
    // People who type a table put a space after each comma.
    let has_spaces =
        header.values.len() > 1 && header.values[1..].iter().all(|name| name.starts_with(' '));
    for row in rows {
        ensure_closed(&row)?;
        add(record(&row, &columns, has_spaces)?)?;
    }
    Ok(())
}

fn ensure_closed(row: &Cells) -> Result<()> {
    if let Quoting::Stray(line) = row.quoting {
        bail!(
            "line {line} has a quotation mark that is never closed at the end of its value; put the whole value \
             into quotation marks, and write \"\" for each one inside"
        );
    }
    Ok(())
}

/// Whether the rows begin with names for which the header has no cell, as `write.table` of R saves them.
fn has_row_names(text: &str, dialect: Dialect, header: &Cells) -> bool {
    let is_named = |row: Cells| {
        let has_extra_value = row.values.len() == header.values.len() + 1;
        has_extra_value && row.quoting != Quoting::None
    };
    let has_last_value = |row: Cells| {
        row.values
            .last()
            .is_some_and(|value| !value.trim().is_empty())
    };
    header.quoting != Quoting::None
        && header.values.len() > 1
        && dialect.rows(text).skip(1).all(is_named)
        && dialect.rows(text).skip(1).any(has_last_value)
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

/// The only delimiter that divides the first row.
fn find_delimiter(text: &str) -> Result<u8> {
    const ROWS_COMPARED: usize = 50;
    let widths = |delimiter: u8| -> Vec<usize> {
        let rows = Dialect {
            delimiter,
            has_quoting: true,
        }
        .rows(text);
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

/// The names of the columns. Columns without a name must be empty, or stand before all others.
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
    let Cells { line, values, .. } = row;
    let width = columns
        .iter()
        .rposition(|name| !name.is_empty())
        .map_or(0, |last| last + 1);
    ensure!(
        values.len() >= width,
        "line {line} has {} of the {width} columns of the first row; add the missing ones, or remove the line",
        values.len()
    );
    let trimmed = values.iter().map(|value| value.trim());
    ensure!(
        trimmed.ne(columns.iter().copied()),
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
            // pandas and R write the index of a row there.
            Some(_) if label.is_none() => {}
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
