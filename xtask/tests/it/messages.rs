//! Messages for users do not show the `Debug` format of Rust's types.

use crate::{files, read};

/// `{name:?}` is fine for a text, which it puts in quotes. For other values it shows the names of Rust's types.
#[test]
fn messages_have_no_debug_format() {
    let mut found = Vec::new();
    for path in files().iter().filter(|path| is_product(path)) {
        let source = read(path);
        let code = source.lines().take_while(|line| *line != "mod tests {");
        for (number, line) in code.enumerate().filter(|(_, line)| has_debug_format(line)) {
            found.push(format!("{path}:{}: {line}", number + 1));
        }
    }
    assert!(
        found.is_empty(),
        "write these values with Display:\n{}",
        found.join("\n")
    );
}

#[test]
fn debug_format_is_found() {
    for line in [
        "    ?answer,",
        "info!(?a, \"b\");",
        "warn!(a = ?b.c, \"d\");",
        "bail!(\"a: {error:?}\")",
    ] {
        assert!(has_debug_format(line), "{line}");
    }
    for line in [
        "let a = b(c?, d)?;",
        "fn a(b: impl ?Sized)",
        "\"(?i) add ?pause=1 to {name:?}\"",
    ] {
        assert!(!has_debug_format(line), "{line}");
    }
}

/// Whether a line of Rust logs a field with `?`, or formats an error or a result with `:?`.
fn has_debug_format(line: &str) -> bool {
    const NO_TEXTS: [&str; 9] = [
        "answer", "cause", "ended", "error", "failure", "outcome", "refusal", "reply", "result",
    ];
    if NO_TEXTS
        .iter()
        .any(|name| line.contains(&format!("{{{name}:?}}")))
    {
        return true;
    }
    line.match_indices('?').any(|(at, _)| {
        let before = &line[..at];
        let begins_field =
            before.trim().is_empty() || ["!(", ", ", " = "].iter().any(|end| before.ends_with(end));
        begins_field && line[at + 1..].starts_with(|next: char| next.is_ascii_lowercase())
    })
}

fn is_product(path: &str) -> bool {
    let of_product = path.starts_with("images/") || path.starts_with("crates/");
    let is_test = [
        "/tests/",
        "/tests.rs",
        "/simulation",
        "crates/testing/",
        "/fuzz/",
    ];
    of_product
        && path.contains("/src/")
        && path.ends_with(".rs")
        && !is_test.iter().any(|part| path.contains(part))
}
