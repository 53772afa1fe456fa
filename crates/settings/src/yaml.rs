//! Parses a YAML document into a tree of scalars, lists and mappings with their line numbers.
//!
//! The tree keeps line numbers, and the text of each scalar as written. The spelling matters: nutcracker reads `0400`
//! as four hundred, and `1.10` may be a name. The type of a key decides what its scalar means: see
//! [`Field::deserialize`](crate::Field::deserialize).

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use encoding_rs::UTF_8;
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag};

use crate::files::decode;
use crate::{ConfigError, Location, pasted};

/// Size limit of a configuration file. A larger file is probably the wrong one.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Limit of nodes in a tree. Without it, nested aliases could expand a small file until the memory is full.
const NODES_MAX: usize = 1 << 18;
const DEPTH_MAX: usize = 64;

/// A YAML value, and the line where it begins.
#[derive(Clone, Debug)]
pub struct Node {
    /// Line of the value, counted from 1. For an alias, this is the line of the anchored value.
    pub line: u64,
    /// The scalar, list or mapping.
    pub value: Value,
}

/// The content of a [`Node`].
#[derive(Clone, Debug)]
pub enum Value {
    /// A text as written. It can be null only if it is `plain`.
    Scalar {
        /// The text; empty where nothing is written.
        text: String,
        /// Whether the text has neither quotes nor the tag `!!str`.
        plain: bool,
    },
    /// A sequence.
    List(Vec<Node>),
    /// A mapping.
    Map(Map),
}

/// A mapping in the order of the file. If a key appears twice, its last value counts. Keys that `<<` merges in come
/// last.
#[derive(Clone, Debug, Default)]
pub struct Map {
    /// Keys with their values.
    pub pairs: Vec<(Key, Node)>,
    /// The keys that were looked up. All other keys can be reported as unknown.
    pub(crate) looked_up: RefCell<BTreeSet<String>>,
}

/// The key of a value.
#[derive(Clone, Debug)]
pub struct Key {
    /// Line, from 1.
    pub line: u64,
    /// The key as written.
    pub text: String,
}

/// Reads a whole file of at most 4 MiB, in UTF-8 or UTF-16. The file becomes a part of the configuration: see
/// [`crate::reload_on_change`].
///
/// # Errors
/// The file cannot be read, is not text, or is larger than 4 MiB.
pub fn read_file(path: &Path) -> Result<String, ConfigError> {
    crate::reload_on_change(path);
    let location = || Location::File(path.to_owned(), None);
    let failed = |error| {
        let error = crate::explain_denied(path, error);
        ConfigError::message(location(), format!("reading the file: {error}"))
    };
    let length = std::fs::metadata(path).map_err(failed)?.len();
    if length > FILE_BYTES_MAX {
        return Err(too_long(path, length));
    }
    let bytes = std::fs::read(path).map_err(failed)?;
    decode(&bytes, UTF_8).map_err(|error| failed(error.into()))
}

fn too_long(path: &Path, length: u64) -> ConfigError {
    let found = format!("{length} bytes");
    let expected = format!("at most {FILE_BYTES_MAX} bytes");
    ConfigError::described(Location::File(path.to_owned(), None), None, found, expected)
}

impl Node {
    /// Parses a text with one YAML document. An empty document gives an empty mapping. `file` is only used in
    /// messages.
    ///
    /// # Errors
    /// The text is not valid YAML, uses something unsupported such as a custom tag, has a key that appears twice,
    /// or has a character without quotes that a word processor has probably put there.
    pub fn parse(file: &Path, text: &str) -> Result<Self, ConfigError> {
        let (root, problems) = Self::parse_lenient(file, text)?;
        problems.into_iter().next().map_or(Ok(root), Err)
    }

    /// Like [`Node::parse`], but accepts keys that appear twice. Returns the document and an error for each such key;
    /// the caller decides what to do with them.
    ///
    /// # Errors
    /// The text is not valid YAML, or has any other of the mistakes that [`Node::parse`] refuses.
    pub fn parse_lenient(file: &Path, text: &str) -> Result<(Self, Vec<ConfigError>), ConfigError> {
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(too_long(file, text.len() as u64));
        }
        let text = text.trim_prefix('\u{feff}');
        // Otherwise the parser would buffer comments, and limit their number.
        let options = granit_parser::options! { emit_comments: false };
        let events = Parser::new_from_str_with_options(text, options);
        let anchors = HashMap::new();
        let mut tree = Tree {
            file,
            text,
            events,
            keys: Vec::new(),
            anchors,
            nodes: 0,
            problems: Vec::new(),
        };
        Ok((tree.document()?, tree.problems))
    }

    /// A null value in a line.
    pub(crate) fn null(line: u64) -> Self {
        let value = Value::Scalar {
            text: String::new(),
            plain: true,
        };
        Self { line, value }
    }

    /// Whether the value is null: absent, `~` or `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        let null = |text: &str| matches!(text, "" | "~" | "null" | "Null" | "NULL");
        matches!(&self.value, Value::Scalar { text, plain: true } if null(text))
    }

    fn len(&self) -> usize {
        1 + match &self.value {
            Value::Scalar { .. } => 0,
            Value::List(items) => items.iter().map(Self::len).sum(),
            Value::Map(map) => map.pairs.iter().map(|(_, value)| 1 + value.len()).sum(),
        }
    }
}

