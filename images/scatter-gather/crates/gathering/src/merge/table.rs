//! Compares and joins the tables of a route with `table-header: true`.

use std::cmp::Reverse;

use bytes::Bytes;

use crate::json::without_bom;
use crate::record::Record;

/// Maximum length of a header in an error message.
const SHOWN_BYTES_MAX: usize = 120;
const SEPARATORS: &[u8] = b",;\t|";

/// A response that begins with a header row.
struct Table {
    /// The header row without optional quotes. Separators within a name are escaped with a backslash.
    columns: Vec<u8>,
    rows: Bytes,
}

// === impl Table ===

impl Table {
    fn parse(body: &Bytes) -> Self {
        let text = without_blank_start(body);
        let mut columns = Vec::new();
        let mut in_quotes = false;
        let mut begins_name = true;
        let mut bytes = text.iter().copied().peekable();
        while let Some(mut byte) = bytes.next() {
            if byte == b'\r' {
                bytes.next_if_eq(&b'\n');
                byte = b'\n';
            }
            match byte {
                b'"' if in_quotes => match bytes.next_if_eq(&b'"') {
                    Some(quote) => columns.push(quote),
                    None => in_quotes = false,
                },
                b'"' if begins_name => in_quotes = true,
                b'\n' if !in_quotes => break,
                _ if in_quotes && SEPARATORS.contains(&byte) => columns.extend([b'\\', byte]),
                _ => columns.push(byte),
            }
            begins_name = SEPARATORS.contains(&byte);
        }

        let mut rows_start = text.len() - bytes.len();
        if in_quotes {
            // A quote that is never closed is part of a name, and must not turn all rows into a header.
            let line = text.split_inclusive(|byte| *byte == b'\n').next();
            rows_start = line.unwrap_or_default().len();
            columns = text[..rows_start].trim_ascii_end().to_vec();
        }
        Self {
            columns,
            rows: text.slice(rows_start..),
        }
    }
}

/// Whether a response has nothing but a byte order mark and white space.
pub(super) fn is_blank(record: &Record) -> bool {
    without_bom(&record.body).trim_ascii().is_empty()
}

/// The indices of the responses that lack the most common header, each with the reason. In a tie, the lowest shard
/// decides.
pub(super) fn with_other_columns(responses: &[(usize, &Record)]) -> Vec<(usize, String)> {
    let mut groups: Vec<(Vec<u8>, Vec<usize>)> = Vec::new();
    for (index, record) in responses.iter().filter(|(_, record)| !is_blank(record)) {
        let columns = Table::parse(&record.body).columns;
        match groups.iter_mut().find(|(known, _)| *known == columns) {
            Some((_, indices)) => indices.push(*index),
            None => groups.push((columns, vec![*index])),
        }
    }
    groups.sort_by_key(|(_, indices)| Reverse(indices.len()));

    let mut failures = Vec::new();
    for (columns, indices) in groups.iter().skip(1) {
        let reason = format!(
            "the leaf's response has the columns `{}`, and the responses of other shards have `{}`; if only the \
             first shard sends a header, set `table-header: false`",
            shown(columns),
            shown(&groups[0].0)
        );
        failures.extend(indices.iter().map(|index| (*index, reason.clone())));
    }
    failures
}

/// Joins tables with equal columns. Only the first table keeps its byte order mark and its header.
pub(super) fn joined(responses: &[&Record]) -> Vec<u8> {
    let bytes = responses.iter().map(|record| record.body.len() + 1);
    let mut body = Vec::with_capacity(bytes.sum());
    for record in responses {
        if body.is_empty() {
            body.extend_from_slice(&record.body);
        } else {
            body.extend_from_slice(&Table::parse(&record.body).rows);
        }
        if !body.ends_with(b"\n") {
            body.push(b'\n');
        }
    }
    body
}

fn without_blank_start(body: &Bytes) -> Bytes {
    let text = without_bom(body);
    let line_ends = text.iter().take_while(|byte| b"\r\n".contains(byte));
    text.slice(line_ends.count()..)
}

fn shown(columns: &[u8]) -> String {
    if columns.len() <= SHOWN_BYTES_MAX {
        return String::from_utf8_lossy(columns).into_owned();
    }
    format!("{}…", String::from_utf8_lossy(&columns[..SHOWN_BYTES_MAX]))
}
