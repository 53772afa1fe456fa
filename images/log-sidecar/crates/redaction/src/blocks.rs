//! Secrets that go on over several lines, such as private keys, and pretty-printed JSON and YAML in which a
//! secret name is on one line and its value on the next ones.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::memmem;
use regex::bytes::Regex;

use crate::names::{self, Meaning};
use crate::{Edit, fields};

/// Maximum length of a multi-line secret. Beyond this length, its end is assumed to be missing.
pub const BLOCK_BYTES_MAX: usize = 32 * 1024;

/// A multi-line secret that continues in the next line.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    kind: Kind,
    /// Bytes of the block so far.
    length: usize,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// An array or an object in JSON. `depth` counts the brackets that are open.
    Json { depth: usize },
    /// A value in YAML: all lines that are indented more than its name. `is_text` if the name is followed by `|` or
    /// `>`.
    Yaml { indent: usize, is_text: bool },
    /// A private key in PEM format.
    PrivateKey,
    /// A value whose name is on the previous line, as in `name: DB_PASSWORD`, `value: …`.
    Named,
    /// A field of a multipart form (RFC 7578). The next part begins with two dashes.
    FormField,
}

struct Patterns {
    /// A line with a name and nothing else.
    yaml: Regex,
    /// A line that names the value on the next line, such as `name: DB_PASSWORD`.
    name: Regex,
    value: Regex,
    /// The header of a field of a form.
    form_field: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    let regex = |text: &str| Regex::new(text).expect("a constant pattern, which the tests use");
    Patterns {
        yaml: regex(
            r#"(?-u)^([ \t]*(?:- +)?)["']?([A-Za-z0-9_.-]+)["']?:[ \t]*([|>][+-]?[0-9]?)?[ \t\r]*$"#,
        ),
        name: regex(
            r#"(?i-u)^[ \t{-]*["']?(?:name|key)["']?[ \t]*[:=][ \t]*["']?([a-z0-9_.-]+)["']?,?[ \t\r]*$"#,
        ),
        value: regex(r#"(?i-u)^[ \t]*["']?value["']?[ \t]*[:=][ \t]*"#),
        form_field: regex(r#"(?i-u)^content-disposition:.*[; ]name="([^"]+)"[ \t\r]*$"#),
    }
});

const KEY_BEGINS: &[u8] = b"-----BEGIN ";
static KEY_BEGINS_FINDER: LazyLock<memmem::Finder<'static>> =
    LazyLock::new(|| memmem::Finder::new(KEY_BEGINS));
const KEY_ENDS: &[u8] = b"-----END ";

// === impl Block ===

impl Block {
    fn new(kind: Kind) -> Self {
        Self { kind, length: 0 }
    }

    /// Returns the block that `line` begins, if any, and adds the replacements for this first line. `value_at`
    /// is the offset of a JSON value that does not end in the line.
    pub(crate) fn begun_by(
        line: &[u8],
        value_at: Option<usize>,
        edits: &mut Vec<Edit>,
    ) -> Option<Self> {
        if let Some(body_start) = private_key(line) {
            let end = memmem::find(&line[body_start..], KEY_ENDS).map(|end| body_start + end);
            replace(line, body_start..end.unwrap_or(line.len()), edits);
            return end.is_none().then(|| Self::new(Kind::PrivateKey));
        }
        if let Some(at) = value_at {
            let mut depth = 0;
            scalars(line, at, &mut depth, edits);
            return (depth > 0).then(|| Self::new(Kind::Json { depth }));
        }

        let patterns = &*PATTERNS;
        let is_secret = |name: &[u8]| names::meaning(name) == Meaning::Secret;
        let form_field = patterns.form_field.captures(line);
        if form_field.is_some_and(|captures| is_secret(&captures[1])) {
            return Some(Self::new(Kind::FormField));
        }
        if !patterns.yaml.is_match(line) && !patterns.name.is_match(line) {
            return None;
        }
        if let Some(captures) = patterns.yaml.captures(line)
            && is_secret(&captures[2])
        {
            let is_text = captures.get(3).is_some();
            let indent = captures[1].len() - captures[1].trim_ascii_start().len();
            return Some(Self::new(Kind::Yaml { indent, is_text }));
        }

        let captures = patterns.name.captures(line)?;
        is_secret(&captures[1]).then(|| Self::new(Kind::Named))
    }

    /// Whether a line may belong to the block. Otherwise the application has begun another message.
    fn may_have(&self, line: &[u8]) -> bool {
        let text = line.trim_ascii();
        match self.kind {
            Kind::Json { .. } => {
                let is_indented = line.first().is_none_or(u8::is_ascii_whitespace);
                is_indented || text.iter().all(|byte| b"{}[],".contains(byte))
            }
            Kind::PrivateKey => {
                // Encrypted keys begin with lines such as `Proc-Type: 4,ENCRYPTED`.
                let name = text.split(|byte| *byte == b':').next().unwrap_or_default();
                let is_header = name.len() < text.len()
                    && name
                        .iter()
                        .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
                let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=[]".contains(byte);
                is_header || text.iter().all(is_base64) || text.starts_with(KEY_ENDS)
            }
            Kind::Yaml { .. } | Kind::Named | Kind::FormField => true,
        }
    }