impl Value {
    /// The name of this kind of value in error messages.
    pub(crate) fn shape(&self) -> &'static str {
        match self {
            Self::Scalar { .. } => "a text",
            Self::List(_) => "a list",
            Self::Map(_) => "a mapping",
        }
    }
}

/// Reads a YAML integer such as `1000`, `1_000` or `0x3e8`. Returns `None` for `0400`, because some programs read it
/// as octal and others as decimal.
#[must_use]
pub fn integer(text: &str) -> Option<i128> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.trim_prefix('+')),
    };
    let radix = [("0x", 16), ("0o", 8), ("0b", 2)];
    let radix = radix
        .iter()
        .find_map(|(start, radix)| Some((digits.strip_prefix(start)?, *radix)));
    let (digits, radix) = radix.unwrap_or((digits, 10));
    let padded = radix == 10 && digits.len() > 1 && digits.starts_with('0');
    if padded || !digits.starts_with(|c: char| c.is_ascii_hexdigit()) {
        return None;
    }
    Some(sign * i128::from_str_radix(&digits.replace('_', ""), radix).ok()?)
}

/// Builds the tree of a document from the events of the parser.
struct Tree<'f, E> {
    file: &'f Path,
    text: &'f str,
    events: E,
    /// The keys that lead to the value that is being read.
    keys: Vec<String>,
    anchors: HashMap<usize, Node>,
    nodes: usize,
    problems: Vec<ConfigError>,
}

