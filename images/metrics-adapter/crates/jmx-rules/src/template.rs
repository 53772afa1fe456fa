//! Expands the templates of rules, which may contain `$1`, `${name}` and `\x`.
//!
//! Source: the documentation of `java.util.regex.Matcher.appendReplacement`.

use super::pattern::{Captures, Pattern};

/// A parsed replacement text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Template {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Group(usize),
}

/// Why a text is not a valid template for its pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct TemplateError(pub(super) String);

// === impl Template ===

impl Template {
    /// Reads a text for a pattern; without a pattern there are no groups.
    pub(super) fn parse(text: &str, pattern: Option<&Pattern>) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            match c {
                '\\' => {
                    let escaped = chars.next();
                    plain.push(escaped.ok_or_else(|| {
                        TemplateError("`\\` at the end has nothing to escape".to_owned())
                    })?);
                }
                '$' => {
                    if !plain.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut plain)));
                    }
                    parts.push(Part::Group(reference(&mut chars, pattern)?));
                }
                c => plain.push(c),
            }
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self { parts })
    }

    /// Whether the template refers to any captured group.
    pub(super) fn uses_groups(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Group(_)))
    }

    /// Whether the whole match string, and with it the value, is part of the text.
    pub(super) fn uses_whole(&self) -> bool {
        self.parts.contains(&Part::Group(0))
    }

    /// The text with groups filled in; groups are empty without captures.
    pub(super) fn expand(&self, captures: Option<&Captures<'_>>) -> String {
        let mut out = String::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Group(group) => out.push_str(captures.map_or("", |found| found.get(*group))),
            }
        }
        out
    }
}

/// Reads a reference after a `$`: the number of a group, with as many digits as possible, or a name in braces.
fn reference(
    chars: &mut std::str::Chars<'_>,
    pattern: Option<&Pattern>,
) -> Result<usize, TemplateError> {
    let groups = pattern.map(Pattern::groups);
    let rest = chars.as_str();
    if let Some(rest) = rest.strip_prefix('{') {
        let (name, rest) = rest
            .split_once('}')
            .ok_or_else(|| TemplateError("`${` is not closed: `}` is missing".to_owned()))?;
        *chars = rest.chars();
        let group = pattern.and_then(|pattern| pattern.group(name));
        return group.ok_or_else(|| {
            TemplateError(format!(
                "`${{{name}}}` refers to a group that the pattern does not have"
            ))
        });
    }
    let digit = |c: char| c.to_digit(10).map(|digit| digit as usize);
    let mut number = rest.chars().next().and_then(digit).ok_or_else(|| TemplateError("`$` needs the number or name of a group after it; write `\\$` for the character itself".to_owned()))?;
    chars.next();
    if groups.is_none_or(|groups| number > groups) {
        return Err(TemplateError(format!(
            "`${number}` refers to a group that the pattern does not have"
        )));
    }
    while let Some(next) = chars.as_str().chars().next().and_then(digit) {
        let longer = number.saturating_mul(10).saturating_add(next);
        if groups.is_none_or(|groups| longer > groups) {
            break;
        }
        number = longer;
        chars.next();
    }
    Ok(number)
}
