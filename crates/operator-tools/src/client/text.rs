//! Helps to write the responses of the admin interface as human-readable text.

use serde_json::Value;

/// Stands for a value that the response lacks.
pub(crate) const MISSING: &str = "-";

/// Replaces the characters with which a text could control a terminal. Line breaks and tabs stay.
pub(crate) fn printable(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            safe.extend(character.escape_default());
        } else {
            safe.push(character);
        }
    }
    safe
}

/// A value without quotes. A missing value is a dash.
pub(crate) fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => MISSING.to_owned(),
        other => other.to_string(),
    }
}

/// A member that the response lacks is read as an empty text, and shown as a dash.
pub(crate) fn or_dash(text: &str) -> &str {
    if text.is_empty() { MISSING } else { text }
}

pub(crate) fn count(number: Option<u64>) -> String {
    number.map_or_else(|| MISSING.to_owned(), |number| number.to_string())
}

pub(crate) fn milliseconds(microseconds: u64) -> String {
    format!("{:.3} ms", microseconds as f64 / 1000.0)
}

/// Makes a row for [`table`].
#[must_use]
pub fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

/// Aligns rows that have the same number of cells.
#[must_use]
pub fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let columns = rows.first().map_or(0, Vec::len);
    // The last column is not filled up, because its cells may be very long.
    let widths: Vec<usize> = (0..columns.saturating_sub(1))
        .filter_map(width)
        .chain([0])
        .collect();
    let line = |row: &Vec<String>| {
        row.iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}", width = (*width).min(200)))
            .collect::<Vec<_>>()
            .join("  ")
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}