impl<'t, E: Iterator<Item = Result<(Event<'t>, Span), ScanError>>> Tree<'_, E> {
    fn document(&mut self) -> Result<Node, ConfigError> {
        let mut root = None;
        loop {
            let (event, line) = self.next()?;
            match event {
                Event::StreamStart { .. }
                | Event::DocumentEnd { .. }
                | Event::DocumentStart { .. } => {}
                Event::StreamEnd { .. } => break,
                _ if root.is_some() => {
                    let found = "a second YAML document";
                    return Err(self.unexpected(line, found, "one document a file"));
                }
                event => root = Some(self.node(event, line, 0)?),
            }
        }
        let empty = Node {
            line: 1,
            value: Value::Map(Map::default()),
        };
        Ok(root.filter(|root| !root.is_null()).unwrap_or(empty))
    }

    fn next(&mut self) -> Result<(Event<'t>, u64), ConfigError> {
        let (mut event, span) = match self.events.next() {
            Some(Ok(next)) => next,
            Some(Err(error)) => {
                let remedy = match error.kind() {
                    ErrorKind::PlainScalarStartsWithDashFlowIndicator => "; write \"-\" in quotes",
                    ErrorKind::TabInPlainScalar => "; indent the next line with spaces",
                    _ => "",
                };
                let line = error.marker().line().max(1);
                // The parser's message would look wrong to a reader who cannot see the character.
                let mut characters = self.text.lines().nth(line - 1).unwrap_or_default().chars();
                let unseen = characters.find(|it| pasted::is_invisible(*it));
                let unseen = unseen.map_or_default(|it| {
                    format!(
                        "; delete the character U+{:04X}, or type a space",
                        u32::from(it)
                    )
                });
                let line = line as u64;
                return Err(self.error(
                    line,
                    &format!("not valid YAML: {}{remedy}{unseen}", error.info()),
                ));
            }
            None => return Err(self.error(1, "not valid YAML: the document ends too early")),
        };
        let line = span.start.line() as u64;
        if let Event::Scalar {
            value: text,
            style: ScalarStyle::Plain { .. },
            ..
        } = &mut event
        {
            if span.is_empty() {
                // The parser reports an absent value as `~`, but a `~` that the user wrote may be a password.
                *text = "".into();
            }
            if let Some((index, character)) = pasted::find(text) {
                let column = span.start.col() + index + 1;
                let message = format!(
                    "column {column} has {character}, or put the text into quotes to keep it"
                );
                return Err(self.error(line, &message));
            }
        }
        Ok((event, line))
    }

    fn node(&mut self, event: Event<'t>, line: u64, depth: usize) -> Result<Node, ConfigError> {
        if depth >= DEPTH_MAX {
            let expected = format!("at most {DEPTH_MAX} levels");
            return Err(self.unexpected(line, "values nested too deeply", expected));
        }
        let known = |tag: Option<&Tag>| tag.is_none_or(Tag::is_yaml_core_schema);
        let (value, anchor) = match event {
            Event::Scalar {
                value,
                style,
                anchor_id,
                tag,
                ..
            } if known(tag.as_deref()) => {
                let plain = matches!(style, ScalarStyle::Plain { .. })
                    && !tag.is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let text = value.into_owned();
                (Value::Scalar { text, plain }, anchor_id)
            }
            Event::SequenceStart { anchor_id, tag, .. } if known(tag.as_deref()) => {
                (self.list(depth)?, anchor_id)
            }
            Event::MappingStart { anchor_id, tag, .. } if known(tag.as_deref()) => {
                (self.map(depth)?, anchor_id)
            }
            Event::Alias { anchor_id, .. } => {
                let node = self.anchors.get(&anchor_id).cloned().ok_or_else(|| {
                    let found = "an alias inside its own anchor";
                    self.unexpected(line, found, "an alias of an earlier value")
                })?;
                self.count(node.len(), line)?;
                return Ok(node);
            }
            _ => {
                let found = "a YAML tag or another construct that is not supported";
                return Err(self.unexpected(line, found, "plain values, lists and mappings"));
            }
        };
        self.count(1, line)?;
        let node = Node { line, value };
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn list(&mut self, depth: usize) -> Result<Value, ConfigError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => return Ok(Value::List(items)),
                (event, line) => items.push(self.node(event, line, depth + 1)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Value, ConfigError> {
        let mut pairs: Vec<(Key, Node)> = Vec::new();
        let mut indices = HashMap::new();
        let mut merged = Vec::new();
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::MappingEnd { .. }) {
                break;
            }
            let (text, plain) = match self.node(event, line, depth + 1)?.value {
                Value::Scalar { text, plain } => (text, plain),
                other => {
                    let found = format!("{} as the name of a key", other.shape());
                    let expected = match other {
                        Value::Map(_) => "a text; put quotes around text that begins with {",
                        _ => "a text",
                    };
                    return Err(self.unexpected(line, &found, expected));
                }
            };
            self.keys.push(text.clone());
            let (event, value_line) = self.next()?;
            let value = self.node(event, value_line, depth + 1)?;
            self.keys.pop();
            if plain && text == "<<" {
                merged.push(value);
                continue;
            }
            match indices.entry(text.clone()) {
                Entry::Vacant(index) => {
                    index.insert(pairs.len());
                    let key = Key { line, text };
                    pairs.push((key, value));
                }
                Entry::Occupied(index) => {
                    let pair = &mut pairs[*index.get()];
                    let found = format!("a second value (the first is on line {})", pair.0.line);
                    let location = self.location(line);
                    let error =
                        ConfigError::described(location, Some(&text), found, "this key once");
                    self.problems.push(error);
                    *pair = (Key { line, text }, value);
                }
            }
        }
        for node in merged {
            let line = node.line;
            let maps = match node.value {
                Value::List(items) => items,
                _ => vec![node],
            };
            for map in maps {
                let Value::Map(map) = map.value else {
                    let found = "`<<` with a value that cannot be merged";
                    return Err(self.unexpected(line, found, "a mapping"));
                };
                for (key, value) in map.pairs {
                    if let Entry::Vacant(index) = indices.entry(key.text.clone()) {
                        index.insert(pairs.len());
                        pairs.push((key, value));
                    }
                }
            }
        }
        Ok(Value::Map(Map {
            pairs,
            looked_up: RefCell::default(),
        }))
    }

    fn count(&mut self, nodes: usize, line: u64) -> Result<(), ConfigError> {
        self.nodes += nodes;
        if self.nodes > NODES_MAX {
            let expected = format!("at most {NODES_MAX} values");
            return Err(self.unexpected(line, "too many values", expected));
        }
        Ok(())
    }

    fn unexpected(&self, line: u64, found: &str, expected: impl Into<String>) -> ConfigError {
        ConfigError::described(self.location(line), None, found, expected)
    }

    fn error(&self, line: u64, message: &str) -> ConfigError {
        let message = match &self.keys[..] {
            [] => message.to_owned(),
            keys => format!("{}: {message}", keys.join(".")),
        };
        ConfigError::message(self.location(line), message)
    }

    fn location(&self, line: u64) -> Location {
        Location::File(self.file.to_owned(), Some(line))
    }
}
