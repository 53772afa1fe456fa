//! Walks through a JSON document, and replaces secrets so that the result is still valid JSON.

use std::borrow::Cow;
use std::ops::Range;

use memchr::{memchr, memmem};

use crate::encoding::{BYTE_ORDER_MARK, Encoding};
use crate::json::{escaped, string_length, unescaped};
use crate::names::{self, Meaning};
use crate::suspects::Suspicion;
use crate::{Edit, Redaction, baseline, fields};

/// Keys whose value names a sibling value, as in `{"name": "DB_PASSWORD", "value": "…"}`.
const NAME_KEYS: [&str; 9] = [
    "name",
    "key",
    "k",
    "header",
    "field",
    "label",
    "variable",
    "parameter",
    "attribute",
];

/// Adds the replacements for a line of JSON: in its names, strings and numbers, and the values of secret
/// names. `known` is the offset of a string that was searched already and is skipped.
pub(crate) fn find(
    line: &[u8],
    known: Option<usize>,
    redaction: &Redaction,
    suspicion: Suspicion,
    depth: u32,
    edits: &mut Vec<Edit>,
) {
    let mut walk = Walk {
        line,
        at: 0,
        redaction,
        suspicion,
        depth,
        known,
        describes_fields: false,
        is_item: false,
        values: Vec::new(),
        edits: Vec::new(),
    };
    walk.value(Meaning::Harmless, 0);
    // Custom patterns may also match the JSON syntax between strings.
    for (rule, custom_rule) in redaction.custom_rules() {
        for found in custom_rule.pattern.find_iter(line) {
            walk.replace_across(rule, &custom_rule.name, found.range());
        }
    }
    edits.append(&mut walk.edits);
}

/// The state of a single pass through a line of JSON.
struct Walk<'l> {
    line: &'l [u8],
    at: usize,
    redaction: &'l Redaction,
    /// The kinds of secrets that the line may contain.
    suspicion: Suspicion,
    depth: u32,
    known: Option<usize>,
    /// Whether the current object describes fields instead of holding them, as in
    /// `"errors": {"password": ["is too short"]}`.
    describes_fields: bool,
    /// Whether the next value is an item of a list.
    is_item: bool,
    /// All strings (without their quotes) and numbers seen so far. Only filled if there are custom patterns.
    values: Vec<Value>,
    edits: Vec<Edit>,
}

struct Value {
    range: Range<usize>,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Name,
    Text,
    Number,
}

