//! The baseline of the presets: plain patterns whose matches are replaced regardless of the surrounding text.
//!
//! Users of released versions rely on these patterns, and an uploaded secret cannot be taken back. So the other
//! rules only add to the baseline, and their exceptions for harmless text do not apply to it. Timestamps among card
//! numbers are the only exception.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::memchr;
use regex::bytes::Regex;

use crate::edit::{Edit, add_uncovered, merged, next_from};
use crate::presets::{ADDRESS, CARD, is_user_of_url};
use crate::{cards, fields};

/// Pattern of an address such as 10.0.0.1.
pub(crate) const IPV4: &str = r"(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?:25[0-5]|2[0-4]\d|1?\d?\d)){3}";
const NAMES: &str = "(?:password|passwd|secret|token|api_?key)";
/// Signs that belong to the text around a value, as in `(password: …).`
const PUNCTUATION: &[u8] = b"`()[]{}<>\\.:=";

struct Patterns {
    /// A token of a known format, or a name with its value.
    token: Regex,
    /// The beginning of a match of `token`, up to the value.
    field: Regex,
    /// A name at the end of a line, and the first word of the next line.
    prompt: Regex,
    /// The beginning of a line of YAML or of a stack trace, whose first word is not a value.
    nested: Regex,
    /// The name of a member in JSON.
    member: Regex,
    /// A value that only begins an object, a list or a text of several lines, or is the escaped end of `=>`.
    opening: Regex,
    /// Escapes that end the string in which a value stands, as in `\n\"`.
    closing: Regex,
    email: Regex,
    address: Regex,
    card: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    let regex = |text: &str| Regex::new(text).expect("a constant pattern, which the tests use");
    let field = format!(r#"{NAMES}["']?[ \t]*[=:][ \t]*"#);
    let tokens = [
        r"(?:bearer|basic)[ \t]+[a-z0-9._~+/=-]{8,}",
        r"eyJ[a-z0-9_-]+\.[a-z0-9_-]+\.[a-z0-9_-]*",
        r"(?:AKIA|ASIA)[A-Z0-9]{16}",
        r"gh[pousr]_[a-z0-9]{36,}",
        &format!(r#"{field}(?:"(?:[^"\\]|\\.)*"|'[^']*'|[^\s&,;}}"']+)"#),
    ];
    Patterns {
        token: regex(&format!(r"(?i-u)\b(?:{})", tokens.join("|"))),
        field: regex(&format!("(?i-u)^{field}")),
        prompt: regex(&format!(
            r#"(?i-u)\b{field}\r?\n\s*("(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s&,;}}"']+)"#
        )),
        nested: regex(r"(?-u)^(?:-|at|\S+:)(?:\s|$)"),
        member: regex(&format!(r"(?i-u)\b{NAMES}$")),
        opening: regex(r"(?-u)^(?:[|>][+-]?|[\[\]{]*|\\+u003[eE])$"),
        closing: regex(r"(?-u)(?:\\+r)?(?:\\+n)?\\*$"),
        email: regex(r"(?i-u)\b[a-z0-9._%+-]+@[a-z0-9-]+(?:\.[a-z0-9-]+)+\b"),
        address: regex(&format!(r"(?-u)\b{IPV4}\b")),
        card: regex(r"(?-u)\b\d(?:[ -]?\d){12,18}\b"),
    }
});

/// Adds the ranges that the preset `address` or `card` must replace.
pub(crate) fn find(preset: &str, line: &[u8], parts: &mut Vec<Range<usize>>) {
    let matches = |pattern: &'static Regex| pattern.find_iter(line).map(|found| found.range());
    match preset {
        ADDRESS => parts.extend(matches(&PATTERNS.address)),
        CARD => parts.extend(matches(&PATTERNS.card).filter(|digits| {
            cards::has_check_digit(&line[digits.clone()]) && !cards::has_timestamp(line, digits)
        })),
        _ => {}
    }
}

/// Returns the ranges that the preset `email` must replace. In `https://eve:secret@example.com`, the `@` stays, so
/// that the URL keeps its form.
pub(crate) fn emails(line: &[u8]) -> Vec<Range<usize>> {
    let mut parts = Vec::new();
    for found in PATTERNS.email.find_iter(line) {
        match memchr(b'@', found.as_bytes()) {
            Some(length) if is_user_of_url(line, found.start()) => {
                parts.push(found.start()..found.start() + length);
                parts.push(found.start() + length + 1..found.end());
            }
            _ => parts.push(found.range()),
        }
    }
    parts
}

/// Adds the replacements of the preset `token` that `edits` lack. `rule` is the index of that preset.
pub(crate) fn add_tokens(line: &[u8], rule: usize, edits: &mut Vec<Edit>) {
    let mut matches = PATTERNS.token.find_iter(line).peekable();
    if matches.peek().is_none() {
        return;
    }

    let known = merged(edits.clone());
    let further = matches.filter_map(|found| {
        let edit = match PATTERNS.field.find(found.as_bytes()) {
            Some(field) => {
                let value = found.start() + field.end()..found.end();
                value_edit(line, found.start(), value, &known)?
            }
            None => fields::edit(found.start(), found.range(), b""),
        };
        Some(Edit { rule, ..edit })
    });
    add_uncovered(edits, further.collect());
}

/// Adds the values that are one line below their names, as in `Enter password:\n…`. Only for the decoded text of one
/// string: in a file, the next line is another message.
pub(crate) fn add_tokens_below_names(text: &[u8], rule: usize, edits: &mut Vec<Edit>) {
    let mut matches = PATTERNS.prompt.captures_iter(text).peekable();
    if matches.peek().is_none() {
        return;
    }

    let known = merged(edits.clone());
    let further = matches.filter_map(|found| {
        let value = found.get(1)?.range();
        if PATTERNS.nested.is_match(&text[value.start..]) {
            return None;
        }
        let edit = value_edit(text, found.get(0)?.start(), value, &known)?;
        Some(Edit { rule, ..edit })
    });
    add_uncovered(edits, further.collect());
}

/// Whether the member of a JSON object with this name and value is a secret. In an object or a list, the baseline
/// covers only a number or a word that comes first in it.
pub(crate) fn is_secret_member(name: &[u8], value: &[u8]) -> bool {
    let is_text = value.starts_with(b"\"") && value.len() > 2;
    let is_bare = value
        .iter()
        .find(|byte| **byte != b'[')
        .is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
    (is_text || is_bare) && PATTERNS.member.is_match(name)
}

/// Returns the replacement for the `value` of the name at `name_at`. The name, the quotes and the syntax around the
/// value are not secret, and are kept. `known` has the merged replacements of the other rules.
fn value_edit(line: &[u8], name_at: usize, value: Range<usize>, known: &[Edit]) -> Option<Edit> {
    if matches!(line[value.start], b'"' | b'\'') {
        let inner = value.start + 1..value.end - 1;
        return (!inner.is_empty()).then(|| fields::edit(name_at, inner, b""));
    }

    let is_json = line[name_at..value.start].contains(&b'"');
    let value = without_syntax(line, value);
    let is_handled = next_from(known, value.start).is_some_and(|edit| replaces(edit, line, &value));
    if is_handled || PATTERNS.opening.is_match(&line[value.clone()]) {
        return None;
    }
    let quote: &[u8] = if is_json { b"\"" } else { b"" };
    Some(fields::edit(name_at, value, quote))
}

/// Removes the rest of a separator such as `=>` from the beginning of a value, and the end of a string from its end.
fn without_syntax(line: &[u8], mut value: Range<usize>) -> Range<usize> {
    if !line[value.start - 1].is_ascii_whitespace() {
        let signs = line[value.clone()].iter().take(2);
        value.start += signs.take_while(|sign| b"=>".contains(sign)).count();
    }
    if matches!(line.get(value.end), Some(b'"' | b'\'')) {
        let closing = PATTERNS.closing.find(&line[value.clone()]);
        value.end -= closing.map_or(0, |closing| closing.len());
    }
    value
}

/// Whether an edit of another rule replaces all that is secret in an unquoted value.
fn replaces(edit: &Edit, line: &[u8], value: &Range<usize>) -> bool {
    if edit.overlaps(value) {
        let before = &line[value.start..edit.start.max(value.start)];
        let after = &line[edit.end.min(value.end)..value.end];
        return before
            .iter()
            .chain(after)
            .all(|byte| PUNCTUATION.contains(byte));
    }

    // The value is only the prefix of a quoted one, as in `b'…'`.
    let mut between = line[value.end..edit.start.max(value.end)].iter();
    edit.found_at < value.start && between.all(|byte| br#"\"'"#.contains(byte))
}
