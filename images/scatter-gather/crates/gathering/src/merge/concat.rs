//! Decides which responses the merger `concat` can join, and joins those that are not JSON: texts and binary data.

use std::cmp::Reverse;

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::error::MergeError;
use super::merged::Merged;
use super::table;
use crate::json::without_bom;
use crate::media::{essence, is_json_lines, parameter};
use crate::policy::Status;
use crate::record::Record;

/// Whether the texts of a route's leaves begin with a row that names the columns.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TableHeader {
    /// Each response begins with a header row, and the result has that row once.
    Present,
    /// Every row is data.
    Absent,
    /// The route does not say, so CSV and TSV need the parameter `header` in their `Content-Type` (RFC 4180, 3).
    ByContentType,
}

impl TableHeader {
    /// Whether a response begins with a header row. `None` for a table of which that is not known.
    fn is_in(self, record: &Record) -> Option<bool> {
        match self {
            Self::Present => Some(true),
            Self::Absent => Some(false),
            Self::ByContentType if !is_table(record) => Some(false),
            Self::ByContentType => match header_parameter(record)?.as_str() {
                "present" => Some(true),
                "absent" => Some(false),
                _ => None,
            },
        }
    }
}

/// A response with its index among the records of a request.
type Indexed<'r> = (usize, &'r Record);

/// Checks that a response is a list, a text or binary data.
pub(super) fn check(record: &Record, header: TableHeader) -> Result<(), MergeError> {
    let body = record.body.trim_ascii();
    if record.json && !body.starts_with(b"[") && body != b"null" {
        return Err(MergeError(
            "the leaf's response is JSON and not a list, as `concat` needs".to_owned(),
        ));
    }
    if header.is_in(record).is_none() {
        return Err(MergeError(
            "the leaf's response is a table whose first row may be a header or data; set \
             `table-header` to true or false in the route, or pass --table-header=true or \
             --table-header=false beside the URLs"
                .to_owned(),
        ));
    }
    Ok(())
}

/// The responses that cannot be joined with the others, by their indices among the records, each with the reason.
pub(super) fn incompatible(records: &[Record], header: TableHeader) -> Vec<(usize, String)> {
    let mut responses: Vec<Indexed<'_>> = records.iter().enumerate().collect();
    responses.retain(|(_, record)| record.has_content());
    if responses.iter().all(|(_, record)| record.json) {
        return Vec::new();
    }

    // A scatter-gather process whose leaves have nothing to add responds with `[]`, because it cannot know their type.
    // If all other responses are error pages, `[]` is the real response and keeps its vote.
    if responses.iter().any(|(_, record)| is_other_data(record)) {
        responses.retain(|(_, record)| !is_empty_list(record));
    }

    if are_declared_tables(responses.iter().map(|(_, record)| *record), header) {
        responses.retain(|(_, record)| !table::is_blank(record));
    }

    let mut incompatible = Vec::new();
    responses.retain(|(index, record)| match defect(record) {
        Some(reason) => {
            incompatible.push((*index, reason.to_owned()));
            false
        }
        None => true,
    });
    let media_type = |record: &Record| Some(record.content_kind());
    keep_majority(&mut responses, &mut incompatible, "type", media_type);
    keep_majority(&mut responses, &mut incompatible, "charset", charset);
    if header == TableHeader::ByContentType {
        keep_majority(
            &mut responses,
            &mut incompatible,
            "parameter `header`",
            header_parameter,
        );
    }
    if are_declared_tables(responses.iter().map(|(_, record)| *record), header) {
        incompatible.extend(table::with_other_columns(&responses));
    }
    incompatible
}

/// Whether the responses are tables with a header. File servers may send CSV with a binary type.
fn are_declared_tables<'r>(
    mut responses: impl Iterator<Item = &'r Record>,
    header: TableHeader,
) -> bool {
    responses.all(|record| {
        header.is_in(record) == Some(true)
            && !record.json
            && (is_text(record) || looks_like_text(record))
    })
}