impl Walk<'_> {
    /// Whether the preset `token` is configured and the line may contain the name of a secret.
    fn has_token(&self) -> bool {
        (self.suspicion.token || self.suspicion.has_escapes) && self.redaction.has_token()
    }

    /// Skips white space and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        let rest = self.line.get(self.at..)?;
        self.at += rest.len() - rest.trim_ascii_start().len();
        self.line.get(self.at).copied()
    }

    /// Walks one value. `meaning` is the classification of the value's name, and `name_at` is the offset of
    /// that name.
    fn value(&mut self, meaning: Meaning, name_at: usize) {
        let is_item = std::mem::take(&mut self.is_item);
        let first = self.peek();
        let start = self.at;
        let earlier_edits = self.edits.len();
        match first {
            Some(b'"') => return self.text(meaning, name_at),
            Some(b'{') => self.members(),
            Some(b'[') => self.items(is_item),
            _ => self.number(),
        }

        let value = &self.line[start..self.at];
        let is_empty = value.iter().all(|byte| b"{}[] \t".contains(byte));
        let name = &self.line[name_at..start];
        if meaning == Meaning::Secret
            && !is_empty
            && !fields::is_harmless(name_of(name), value, false)
        {
            // The whole value is replaced, so the replacements within it are dropped.
            self.edits.truncate(earlier_edits);
            self.replace_secret(name_at, start..self.at, b"\"[token]\"");
        }
    }

    /// Searches the name of a member, because objects may have addresses or cards as names.
    fn name(&mut self, range: Range<usize>) {
        self.note(range.clone(), Kind::Name);
        if self.may_match_preset(&self.line[range.clone()]) {
            let mut found = self.edits_of_string(range);
            // Custom patterns see the name together with its value.
            found.retain(|edit| self.redaction.rules[edit.rule].is_preset);
            self.edits.append(&mut found);
        }
    }

    /// Walks the value of a member. The baseline replaces some values that `meaning` would leave.
    fn member_value(&mut self, name: &[u8], meaning: Meaning, name_at: usize) {
        let start = self.at;
        let earlier_edits = self.edits.len();
        self.value(meaning, name_at);

        let value = &self.line[start..self.at];
        if baseline::is_secret_member(name, value) {
            self.edits.truncate(earlier_edits);
            match text_of(value) {
                Some(_) => self.replace_secret(name_at, start + 1..self.at - 1, b"[token]"),
                None => self.replace_secret(name_at, start..self.at, b"\"[token]\""),
            }
        }
    }

    fn members(&mut self) {
        let start = self.at;
        self.at += 1;
        // An object with a name and a value, such as `{"name": "DB_PASSWORD", "value": "…"}`.
        let mut name_meaning = Meaning::Harmless;
        let mut value = None;
        while self.peek().is_some_and(|byte| byte != b'}') {
            if self.line[self.at] == b',' {
                self.at += 1;
                continue;
            }
            let name_at = self.at;
            self.at = self.string_end(name_at);
            let name = name_at + 1..self.at - 1;
            self.name(name.clone());
            // Skip the colon and the white space around it.
            self.peek();
            self.at += 1;
            self.peek();
            if !self.has_token() {
                self.value(Meaning::Harmless, name_at);
                continue;
            }

            let name = &*decoded(&self.line[name]);
            let meaning = if self.describes_fields {
                names::meaning(name).min(Meaning::SecretIfRandom)
            } else {
                names::meaning(name)
            };

            let outer_describes_fields = self.describes_fields;
            self.describes_fields |= names::describes_fields(name);
            let value_at = self.at;
            self.member_value(name, meaning, name_at);
            self.describes_fields = outer_describes_fields;

            let member = &self.line[value_at..self.at];
            let text = text_of(member).filter(|text| !text.is_empty());
            let is_any_of = |names: &[&str]| {
                names
                    .iter()
                    .any(|candidate| name.eq_ignore_ascii_case(candidate.as_bytes()))
            };
            if let Some(text) = text.filter(|_| is_any_of(&NAME_KEYS)) {
                name_meaning = name_meaning.max(names::meaning(text));
            } else if is_any_of(&["value", "val", "v"]) {
                // OpenTelemetry has the text in an object: `"value": {"stringValue": "…"}`.
                let text_at = match text {
                    Some(_) => Some(0),
                    None => memmem::find(member, b":\"").map(|colon| colon + 1),
                };
                let text = text_at.filter(|at| member[*at..].len() > 2);
                value = text.map(|at| value_at + at + 1).map(|start| {
                    let rest = &self.line[start..self.at];
                    start..start + string_length(rest).unwrap_or(rest.len())
                });
            }
        }

        self.at += 1;
        if let Some(value) = value.filter(|_| name_meaning == Meaning::Secret) {
            self.replace_text(start, value);
        }
    }

    /// Walks an array. Two items may be a name with its value, as in `["password", "…"]`, above all if the array
    /// `is_item` of another one.
    fn items(&mut self, is_item: bool) {
        self.at += 1;
        let mut items = Vec::new();
        // In arrays of arguments or headers, the name of a secret is the item before it.
        let mut meaning = Meaning::Harmless;
        let mut name_at = self.at;
        while self.peek().is_some_and(|byte| byte != b']') {
            if self.line[self.at] == b',' {
                self.at += 1;
                continue;
            }
            let item_at = self.at;
            self.is_item = true;
            self.value(meaning, name_at);
            items.push(item_at..self.at);

            // A secret value never counts as the name of the next item.
            let may_be_name = self.has_token() && meaning == Meaning::Harmless;
            let text = text_of(&self.line[item_at..self.at]).filter(|_| may_be_name);
            let is_name = |text: &&[u8]| {
                text.starts_with(b"-") && !text.contains(&b'=') || fields::is_header(text)
            };
            meaning = text
                .filter(is_name)
                .map_or(Meaning::Harmless, names::meaning);
            name_at = item_at;
        }
        self.at += 1;

        let [name, value] = &items[..] else {
            return;
        };
        let value_text = text_of(&self.line[value.clone()]).unwrap_or_default();
        let is_pair =
            |name: &&[u8]| is_item || fields::may_be_name(name) && !fields::may_be_name(value_text);
        let has_secret = text_of(&self.line[name.clone()])
            .filter(|name| self.has_token() && is_pair(name))
            .is_some_and(|name| names::meaning(name) == Meaning::Secret);
        if has_secret && !value_text.is_empty() {
            self.replace_text(name.start, value.start + 1..value.end - 1);
        }
    }

    /// Replaces a whole string and drops the replacements within it.
    fn replace_text(&mut self, found_at: usize, range: Range<usize>) {
        self.edits
            .retain(|edit| edit.end <= range.start || edit.start >= range.end);
        self.replace_secret(found_at, range, b"[token]");
    }

    /// Returns the offset after the closing quote of the string whose opening quote is at `start`.
    fn string_end(&self, start: usize) -> usize {
        let rest = self.line.get(start + 1..).unwrap_or_default();
        (start + 2 + string_length(rest).unwrap_or(rest.len())).min(self.line.len())
    }

    fn text(&mut self, meaning: Meaning, name_at: usize) {
        let start = self.at + 1;
        self.at = self.string_end(self.at);
        let end = self.at - 1;
        self.note(start..end, Kind::Text);
        if self.known == Some(start) {
            return;
        }

        let string = &self.line[start..end];
        let is_secret = match meaning {
            Meaning::Harmless => false,
            Meaning::SecretIfRandom => fields::is_random_secret(string),
            Meaning::Secret => true,
        };
        if is_secret && !fields::is_harmless(b"", string, true) {
            return self.replace_secret(name_at, start..end, b"[token]");
        }

        if self.may_match_preset(string) || self.may_match_custom_rule(string) {
            let mut found = self.edits_of_string(start..end);
            self.edits.append(&mut found);
        }
    }

    fn may_match_preset(&self, string: &[u8]) -> bool {
        !self.suspicion.of_part(string).is_none()
    }

    /// The rules see a string without its escapes and its byte order mark.
    fn may_match_custom_rule(&self, string: &[u8]) -> bool {
        let is_plain = || memchr(b'\\', string).is_none() && !string.starts_with(BYTE_ORDER_MARK);
        self.redaction
            .custom_rules()
            .any(|(_, rule)| !is_plain() || rule.pattern.is_match(string))
    }

    /// Returns the replacements within the content of a string.
    fn edits_of_string(&self, range: Range<usize>) -> Vec<Edit> {
        let string = &self.line[range.clone()];
        let search = |text: &[u8]| {
            self.redaction
                .edits_of_text(text, self.suspicion, self.depth + 1)
        };
        if memchr(b'\\', string).is_none() {
            // The replacement of a number may have quotes.
            let found = search(string).into_iter().map(|edit| Edit {
                text: escaped(&edit.text),
                ..edit
            });
            return found.map(|edit| edit.moved(range.start)).collect();
        }

        let decoded = Encoding::JsonString.decode(string);
        search(&decoded.text)
            .into_iter()
            .map(|edit| decoded.encoded(edit).moved(range.start))
            .collect()
    }

    /// Walks a number, `true`, `false` or `null`.
    fn number(&mut self) {
        let rest = &self.line[self.at..];
        let is_end = |byte: &u8| b",]} \t\r\n".contains(byte);
        let length = rest.iter().position(is_end).unwrap_or(rest.len()).max(1);
        let range = self.at..(self.at + length).min(self.line.len());
        self.at += length;
        self.note(range.clone(), Kind::Number);
        let number = &self.line[range.clone()];
        let suspicion = self.suspicion.of_part(number);
        if suspicion.is_none() {
            return;
        }

        let mut found = Vec::new();
        self.redaction.presets(number, suspicion, &mut found);

        if let Some(first) = found.into_iter().next() {
            let text = [b"\"", &first.text[..], b"\""].concat();
            let edit = Edit::new(range.start, range, text, first.rule);
            self.edits.push(edit);
        }
    }

    fn note(&mut self, range: Range<usize>, kind: Kind) {
        if self.redaction.has_custom_rules() {
            self.values.push(Value { range, kind });
        }
    }

    fn replace_secret(&mut self, found_at: usize, range: Range<usize>, text: &[u8]) {
        let edit = Edit::new(found_at, range, text.to_vec(), self.redaction.token_rule());
        self.edits.push(edit);
    }

    /// Replaces a match within one string, unless the decoded string had this match. The pattern may be written for
    /// the escapes in the file, or the string may be a name.
    fn replace_within(
        &mut self,
        rule: usize,
        name: &str,
        string: Range<usize>,
        found: Range<usize>,
    ) {
        let is_known = |edit: &Edit| match edit.rule == rule {
            true => edit.overlaps(&found),
            false => edit.start <= found.start && found.end <= edit.end,
        };
        if self.edits.iter().any(is_known) {
            return;
        }

        let decoded = Encoding::JsonString.decode(&self.line[string.clone()]);
        let range = decoded.whole_characters(found.start - string.start..found.end - string.start);
        if !range.is_empty() {
            let text = escaped(format!("[{name}]").as_bytes());
            let edit = Edit::new(range.start, range, text, rule);
            self.edits.push(edit.moved(string.start));
        }
    }

    /// Replaces the values in a match that spans more than one string. The syntax between them must stay, or
    /// the line would not be valid JSON.
    fn replace_across(&mut self, rule: usize, name: &str, found: Range<usize>) {
        let is_found =
            |value: &&Value| value.range.start < found.end && found.start < value.range.end;
        let is_within = |value: &Value| {
            value.kind != Kind::Number
                && value.range.start <= found.start
                && found.end <= value.range.end
        };
        let was_replaced =
            |edit: &Edit| edit.rule == rule && edit.start <= found.start && found.start < edit.end;
        let values: Vec<&Value> = self.values.iter().filter(is_found).collect();
        if let Some(string) = values.iter().find(|value| is_within(value)) {
            return self.replace_within(rule, name, string.range.clone(), found);
        }
        if self.edits.iter().any(was_replaced) {
            return;
        }

        let has_value = values.iter().any(|value| value.kind != Kind::Name);
        let name = String::from_utf8(escaped(name.as_bytes())).unwrap_or_default();
        for value in values {
            let text = match value.kind {
                Kind::Name if has_value => continue,
                Kind::Name | Kind::Text => format!("[{name}]"),
                Kind::Number => format!("\"[{name}]\""),
            };
            let edit = Edit::new(value.range.start, value.range.clone(), text.into(), rule);
            self.edits.push(edit);
        }
    }
}

/// The content of a string without its escapes.
fn decoded(string: &[u8]) -> Cow<'_, [u8]> {
    match memchr(b'\\', string) {
        Some(_) => Cow::Owned(unescaped(string).0),
        None => Cow::Borrowed(string),
    }
}

/// Returns the content between the quotes, if `value` is a string.
fn text_of(value: &[u8]) -> Option<&[u8]> {
    value.strip_prefix(b"\"")?.strip_suffix(b"\"")
}

/// Returns the name from text that begins with `"name": `.
fn name_of(member: &[u8]) -> &[u8] {
    let Some(name) = member.strip_prefix(b"\"") else {
        return b"";
    };
    &name[..string_length(name).unwrap_or(name.len())]
}
