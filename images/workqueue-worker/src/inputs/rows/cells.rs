//! Splits a CSV or TSV text into rows and cells, and reports how each row uses quotation marks.
//!
//! The crate `csv` accepts any quoting, so each row is compared with the text that it came from.

use csv::{ReaderBuilder, StringRecord};

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    /// Whether quotation marks enclose values. Otherwise they are ordinary characters.
    pub(super) has_quoting: bool,
}

/// The values of a row, and the line on which the row begins.
pub(super) struct Cells {
    pub(super) line: usize,
    pub(super) values: Vec<String>,
    pub(super) quoting: Quoting,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Quoting {
    None,
    /// Each quotation mark that opens a value is closed at the end of that value.
    WellFormed,
    /// The quotation mark that opens a value on this line is not closed at the end of that value.
    Stray(usize),
}

impl Cells {
    fn has_stray_quote(&self) -> bool {
        matches!(self.quoting, Quoting::Stray(_))
    }
}

impl Dialect {
    /// The dialect of a text with this delimiter.
    ///
    /// TSV has no quoting, but spreadsheets, pandas and R apply that of CSV. So quoting applies unless a quotation mark is
    /// stray or swallows complete rows. With a quoted header it always applies.
    pub(super) fn detect(text: &str, delimiter: u8) -> Dialect {
        let [plain, quoted] = [false, true].map(|has_quoting| Dialect {
            delimiter,
            has_quoting,
        });
        let Some(header) = quoted.rows(text).next().filter(|_| delimiter == b'\t') else {
            return quoted;
        };
        let swallows_rows = || {
            let is_complete = |row: Cells| row.values.len() == header.values.len();
            let spans_lines = |row: Cells| row.values.iter().any(|value| value.contains('\n'));
            quoted.rows(text).any(spans_lines) && plain.rows(text).all(is_complete)
        };
        let has_quoting = header.quoting == Quoting::WellFormed
            || !(quoted.rows(text).any(|row| row.has_stray_quote()) || swallows_rows());
        if has_quoting { quoted } else { plain }
    }

    /// The rows that are not empty.
    pub(super) fn rows(self, text: &str) -> impl Iterator<Item = Cells> {
        let reader = ReaderBuilder::new()
            .delimiter(self.delimiter)
            .quoting(self.has_quoting)
            .has_headers(false)
            .flexible(true)
            .from_reader(text.as_bytes());
        // Text in memory with rows of any length cannot cause an error.
        let rows = reader.into_records().flatten().map(move |record| {
            // The position of a row is that of the empty lines before it.
            let (line, byte) = record
                .position()
                .map_or((1, 0), |at| (at.line(), at.byte()));
            let rest = &text[byte as usize..];
            let raw = rest.trim_start_matches(['\r', '\n']);
            let line = line as usize + rest.len() - raw.len();
            Cells {
                line,
                values: record.iter().map(str::to_owned).collect(),
                quoting: if self.has_quoting {
                    quoting_of(&record, raw, line)
                } else {
                    Quoting::None
                },
            }
        });
        rows.filter(|row| {
            row.has_stray_quote() || row.values.iter().any(|value| !value.trim().is_empty())
        })
    }
}

/// Compares a row with `raw`, the text from its beginning on.
fn quoting_of(record: &StringRecord, mut raw: &str, mut line: usize) -> Quoting {
    let mut quoting = Quoting::None;
    for value in record {
        let mut length = value.len();
        if let Some(quoted) = raw.strip_prefix('"') {
            // Spaces may stand on either side of the closing quotation mark.
            let content = value.trim_end_matches(' ').replace('"', "\"\"");
            let end = quoted
                .strip_prefix(&content)
                .map(|it| it.trim_start_matches(' '));
            if !end.is_some_and(|end| end.starts_with('"')) {
                return Quoting::Stray(line);
            }
            length += 2 + value.matches('"').count();
            line += value.matches('\n').count();
            quoting = Quoting::WellFormed;
        } else if opens_quotation_after_space(value) {
            return Quoting::Stray(line);
        }
        raw = raw.get(length + 1..).unwrap_or_default();
    }
    quoting
}

/// Whether a cell is the first half of a value such as `"a, b"`, which a space before it has left unquoted.
fn opens_quotation_after_space(value: &str) -> bool {
    value.trim_start_matches(' ').starts_with('"') && value.matches('"').count() == 1
}