fn looks_like_text(record: &Record) -> bool {
    let is_binary = |c: char| c.is_control() && !c.is_whitespace();
    std::str::from_utf8(&record.body).is_ok_and(|text| !text.contains(is_binary))
}

/// Moves the responses that differ from most others in a property to `incompatible`. A response without the property is
/// compatible with all others.
fn keep_majority(
    responses: &mut Vec<Indexed<'_>>,
    incompatible: &mut Vec<(usize, String)>,
    property: &str,
    value_of: impl Fn(&Record) -> Option<String>,
) {
    let mut counts: Vec<(String, usize)> = Vec::new();
    for value in responses.iter().filter_map(|(_, record)| value_of(record)) {
        match counts.iter_mut().find(|(known, _)| *known == value) {
            Some((_, count)) => *count += 1,
            None => counts.push((value, 1)),
        }
    }
    // In a tie, JSON wins and HTML loses. Otherwise the lowest shard decides.
    let usual = counts.iter().min_by_key(|(value, count)| {
        let is_json = value == Record::JSON_KIND;
        (Reverse(*count), !is_json, value == "text/html")
    });
    let Some((usual, _)) = usual else {
        return;
    };

    responses.retain(|(index, record)| match value_of(record) {
        Some(value) if value != *usual => {
            let reason = format!(
                "the leaf's response has the {property} {value}, and the responses of other shards have {usual}"
            );
            incompatible.push((*index, reason));
            false
        }
        _ => true,
    });
}

/// Whether a response is neither JSON nor of a type that servers and proxies use for error pages.
fn is_other_data(record: &Record) -> bool {
    const ERROR_PAGES: [&str; 5] = ["", "text/html", "text/plain", "text/xml", "application/xml"];
    !record.json && !ERROR_PAGES.contains(&essence(&record.kind).as_str())
}

fn is_empty_list(record: &Record) -> bool {
    let visible = record.body.iter().filter(|it| !it.is_ascii_whitespace());
    record.json && (visible.clone().eq(b"[]") || visible.eq(b"null"))
}

/// The reason why a response cannot be joined with any other, if there is one.
fn defect(record: &Record) -> Option<&'static str> {
    let is_wide = |charset: String| charset.starts_with("utf-16") || charset.starts_with("utf-32");
    if !record.json && declared_charset(record).is_some_and(is_wide) {
        return Some(
            "the leaf's response is in UTF-16 or UTF-32, which `concat` cannot join; let the leaf send UTF-8",
        );
    }
    if is_json_lines(&record.kind) && !record.body.ends_with(b"\n") {
        let body = without_bom(&record.body);
        let mut values = serde_json::Deserializer::from_slice(&body).into_iter::<IgnoredAny>();
        if values.any(|value| value.is_err_and(|error| error.is_eof())) {
            return Some("the leaf's response ends in the middle of a JSON value");
        }
    }
    None
}

/// Whether a response consists of lines of text. Other responses are binary, and no byte may be added to them.
fn is_text(record: &Record) -> bool {
    const ENDINGS: [&str; 7] = [
        "xml",
        "yaml",
        "csv",
        "json-seq",
        "javascript",
        "sql",
        "n-triples",
    ];
    let essence = essence(&record.kind);
    if essence.is_empty() {
        return looks_like_text(record);
    }
    if essence.ends_with("octet-stream") || essence.ends_with("protobuf") {
        // Some frameworks add a charset to every type.
        return false;
    }
    essence.starts_with("text/")
        || is_json_lines(&essence)
        || ENDINGS.iter().any(|ending| essence.ends_with(ending))
        || declared_charset(record).is_some_and(|charset| charset != "binary")
}

/// The charset that the `Content-Type` of a response names, in its usual spelling.
fn declared_charset(record: &Record) -> Option<String> {
    let charset = parameter(&record.kind, "charset")?.to_ascii_lowercase();
    Some(match charset.as_str() {
        "utf8" => "utf-8".to_owned(),
        "latin1" | "latin-1" => "iso-8859-1".to_owned(),
        _ => charset,
    })
}