    /// Adds the replacements for the next line. Returns the offset in the line at which the block ends, or
    /// `None` if the block continues.
    pub(crate) fn next(&mut self, line: &[u8], edits: &mut Vec<Edit>) -> Option<usize> {
        self.length += line.len() + 1;
        if self.length > BLOCK_BYTES_MAX || !self.may_have(line) {
            return Some(0);
        }
        match &mut self.kind {
            Kind::Json { depth } => {
                let end = scalars(line, 0, depth, edits);
                (*depth == 0).then_some(end)
            }
            Kind::PrivateKey => {
                let end = memmem::find(line, KEY_ENDS);
                replace(line, 0..end.unwrap_or(line.len()), edits);
                end
            }
            Kind::Yaml { indent, is_text } => yaml(line, *indent, *is_text, edits),
            Kind::FormField => {
                if line.starts_with(b"--") {
                    return Some(0);
                }
                let is_header = line.to_ascii_lowercase().starts_with(b"content-");
                if !is_header {
                    replace(line, 0..line.len(), edits);
                }
                None
            }
            Kind::Named => {
                if let Some(name) = PATTERNS.value.find(line) {
                    fields::add_value(line, name.end(), edits);
                }
                Some(0)
            }
        }
    }
}

/// Returns the offset of the body of a private key, after a header such as `-----BEGIN RSA PRIVATE KEY-----`.
fn private_key(line: &[u8]) -> Option<usize> {
    let label_start = KEY_BEGINS_FINDER.find(line)? + KEY_BEGINS.len();
    let length = memmem::find(&line[label_start..], b"-----")?;
    let label = &line[label_start..label_start + length];
    let is_private = label.ends_with(b"KEY") || label.ends_with(b"KEY BLOCK");
    (is_private && memmem::find(label, b"PUBLIC").is_none()).then_some(label_start + length + 5)
}

/// Adds the replacement for a YAML line below a secret name. Returns the same as [`Block::next`].
fn yaml(line: &[u8], indent: usize, is_text: bool, edits: &mut Vec<Edit>) -> Option<usize> {
    let text = line.trim_ascii();
    if text.is_empty() {
        return None;
    }
    let own_indent = line.len() - line.trim_ascii_start().len();
    let is_item = text.starts_with(b"- ") && !is_text;
    if own_indent < indent || own_indent == indent && !is_item {
        return Some(0);
    }

    let mut at = own_indent;
    if is_item {
        at += 2;
    }
    if !is_text {
        // The keys of a nested mapping are not secret; only its values are replaced.
        let is_of_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_.-\"'".contains(byte);
        let name_length = line[at..].iter().take_while(is_of_name).count();
        if line[at + name_length..].starts_with(b":") {
            at += name_length + 1;
        }
    }

    let value = &line[at..];
    let is_quoted = matches!(value.trim_ascii_start().first(), Some(b'"' | b'\''));
    if is_quoted && !is_text {
        fields::add_value(line, line.len() - value.trim_ascii_start().len(), edits);
    } else {
        replace(line, at..line.len(), edits);
    }
    None
}

/// Replaces a part of a line without the spaces around it.
fn replace(line: &[u8], range: Range<usize>, edits: &mut Vec<Edit>) {
    let text = &line[range.clone()];
    let start = range.start + text.len() - text.trim_ascii_start().len();
    let length = text.trim_ascii().len();
    if length > 0 {
        edits.push(fields::edit(0, start..start + length, b""));
    }
}

/// Replaces all strings and numbers of a JSON value. `start` is its opening bracket or the beginning of a
/// continuation line. Returns the offset after the value, or the length of the line if the value continues.
fn scalars(line: &[u8], start: usize, depth: &mut usize, edits: &mut Vec<Edit>) -> usize {
    let mut at = start;
    while let Some(byte) = line.get(at) {
        match byte {
            b'{' | b'[' => *depth += 1,
            b'}' | b']' => {
                *depth = depth.saturating_sub(1);
                if *depth == 0 {
                    return at + 1;
                }
            }
            b'"' | b'\'' => {
                let rest = &line[at + 1..];
                let length = fields::quoted_length(rest, *byte, 0);
                let after = rest.get(length + 1..).unwrap_or_default();
                let is_name = after.trim_ascii_start().starts_with(b":");
                if !is_name && length > 0 {
                    edits.push(fields::edit(0, at + 1..at + 1 + length, b""));
                }
                at += length + 1;
            }
            byte if byte.is_ascii_whitespace() || b",:".contains(byte) => {}
            _ => {
                let is_end = |byte: &u8| byte.is_ascii_whitespace() || b",]}:".contains(byte);
                let rest = &line[at..];
                let length = rest.iter().position(is_end).unwrap_or(rest.len());
                let is_harmless = [&b"null"[..], b"true", b"false", b"None", b"True", b"False"]
                    .contains(&&rest[..length]);
                let is_name = rest[length..].starts_with(b":");
                if !is_harmless && !is_name {
                    edits.push(fields::edit(0, at..at + length, b"\""));
                }
                at += length;
                continue;
            }
        }
        at += 1;
    }
    line.len()
}
