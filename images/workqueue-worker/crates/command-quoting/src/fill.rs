//! Replaces the placeholders in the arguments of a command, with the quotes that each place needs.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use crate::code::{Surroundings, is_inert};
use crate::interpreter::{Reader, readers};
use crate::shell::{self, Context, Placeholder, Quote, TextByte};

/// Returns the value of a placeholder, without its braces. Returns `None` if there is no such placeholder.
pub type Values<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Error: a file name would become code, because its placeholder stands in a program.
#[derive(Debug, thiserror::Error)]
#[error(
    "{{{placeholder}}} stands for {value:?} here, which would change the program {program:?}; \
     {advice}"
)]
pub struct NameInProgram {
    placeholder: String,
    value: String,
    program: String,
    advice: String,
    is_sqlite: bool,
}

impl NameInProgram {
    /// Whether the program is one for `sqlite3`.
    #[must_use]
    pub fn is_sqlite(&self) -> bool {
        self.is_sqlite
    }
}

/// Shell variables `wq1`, `wq2` and so on, which have the values of placeholders.
#[derive(Default)]
struct Variables {
    by_number: Vec<Variable>,
}

struct Variable {
    placeholder: String,
    value: Vec<u8>,
}

/// Replaces the placeholders in all arguments of a command.
///
/// # Errors
/// A value would change a program that is one of the arguments.
pub fn fill(command: &[String], values: Values<'_>) -> Result<Vec<OsString>, NameInProgram> {
    let arguments: Vec<&str> = command.iter().map(String::as_str).collect();
    let mut filled = Vec::with_capacity(arguments.len());
    for (reader, argument) in readers(&arguments).into_iter().zip(&arguments) {
        filled.push(match reader {
            Reader::Program => fill_argument(argument, values),
            reader => fill_program(argument, reader, values)?,
        });
    }
    Ok(filled)
}

/// Replaces the placeholders in an argument that no interpreter reads. Other texts in braces stay as they are,
/// because programs have their own.
pub fn fill_argument(argument: &str, values: Values<'_>) -> OsString {
    let mut filled = Vec::new();
    let mut rest = argument;
    while let Some(open) = rest.find('{') {
        filled.extend(&rest.as_bytes()[..open]);
        rest = &rest[open + 1..];

        let close = rest.find('}');
        let value = close.and_then(|close| values(&rest[..close]));
        if let (Some(close), Some(value)) = (close, value) {
            filled.extend(value.into_vec());
            rest = &rest[close + 1..];
        } else {
            filled.push(b'{');
        }
    }
    filled.extend(rest.as_bytes());
    OsString::from_vec(filled)
}

/// Replaces the placeholders in an argument that is a program.
fn fill_program(
    program: &str,
    reader: Reader,
    values: Values<'_>,
) -> Result<OsString, NameInProgram> {
    let mut variables = Variables::default();
    let mut filled = Vec::new();
    let mut copied_to = 0;
    for placeholder in placeholders_in(program, reader, values) {
        let value = values(&placeholder.name).unwrap_or_default();
        let value = value.as_bytes();
        let Some(replacement) = replacement(&placeholder, value, program, &mut variables) else {
            return Err(NameInProgram {
                value: String::from_utf8_lossy(value).into_owned(),
                program: program.to_owned(),
                advice: advice(&placeholder),
                is_sqlite: is_sqlite(&placeholder),
                placeholder: placeholder.name,
            });
        };
        filled.extend(&program.as_bytes()[copied_to..placeholder.from]);
        filled.extend(replacement);
        copied_to = placeholder.to;
    }
    filled.extend(&program.as_bytes()[copied_to..]);

    let mut text = variables.assignments();
    text.extend(filled);
    Ok(OsString::from_vec(text))
}

/// Finds the placeholders of a program, in their order.
fn placeholders_in(program: &str, reader: Reader, values: Values<'_>) -> Vec<Placeholder> {
    let text = text_bytes(program);
    let is_known = |name: &str| values(name).is_some();
    let found = match reader {
        Reader::Code(language) => shell::placeholders_in_code(&text, &is_known, language, true),
        // Variables are set at the beginning of a shell text, so a part of such a text has none.
        Reader::ShellPart => shell::placeholders(&text, &is_known, false, 0),
        _ => shell::placeholders(&text, &is_known, true, 0),
    };

    let mut placeholders: Vec<Placeholder> = found.into_values().collect();
    if matches!(reader, Reader::Unclear) {
        for placeholder in &mut placeholders {
            placeholder.context = Context::Unclear;
        }
    }
    placeholders
}

fn is_sqlite(placeholder: &Placeholder) -> bool {
    matches!(
        placeholder.context,
        Context::Code(_, Surroundings::Sqlite(_))
    )
}

pub(crate) fn text_bytes(text: &str) -> Vec<TextByte> {
    let mut bytes = Vec::with_capacity(text.len());
    for (offset, byte) in text.bytes().enumerate() {
        bytes.push(TextByte {
            byte,
            offset,
            quote: Quote::None,
        });
    }
    bytes
}