/// The charset of a text. `None` if it does not matter: ASCII is the same in all charsets that `concat` accepts.
fn charset(record: &Record) -> Option<String> {
    if record.json || record.body.is_ascii() || !is_text(record) {
        return None;
    }
    declared_charset(record).or_else(|| match std::str::from_utf8(&record.body) {
        Ok(_) => Some("utf-8".to_owned()),
        Err(_) => Some("unknown".to_owned()),
    })
}

/// The result if the leaves have sent only empty tables, texts or files. It has their type.
pub(super) fn empty_result(records: &[Record], header: TableHeader) -> Option<Merged> {
    let mut with_content = records.iter().filter(|record| record.has_content());
    let has_lists = with_content.clone().next().is_some();
    if !with_content.all(is_empty_list) {
        return None;
    }

    // Beside `[]`, only the type of a table shows that the data is not JSON.
    let typed = records
        .iter()
        .find(|record| is_empty_data(record, header) && (!has_lists || is_table(record)))?;
    Some(Merged {
        kind: typed.kind.clone(),
        body: Bytes::new(),
        warnings: Vec::new(),
    })
}

/// Whether a response is empty, and its type describes the leaf's data. Frameworks add a default type to status 204,
/// or label any empty response as HTML, even if the leaf otherwise sends JSON.
pub(super) fn is_empty_data(record: &Record, header: TableHeader) -> bool {
    if record.status != Status::Ok || !record.body.is_empty() || record.kind.is_empty() {
        return false;
    }
    let is_default_html =
        header == TableHeader::ByContentType && essence(&record.kind) == "text/html";
    is_table(record) || (record.http != Some(204) && !record.json && !is_default_html)
}

/// Joins responses that are not JSON, after [`incompatible`] were removed. JSON responses among them are empty lists,
/// and are left out.
pub(super) fn joined_bodies<'r>(
    responses: impl Iterator<Item = &'r Record>,
    header: TableHeader,
) -> Merged {
    let mut responses: Vec<&Record> = responses.filter(|record| !record.json).collect();
    let body = if are_declared_tables(responses.iter().copied(), header) {
        if !responses.iter().all(|record| table::is_blank(record)) {
            responses.retain(|record| !table::is_blank(record));
        }
        table::joined(&responses)
    } else if responses.iter().all(|record| is_text(record)) {
        joined_texts(&responses)
    } else {
        let bodies: Vec<&[u8]> = responses.iter().map(|record| &record.body[..]).collect();
        bodies.concat()
    };

    // The label must come from a text whose charset matters, if there is one.
    let labelled = responses
        .iter()
        .min_by_key(|record| (record.body.is_ascii(), declared_charset(record).is_none()));
    Merged {
        kind: labelled.map_or_default(|it| it.kind.clone()),
        body: body.into(),
        warnings: Vec::new(),
    }
}

fn joined_texts(responses: &[&Record]) -> Vec<u8> {
    let bytes = responses.iter().map(|record| record.body.len() + 1);
    let mut body = Vec::with_capacity(bytes.sum());
    for record in responses {
        // Only the first text keeps its byte-order mark.
        if body.is_empty() {
            body.extend_from_slice(&record.body);
        } else {
            body.extend_from_slice(&without_bom(&record.body));
        }
        if !body.ends_with(b"\n") {
            body.push(b'\n');
        }
    }
    body
}

fn header_parameter(record: &Record) -> Option<String> {
    let value = parameter(&record.kind, "header").filter(|_| is_table(record))?;
    Some(value.to_ascii_lowercase())
}

fn is_table(record: &Record) -> bool {
    const TABLES: [&str; 3] = ["text/csv", "application/csv", "text/tab-separated-values"];
    TABLES.contains(&essence(&record.kind).as_str())
}
