//! Counts signs of sentences that are hard to understand alone; docs/style.md explains them.
//!
//! Each limit is the number that the tree has. Lower it when you rewrite a text; never raise it.

use crate::{files, read};

/// Signs in Markdown, which includes the help of all flags and metrics.
const IN_DOCUMENTS_MAX: usize = 0;
/// Signs in the texts that programs print: errors, log lines, answers and pages.
const IN_MESSAGES_MAX: usize = 0;

/// First words that point to something outside the sentence.
const BEGINNINGS: [&str; 8] = ["It", "Its", "That", "What", "Who", "Whoever", "Of", "As"];

/// Words that hide who does something, or say a thing by what it is not.
const PHRASES: [&str; 8] = [
    "nobody",
    "somebody",
    "whoever",
    "is none",
    "are none",
    "what becomes of",
    "so much",
    "such a one",
];

#[test]
fn documents_are_understood_alone() {
    let mut found = Vec::new();
    for path in files().iter().filter(|path| path.ends_with(".md")) {
        let mut in_code = false;
        for (number, line) in read(path).lines().enumerate() {
            if line.trim_start().starts_with("```") {
                in_code = !in_code;
            }
            // Headings stand above their text and need no sentence.
            if in_code || line.starts_with('#') {
                continue;
            }
            // A cell of a table is read alone, and so is an item of a list.
            for text in without_code(line).split('|') {
                let text = text.trim().trim_start_matches(['-', '*', '#', '>', ' ']);
                if let Some(sign) = sign(text) {
                    found.push(format!("{path}:{}: {sign}: {text}", number + 1));
                }
            }
        }
    }
    assert_at_most(IN_DOCUMENTS_MAX, &found);
}

#[test]
fn messages_are_understood_alone() {
    let mut found = Vec::new();
    for path in files().iter().filter(|path| is_product(path)) {
        for (number, text) in texts(&read(path)) {
            if let Some(sign) = sign(&text) {
                found.push(format!("{path}:{number}: {sign}: {text}"));
            }
        }
    }
    assert_at_most(IN_MESSAGES_MAX, &found);
}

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

#[test]
fn signs_of_unclear_wording_are_found() {
    assert_eq!(sign("It was no use"), Some("begins with It".to_owned()));
    assert_eq!(sign("a name that is no flag"), Some("is no …".to_owned()));
    assert_eq!(sign("there is no run a"), None);
    assert_eq!(sign("tried no more"), Some("no more".to_owned()));
    assert_eq!(sign("Nobody listens"), Some("nobody".to_owned()));
    assert_eq!(sign("Itself a good start, with no more than two"), None);
    assert_eq!(without_code("a `It is` b"), "a … b");
    let source = "// \"no text\"\nlet a = ('\"', \"a \\\" b\", r#\"c \"d\" e\"#);\n";
    let expected = [(2, "a \\\" b".to_owned()), (2, "c \"d\" e".to_owned())];
    assert_eq!(texts(source), expected);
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

/// A line of Markdown without what stands between backticks.
fn without_code(line: &str) -> String {
    let mut parts = line.split('`');
    let mut text = parts.next().unwrap_or_default().to_owned();
    while let (Some(_code), Some(after)) = (parts.next(), parts.next()) {
        text.push('…');
        text.push_str(after);
    }
    text
}

fn assert_at_most(max: usize, found: &[String]) {
    assert!(
        found.len() <= max,
        "{} texts are hard to understand alone, and {max} were accepted; rewrite yours:\n{}",
        found.len(),
        found.join("\n")
    );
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

/// The first sign that a text needs to be written again.
fn sign(text: &str) -> Option<String> {
    let first = text.split(' ').next().unwrap_or_default();
    if BEGINNINGS.contains(&first) && text.len() > first.len() {
        return Some(format!("begins with {first}"));
    }

    let words: Vec<String> = text
        .split(|character: char| !character.is_alphanumeric() && character != '\'')
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect();
    let plain = format!(" {} ", words.join(" "));
    if let Some(phrase) = PHRASES
        .iter()
        .find(|phrase| plain.contains(&format!(" {phrase} ")))
    {
        return Some((*phrase).to_owned());
    }
    // "There is no run X" is plain; "X is no run" is not.
    if plain.matches(" is no ").count() > plain.matches(" there is no ").count() {
        return Some("is no …".to_owned());
    }
    let more = plain.matches(" no more ").count();
    let than = plain.matches(" no more than ").count();
    (more > than).then(|| "no more".to_owned())
}

/// The string literals of Rust source that hold at least two words, with their lines.
fn texts(source: &str) -> Vec<(usize, String)> {
    let bytes = source.as_bytes();
    let mut found = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let rest = &source[at..];
        let (text, length) = if rest.starts_with("//") {
            (None, rest.find('\n').unwrap_or(rest.len()))
        } else if let Some((text, length)) = raw_string(rest) {
            (Some(text), length)
        } else if rest.starts_with('"') {
            let end = end_of_string(rest);
            (Some(&rest[1..end]), end + 1)
        } else if rest.starts_with("'\"'") || rest.starts_with("'\\''") {
            (None, 3)
        } else {
            (None, rest.chars().next().map_or(1, char::len_utf8))
        };
        if let Some(text) = text.filter(|text| text.contains(' ')) {
            let line = source[..at].lines().count().max(1);
            found.push((line, text.to_owned()));
        }
        at += length;
    }
    found
}

/// The content and the length of `r"…"` or `r#"…"#`.
fn raw_string(rest: &str) -> Option<(&str, usize)> {
    let hashes = rest.strip_prefix('r')?;
    let count = hashes.len() - hashes.trim_start_matches('#').len();
    let content = hashes[count..].strip_prefix('"')?;
    let close = format!("\"{}", "#".repeat(count));
    let end = content.find(&close)?;
    Some((&content[..end], 1 + count + 1 + end + close.len()))
}

/// Where the closing quote of a string is.
fn end_of_string(rest: &str) -> usize {
    let mut escaped = false;
    for (at, byte) in rest.bytes().enumerate().skip(1) {
        match byte {
            b'"' if !escaped => return at,
            b'\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    rest.len() - 1
}