/// The text that replaces a placeholder in a program. Returns `None` if no text is safe there.
fn replacement(
    placeholder: &Placeholder,
    value: &[u8],
    program: &str,
    variables: &mut Variables,
) -> Option<Vec<u8>> {
    if let Context::Code(_, Surroundings::Sqlite(place)) = placeholder.context
        && !place.allows(value)
    {
        return None;
    }
    let is_plain = is_inert(value);
    if is_plain && value.starts_with(b"/") {
        // Ordinary paths need no variable, so that commands can be read in logs.
        return Some(value.to_vec());
    }

    // A line that has only the value could be the end of a here-document.
    let is_value = |line: &str| line.trim_start_matches('\t').as_bytes() == value;
    let may_end_document = program.lines().any(is_value);
    if !(may_end_document && is_in_plain_document(placeholder))
        && let Some(text) = quoted_text(placeholder, value, variables)
    {
        return Some(text);
    }
    (is_plain && !may_end_document).then(|| value.to_vec())
}

/// Whether the placeholder is in a here-document that the shell does not change, so that the value must stand
/// there without quotes.
fn is_in_plain_document(placeholder: &Placeholder) -> bool {
    matches!(
        placeholder.context,
        Context::Shell(Quote::PlainDocument) | Context::OtherShell(Quote::PlainDocument)
    )
}

/// The value with the quotes that it needs, or a variable that has the value. Returns `None` if neither is safe.
fn quoted_text(
    placeholder: &Placeholder,
    value: &[u8],
    variables: &mut Variables,
) -> Option<Vec<u8>> {
    let has_layers = !placeholder.layers.is_empty();
    let mut text = match placeholder.context {
        Context::Unclear | Context::OtherShell(Quote::Document) => return None,
        Context::Code(language, surroundings) => {
            if !language.allows(value, surroundings) {
                return None;
            }
            value.to_vec()
        }
        Context::Shell(Quote::PlainDocument) | Context::OtherShell(Quote::PlainDocument) => {
            if has_layers || value.contains(&b'\n') {
                return None;
            }
            value.to_vec()
        }
        Context::OtherShell(quote) => quoted(value, quote),
        Context::Shell(quote) => {
            let name = variables.name_for(&placeholder.name, value);
            // An inner shell that does not get the variable must fail, and not go on with an empty name.
            let check = if has_layers { "?" } else { "" };
            let variable = format!("${{{name}{check}}}");
            match quote {
                Quote::None => format!("\"{variable}\"").into_bytes(),
                Quote::Single => format!("'\"{variable}\"'").into_bytes(),
                _ => variable.into_bytes(),
            }
        }
    };
    for layer in &placeholder.layers {
        text = quoted(&text, *layer);
    }

    // Between backticks, shells read a backslash in another way.
    let is_changed = placeholder.in_backticks && text.contains(&b'\\');
    (!is_changed).then_some(text)
}

/// Writes a text so that a shell reads it unchanged within these quotes.
fn quoted(text: &[u8], quote: Quote) -> Vec<u8> {
    match quote {
        Quote::None => {
            let mut quoted_text = vec![b'\''];
            quoted_text.extend(quoted(text, Quote::Single));
            quoted_text.push(b'\'');
            quoted_text
        }
        Quote::Single => {
            let parts: Vec<&[u8]> = text.split(|byte| *byte == b'\'').collect();
            parts.join(&b"'\\''"[..])
        }
        Quote::Double => with_backslashes(text, b"\"$`\\"),
        Quote::Document => with_backslashes(text, b"$`\\"),
        Quote::PlainDocument => text.to_vec(),
    }
}

/// Puts a backslash before each of these special characters.
fn with_backslashes(text: &[u8], special: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.len());
    for byte in text {
        if special.contains(byte) {
            escaped.push(b'\\');
        }
        escaped.push(*byte);
    }
    escaped
}

/// Tells the user how to write the program so that it gets the value safely.
fn advice(placeholder: &Placeholder) -> String {
    if is_sqlite(placeholder) {
        return "let SQLite read the value from the item's file, as in json_extract(readfile('{in}'), '$.COLUMN')".to_owned();
    }
    let expression = match placeholder.context {
        Context::Code(language, _) => language.variable,
        _ => "\"$VAR\"",
    };
    if expression.is_empty() {
        return "use a program that can read environment variables".to_owned();
    }

    let name = &placeholder.name;
    let variable = match name.as_str() {
        "in" => "WQ_IN",
        "in_dir" => "WQ_IN_DIR",
        "out" => "WQ_OUT",
        "out_dir" => "WQ_OUT_DIR",
        "id" => "WQ_ITEM_ID",
        _ => {
            let expression = expression.replace("VAR", "NAME");
            return format!(
                "use {expression} instead of {{{name}}}, and put `env NAME={{{name}}}` before the \
                 command"
            );
        }
    };
    let expression = expression.replace("VAR", variable);
    format!("use {expression} instead of {{{name}}}")
}

// === impl Variables ===

impl Variables {
    /// Name of the variable that has the value of a placeholder.
    fn name_for(&mut self, placeholder: &str, value: &[u8]) -> String {
        let known = self
            .by_number
            .iter()
            .position(|variable| variable.placeholder == placeholder);
        let index = known.unwrap_or(self.by_number.len());
        if known.is_none() {
            self.by_number.push(Variable {
                placeholder: placeholder.to_owned(),
                value: value.to_vec(),
            });
        }
        variable_name(index)
    }

    /// The beginning of a shell script that sets all variables. Empty if there are no variables.
    fn assignments(&self) -> Vec<u8> {
        if self.by_number.is_empty() {
            return Vec::new();
        }
        let mut text = b"export".to_vec();
        for (index, variable) in self.by_number.iter().enumerate() {
            text.extend(format!(" {}=", variable_name(index)).bytes());
            text.extend(quoted(&variable.value, Quote::None));
        }
        text.extend(b"; ");
        text
    }
}

fn variable_name(index: usize) -> String {
    format!("wq{}", index + 1)
}
