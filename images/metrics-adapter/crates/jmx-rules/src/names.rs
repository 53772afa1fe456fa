//! Replaces characters that names of metrics and labels cannot have.

/// Suffixes that `jmx_exporter` 1.x removes from metric names, in the order in which they are
/// checked.
const RESERVED_SUFFIXES: [&str; 4] = ["_total", "_created", "_bucket", "_info"];

/// Replaces all characters but ASCII letters, digits and `:` with `_`. Runs of `_` become one, and
/// a leading digit gets `_` before it.
pub(super) fn safe(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 1);
    let mut underscore = false;
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        out.push('_');
    }
    for c in name.chars() {
        let kept = c.is_ascii_alphanumeric() || c == ':';
        if kept {
            out.push(c);
        } else if !underscore {
            out.push('_');
        }
        underscore = !kept;
    }
    out
}

/// The name of a label: as [`safe`], but a label has no colon.
pub(super) fn safe_label(name: &str) -> String {
    safe(name).replace(':', "_")
}

/// `threadCount` becomes `thread_count`, `testTCPTest` becomes `test_tcptest`.
pub(super) fn snake_case(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    let mut joined = true;
    for c in name.chars() {
        let upper = c.is_uppercase();
        if upper && !joined {
            out.push('_');
        }
        // Like Java, this replaces single characters, and leaves a character whose lower case has several ones.
        let mut lower = c.to_lowercase();
        match (lower.next(), lower.next()) {
            (Some(lower), None) => out.push(lower),
            _ => out.push(c),
        }
        joined = upper || c == '_';
    }
    out
}

/// Removes all reserved suffixes from a metric name.
pub(super) fn without_reserved_suffixes(name: &str) -> &str {
    let mut name = name;
    loop {
        let before = name;
        for end in RESERVED_SUFFIXES {
            if name == end {
                return &name[1..];
            }
            name = name.trim_suffix(end);
        }
        if name == before {
            return name;
        }
    }
}
