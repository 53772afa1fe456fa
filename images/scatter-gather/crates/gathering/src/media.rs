//! Reads the header `Content-Type`.

/// The media type without its parameters, in lower case: `text/csv` for `Text/CSV; charset=utf-8`.
pub fn essence(content_type: &str) -> String {
    let essence = content_type.split(';').next().unwrap_or_default();
    essence.trim().to_ascii_lowercase()
}

/// The value of a parameter such as `charset`, without quotes. `Content-Disposition` has the same syntax.
pub fn parameter<'h>(header: &'h str, name: &str) -> Option<&'h str> {
    let (_, value) = header
        .split(';')
        .filter_map(|pair| pair.split_once('='))
        .find(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches('"'))
}

/// Whether a body of this type is a sequence of JSON values, usually one on each line.
pub fn is_json_lines(content_type: &str) -> bool {
    const TYPES: [&str; 8] = [
        "application/x-ndjson",
        "application/ndjson",
        "application/jsonl",
        "application/x-jsonl",
        "application/jsonlines",
        "application/x-jsonlines",
        "application/stream+json",
        "application/x-json-stream",
    ];
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    TYPES.iter().any(|kind| kind.eq_ignore_ascii_case(essence))
}
